//! One problem: its subjects, its client, its cause, and what helps. Pure.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::ids::TimestampMs;
use crate::words::{duration, plural};

/// Longest name, cause or advice in bytes. Clients choose parts of them.
const TEXT_MAX: usize = 1000;
/// A healthy client is past a passing error after this time.
const PASSING_MS: i64 = 3000;
const MINUTE_MS: i64 = 60_000;

/// Of two findings with the same age, the earlier kind is listed first: causes come before their effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Cluster,
    RecordsRejected,
    DeliveryTimeIgnored,
    DeletedUnread,
    GivenUp,
    ExpiresUnread,
    OffsetOutOfRange,
    UnknownTopic,
    HttpRefused,
    RequestDenied,
    LoginFailed,
    ConnectionRefused,
    ProducerFenced,
    TransactionRefused,
    OpenTransaction,
    JoinRefused,
    CommitRefused,
    MemberRemoved,
    RepeatedRebalances,
    WaitsForMember,
    UnreadTopic,
    BeganAtEnd,
    NeverCommits,
    CommitsLastOffset,
    CommitsAhead,
    Stuck,
    DeadLetters,
    Throttled,
    Lagging,
    IdleMembers,
    /// A kind of a later version.
    #[serde(other)]
    Unknown,
}

impl Kind {
    /// Whether it can harm any group that reads its topic. A fetch does not name its group.
    pub fn concerns_readers(self) -> bool {
        matches!(self, Self::OpenTransaction | Self::OffsetOutOfRange)
    }
}

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Something has changed for the worse, and somebody should act.
    #[default]
    Problem,
    /// A lasting state, which may be intended.
    Note,
}

impl Severity {
    pub fn note_if(is_note: bool) -> Self {
        if is_note { Self::Note } else { Self::Problem }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClientName {
    /// Empty before its first request.
    pub id: String,
    /// The IP address.
    pub address: String,
    /// Null if it is anonymous or unknown.
    pub principal: Option<String>,
}

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.id.is_empty() {
            f.write_str("a client (")?;
        } else {
            write!(f, "client \"{}\" (", self.id)?;
        }
        if let Some(principal) = &self.principal {
            write!(f, "{principal}, ")?;
        }
        write!(f, "{})", self.address)
    }
}

/// Its texts name no topic, group or transactional id besides its subjects, because rights are checked
/// only for those. They never have the content of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: Kind,
    #[serde(default)]
    pub severity: Severity,
    pub topic: Option<String>,
    pub group: Option<String>,
    pub transactional_id: Option<String>,
    pub client: Option<ClientName>,
    /// Records, requests, members or partitions, as the message says.
    pub count: i64,
    pub first_time: TimestampMs,
    pub last_time: TimestampMs,
    /// Of an incident, the end of its message. Of a state, all of it.
    pub cause: String,
    /// Tells the causes of one kind apart. Without it, an incident is known by its cause without the digits, and a
    /// state by its kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause_name: Option<String>,
    pub advice: String,
    /// Of a subscription to a missing topic: the members, whose requests for it are no problem of their own. Empty
    /// if there are many.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<ClientName>,
    /// Set if healthy clients meet the error briefly: the count from which it is a problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub threshold: Option<i64>,
}

impl Finding {
    pub fn new(kind: Kind, cause: impl AsRef<str>, advice: impl AsRef<str>) -> Self {
        Self {
            kind,
            severity: Severity::Problem,
            topic: None,
            group: None,
            transactional_id: None,
            client: None,
            count: 1,
            first_time: 0,
            last_time: 0,
            cause: shortened(cause.as_ref()),
            cause_name: None,
            advice: shortened(advice.as_ref()),
            members: Vec::new(),
            threshold: None,
        }
    }

    pub fn topic(mut self, name: &str) -> Self {
        self.topic = Some(shortened(name));
        self
    }

    pub fn group(mut self, name: &str) -> Self {
        self.group = Some(shortened(name));
        self
    }

