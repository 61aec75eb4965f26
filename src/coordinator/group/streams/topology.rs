//! Compares a topology with the existing topics: how many tasks there are, and which internal topics
//! they need. Pure.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use klamm_base::metadata::MetadataImage;
use klamm_protocol::streams::{CopartitionGroup, Status, Subtopology, TopicInfo, Topology};

pub const MISSING_SOURCE_TOPICS: i8 = 1;
pub const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
pub const MISSING_INTERNAL_TOPICS: i8 = 3;

/// With more tasks, the assignment of a member might not fit into a record.
const TASKS_MAX: i64 = 50_000;
/// Every heartbeat lists the topics of all tasks for interactive queries.
const TASK_INPUTS_MAX: i64 = 1_000_000;

type Counts = BTreeMap<StrBytes, i32>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Configured {
    /// The number of tasks of each subtopology. Empty while there is a problem.
    pub tasks: Counts,
    /// The number of partitions that each topic has or needs.
    pub partitions: Counts,
    /// Internal topics to create.
    pub missing: Vec<TopicInfo>,
    pub problem: Option<Status>,
}

pub fn status(status_code: i8, detail: String) -> Status {
    Status {
        status_code,
        status_detail: detail.into(),
    }
}

/// The topics that the tasks of a subtopology consume.
pub fn inputs(part: &Subtopology) -> impl Iterator<Item = &StrBytes> {
    part.source_topics
        .iter()
        .chain(part.repartition_source_topics.iter().map(|it| &it.name))
}

/// All topics that a topology names, some of them several times.
pub fn topics(topology: &Topology) -> impl Iterator<Item = &StrBytes> {
    topology.subtopologies.iter().flat_map(|part| {
        let changelogs = part.state_changelog_topics.iter().map(|it| &it.name);
        inputs(part)
            .chain(&part.repartition_sink_topics)
            .chain(changelogs)
    })
}

impl Configured {
    pub fn of(topology: &Topology, metadata: &MetadataImage) -> Self {
        let mut configured = Self::default();
        configured.problem = configured.fill(&topology.subtopologies, metadata).err();
        configured
    }

    fn fill(&mut self, parts: &[Subtopology], metadata: &MetadataImage) -> Result<(), Status> {
        let existing = |name: &StrBytes| Some(metadata.topic(name)?.partitions.len() as i32);
        let sources: BTreeSet<_> = parts.iter().flat_map(|it| &it.source_topics).collect();
        if let Some(names) = some_of(sources.iter().copied().filter(|it| existing(it).is_none())) {
            return Err(status(
                MISSING_SOURCE_TOPICS,
                format!("Source topics {names} are missing."),
            ));
        }
        self.partitions = with_repartition_topics(parts, |name| existing(name).unwrap_or(0));
        for part in parts {
            for group in &part.copartition_groups {
                copartition(part, group, &mut self.partitions)?;
            }
        }
        let mut tasks = Counts::new();
        for part in parts {
            let count = most(part, &self.partitions).unwrap_or(0);
            tasks.insert(part.subtopology_id.clone(), count);
            for changelog in &part.state_changelog_topics {
                let needed = self.partitions.entry(changelog.name.clone()).or_default();
                *needed = count.max(*needed);
            }
        }
        if tasks.values().map(|it| i64::from(*it)).sum::<i64>() > TASKS_MAX {
            return wrong(format!("The topology has more than {TASKS_MAX} tasks."));
        }
        let task_inputs = parts
            .iter()
            .map(|it| i64::from(tasks[&it.subtopology_id]) * inputs(it).count() as i64);
        if task_inputs.sum::<i64>() > TASK_INPUTS_MAX {
            return wrong(format!(
                "The tasks of the topology have more than {TASK_INPUTS_MAX} input topics together."
            ));
        }
        let internal = parts.iter().flat_map(|it| {
            it.repartition_source_topics
                .iter()
                .chain(&it.state_changelog_topics)
        });
        let internal: BTreeMap<_, _> = internal.map(|it| (&it.name, it)).collect();
        let mut missing = Vec::new();
        for (name, topic) in internal {
            let partitions = self.partitions.get(name).copied().unwrap_or(0);
            match existing(name) {
                None => missing.push(TopicInfo {
                    partitions,
                    ..topic.clone()
                }),
                Some(found) if found != partitions => {
                    return wrong(format!(
                        "Topic {name} has {found} partitions and needs {partitions}."
                    ));
                }
                Some(_) => {}
            }
        }
        if let Some(names) = some_of(missing.iter().map(|it| &it.name)) {
            self.missing = missing;
            return Err(status(
                MISSING_INTERNAL_TOPICS,
                format!("Internal topics are missing: {names}"),
            ));
        }
        self.tasks = tasks;
        Ok(())
    }

