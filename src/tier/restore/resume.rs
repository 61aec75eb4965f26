//! The file by which an interrupted restore continues: the time of its plan, and a fingerprint of each partition.
//! Pure.

use std::collections::BTreeMap;

use super::plan::Plan;
use klamm_base::ids::{TimestampMs, TopicPartition};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Attempt {
    pub at: TimestampMs,
    pub fingerprints: BTreeMap<TopicPartition, u32>,
}

impl Attempt {
    pub fn of(plan: &Plan) -> Self {
        let partitions = plan.partitions.iter();
        Self {
            at: plan.at,
            fingerprints: partitions
                .map(|it| (it.name.clone(), it.fingerprint()))
                .collect(),
        }
    }

    pub fn to_text(&self) -> String {
        let lines = self.fingerprints.iter();
        let lines = lines.map(|(name, fingerprint)| {
            format!("{} {} {fingerprint}\n", name.topic, name.partition)
        });
        format!("{}\n{}", self.at, lines.collect::<String>())
    }

    pub fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let at = lines.next()?;
        let fingerprints = lines.map(|line| {
            let mut words = line.split(' ');
            let name = TopicPartition::new(words.next()?, words.next()?.parse().ok()?);
            Some((name, words.next()?.parse().ok()?))
        });
        Some(Self {
            at: at.parse().ok()?,
            fingerprints: fingerprints.collect::<Option<_>>()?,
        })
    }
}