    pub fn transactional_id(mut self, id: &str) -> Self {
        self.transactional_id = Some(shortened(id));
        self
    }

    pub fn client(mut self, client: ClientName) -> Self {
        self.client = Some(client);
        self
    }

    pub fn count(mut self, count: impl TryInto<i64>) -> Self {
        self.count = count.try_into().unwrap_or(i64::MAX);
        self
    }

    pub fn at(mut self, time: TimestampMs) -> Self {
        self.first_time = time;
        self.last_time = time;
        self
    }

    pub fn severity(mut self, severity: Severity) -> Self {
        self.severity = severity;
        self
    }

    /// See [`Self::cause_name`].
    pub fn named(mut self, cause_name: &str) -> Self {
        self.cause_name = Some(cause_name.to_owned());
        self
    }

    /// See [`Self::threshold`].
    pub fn only_from(mut self, count: i64) -> Self {
        self.threshold = Some(count);
        self
    }

    /// The name under which it is listed.
    pub fn subject(&self) -> Option<&str> {
        let subjects = [&self.group, &self.topic, &self.transactional_id];
        subjects.into_iter().find_map(Option::as_deref)
    }

    /// The same for all occurrences of one problem, on all nodes.
    pub fn identity(&self) -> u64 {
        let subjects = (&self.topic, &self.group, &self.transactional_id);
        hash((subjects, &self.client, self.cause_id()))
    }

    /// The same for all findings with one cause, whatever their subjects are.
    pub fn cause_id(&self) -> u64 {
        let words = match &self.cause_name {
            Some(name) => name.clone(),
            None if self.what_happened().is_none() => String::new(),
            None => self.cause.replace(|it: char| it.is_ascii_digit(), ""),
        };
        hash((self.kind, words))
    }

    /// Adds other occurrences of the same problem.
    pub fn merge(&mut self, other: Self) {
        debug_assert_eq!(self.kind, other.kind);
        // Two nodes report the same state while its coordinator moves.
        self.count = if self.what_happened().is_some() {
            self.count.saturating_add(other.count)
        } else {
            self.count.max(other.count)
        };
        self.threshold = self.threshold.min(other.threshold);
        self.first_time = self.first_time.min(other.first_time);
        if other.last_time >= self.last_time {
            self.last_time = other.last_time;
            self.cause = other.cause;
            self.advice = other.advice;
            self.severity = other.severity;
        }
    }

    /// False while it may be a passing error of a healthy client.
    pub fn is_notable(&self, now: TimestampMs) -> bool {
        // A missing topic is forgotten when it appears, so this problem has lasted until now.
        let end = match self.kind {
            Kind::UnknownTopic => now,
            _ => self.last_time,
        };
        let has_lasted = end.saturating_sub(self.first_time) >= PASSING_MS;
        self.threshold
            .is_none_or(|threshold| has_lasted && self.count >= threshold)
    }

    /// What has happened, to which client, and how often.
    pub fn message(&self, now: TimestampMs) -> String {
        let Some((noun, verb)) = self.what_happened() else {
            return self.cause.clone();
        };
        let client = self.client.as_ref();
        let client = client.map_or("another user's client".into(), ClientName::to_string);
        let was = if self.count == 1 { "was" } else { "were" };
        format!(
            "{} of {client} {was} {verb} {}: {}.",
            plural(self.count, noun),
            self.period(now),
            self.cause.trim_end_matches('.')
        )
    }

    /// What an incident counts, and what was done to it. `None` for a state.
    fn what_happened(&self) -> Option<(&'static str, &'static str)> {
        use Kind::*;
        Some(match self.kind {
            RecordsRejected => ("record", "rejected"),
            DeliveryTimeIgnored => ("record", "written with a delivery time"),
            OffsetOutOfRange => ("read", "refused"),
            UnknownTopic if self.group.is_none() => ("request", "refused"),
            ProducerFenced | TransactionRefused | HttpRefused => ("request", "refused"),
            RequestDenied => ("request", "denied"),
            LoginFailed => ("login", "refused"),
            ConnectionRefused => ("connection", "closed"),
            JoinRefused => ("join", "refused"),
            CommitRefused => ("commit", "refused"),
            MemberRemoved => ("member", "removed from the group"),
            Throttled => ("request", "throttled"),
            Cluster | DeletedUnread | ExpiresUnread | UnknownTopic | OpenTransaction
            | RepeatedRebalances | WaitsForMember | UnreadTopic | Stuck | DeadLetters | Lagging
            | IdleMembers | GivenUp | BeganAtEnd | NeverCommits | CommitsLastOffset
            | CommitsAhead | Unknown => {
                return None;
            }
        })
    }

