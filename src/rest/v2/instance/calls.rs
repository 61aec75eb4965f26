//! The calls that control a consumer instance of this node: subscription, assignment, positions and
//! offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use regex::bytes::RegexBuilder;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::progress::{Progress, Standing, Subscription, Upto};
use super::reading::look_up;
use super::state::{Instance, JOIN_TIMEOUT, without_metadata};
use crate::spelling::{number, required_number};
use crate::v2::common::{illegal_state, kafka_error, no_partition};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::topic_name::validate_topic_name;
use klamm_client::offsets::OffsetSpec;
use klamm_client::times;
use klamm_web::{Caller, Error, Response, response};

/// Most topics in a subscription by names.
const TOPICS: usize = 1000;
/// Longest pattern, and the most memory for its compiled form.
const PATTERN_BYTES: (usize, usize) = (4 << 10, 256 << 10);

/// The fields of all these calls.
#[derive(Default, Deserialize)]
pub struct Body {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
    partitions: Option<Vec<Entry>>,
    offsets: Option<Vec<Entry>>,
    timestamps: Option<Vec<Entry>>,
}

#[derive(Deserialize)]
struct Entry {
    topic: String,
    #[serde(deserialize_with = "required_number")]
    partition: i32,
    #[serde(default, deserialize_with = "number")]
    offset: Option<Offset>,
    /// Milliseconds since 1970, or a date and time.
    timestamp: Option<Value>,
    metadata: Option<String>,
}

pub struct Call<'a> {
    pub instance: &'a Instance,
    pub caller: &'a Caller,
    pub body: Body,
}