    /// Differs if the tasks or their partitions differ.
    pub fn hash(&self) -> i64 {
        let counts = self.tasks.values().chain(self.partitions.values());
        counts
            .fold(0, |hash, count| {
                crc32c::crc32c_append(hash, &count.to_be_bytes())
            })
            .into()
    }
}

fn wrong(detail: String) -> Result<(), Status> {
    Err(status(INCORRECTLY_PARTITIONED_TOPICS, detail))
}

/// The first names, for a message. `None` if there are none.
fn some_of<'a>(names: impl Iterator<Item = &'a StrBytes>) -> Option<String> {
    let names: Vec<&str> = names.map(StrBytes::as_str).collect();
    match names.len() {
        0 => None,
        1..=3 => Some(names.join(", ")),
        count => Some(format!("{} and {} more", names[..3].join(", "), count - 3)),
    }
}

fn most(part: &Subtopology, partitions: &Counts) -> Option<i32> {
    inputs(part)
        .filter_map(|name| partitions.get(name))
        .max()
        .copied()
}

/// The partitions of source and repartition topics. Unless the application has chosen a number, a
/// repartition topic gets that of the largest input of its writer. Topics without a writer are missing.
pub fn with_repartition_topics(
    parts: &[Subtopology],
    of_source: impl Fn(&StrBytes) -> i32,
) -> Counts {
    let sources = parts.iter().flat_map(|it| &it.source_topics);
    let mut counts: Counts = sources
        .map(|name| (name.clone(), of_source(name)))
        .collect();
    let chosen = parts
        .iter()
        .flat_map(|it| &it.repartition_source_topics)
        .filter(|it| it.partitions > 0);
    counts.extend(chosen.map(|it| (it.name.clone(), it.partitions)));
    // Only a subtopology with a known input is looked at, so the rounds do not repeat all topics.
    let mut readers: BTreeMap<&StrBytes, Vec<usize>> = BTreeMap::new();
    for (n, part) in parts.iter().enumerate() {
        inputs(part).for_each(|name| readers.entry(name).or_default().push(n));
    }
    let mut is_ready = Vec::from_iter(parts.iter().map(|it| most(it, &counts).is_some()));
    let mut open = Vec::from_iter(0..parts.len());
    loop {
        let before = open.len();
        open.retain(|n| {
            let Some(count) = is_ready[*n].then(|| most(&parts[*n], &counts)).flatten() else {
                return true;
            };
            for sink in &parts[*n].repartition_sink_topics {
                counts.entry(sink.clone()).or_insert(count);
                for reader in readers.remove(sink).unwrap_or_default() {
                    is_ready[reader] = true;
                }
            }
            false
        });
        if open.len() == before {
            return counts;
        }
    }
}

/// Gives topics that are joined the same number of partitions.
fn copartition(
    part: &Subtopology,
    group: &CopartitionGroup,
    counts: &mut Counts,
) -> Result<(), Status> {
    let sources = group
        .source_topics
        .iter()
        .filter_map(|n| part.source_topics.get(*n as usize));
    let internal = group
        .repartition_source_topics
        .iter()
        .filter_map(|n| part.repartition_source_topics.get(*n as usize));
    let (chosen, free): (Vec<_>, Vec<_>) = internal.partition(|it| it.partitions > 0);
    let count = |name: &StrBytes| counts.get(name).copied().unwrap_or(0);
    let fixed: Vec<&StrBytes> = sources.chain(chosen.iter().map(|it| &it.name)).collect();
    if let Some([a, b]) = fixed
        .windows(2)
        .find(|pair| count(pair[0]) != count(pair[1]))
    {
        return wrong(format!(
            "Topics {a} and {b} are joined, but have {} and {} partitions.",
            count(a),
            count(b)
        ));
    }
    let largest = free.iter().map(|it| count(&it.name)).max().unwrap_or(0);
    let common = fixed.first().map_or(largest, |name| count(name));
    counts.extend(free.iter().map(|it| (it.name.clone(), common)));
    Ok(())
}