    fn period(&self, now: TimestampMs) -> String {
        let began = now.saturating_sub(self.first_time);
        let ended = now.saturating_sub(self.last_time);
        if began < MINUTE_MS {
            "in the last minute".into()
        } else if ended < MINUTE_MS {
            format!("in the last {}", duration(began.saturating_add(MINUTE_MS)))
        } else if duration(began) == duration(ended) {
            format!("{} ago", duration(ended))
        } else {
            format!("between {} and {} ago", duration(began), duration(ended))
        }
    }

    /// At least the bytes that it takes in memory.
    pub(super) fn size(&self) -> usize {
        /// An allocator rounds sizes up, by at most a quarter or to 16 bytes.
        fn allocated(bytes: usize) -> usize {
            bytes + bytes / 4 + 16
        }
        let names = [
            &self.topic,
            &self.group,
            &self.transactional_id,
            &self.cause_name,
        ];
        let of_client = self.client.iter();
        let of_client =
            of_client.flat_map(|it| [&it.id, &it.address].into_iter().chain(&it.principal));
        let texts = names.into_iter().flatten().chain(of_client);
        let texts = texts.chain([&self.cause, &self.advice]);
        allocated(size_of::<Self>()) + texts.map(|it| allocated(it.capacity())).sum::<usize>()
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a finding has only numbers and texts")
    }
}

/// Selects findings. All conditions must hold.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub topic: Option<String>,
    pub group: Option<String>,
}

impl Filter {
    /// What concerns the readers of a topic matches every group, because only the group's coordinator knows its topics.
    pub fn matches(&self, finding: &Finding) -> bool {
        let is_named = |wanted: &Option<String>, name: &Option<String>| {
            wanted.is_none() || wanted.as_deref().map(shortened) == *name
        };
        is_named(&self.topic, &finding.topic)
            && (is_named(&self.group, &finding.group) || finding.kind.concerns_readers())
    }
}

fn shortened(text: &str) -> String {
    if text.len() <= TEXT_MAX {
        return text.to_owned();
    }
    [&text[..text.floor_char_boundary(TEXT_MAX)], "…"].concat()
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_is_known_by_its_cause_and_not_by_its_advice_or_numbers() {
        let closed =
            |cause, advice| Finding::new(Kind::ConnectionRefused, cause, advice).identity();
        let produce = closed("it sent Produce version 2", "Upgrade.");
        assert_eq!(produce, closed("it sent Produce version 1", "Wait."));
        assert_ne!(produce, closed("it sent Fetch version 2", "Upgrade."));
    }

    #[test]
    fn message_adds_up_the_nodes_and_says_when_the_problem_has_ended() {
        let on_node = |count: i64, time| {
            let client = ClientName {
                id: "checkout".into(),
                address: "10.0.0.7".into(),
                principal: None,
            };
            let finding = Finding::new(Kind::RecordsRejected, "they have no key", "");
            finding.client(client).count(count).at(time)
        };
        let mut all = on_node(200, 0);
        all.merge(on_node(12, 4 * MINUTE_MS));
        assert_eq!(
            all.message(4 * MINUTE_MS),
            "212 records of client \"checkout\" (10.0.0.7) were rejected in the last 5 minutes: they have no key."
        );
        let later = all.message(10 * MINUTE_MS);
        assert!(
            later.contains("between 10 minutes and 6 minutes ago"),
            "{later}"
        );
    }
}
