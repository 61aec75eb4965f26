//! The option `--partitioner`, and what happens without it.

use std::sync::Arc;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};

use crate::output::note;
use klamm_client::Client;
use klamm_client::keys::sample;
use klamm_client::metadata::Topic;
use klamm_client::producer::Partitioner;

#[derive(Args)]
pub struct PartitionerOption {
    /// Hash that chooses the partition of a key: murmur2 as in Java, crc32 as in librdkafka, or fnv1a as in Sarama
    /// [default: the one that fits the existing records, or murmur2]
    #[arg(long, value_name = "HASH", hide_possible_values = true, value_parser = parser())]
    partitioner: Option<Partitioner>,
}

fn parser() -> impl TypedValueParser<Value = Partitioner> {
    let named = |name: String| Partitioner::ALL.into_iter().find(|it| it.name() == name);
    PossibleValuesParser::new(Partitioner::ALL.map(Partitioner::name))
        .map(move |name| named(name).expect("clap has checked it"))
}

impl PartitionerOption {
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

impl Recognized {
    /// Prints the warning.
    pub fn announced(self) -> Option<Partitioner> {
        self.warning.inspect(|it| note(format!("warning: {it}")));
        self.partitioner
    }
}
