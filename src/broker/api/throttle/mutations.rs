//! The quota of created and deleted partitions (KIP-599).
//!
//! A client above its quota gets THROTTLING_QUOTA_EXCEEDED for the remaining topics of the request.
//! Versions that do not know this error are served, and the client is throttled. Each broker counts
//! the requests that it receives; in Kafka, the controller counts.

use std::collections::HashSet;
use std::time::Duration;

use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::{Limited, in_millis};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
use klamm_base::metadata::{MetadataImage, TopicImage};

const MESSAGE: StrBytes = StrBytes::from_static_str("The throttling quota has been exceeded.");

/// The quota of a client during one request.
struct Mutations {
    client: Limited,
    is_strict: bool,
    throttle: Duration,
    /// The charged topics and their partitions.
    charged: Vec<(Topic, usize)>,
}

/// A topic by name, or by id.
#[derive(Clone)]
struct Topic(Option<TopicName>, TopicId);

impl Topic {
    fn named(name: &TopicName) -> Self {
        Self(Some(name.clone()), Uuid::nil())
    }

    fn find<'a>(&self, image: &'a MetadataImage) -> Option<&'a TopicImage> {
        match &self.0 {
            Some(name) => image.topic(name),
            None => image.live_topic(self.1),
        }
        .map(|topic| &**topic)
    }
}

impl Mutations {
    /// `None` while no quota is set. Versions from `strict_since` on know
    /// THROTTLING_QUOTA_EXCEEDED.
    fn of(cx: &Context, strict_since: i16) -> Option<Self> {
        Some(Self {
            client: Limited::of_context(cx)?,
            is_strict: cx.version() >= strict_since,
            throttle: Duration::ZERO,
            charged: Vec::new(),
        })
    }

    /// Charges a topic. Returns whether it may be changed. Topics without a change are free.
    fn admit(&mut self, topic: Topic, partitions: usize) -> bool {
        if partitions == 0 {
            return true;
        }
        let quotas = &self.client.session.broker.quotas;
        let (client, now) = (self.client.client(), self.client.now());
        let admitted = quotas.mutated(client, partitions, self.is_strict, now);
        let (Ok(throttle) | Err(throttle)) = admitted;
        self.throttle = self.throttle.max(throttle);
        if admitted.is_ok() {
            self.charged.push((topic, partitions));
        }
        admitted.is_ok()
    }

    /// Takes back the charges for topics that were not changed. Returns the throttle time in
    /// milliseconds.
    fn settle(&self, failed: impl Iterator<Item = Topic>) -> i32 {
        let (names, ids): (HashSet<_>, HashSet<_>) =
            failed.map(|Topic(name, id)| (name, id)).unzip();
        let is_failed = |(topic, _): &&(Topic, usize)| match &topic.0 {
            None => ids.contains(&topic.1),
            name => names.contains(name),
        };
        let returned = self.charged.iter().filter(is_failed).map(|(_, n)| n).sum();
        let quotas = &self.client.session.broker.quotas;
        quotas.not_mutated(self.client.client(), returned, self.client.now());
        in_millis(
            self.client
                .throttled("controller_mutation_rate", self.throttle),
        )
    }
}

/// Changes the response when it is complete.
fn then<T: Send + 'static>(
    reply: Reply<T>,
    finish: impl FnOnce(&mut T) + Send + 'static,
) -> Reply<T> {
    let finished = |mut response| {
        finish(&mut response);
        response
    };
    match reply {
        Reply::Now(response) => Reply::Now(finished(response)),
        Reply::Later(response) => Reply::later(async move { finished(response.await) }),
        Reply::Alone(response) => Reply::alone(async move { finished(response.await) }),
        other => other,
    }
}

