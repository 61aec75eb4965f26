//! Why a copy ends early.

use crate::registry::RegistryError;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_schema::framing::{Part, SchemaId};

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The target has not accepted a batch.
    #[error(transparent)]
    Rejected(ClientError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    #[error("records of {0} were deleted before they were read")]
    Deleted(TopicPartition),
    #[error(
        "an unclean election has removed the records of {0} from offset {1}, and the copy may have some of them"
    )]
    Truncated(TopicPartition, Offset),
    #[error("records have schema {0}, which cannot be registered in the target: {1}")]
    NotRegistered(SchemaId, RegistryError),
    #[error(
        "records seem to have schema {0}, and the source has no registry. In the target, that id may mean another schema"
    )]
    UnknownSchema(SchemaId),
    #[error(
        "a record's {part} either has schema {id} of subject {subject}, or is binary data that looks like it"
    )]
    ForeignSchema {
        part: Part,
        id: SchemaId,
        subject: String,
    },
}
