//! The concerns and metrics of the links on this node.

use std::sync::Arc;
use std::time::Duration;

use crate::copy::{CopyReport, Question};
use crate::{Links, Running};
use klamm_base::concerns::Concern;
use klamm_base::ids::TopicId;
use klamm_base::metrics::links::{LinkGauges, MirrorGauges};
use klamm_protocol::links::{DescribeLinksRequest, PartitionProgress, note};

const INTERVAL: Duration = Duration::from_secs(2);
const STOPPED: &str = "link-partition-stopped";
const WAITING: &str = "link-partition-waits";
/// The notes that need a person.
const URGENT_NOTES: [&str; 5] = [
    note::HIDDEN,
    note::PROMOTION_WAITS,
    note::SOURCE_UNREACHABLE,
    note::TOPIC_NOT_COPIED,
    note::LATE_RECORDS,
];

type Filter<'a> = dyn Fn(&(TopicId, i32), &PartitionProgress) -> bool + 'a;

impl Links {
    pub async fn gauges(&self) -> Vec<LinkGauges> {
        let described = self
            .describe_here(&DescribeLinksRequest::default())
            .await
            .into_iter()
            .map(|link| {
                let topics = link.topics.iter().map(|topic| MirrorGauges {
                    topic: topic.name.as_str().into(),
                    lag: topic.lag(),
                    lag_ms: topic.lag_ms(),
                });
                LinkGauges {
                    link: link.name.as_str().into(),
                    is_paused: self.running(&link.name).is_some_and(|it| it.link.is_paused),
                    stopped_partitions: link.topics.iter().map(|it| it.stopped()).sum(),
                    copied_bytes: link.copied_bytes,
                    offsets_age_ms: link.offsets_age_ms,
                    moved_groups: link.moved_groups,
                    late_records: link.late_records,
                    topics: topics.collect(),
                }
            });
        described.collect()
    }

    pub(crate) async fn raise_concerns(self: Arc<Self>) {
        loop {
            self.broker
                .metadata
                .wait_until(|image| !image.links().all().is_empty())
                .await;
            tokio::time::sleep(INTERVAL).await;
            let running: Vec<Arc<Running>> = self.running.lock().values().cloned().collect();
            let mut all = Vec::new();
            for running in running {
                let report = running.ask(Question::Report).await.unwrap_or_default();
                all.extend(self.partition_concerns(&running, &report));
                all.extend(self.link_concerns(&running));
            }
            if self.broker.metadata.image().links().all().is_empty() {
                all.clear();
            }
            for kind in [STOPPED, WAITING].into_iter().chain(URGENT_NOTES) {
                let own = all.iter().filter(|(of, ..)| *of == kind);
                self.broker
                    .concerns()
                    .replace(kind, own.map(|(_, name, it)| (name.clone(), it.clone())));
            }
        }
    }

    /// One concern for all stopped partitions, and one for all that wait.
    fn partition_concerns(
        &self,
        running: &Running,
        report: &CopyReport,
    ) -> Vec<(&'static str, String, Concern)> {
        let (link, node) = (&running.name, self.broker.id);
        let is_stopped = |_: &(TopicId, i32), it: &PartitionProgress| it.is_stopped;
        let waits = |id: &(TopicId, i32), it: &PartitionProgress| {
            !it.is_stopped && report.waiting.contains(id)
        };
        let repair = format!(
            "`klamm link status {link}` lists them. To copy a topic again, run `klamm link recopy {link} --topics TOPIC`. To keep it as it is, run `klamm link promote {link} --force --topics TOPIC`."
        );
        let check = format!(
            "Check the source, the network and the link's permissions. `klamm link status {link}` shows more."
        );
        let kinds: [(&'static str, &Filter<'_>, &str, String); 2] = [
            (STOPPED, &is_stopped, "has stopped", repair),
            (WAITING, &waits, "cannot copy", check),
        ];
        let concerns = kinds
            .into_iter()
            .filter_map(|(kind, is_meant, verb, advice)| {
                let meant = report.partitions.iter().filter(|(id, it)| is_meant(id, it));
                let (_, first) = meant.clone().min_by_key(|(id, _)| **id)?;
                let problem = format!(
                    "On node {node}, link {link} {verb} {}: {}.",
                    klamm_client::words::plural(meant.count() as i64, "partition"),
                    first.problem.as_deref().unwrap_or_default()
                );
                Some((kind, link.to_string(), Concern { problem, advice }))
            });
        concerns.collect()
    }

    /// The notes name topics, which a reader of the cluster's status may not be allowed to see.
    fn link_concerns(&self, running: &Running) -> Vec<(&'static str, String, Concern)> {
        let link = &running.name;
        let synchronized = running.synchronized.lock();
        let notes = synchronized
            .as_ref()
            .map(|it| it.lasting_notes(self.broker.clock.mono()))
            .unwrap_or_default();
        let concerns = URGENT_NOTES.into_iter().filter_map(|kind| {
            let own = running.source.as_ref().err().filter(|_| kind == note::SOURCE_UNREACHABLE);
            let own = own.map(|why| format!("Node {} cannot use link {link}: {why}.", self.broker.id));
            let noted = notes.iter().find(|it| it.kind == kind).map(|first| match kind {
                note::TOPIC_NOT_COPIED => format!("Link {link} cannot copy some topics of its source."),
                note::HIDDEN => format!("The user of link {link} may not describe all topics and groups that the link has to copy."),
                note::PROMOTION_WAITS => format!("The promotion of link {link} waits, and its topics accept no records. `klamm link promote {link} --cancel` ends that."),
                note::LATE_RECORDS => format!("The source of link {link} has records that were written after the promotion."),
                _ => first.text.clone(),
            });
            let advice = format!("`klamm link status {link}` shows the details.");
            Some((kind, link.to_string(), Concern { problem: own.or(noted)?, advice }))
        });
        concerns.collect()
    }
}
