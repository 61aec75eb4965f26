//! The topics that a client has just created. Some brokers may not know them yet. Pure.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::metadata::Topic;
use klamm_base::ErrorCode;

/// After this time, an unknown topic has probably been deleted again.
const LEARNED_WITHIN: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct CreatedTopics(HashMap<String, Instant>);

impl CreatedTopics {
    pub(crate) fn add<'a>(&mut self, names: impl Iterator<Item = &'a str>, now: Instant) {
        self.0.retain(|_, until| now < *until);
        let until = now + LEARNED_WITHIN;
        self.0.extend(names.map(|name| (name.to_owned(), until)));
    }

    /// Replaces "unknown" by the error of a topic that is being created, for which callers wait.
    pub(crate) fn correct(&self, topic: &mut Topic, now: Instant) {
        if topic.error == Some(ErrorCode::UnknownTopicOrPartition)
            && self.0.get(&topic.name).is_some_and(|until| now < *until)
        {
            topic.error = Some(ErrorCode::LeaderNotAvailable);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recently_created_topic_is_waited_for() {
        let now = Instant::now();
        let mut created = CreatedTopics::default();
        created.add(["new"].into_iter(), now);
        let is_awaited = |name: &str, error, at| {
            let mut topic = Topic {
                name: name.into(),
                error: Some(error),
                ..Topic::default()
            };
            created.correct(&mut topic, at);
            topic.error == Some(ErrorCode::LeaderNotAvailable)
        };
        let unknown = ErrorCode::UnknownTopicOrPartition;
        assert!(is_awaited("new", unknown, now));
        assert!(!is_awaited("other", unknown, now));
        assert!(!is_awaited("new", unknown, now + LEARNED_WITHIN));
        assert!(!is_awaited("new", ErrorCode::TopicAuthorizationFailed, now));
    }
}
