//! The steps of a promotion. Each changes all its topics in one batch, or none.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::{Records, changed_meanwhile, invalid, link_record, same_link};
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::links::{Link, MirrorState, MirrorTopic};
use klamm_base::metadata::{MetadataImage, MetadataRecord, PartitionChange};
use klamm_protocol::links::{ChangeLinksRequest, MirrorChange};

pub(super) fn begin(
    draft: &MetadataImage,
    request: &ChangeLinksRequest,
    now: TimestampMs,
) -> Records {
    let name = &request.name;
    if same_link(draft, request)?.is_paused {
        return Err(invalid(format!(
            "Link {name} is paused, so it cannot copy the last records. Run `klamm link alter {name} --resume` first."
        )));
    }
    let left_out: HashSet<TopicId> = request.left_out.iter().copied().collect();
    if overlaps_another(draft, request, &left_out) {
        return Err(invalid(format!(
            "Link {name} is promoting other topics. Wait for that, or run `klamm link promote {name} --cancel`."
        )));
    }
    let state = MirrorState::Promoting {
        since_ms: now,
        quiet_ms: request.quiet_ms,
    };
    change_all(draft, request, true, |mirror, asked| {
        (!mirror.is_promoted() && !left_out.contains(&asked.topic_id)).then(|| MirrorTopic {
            state,
            ..mirror.clone()
        })
    })
}

/// All promoting topics of a link are completed or cancelled together, so a request may only repeat them.
fn overlaps_another(
    draft: &MetadataImage,
    request: &ChangeLinksRequest,
    left_out: &HashSet<TopicId>,
) -> bool {
    let asked: HashSet<TopicId> = request.topics.iter().map(|it| it.topic_id).collect();
    let mirrors = || {
        draft
            .topics_of_link(&request.name)
            .filter(|(_, it)| !it.is_promoted())
    };
    let is_asked = |id| (request.is_whole && !left_out.contains(id)) || asked.contains(id);
    let is_promoting = |it: &MirrorTopic| it.state != MirrorState::Mirroring;
    mirrors().any(|(_, it)| is_promoting(it))
        && mirrors().any(|(topic, it)| is_promoting(it) != is_asked(&topic.id))
}

pub(super) fn cancel(draft: &MetadataImage, request: &ChangeLinksRequest) -> Records {
    let request = &ChangeLinksRequest {
        is_whole: true,
        ..request.clone()
    };
    let state = MirrorState::Mirroring;
    let records = change_all(draft, request, false, |mirror, _| {
        let is_promoting = matches!(mirror.state, MirrorState::Promoting { .. });
        is_promoting.then(|| MirrorTopic {
            state,
            ..mirror.clone()
        })
    })?;
    // A promotion that has just been completed stays so.
    let is_mirror = |record: &MetadataRecord| matches!(record, MetadataRecord::MirrorTopic { .. });
    Ok(if records.iter().any(is_mirror) {
        records
    } else {
        Vec::new()
    })
}

pub(super) fn force(draft: &MetadataImage, request: &ChangeLinksRequest) -> Records {
    let told = request.topics.iter();
    let ends: HashMap<TopicId, &[i64]> = told.map(|it| (it.topic_id, &it.ends[..])).collect();
    change_all(draft, request, true, |mirror, asked| {
        (!mirror.is_promoted()).then(|| MirrorTopic {
            state: MirrorState::Promoted,
            forced_ends: ends
                .get(&asked.topic_id)
                .copied()
                .unwrap_or_default()
                .to_vec(),
            ends: Vec::new(),
            ..mirror.clone()
        })
    })
}

/// The sender has found that the topics have all records up to their `ends`.
pub(super) fn complete(draft: &MetadataImage, request: &ChangeLinksRequest) -> Records {
    for asked in &request.topics {
        let partitions = draft
            .topic_by_id(asked.topic_id)
            .map(|it| it.partitions.len());
        let state = draft.links().mirror(asked.topic_id).map(|it| it.state);
        let is_same_attempt = matches!(state, Some(MirrorState::Promoting { since_ms, .. }) if since_ms == asked.since_ms);
        if !is_same_attempt || partitions != Some(asked.ends.len()) {
            return Err(changed_meanwhile(&asked.name));
        }
    }
    let mut records = change_all(draft, request, true, |mirror, asked| {
        Some(MirrorTopic {
            state: MirrorState::Promoted,
            ends: asked.ends.clone(),
            ..mirror.clone()
        })
    })?;
    records.extend(
        request
            .topics
            .iter()
            .flat_map(|asked| last_deletions(draft, asked)),
    );
    Ok(records)
}

/// The deletions that have waited for the offsets of groups.
fn last_deletions(
    draft: &MetadataImage,
    asked: &MirrorChange,
) -> impl Iterator<Item = MetadataRecord> {
    let partitions = draft
        .topic_by_id(asked.topic_id)
        .into_iter()
        .flat_map(|it| it.iter());
    let starts = asked
        .starts
        .iter()
        .zip(&asked.ends)
        .map(|(start, end)| *start.min(end));
    let later = partitions
        .zip(starts)
        .filter(|((_, it), start)| *start > it.deleted_before);
    later.map(|((partition, _), start)| {
        MetadataRecord::PartitionChange(Box::new(PartitionChange {
            topic_id: asked.topic_id,
            partition,
            deleted_before: Some(start),
            ..PartitionChange::default()
        }))
    })
}

/// A request for the whole link also sets `is_closing`, and covers the topics that were created since the
/// sender has looked.
fn change_all(
    draft: &MetadataImage,
    request: &ChangeLinksRequest,
    is_closing: bool,
    changed: impl Fn(&MirrorTopic, &MirrorChange) -> Option<MirrorTopic>,
) -> Records {
    let link = same_link(draft, request)?;
    let mut records = Vec::new();
    if request.is_whole && link.is_closing != is_closing {
        let link = Link {
            is_closing,
            ..Link::clone(link)
        };
        records.push(link_record(&request.name, link));
    }
    let all = draft
        .topics_of_link(&request.name)
        .filter(|_| request.is_whole);
    let all = all.map(|(topic, _)| MirrorChange {
        topic_id: topic.id,
        ..MirrorChange::default()
    });
    let all: Vec<MirrorChange> = all.collect();
    for asked in if request.is_whole {
        &all
    } else {
        &request.topics
    } {
        let mirror = draft.links().mirror(asked.topic_id);
        let mirror = mirror.filter(|it| *it.link == *request.name);
        let mirror = mirror.ok_or_else(|| changed_meanwhile(&asked.name))?;
        records.extend(
            changed(mirror, asked).map(|mirror| MetadataRecord::MirrorTopic {
                topic_id: asked.topic_id,
                mirror: Arc::new(mirror),
            }),
        );
    }
    Ok(records)
}
