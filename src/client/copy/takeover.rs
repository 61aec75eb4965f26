//! Takes over from a run that has not ended cleanly, and whose last batches had no response.
//!
//! Such a batch may be in the leader's log above the high watermark, or still be on its way. The new
//! run waits for the former. Against the latter, it continues with the producer id and the sequence
//! numbers of the earlier run: of two batches with the same first number, a broker appends only one.

use std::collections::BTreeMap;

use futures_util::future::LocalBoxFuture;

use crate::Client;
use crate::bounds::{Bounds, settled_bounds};
use crate::producer::{Identity, init_producer_id};
use klamm_base::ErrorCode;
use klamm_base::ids::{ProducerEpoch, ProducerId, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::record::batch::increment_sequence;

/// The target at the start of a run.
pub struct Takeover {
    /// They include all records that the sequence numbers of the identity count.
    pub bounds: BTreeMap<TopicPartition, Bounds>,
    /// `None` if the cluster has no producer ids.
    pub identity: Option<Identity>,
    /// Whether the identity is that of the earlier run.
    pub is_inherited: bool,
}

/// `earlier` is the producer of a run that has not ended cleanly.
// Not an `async fn`, which would be compiled in the unoptimized crate that awaits it.
pub fn take_over<'a>(
    there: &'a Client,
    topic: &'a str,
    partitions: &'a [TopicPartition],
    earlier: Option<(ProducerId, ProducerEpoch)>,
) -> LocalBoxFuture<'a, Result<Takeover, ClientError>> {
    Box::pin(async move {
        let mut retry = there.retry();
        while let Some(producer) = earlier
            && let Some(before) = identity_of(there, partitions, producer).await?
        {
            let bounds = settled_bounds(there, topic, partitions).await?;
            let identity = identity_of(there, partitions, producer).await?;
            if identity == Some(before) {
                return Ok(Takeover {
                    bounds,
                    identity,
                    is_inherited: true,
                });
            }
            let error = ClientError::refused_with(
                format!("topic {topic}"),
                ErrorCode::RequestTimedOut,
                Some("another run of this copy is still writing to it; wait until that has ended"),
            );
            retry.after(error).await?;
        }
        Ok(Takeover {
            bounds: settled_bounds(there, topic, partitions).await?,
            identity: init_producer_id(there).await?.map(Identity::new),
            is_inherited: false,
        })
    })
}

/// The next sequence numbers of a producer. `None` if the cluster does not tell them to this user.
async fn identity_of(
    there: &Client,
    partitions: &[TopicPartition],
    producer: (ProducerId, ProducerEpoch),
) -> Result<Option<Identity>, ClientError> {
    let answers = match there.describe_producers(partitions.iter().cloned()).await {
        Err(ClientError::Version { .. }) => return Ok(None),
        answers => answers?,
    };
    let mut identity = Identity::new(producer);
    for (partition, answer) in answers {
        let all = match answer {
            Ok(all) => all,
            Err(ErrorCode::TopicAuthorizationFailed) => return Ok(None),
            Err(code) => {
                let subject = format!("producers of {partition}");
                return Err(ClientError::refused(subject, code));
            }
        };
        let mut all = all.into_iter();
        if let Some(found) = all.find(|it| (it.producer_id, it.producer_epoch) == producer) {
            let next = increment_sequence(found.last_sequence, 1);
            identity.sequences.insert(partition.partition, next);
        }
    }
    Ok(Some(identity))
}