/// Charges CreateTopics, and passes the admitted topics to `decide`. Call it after authorization, so that
/// the errors do not reveal hidden topics.
pub fn create_topics(
    cx: &Context,
    mut request: CreateTopicsRequest,
    decide: impl FnOnce(CreateTopicsRequest) -> Reply<CreateTopicsResponse>,
) -> Reply<CreateTopicsResponse> {
    let Some(mut mutations) = Mutations::of(cx, 6) else {
        return decide(request);
    };
    let image = cx.broker().metadata.image();
    let default = cx.broker().config().log.num_partitions;
    let new = |topic: &CreatableTopic| match topic.num_partitions {
        _ if image.topic(&topic.name).is_some() => 0,
        _ if !topic.assignments.is_empty() => topic.assignments.len(),
        -1 => default.max(0) as usize,
        partitions => partitions.max(0) as usize,
    };
    let mut refused = Vec::new();
    request.topics.retain(|topic| {
        let admitted = mutations.admit(Topic::named(&topic.name), new(topic));
        if !admitted {
            let result = CreatableTopicResult::default()
                .with_name(topic.name.clone())
                .with_error_code(ErrorCode::ThrottlingQuotaExceeded.code())
                .with_error_message(Some(MESSAGE));
            refused.push(result);
        }
        admitted
    });
    then(decide(request), move |response| {
        let failed = response.topics.iter().filter(|topic| topic.error_code != 0);
        let failed = failed.map(|topic| Topic::named(&topic.name));
        response.throttle_time_ms = mutations.settle(failed);
        response.topics.extend(refused);
    })
}

/// Charges CreatePartitions, and passes the admitted topics to `decide`. Call it after authorization, so that
/// the errors do not reveal hidden topics.
pub fn create_partitions(
    cx: &Context,
    mut request: CreatePartitionsRequest,
    decide: impl FnOnce(CreatePartitionsRequest) -> Reply<CreatePartitionsResponse>,
) -> Reply<CreatePartitionsResponse> {
    let Some(mut mutations) = Mutations::of(cx, 3) else {
        return decide(request);
    };
    let image = cx.broker().metadata.image();
    let mut refused = Vec::new();
    request.topics.retain(|topic| {
        let name = Topic::named(&topic.name);
        let new = name.find(&image).map_or(0, |present| {
            (topic.count.max(0) as usize).saturating_sub(present.partitions.len())
        });
        let admitted = mutations.admit(name, new);
        if !admitted {
            let result = CreatePartitionsTopicResult::default()
                .with_name(topic.name.clone())
                .with_error_code(ErrorCode::ThrottlingQuotaExceeded.code())
                .with_error_message(Some(MESSAGE));
            refused.push(result);
        }
        admitted
    });
    then(decide(request), move |response| {
        let failed = response
            .results
            .iter()
            .filter(|topic| topic.error_code != 0);
        let failed = failed.map(|topic| Topic::named(&topic.name));
        response.throttle_time_ms = mutations.settle(failed);
        response.results.extend(refused);
    })
}

/// Charges DeleteTopics, and passes the admitted topics to `decide`. Call it after authorization, so that
/// the errors do not reveal hidden topics.
pub fn delete_topics(
    cx: &Context,
    mut request: DeleteTopicsRequest,
    decide: impl FnOnce(DeleteTopicsRequest) -> Reply<DeleteTopicsResponse>,
) -> Reply<DeleteTopicsResponse> {
    let Some(mut mutations) = Mutations::of(cx, 5) else {
        return decide(request);
    };
    let image = cx.broker().metadata.image();
    let mut refused = Vec::new();
    let mut admit = |topic: Topic| {
        let partitions = topic.find(&image).map_or(0, |found| found.partitions.len());
        let admitted = mutations.admit(topic.clone(), partitions);
        if !admitted {
            let result = DeletableTopicResult::default()
                .with_name(topic.0)
                .with_topic_id(topic.1)
                .with_error_code(ErrorCode::ThrottlingQuotaExceeded.code())
                .with_error_message(Some(MESSAGE));
            refused.push(result);
        }
        admitted
    };
    request.topic_names.retain(|name| admit(Topic::named(name)));
    request
        .topics
        .retain(|topic| admit(Topic(topic.name.clone(), topic.topic_id)));
    then(decide(request), move |response| {
        let failed = response
            .responses
            .iter()
            .filter(|topic| topic.error_code != 0);
        let failed = failed.map(|topic| Topic(topic.name.clone(), topic.topic_id));
        response.throttle_time_ms = mutations.settle(failed);
        response.responses.extend(refused);
    })
}
