//! Reads every object that a restore needs, and checks each byte.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::basis::Basis;
use super::partition::PlannedPartition;
use super::pieces::{Unfetched, fetch};
use super::{OnProgress, Progress, RestoreError};
use crate::fetch::{FetchError, if_intact};
use crate::format::names::Object;
use crate::pace::Pace;
use crate::store::{Objects, StoreError};
use klamm_base::ids::Offset;
use klamm_protocol::backup::{Outcome, PartitionProblem, SuspectObject};

/// With their parts, they take up to 100 MiB.
const PARALLEL_LARGE: usize = 2;
const PARALLEL_SMALL: usize = 64;
const SMALL_BYTES: u64 = 1 << 20;
/// Of one partition.
const MAX_SUSPECTS: usize = 100;

/// The bytes per second that may be read.
pub type Rate = Arc<dyn Fn() -> i64 + Send + Sync>;

#[derive(Default)]
pub struct Verified {
    pub outcome: Outcome,
    pub suspects: Vec<SuspectObject>,
}

pub(super) async fn verify(
    objects: &Objects,
    basis: &Basis,
    partitions: &[&PlannedPartition],
    rate: &Rate,
    on_progress: &OnProgress,
) -> Result<Verified, RestoreError> {
    on_progress(Progress::Verifying(
        partitions.iter().map(|it| it.bytes()).sum(),
    ));
    let mut all = Verified::default();
    all.outcome.point_ms = basis.point_name().map_or(0, |it| it.time);
    all.outcome.obstacle = basis
        .damaged
        .first()
        .map(|path| format!("{path} is damaged"));
    let pace = Pace::default();
    for (is_small, parallel) in [(true, PARALLEL_SMALL), (false, PARALLEL_LARGE)] {
        let chosen = partitions
            .iter()
            .filter(|it| (it.bytes() <= SMALL_BYTES) == is_small);
        let reading: Vec<_> = chosen
            .map(|it| verify_one(objects, basis, it, (&pace, rate), on_progress))
            .collect();
        let mut results = stream::iter(reading).buffered(parallel);
        while let Some(one) = results.try_next().await? {
            all.outcome.objects += one.outcome.objects;
            all.outcome.bytes += one.outcome.bytes;
            all.outcome.problems.extend(one.outcome.problems);
            all.suspects.extend(one.suspects);
        }
    }
    Ok(all)
}

async fn verify_one(
    objects: &Objects,
    basis: &Basis,
    planned: &PlannedPartition,
    (pace, rate): (&Pace, &Rate),
    on_progress: &OnProgress,
) -> Result<Verified, RestoreError> {
    let (mut verified, folder) = (Verified::default(), planned.folder);
    let suspect = |object: Object, start: Offset, end: Offset, is_missing: bool| SuspectObject {
        topic_id: folder.topic_id,
        partition: folder.partition,
        name: object.to_string(),
        start,
        end,
        is_missing,
    };
    let mut parts = fetch(objects.clone(), folder, planned.sources(0));
    let mut sampled = None;
    while let Some(fetched) = parts.next().await {
        match fetched {
            Ok(part) => {
                verified.outcome.objects += 1;
                verified.outcome.bytes += part.bytes.len() as i64;
                on_progress(Progress::Downloaded(part.bytes.len() as u64));
                pace.admit(part.bytes.len(), &**rate).await;
                // Consumers also begin inside a part. Damage is reported when the whole part is read.
                if let Some(index) = &part.index
                    && sampled.replace(index.entry.name) != Some(index.entry.name)
                    && let Some(at) = index.sample().filter(|at| index.chunks[*at].position > 0)
                {
                    if_intact(objects.chunks(folder, index, at..at + 1).await)?;
                }
            }
            Err(Unfetched {
                error: FetchError::Failed(why),
                ..
            }) => return Err(StoreError::Failed(why).into()),
            Err(Unfetched {
                object,
                offsets,
                error,
            }) if verified.suspects.len() < MAX_SUSPECTS => {
                verified.suspects.push(suspect(
                    object,
                    offsets.start,
                    offsets.end,
                    error == FetchError::Missing,
                ));
            }
            Err(_) => {}
        }
    }
    let names = planned
        .missing
        .iter()
        .filter_map(|path| Object::parse(path.rsplit_once('/')?.1));
    let unread: Vec<Object> = names
        .filter(|it| {
            verified
                .suspects
                .iter()
                .all(|known| known.name != it.to_string())
        })
        .collect();
    let unread = unread.into_iter().take(MAX_SUSPECTS);
    verified
        .suspects
        .extend(unread.map(|it| suspect(it, planned.start, planned.end, true)));
    let bad = verified.suspects.iter().map(|it| {
        let state = if it.is_missing { "missing" } else { "damaged" };
        format!("{folder}/{} is {state}", it.name)
    });
    let is_behind = planned.is_uploaded
        && basis
            .point_name()
            .is_some_and(|it| planned.complete_ms < it.time);
    let problems =
        bad.chain(is_behind.then(|| "the restore point lacks its newest records".into()));
    let problems = problems.map(|problem| PartitionProblem {
        topic: planned.name.topic.to_string(),
        partition: planned.name.partition,
        problem,
    });
    verified.outcome.problems = problems.collect();
    Ok(verified)
}