impl Call<'_> {
    pub async fn delete(self) -> Result<Response, Error> {
        self.instance.is_deleted.store(true, Relaxed);
        self.instance.ending.cancel();
        self.instance.ended.cancelled().await;
        Ok(response::no_content())
    }

    pub async fn subscribe(mut self) -> Result<Response, Error> {
        let subscription = match (self.body.topics.take(), &self.body.topic_pattern) {
            (Some(topics), None) if topics.is_empty() => return self.unsubscribe().await,
            (Some(topics), None) => self.topics(topics)?,
            (None, Some(pattern)) => compiled(pattern)?,
            (Some(_), Some(_)) => {
                let reason = "topics and topic_pattern are mutually exclusive; send one of them";
                return Err(illegal_state(reason));
            }
            (None, None) => return Err(missing("topics or topic_pattern")),
        };
        self.instance.change(|it| it.subscribe(subscription))?;
        Ok(response::no_content())
    }

    fn topics(&self, mut topics: Vec<String>) -> Result<Subscription, Error> {
        topics.sort();
        topics.dedup();
        if topics.len() > TOPICS {
            let message = format!("there are more than {TOPICS} topics; use topic_pattern");
            return Err(Error::new(422, message));
        }
        topics.iter().try_for_each(|it| self.check_topic(it))?;
        Ok(Subscription::Topics(topics))
    }

    fn check_topic(&self, name: &str) -> Result<(), Error> {
        validate_topic_name(name).map_err(|it| Error::new(422, it.message.unwrap_or_default()))?;
        (self.caller).check(AclOperation::Read, AclResourceType::Topic, name)
    }

    pub fn subscription(self) -> Result<Response, Error> {
        let subscription = self.instance.progress.borrow().subscription().cloned();
        let topics = subscription.map_or(Vec::new(), |it| self.instance.topics_of(&it));
        Ok(response::json(&json!({ "topics": topics })))
    }

    pub async fn unsubscribe(self) -> Result<Response, Error> {
        self.commit_before_change().await;
        self.instance.change(Progress::unsubscribe);
        self.instance.idle_reader.lock().take();
        let has_left = |it: &Progress| *it.standing() != Standing::Leaving;
        self.instance.until(&has_left).await;
        Ok(response::no_content())
    }

    async fn commit_before_change(&self) {
        let membership = self.instance.progress.borrow().membership();
        if let Some(membership) = membership {
            let client = self.caller.client();
            (self
                .instance
                .auto_commit(client, &membership, Upto::Returned))
            .await;
        }
    }

    pub async fn assign(self) -> Result<Response, Error> {
        let partitions = self.partitions()?;
        if partitions.is_empty() {
            return self.unsubscribe().await;
        }
        self.check_existence(&partitions).await?;
        self.commit_before_change().await;
        self.instance.change(|it| it.assign_manually(partitions))?;
        Ok(response::no_content())
    }

    /// `partitions` are sorted.
    async fn check_existence(&self, partitions: &[TopicPartition]) -> Result<(), Error> {
        let by_topic = Vec::from_iter(partitions.chunk_by(|a, b| a.topic == b.topic));
        let names = Vec::from_iter(by_topic.iter().map(|it| &*it[0].topic));
        names.iter().try_for_each(|name| self.check_topic(name))?;
        for (of_topic, topic) in by_topic
            .into_iter()
            .zip(self.caller.client().topics(&names).await)
        {
            let numbers = 0..topic.map_err(kafka_error)?.partitions.len() as i32;
            if let Some(unknown) = of_topic.iter().find(|it| !numbers.contains(&it.partition)) {
                return Err(no_partition(unknown));
            }
        }
        Ok(())
    }

    pub async fn assignment(self) -> Result<Response, Error> {
        if let Ok(settled) = timeout(JOIN_TIMEOUT, self.instance.settled()).await {
            settled?;
        }
        let progress = self.instance.progress.borrow();
        let entry = |at: &TopicPartition| json!({"topic": &*at.topic, "partition": at.partition});
        let partitions: Value = progress.partitions().map(entry).collect();
        Ok(response::json(&json!({ "partitions": partitions })))
    }

    pub async fn commit(self) -> Result<Response, Error> {
        // The client names the last record that it has read, and Kafka stores the next one.
        let after = |entry: &Entry| {
            let metadata = entry.metadata.clone().unwrap_or_default();
            Ok((entry.at(), (entry.offset(-1)? + 1, metadata)))
        };
        let named = self.body.offsets.as_ref().map(|all| all.iter().map(after));
        let named = named.map(Iterator::collect::<Result<BTreeMap<_, _>, Error>>);
        let (named, membership) = (named.transpose()?, self.instance.membership().await?);
        let returned = || without_metadata(self.instance.progress.borrow().returned());
        let (client, offsets) = (self.caller.client(), named.unwrap_or_else(returned));
        self.instance.commit(client, &membership, &offsets).await?;
        // Confluent's proxy always answers with an empty list.
        Ok(response::bytes("[]"))
    }

    pub async fn committed(self) -> Result<Response, Error> {
        let wanted = match self.body.partitions {
            Some(_) => Some(self.partitions()?),
            None => None,
        };
        let (client, group) = (self.caller.client(), &self.instance.key.group);
        let all = client.committed_offsets(group).await.map_err(kafka_error)?;
        let is_wanted = |at| {
            wanted
                .as_ref()
                .is_none_or(|it| it.binary_search(at).is_ok())
        };
        let offsets = all.iter().filter(|(at, _)| is_wanted(*at)).map(|(at, it)| {
            json!({"topic": &*at.topic, "partition": at.partition, "offset": it.offset, "metadata": it.metadata})
        });
        let offsets: Value = offsets.collect();
        Ok(response::json(&json!({ "offsets": offsets })))
    }

    pub async fn seek(self) -> Result<Response, Error> {
        let Body {
            offsets,
            timestamps,
            ..
        } = &self.body;
        if offsets.is_none() && timestamps.is_none() {
            return Err(missing("offsets or timestamps"));
        }
        let offsets = offsets.iter().flatten();
        let offsets = offsets.map(|it| Ok((it.at(), it.offset(0)?)));
        let offsets = offsets.collect::<Result<_, Error>>()?;
        let now = self.caller.node.broker().clock.wall_ms();
        let times = timestamps.iter().flatten();
        let times = times.map(|it| Ok((it.at(), it.time(now)?)));
        let times = times.collect::<Result<_, Error>>()?;
        self.move_to(offsets, times).await
    }

    /// An empty list means all assigned partitions.
    pub async fn seek_to(self, spec: OffsetSpec) -> Result<Response, Error> {
        let mut partitions = self.partitions()?;
        if partitions.is_empty() {
            self.instance.membership().await?;
            partitions.extend(self.instance.progress.borrow().partitions().cloned());
        }
        let wanted = partitions.into_iter().map(|at| (at, spec)).collect();
        self.move_to(BTreeMap::new(), wanted).await
    }

    async fn move_to(
        &self,
        mut offsets: BTreeMap<TopicPartition, Offset>,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Result<Response, Error> {
        let (instance, caller) = (self.instance, self.caller);
        instance.membership().await?;
        let is_assigned = |at| instance.progress.borrow().check_assigned(at);
        wanted.keys().try_for_each(is_assigned)?;
        offsets.extend(look_up(instance, caller, wanted.into_iter().collect()).await?);
        // No record is as new as the time that was asked for.
        let late = offsets.iter().filter(|(_, offset)| **offset < 0);
        let late = late.map(|(at, _)| (at.clone(), OffsetSpec::Latest));
        let late = late.collect();
        offsets.extend(look_up(instance, caller, late).await?);
        instance.change(|it| it.seek(&offsets))?;
        Ok(response::no_content())
    }

    /// Sorted, and each only once.
    fn partitions(&self) -> Result<Vec<TopicPartition>, Error> {
        let entries = self.body.partitions.as_ref();
        let entries = entries.ok_or_else(|| missing("partitions"))?;
        let partitions: BTreeSet<_> = entries.iter().map(Entry::at).collect();
        Ok(partitions.into_iter().collect())
    }
}

