//! `klamm link verify`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::requests::{POLL, describe, shortened, warn};
use crate::connect::source::{SourceOptions, at_source};
use crate::error::{CliError, Result};
use crate::output::{Format, Table};
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_client::Client;
use klamm_client::bounds::{Bounds, bounds};
use klamm_client::configs::ConfigResource;
use klamm_client::link::batches::PartitionReader;
use klamm_client::link::groups::AllOffsets;
use klamm_client::link::inventory::Inventory;
use klamm_client::link::verify::{Comparison, Range, compare};
use klamm_client::metadata::Topic;
use klamm_client::offsets::IsolationLevel;
use klamm_client::words::plural;
use klamm_network::connection::ClientError;
use klamm_protocol::links::{DescribedLink, DescribedMirror, Note, note};

const PARTITIONS_AT_ONCE: usize = 4;
/// Retention can delete the first records during a comparison.
const ATTEMPTS: usize = 3;
/// How long the link may take for a new topic or group.
const ARRIVAL: Duration = Duration::from_secs(8);

#[derive(Args)]
#[command(
    after_help = "The command reads all records of both clusters as an ordinary client, so it needs the credentials for the source again. It compares all records up to the end offsets that the source has when the comparison of a topic begins. For a compacted topic, it compares the last committed value of each key. The exit code is 0 if every matching topic of the source has an equal mirror, every group has offsets here, and no topic or group is known to be hidden from the user. The command needs DESCRIBE on the source cluster to be sure that none is hidden, and warns without that permission.

Examples:
  klamm link verify old
  klamm link verify old --client-config old.properties --topics 'orders.*'"
)]
pub struct Verify {
    /// Name of the link
    #[arg(value_name = "NAME")]
    name: String,
    /// Only these topics, as regular expressions
    #[arg(long, value_name = "PATTERN", num_args = 1..)]
    topics: Vec<String>,
    #[command(flatten)]
    source: SourceOptions,
}

#[derive(Default, Serialize)]
struct Verified {
    topic: String,
    equal: bool,
    batches: u64,
    keys: u64,
    /// Offsets that the source has, and that were deleted here after the promotion.
    deleted_here: i64,
    differences: Vec<String>,
}

/// A topic in both clusters.
struct Pair<'a> {
    clients: [&'a Client; 2],
    topics: [Topic; 2],
    mirror: &'a DescribedMirror,
    is_compacted: bool,
}

const SOURCE: usize = 0;
const OWN: usize = 1;

impl Verify {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let link = describe(client, &self.name, &self.topics).await?;
        let mut source = self.source.read()?;
        if source.servers.is_empty() {
            source.servers = link
                .link
                .servers
                .iter()
                .filter_map(|it| it.parse().ok())
                .collect();
        }
        let source = source.client(client)?;
        let inventory = Inventory::read(&source, client, &link.link, &self.topics)
            .await
            .map_err(at_source)?;
        inventory
            .groups
            .error
            .as_ref()
            .map_or(Ok(()), |why| Err(at_source(why)))?;
        warn(&inventory.warnings);
        let topics = self.compare(&source, client, &inventory).await?;
        let hidden: Vec<String> = inventory.hidden().map(|it| it.text).collect();
        if topics.is_empty() && hidden.is_empty() {
            return Err(CliError::failed(format!(
                "link {} has no topics",
                self.name
            )));
        }
        let shorter = topics.iter().filter(|it| it.deleted_here > 0).map(|it| {
            Note::warning(format!("Topic {} has deleted {} since its promotion that the source still has. They were not compared.", it.topic, plural(it.deleted_here, "offset")))
        });
        warn(&shorter.collect::<Vec<Note>>());
        format.print(&topics, || {
            let mut table = Table::new(&["TOPIC", "RESULT", ">BATCHES", ">KEYS"]);
            for it in &topics {
                let result = if it.equal { "equal" } else { "different" };
                table.row([
                    it.topic.clone(),
                    result.to_owned(),
                    it.batches.to_string(),
                    it.keys.to_string(),
                ]);
            }
            table.render()
        })?;
        let different = topics.iter().filter(|it| !it.equal).count();
        let message = match different {
            0 if hidden.is_empty() => return Ok(()),
            0 => "it is unknown whether the copy is complete".into(),
            _ => format!(
                "{different} of {} not equal",
                plural(topics.len() as i64, "topic")
            ),
        };
        let differences = topics.into_iter().flat_map(|it| it.differences);
        Err(CliError::Several {
            message,
            items: [shortened(hidden), shortened(differences.collect())].concat(),
            tip: Some(format!(
                "`klamm link status {}` shows the lag, stopped partitions, and groups that are not copied",
                self.name
            )),
        })
    }

    /// All mirrors, and the topics of the source that have none.
    async fn compare(
        &self,
        source: &Client,
        own: &Client,
        inventory: &Inventory,
    ) -> Result<Vec<Verified>> {
        let link = self.await_mirrors(own, inventory).await?;
        let mut topics: BTreeMap<&str, Verified> = BTreeMap::new();
        for mirror in &link.topics {
            topics.insert(&mirror.name, verify(source, own, mirror).await?);
        }
        for name in inventory
            .topics()
            .map(|it| &it.name)
            .filter(|it| link.mirror(it).is_none())
        {
            let why = reason(&link, name).unwrap_or_else(|| format!("Topic {name} has no mirror. Check the permissions of the link's user at the source, and your own in this cluster."));
            topics.entry(name).or_default().differences.push(why);
        }
        for (topic, group) in missing_offsets(own, &link, &inventory.groups).await? {
            let why =
                format!("Group {group} has offsets in topic {topic} at the source, and none here.");
            topics.entry(topic).or_default().differences.push(why);
        }
        let named = topics.into_iter().map(|(name, it)| Verified {
            topic: name.to_owned(),
            equal: it.differences.is_empty(),
            ..it
        });
        Ok(named.collect())
    }

    async fn await_mirrors(&self, own: &Client, inventory: &Inventory) -> Result<DescribedLink> {
        let deadline = Instant::now() + ARRIVAL;
        loop {
            let link = describe(own, &self.name, &self.topics).await?;
            let is_known =
                |it: &Topic| link.mirror(&it.name).is_some() || reason(&link, &it.name).is_some();
            if inventory.topics().all(is_known) || Instant::now() >= deadline {
                return Ok(link);
            }
            sleep(POLL).await;
        }
    }
}

