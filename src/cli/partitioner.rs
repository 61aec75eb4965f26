//! The option `--partitioner`, and what happens without it.

use std::sync::Arc;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use crate::error::{CliError, Result};
use klamm_base::ErrorCode;
use klamm_client::Client;
use klamm_client::keys::sample;
use klamm_client::metadata::Topic;
use klamm_client::producer::Partitioner;

#[derive(Args)]
pub struct PartitionerOption {
    /// Hash that chooses the partition of a key: murmur2 as in Java, crc32 as in librdkafka, or fnv1a as in
    /// Sarama [default: the hash that matches the existing records, or murmur2]
    #[arg(long, value_name = "HASH", hide_possible_values = true, value_parser = parser())]
    partitioner: Option<Partitioner>,
}

fn parser() -> impl TypedValueParser<Value = Partitioner> {
    let named = |name: String| Partitioner::ALL.into_iter().find(|it| it.name() == name);
    PossibleValuesParser::new(Partitioner::ALL.map(Partitioner::name))
        .map(move |name| named(name).expect("clap has checked it"))
}

impl PartitionerOption {
    /// For a copy into another number of partitions. `earlier` is the choice of earlier runs. `None` if no key is hashed.
    pub async fn for_copy(
        &self,
        earlier: Option<Partitioner>,
        source: (&Arc<Client>, &Topic),
        target: (&Arc<Client>, &Topic),
    ) -> Result<Option<Partitioner>> {
        if let Some(earlier) =
            earlier.filter(|it| self.partitioner.is_some_and(|given| given != *it))
        {
            return Err(CliError::failed_with_tip(
                format!(
                    "earlier runs have placed the keys in {} with {}",
                    target.1.name,
                    earlier.name()
                ),
                "leave out --partitioner, or copy to a new topic",
            ));
        }
        let known = earlier.or(self.partitioner);
        if known.is_some() || target.1.partitions.len() == 1 {
            return Ok(known);
        }
        let mut has_keys = false;
        for (client, topic) in [target, source] {
            let count = topic.partitions.len() as i32;
            let sample = match sample(client, &topic.name, count).await {
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => continue,
                sample => sample?,
            };
            let placement = sample.placement(count);
            has_keys |= placement.sampled > 0;
            if sample.is_ambiguous(count) {
                continue;
            }
            if placement.elsewhere == 0 || placement.earlier_count.is_some() {
                return Ok(Some(placement.partitioner));
            }
        }
        if !has_keys {
            return Ok(None);
        }
        Err(CliError::failed_with_tip(
            format!(
                "the records of {} do not show how its producers hash keys",
                source.1.name
            ),
            "add --partitioner murmur2 for Java clients, crc32 for librdkafka, or fnv1a for Sarama",
        ))
    }

    pub async fn of(&self, client: &Arc<Client>, topic: &Topic) -> Recognized {
        let (name, count) = (&topic.name, topic.partitions.len() as i32);
        if self.partitioner.is_some() || count == 1 {
            return Recognized {
                partitioner: self.partitioner,
                warning: None,
            };
        }
        let placement = sample(client, name, count)
            .await
            .map(|it| it.placement(count));
        let warning = match &placement {
            Ok(placement) => placement.warning(name),
            Err(error) => Some(format!(
                "the partitioner of the producers of {name} is unknown ({error}), so keys are hashed with murmur2"
            )),
        };
        Recognized {
            partitioner: placement
                .ok()
                .filter(|it| it.sampled > 0)
                .map(|it| it.partitioner),
            warning: warning.map(|it| format!("{it}. --partitioner chooses the hash")),
        }
    }
}

#[derive(Default)]
pub struct Recognized {
    /// `None` if the topic does not show its partitioner.
    pub partitioner: Option<Partitioner>,
    /// For the case that keys are hashed. A sentence without its capital and its full stop.
    pub warning: Option<String>,
}
