//! Stores the highest ids of the schema registry.

use crate::decision::Decision;
use klamm_base::ApiError;
use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord};
use klamm_protocol::schema_ids::{KeepSchemaIdsRequest, KeepSchemaIdsResponse};

pub(crate) fn keep_schema_ids(
    draft: &MetadataImage,
    request: &KeepSchemaIdsRequest,
) -> Result<Decision<KeepSchemaIdsResponse>, ApiError> {
    // Each record can take the room that a later one needs.
    let mut after = draft.clone();
    let mut records = Vec::new();
    for highest in &request.ids {
        if after.schema_ids().lacks(&highest.context, highest.id) {
            let record = MetadataRecord::SchemaId {
                context: highest.context.as_str().into(),
                id: highest.id,
            };
            let replayed = after.replay(&record, &mut MetadataDelta::default());
            replayed.expect("ids always apply");
            records.push(record);
        }
    }
    Ok(Decision::atomic(records, KeepSchemaIdsResponse {}))
}