/// Why the link does not copy a topic, if it knows.
fn reason(link: &DescribedLink, topic: &str) -> Option<String> {
    let mut notes = link.notes_of(&[note::TOPIC_NOT_COPIED, note::HIDDEN]);
    notes
        .find(|it| it.topic.as_deref() == Some(topic))
        .map(|it| it.text.clone())
}

/// Topics and groups. Offsets move all the time, so only their existence is compared.
async fn missing_offsets<'a>(
    own: &Client,
    link: &DescribedLink,
    theirs: &'a AllOffsets,
) -> Result<BTreeSet<(&'a str, &'a str)>> {
    let deadline = Instant::now() + ARRIVAL;
    loop {
        let ours = own
            .await_offsets_of_groups(&|it| theirs.groups.contains_key(it.as_bytes()))
            .await?;
        let mut missing = BTreeSet::new();
        for (name, group) in &theirs.groups {
            let has = |at| {
                ours.groups
                    .get(name)
                    .is_some_and(|it| it.has_type_of(group) && it.offsets.contains_key(at))
            };
            let lacking = group.offsets.keys().filter(|at| {
                !has(at)
                    && link
                        .mirror(&at.0)
                        .is_some_and(|it| at.1 < it.partition_count)
            });
            missing.extend(lacking.map(|(topic, _)| (topic.as_str(), name.as_str())));
        }
        if missing.is_empty() || Instant::now() >= deadline {
            return ours
                .error
                .filter(|_| !missing.is_empty())
                .map_or(Ok(missing), |why| Err(why.into()));
        }
        sleep(POLL).await;
    }
}

async fn verify(source: &Client, own: &Client, mirror: &DescribedMirror) -> Result<Verified> {
    let name = &mirror.name;
    let different = |text: String| Verified {
        differences: vec![text],
        ..Verified::default()
    };
    let original = match source.topic(name, false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            return Ok(different(format!("The source has no topic {name}.")));
        }
        found => found.map_err(at_source)?,
    };
    let topics = [original, own.topic(name, false).await?];
    let [theirs, ours] = topics.each_ref().map(|it| it.partitions.len());
    if theirs > ours || (theirs < ours && !mirror.is_promoted()) {
        return Ok(different(format!(
            "Topic {name} has {theirs} partitions at the source, and {ours} here."
        )));
    }
    let keys = own
        .describe_configs(&ConfigResource::Topic(name.clone()), false)
        .await?;
    let policy = keys
        .into_iter()
        .find(|it| it.name == "cleanup.policy")
        .and_then(|it| it.value);
    let is_compacted = policy.is_some_and(|it| it.contains("compact"));
    Pair {
        clients: [source, own],
        topics,
        mirror,
        is_compacted,
    }
    .verify()
    .await
}

