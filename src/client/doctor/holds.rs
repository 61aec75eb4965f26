//! The expired records that retention keeps, because a group has not read them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::Client;
use crate::every_node::{Gap, ask_node};
use crate::metadata::Topic;
use klamm_base::tasks::join_all;
use klamm_protocol::doctor::DescribeProblemsRequest;

/// What one group holds in all partitions of a topic.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Held {
    /// Null while the groups are unknown, or if the user may not describe this one.
    pub group: Option<String>,
    pub offsets: i64,
    /// Of one replica.
    pub bytes: i64,
}

#[derive(Default)]
pub struct Holds {
    /// With the largest first.
    pub by_topic: BTreeMap<String, Vec<Held>>,
    /// The topics with a partition whose leader has not answered.
    pub unknown: BTreeSet<String>,
}

impl Client {
    pub async fn held_records(&self, topics: &[&Topic]) -> Holds {
        let request = DescribeProblemsRequest {
            topic: (topics.len() == 1).then(|| topics[0].name.clone().into()),
            group: None,
            // A node of release 0.6 knows no holds, and has less to do with this.
            is_for_coordinator: true,
            wants_only_holds: true,
        };
        let partitions = topics.iter().flat_map(|it| &it.partitions);
        let leaders = BTreeSet::from_iter(partitions.filter_map(|it| it.leader));
        let request = &request;
        let asking = leaders.into_iter().map(|leader| async move {
            let connection = self.broker(leader).await.ok()?;
            match ask_node(&connection, request).await {
                Ok(response) if response.error_code == 0 => Some((leader, response.holds)),
                // Kafka holds no records.
                Err(Gap::Older) => Some((leader, Vec::new())),
                _ => None,
            }
        });
        let answers = BTreeMap::from_iter(join_all(asking).await.into_iter().flatten());
        let is_known = |topic: &Topic| {
            let mut leaders = topic.partitions.iter().map(|it| it.leader);
            leaders.all(|it| it.is_some_and(|leader| answers.contains_key(&leader)))
        };
        let unknown = topics.iter().filter(|it| !is_known(it));
        let unknown = unknown.map(|it| it.name.clone()).collect();
        let mut all = BTreeMap::<String, Vec<Held>>::new();
        // Hidden groups share their records, so the first one in a partition, which is furthest behind, stands for all.
        let mut hidden = BTreeSet::new();
        let holds = answers.into_values().flatten();
        for hold in
            holds.filter(|it| it.group.is_some() || hidden.insert((it.topic.clone(), it.partition)))
        {
            let (groups, group) = (
                all.entry(hold.topic.to_string()).or_default(),
                hold.group.map(|it| it.to_string()),
            );
            let held = match groups.iter().position(|it| it.group == group) {
                Some(at) => &mut groups[at],
                None => groups.push_mut(Held {
                    group,
                    ..Held::default()
                }),
            };
            held.offsets += hold.offsets;
            held.bytes += hold.bytes;
        }
        for groups in all.values_mut() {
            groups.sort_by_key(|it| (-it.bytes, -it.offsets));
        }
        Holds {
            by_topic: all,
            unknown,
        }
    }
}