impl Entry {
    fn at(&self) -> TopicPartition {
        TopicPartition::new(&*self.topic, self.partition)
    }

    fn offset(&self, least: Offset) -> Result<Offset, Error> {
        let offset = self.offset.filter(|it| (least..Offset::MAX).contains(it));
        offset.ok_or_else(|| missing(&format!("an offset from {least} on for {}", self.at())))
    }

    fn time(&self, now: i64) -> Result<OffsetSpec, Error> {
        let at = match &self.timestamp {
            Some(Value::String(text)) => times::read(text, now).ok().map(|it| it.at),
            other => other.as_ref().and_then(Value::as_i64),
        };
        let expected = || format!("a timestamp like 2024-05-01T10:30:00Z for {}", self.at());
        // Negative times have special meanings in the protocol.
        let at = at.ok_or_else(|| missing(&expected()))?.max(0);
        Ok(OffsetSpec::Timestamp(at))
    }
}

/// As in Java, the pattern must match the whole name.
fn compiled(pattern: &str) -> Result<Subscription, Error> {
    let (longest, memory) = PATTERN_BYTES;
    if pattern.len() > longest {
        let message = format!("topic_pattern has more than {longest} bytes");
        return Err(Error::new(422, message));
    }
    let compile = |pattern: &str| {
        // Java's `\w` and `\d` are ASCII, as all topic names are.
        let mut builder = RegexBuilder::new(pattern);
        builder
            .unicode(false)
            .size_limit(memory)
            .dfa_size_limit(memory);
        let invalid = |it| format!("topic_pattern is not a usable regular expression: {it}");
        builder.build().map_err(|it| Error::new(422, invalid(it)))
    };
    // Alone first, because `a)(b` is valid between parentheses.
    compile(pattern)?;
    compile(&format!("^(?:{pattern})$")).map(Subscription::Pattern)
}

fn missing(what: &str) -> Error {
    Error::new(422, format!("the body needs {what}"))
}