impl Pair<'_> {
    async fn bounds(
        &self,
        side: usize,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Bounds>> {
        let isolation = if self.is_compacted {
            IsolationLevel::ReadCommitted
        } else {
            IsolationLevel::ReadUncommitted
        };
        let found = bounds(self.clients[side], partitions, isolation).await;
        found.map_err(|error| {
            if side == SOURCE {
                at_source(error)
            } else {
                error.into()
            }
        })
    }

    async fn verify(&self) -> Result<Verified> {
        let numbers = self.topics[SOURCE].partitions.iter().map(|it| it.partition);
        let partitions: Vec<TopicPartition> = numbers
            .map(|it| TopicPartition::new(self.mirror.name.as_str(), it))
            .collect();
        // Before the source's, so that a later end here proves records that the source lacks.
        let earlier = self.bounds(OWN, &partitions).await?;
        let theirs = self.bounds(SOURCE, &partitions).await?;
        let deadline = Instant::now() + self.clients[OWN].options().operation_timeout;
        let may_catch_up = !self.mirror.is_promoted() && self.mirror.stopped() == 0;
        let mut ours = self.bounds(OWN, &partitions).await?;
        while may_catch_up
            && Instant::now() < deadline
            && partitions
                .iter()
                .any(|it| ours[it].latest < theirs[it].latest)
        {
            sleep(POLL).await;
            ours = self.bounds(OWN, &partitions).await?;
        }
        let compared = partitions
            .iter()
            .map(|it| self.compare(it, theirs[it], ours[it], earlier[it].latest));
        let mut compared = stream::iter(compared)
            .buffered(PARTITIONS_AT_ONCE)
            .zip(stream::iter(&partitions));
        let mut verified = Verified::default();
        while let Some((comparison, partition)) = compared.next().await {
            let Comparison {
                batches,
                keys,
                difference,
            } = comparison?;
            if self.mirror.is_promoted() {
                let Bounds { earliest, latest } = theirs[partition];
                verified.deleted_here +=
                    ours[partition].earliest.clamp(earliest, latest) - earliest;
            }
            (verified.batches, verified.keys) = (verified.batches + batches, verified.keys + keys);
            verified
                .differences
                .extend(difference.map(|why| format!("Partition {partition}: {why}.")));
        }
        Ok(verified)
    }

    async fn compare(
        &self,
        partition: &TopicPartition,
        mut theirs: Bounds,
        mut ours: Bounds,
        earlier_end: i64,
    ) -> Result<Comparison> {
        let promoted_at = self
            .mirror
            .ends
            .get(partition.partition as usize)
            .filter(|_| self.mirror.is_promoted());
        let end = theirs
            .latest
            .min(ours.latest)
            .min(promoted_at.copied().unwrap_or(i64::MAX));
        let is_mirror = !self.mirror.is_promoted();
        let by_offsets = if end < theirs.latest {
            Some(format!(
                "the offsets {end} to {} of the source are not copied",
                theirs.latest - 1
            ))
        } else if is_mirror && earlier_end > theirs.latest {
            Some(format!(
                "the source lacks the offsets {} to {}",
                theirs.latest,
                earlier_end - 1
            ))
        } else {
            None
        };
        for attempt in 1.. {
            let one = std::slice::from_ref(partition);
            let range = Range {
                start: theirs.earliest.max(ours.earliest),
                end,
                is_compacted: self.is_compacted,
            };
            let [source, own] = [SOURCE, OWN].map(|side| {
                PartitionReader::new(self.clients[side], &self.topics[side], partition.partition)
            });
            match compare(source, own, range).await {
                Err(error)
                    if error.code() == Some(ErrorCode::OffsetOutOfRange) && attempt < ATTEMPTS =>
                {
                    (ours, theirs) = (
                        self.bounds(OWN, one).await?[partition],
                        self.bounds(SOURCE, one).await?[partition],
                    );
                }
                // The other partitions can still be compared.
                Err(ClientError::Refused {
                    code: ErrorCode::RequestTimedOut,
                    message: Some(why),
                    ..
                }) => {
                    return Ok(Comparison {
                        difference: Some(format!("it cannot be compared, because {why}")),
                        ..Comparison::default()
                    });
                }
                Err(error) => return Err(error.into()),
                Ok(mut comparison) => {
                    // The source may have deleted them since it was asked.
                    if is_mirror
                        && ours.earliest > theirs.earliest
                        && ours.earliest > self.bounds(SOURCE, one).await?[partition].earliest
                    {
                        comparison.difference.get_or_insert(format!(
                            "the mirror lacks the offsets below {}",
                            ours.earliest
                        ));
                    }
                    comparison.difference = comparison.difference.or(by_offsets);
                    return Ok(comparison);
                }
            }
        }
        unreachable!("the last attempt returns")
    }
}
