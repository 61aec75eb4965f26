//! DeleteTopics: v1–6 (`ControllerApis.deleteTopics`, `ReplicationControlManager.deleteTopics`). v4
//! is flexible; v5 adds error messages and THROTTLING_QUOTA_EXCEEDED (KIP-599); v6 adds topic ids
//! (KIP-516).
//!
//! A topic goes to the trash, or is removed with all its partitions. To clients, both are the same.

use std::collections::BTreeSet;

use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use uuid::Uuid;

use super::create_topics::duplicate_names;
use crate::Controller;
use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::{TimestampMs, TopicId};

use klamm_base::metadata::MetadataImage;

impl Controller {
    /// `version`, the API version of the request, decides the error code when deletion is disabled.
    ///
    /// # Errors
    /// TOPIC_DELETION_DISABLED, or INVALID_REQUEST before v3, if `delete.topic.enable` is false.
    pub fn delete_topics(
        &mut self,
        draft: &MetadataImage,
        request: &DeleteTopicsRequest,
        version: i16,
        now: TimestampMs,
    ) -> Result<Decision<DeleteTopicsResponse>, ApiError> {
        if !self.config.log.delete_topic_enable {
            return Err(match version {
                ..3 => ApiError::new(ErrorCode::InvalidRequest, "Topic deletion is disabled."),
                _ => ErrorCode::TopicDeletionDisabled.into(),
            });
        }
        let mut deletion = Deletion {
            draft,
            results: Vec::new(),
            chosen: BTreeSet::new(),
        };
        deletion.run(request);
        let Deletion {
            results, chosen, ..
        } = deletion;
        if chosen.len() > MAX_RECORDS_PER_USER_OP {
            return Err(ApiError::too_many_records());
        }
        let topics = chosen
            .iter()
            .filter_map(|id| Some(&**draft.topic_by_id(*id)?));
        let records = self.discard(draft, &Vec::from_iter(topics), now);
        Ok(Decision::atomic(
            records,
            DeleteTopicsResponse::default().with_responses(results),
        ))
    }
}

struct Deletion<'a> {
    draft: &'a MetadataImage,
    results: Vec<DeletableTopicResult>,
    chosen: BTreeSet<TopicId>,
}

impl Deletion<'_> {
    fn run(&mut self, request: &DeleteTopicsRequest) {
        let invalid = |message: &str| Err(ApiError::new(ErrorCode::InvalidRequest, message));
        let mut names: Vec<&TopicName> = request.topic_names.iter().collect();
        let mut ids: Vec<TopicId> = Vec::new();
        for topic in &request.topics {
            match (&topic.name, topic.topic_id) {
                (None, id) if id.is_nil() => self.answer(
                    None,
                    id,
                    invalid("Neither topic name nor id were specified."),
                ),
                (None, id) => ids.push(id),
                (Some(name), id) if id.is_nil() => names.push(name),
                (Some(name), id) => self.answer(
                    Some(name),
                    id,
                    invalid("You may not specify both topic name and topic id."),
                ),
            }
        }
        let duplicate_names: BTreeSet<String> = duplicate_names(names.iter().map(|n| &*n.0))
            .into_iter()
            .map(str::to_owned)
            .collect();
        for name in &duplicate_names {
            self.answer(
                Some(&TopicName(name.clone().into())),
                Uuid::nil(),
                invalid("Duplicate topic name."),
            );
        }
        let mut seen = BTreeSet::new();
        let duplicate_ids: BTreeSet<TopicId> =
            ids.iter().copied().filter(|id| !seen.insert(*id)).collect();
        for id in &duplicate_ids {
            self.answer(None, *id, invalid("Duplicate topic id."));
        }
        for id in ids.into_iter().filter(|id| !duplicate_ids.contains(id)) {
            match self.draft.live_topic(id) {
                Some(topic) => self.delete(Some(TopicName(topic.name.to_string().into())), id),
                None => {
                    let unknown = ApiError::new(
                        ErrorCode::UnknownTopicId,
                        "This server does not host this topic ID.",
                    );
                    self.answer(None, id, Err(unknown));
                }
            }
        }
        let (mut cancelled, by_id) = (BTreeSet::new(), self.results.len());
        for name in names
            .into_iter()
            .filter(|name| !duplicate_names.contains(&*name.0))
        {
            match self.draft.topics().id_of(&name.0) {
                None => {
                    let message = "This server does not host this topic-partition.";
                    self.answer(
                        Some(name),
                        Uuid::nil(),
                        Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message)),
                    );
                }
                Some(id) if duplicate_ids.contains(&id) || self.chosen.contains(&id) => {
                    if self.chosen.remove(&id) {
                        cancelled.insert(id);
                    }
                    self.answer(
                        Some(name),
                        id,
                        invalid("The provided topic name maps to an ID that was already supplied."),
                    );
                }
                Some(id) => self.delete(Some(name.clone()), id),
            }
        }
        self.cancel(&cancelled, by_id);
    }

    fn delete(&mut self, name: Option<TopicName>, id: TopicId) {
        let own_name = self.draft.topic_by_id(id).map_or("", |it| &it.name);
        if let Err(error) =
            super::audit_topic::refuse(self.draft, own_name, ErrorCode::InvalidTopicException)
        {
            return self.answer(name.as_ref(), id, Err(error));
        }
        self.chosen.insert(id);
        self.answer(name.as_ref(), id, Ok(()));
    }

    /// Removes the topics that the request lists by name and by id from the first `by_id` results.
    fn cancel(&mut self, ids: &BTreeSet<TopicId>, by_id: usize) {
        self.results
            .extract_if(..by_id, |r| ids.contains(&r.topic_id))
            .for_each(drop);
    }

    fn answer(&mut self, name: Option<&TopicName>, id: TopicId, outcome: Result<(), ApiError>) {
        let (code, text) = crate::decision::code_and_text(&outcome);
        self.results.push(
            DeletableTopicResult::default()
                .with_name(name.cloned())
                .with_topic_id(id)
                .with_error_code(code)
                .with_error_message(text),
        );
    }
}
