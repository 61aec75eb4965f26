//! Links and the states of their topics (decision 0053). The controller never talks to a source: the node
//! that sends a request has done that.

mod follow;
mod promotion;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::Controller;
use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP};
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::links::{Link, MirrorState, MirrorTopic, StoredStop};
use klamm_base::metadata::{MetadataImage, MetadataRecord};
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::links::{Action, ChangeLinksRequest, ChangeLinksResponse};

/// Each link has connections and tasks on every node.
const MAX_LINKS: usize = 32;
const MAX_NAME_BYTES: usize = 64;

type Records = Result<Vec<MetadataRecord>, ApiError>;

impl Controller {
    /// # Errors
    /// RESOURCE_NOT_FOUND for an unknown link, and INVALID_REQUEST. Nothing changes then.
    pub fn change_links(
        &mut self,
        draft: &MetadataImage,
        request: &ChangeLinksRequest,
        now: TimestampMs,
    ) -> Result<Decision<ChangeLinksResponse>, ApiError> {
        let action = Action::from_code(request.action).ok_or(ErrorCode::InvalidRequest)?;
        let mut response = ChangeLinksResponse::default();
        let mut records = match action {
            Action::Create => self.create_link(draft, request, now)?,
            Action::Recopy => {
                same_link(draft, request)?;
                self.take_topics(draft, request, now)?
            }
            Action::Alter => alter(draft, request)?,
            Action::Delete => delete(draft, &request.name)?,
            Action::Follow => self.follow_source(draft, request, now, &mut response.notes)?,
            Action::StoreStops => store_stops(draft, request),
            Action::BeginPromotion => promotion::begin(draft, request, now)?,
            Action::CancelPromotion => promotion::cancel(draft, request)?,
            Action::CompletePromotion => promotion::complete(draft, request)?,
            Action::ForcePromotion => promotion::force(draft, request)?,
        };
        let what = "topics and partitions in one change";
        ApiError::check_limit(records.len(), 2 * MAX_RECORDS_PER_USER_OP, what)?;
        if request.is_dry_run {
            records.clear();
        }
        Ok(Decision::atomic(records, response))
    }

    fn create_link(
        &mut self,
        draft: &MetadataImage,
        request: &ChangeLinksRequest,
        now: TimestampMs,
    ) -> Records {
        check_new_link(draft, &request.name)?;
        let link = request.link.clone().ok_or(ErrorCode::InvalidRequest)?;
        let mut records = self.separate_producer_ids(draft);
        records.push(link_record(&request.name, link));
        records.extend(self.take_topics(draft, request, now)?);
        Ok(records)
    }

    /// Adopts existing topics, or replaces them.
    fn take_topics(
        &mut self,
        draft: &MetadataImage,
        request: &ChangeLinksRequest,
        now: TimestampMs,
    ) -> Records {
        let mut records = Vec::new();
        for asked in &request.topics {
            let is_free = |it: &Arc<MirrorTopic>| {
                *it.link == request.name && it.state == MirrorState::Mirroring
            };
            let topic = draft
                .topic_by_id(asked.topic_id)
                .filter(|it| {
                    draft.active_mirror(&it.name).is_none_or(is_free)
                        && !draft.is_being_restored(it.id)
                })
                .ok_or_else(|| changed_meanwhile(&asked.name))?;
            let mirror = MirrorTopic {
                link: request.name.as_str().into(),
                source_id: asked.source_id,
                ends: asked.ends.clone(),
                replaced: draft.links().replaced_by(topic.id).to_vec(),
                ..MirrorTopic::default()
            };
            let taken = if asked.is_recopied {
                self.replace(
                    draft,
                    topic,
                    asked,
                    MirrorTopic {
                        began_ms: now,
                        ..mirror
                    },
                )
            } else {
                self.adopt(draft, topic, asked, mirror)
            };
            records.extend(taken.map_err(|why| invalid(follow::refusal(&asked.name, &why).text))?);
        }
        Ok(records)
    }
}

/// # Errors
/// Why no link with this name can be created.
pub fn check_new_link(image: &MetadataImage, name: &str) -> Result<(), ApiError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let begins_plainly = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if !begins_plainly || name.len() > MAX_NAME_BYTES || !name.bytes().all(is_plain) {
        return Err(invalid(format!(
            "The name of a link has up to {MAX_NAME_BYTES} letters, digits, dots, hyphens and underscores, and begins with a letter or digit."
        )));
    }
    if image.links().get(name).is_some() {
        return Err(invalid(format!(
            "Link {name} already exists. `klamm link alter {name}` changes it."
        )));
    }
    if image.links().all().len() >= MAX_LINKS {
        return Err(invalid(format!("A cluster can have {MAX_LINKS} links.")));
    }
    Ok(())
}

/// # Errors
/// RESOURCE_NOT_FOUND.
pub fn find_link<'a>(image: &'a MetadataImage, name: &str) -> Result<&'a Arc<Link>, ApiError> {
    image.links().get(name).ok_or_else(|| {
        let message = format!("There is no link {name}. `klamm link list` shows the links.");
        ApiError::new(ErrorCode::ResourceNotFound, message)
    })
}

/// The link, unless it was replaced by one to another cluster while the sender asked the source.
fn same_link<'a>(
    draft: &'a MetadataImage,
    request: &ChangeLinksRequest,
) -> Result<&'a Arc<Link>, ApiError> {
    let link = find_link(draft, &request.name)?;
    if link.source_cluster_id != request.source_cluster_id {
        return Err(invalid(format!(
            "Link {} has another source now.",
            request.name
        )));
    }
    Ok(link)
}

fn alter(draft: &MetadataImage, request: &ChangeLinksRequest) -> Records {
    let before = same_link(draft, request)?;
    let mut link = request.link.clone().ok_or(ErrorCode::InvalidRequest)?;
    link.source_cluster_id.clone_from(&before.source_cluster_id);
    link.is_closing = before.is_closing && link.topics == before.topics;
    Ok(vec![link_record(&request.name, link)])
}

fn delete(draft: &MetadataImage, name: &str) -> Records {
    find_link(draft, name)?;
    let topics = draft.topics_of_link(name);
    let mirrors = topics.filter(|(_, mirror)| !mirror.is_promoted()).count();
    if mirrors > 0 {
        return Err(invalid(format!(
            "Link {name} still has mirror topics ({mirrors}). To keep their records, run `klamm link promote {name}`. To discard them, run `klamm link alter {name} --pause`, and delete the topics."
        )));
    }
    let (name, link) = (name.into(), None);
    Ok(vec![MetadataRecord::Link { name, link }])
}

fn store_stops(draft: &MetadataImage, request: &ChangeLinksRequest) -> Vec<MetadataRecord> {
    let records = request.topics.iter().filter_map(|asked| {
        let before = draft.links().mirror(asked.topic_id)?;
        let mut mirror = MirrorTopic::clone(before);
        for stop in &asked.stops {
            let found = StoredStop {
                diverged_at: stop.diverged_at,
                missed_tombstones: stop.missed_tombstones,
            };
            mirror
                .stops
                .insert(stop.partition, found.and(mirror.stop_of(stop.partition)));
        }
        let is_own = *mirror.link == request.name && !mirror.is_promoted();
        (is_own && mirror != **before).then(|| MetadataRecord::MirrorTopic {
            topic_id: asked.topic_id,
            mirror: Arc::new(mirror),
        })
    });
    records.collect()
}

fn link_record(name: &str, link: Link) -> MetadataRecord {
    MetadataRecord::Link {
        name: name.into(),
        link: Some(Arc::new(link)),
    }
}

fn changed_meanwhile(topic: &str) -> ApiError {
    invalid(format!("Topic {topic} has changed meanwhile. Try again."))
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
