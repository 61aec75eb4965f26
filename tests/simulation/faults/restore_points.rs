//! Reads what a restore would have returned from each restore point of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::StreamExt;

use super::backup::{complete_time, objects_of};
use super::bucket::Bucket;
use super::clients::application::APPLICATION;
use super::clients::client::{COMMITTED, batches, records_of};
use super::clients::transactions::{VERSIONS, id_of};
use super::cluster::Cluster;
use super::history::{RecordId, Register, RestorePoint};
use super::plan::Topic;
use klamm_protocol::record::control::TransactionResult;
use klamm_storage::transaction_marker::marker_of;
use klamm_tier::format::names::{SNAPSHOTS, SnapshotKind, SnapshotName};
use klamm_tier::restore::{self, GroupLogs, Plan, PlannedPartition, RestoreOptions};
use klamm_tier::store::Objects;

/// Nothing deletes or replaces their records.
pub const LASTING: [Topic; 2] = [Topic::Ledger, Topic::Output];

pub async fn inspect(cluster: &Cluster) -> Result<(), String> {
    for bucket in cluster.bucket.moments() {
        let names = bucket.objects().into_keys();
        let names =
            names.filter_map(|it| SnapshotName::parse(it.strip_prefix(SNAPSHOTS)?.get(1..)?));
        let points = BTreeSet::from_iter(names.filter(|it| it.is_point()));
        // The last restore point of the history before a rollback outlasts its objects.
        let is_kept = |it: &&SnapshotName| {
            !cluster.may_lack_metadata || points.last().is_some_and(|last| last.token == it.token)
        };
        let Some(oldest) = points.iter().find(is_kept) else {
            continue;
        };
        // With a wrong clock, a time does not name a restore point.
        let at = cluster.plan.has_right_clocks().then_some(oldest.time);
        for at in BTreeSet::from([None, at]) {
            let point = read(cluster, &bucket, at).await;
            let point = point.map_err(|it| format!("a restore at {at:?}: {it}"))?;
            let mut history = cluster.operator.recorder.history();
            history.restore_points.extend(point);
        }
    }
    Ok(())
}

async fn read(
    cluster: &Cluster,
    bucket: &Bucket,
    at: Option<i64>,
) -> Result<Option<RestorePoint>, String> {
    let (objects, options) = (
        objects_of(bucket),
        RestoreOptions {
            at,
            ..RestoreOptions::default()
        },
    );
    let planning = restore::plan(objects.clone(), options, Arc::new(drop));
    let plan = planning.await.map_err(|error| error.to_string())?;
    let Some(name) = plan.basis.point_name() else {
        return Ok(None);
    };
    if let Some(missing) = plan.partitions.iter().find_map(|it| it.missing.first()) {
        return Err(format!("{} needs {missing}, which is missing", name.path()));
    }
    let mut committed = BTreeSet::new();
    let is_lasting =
        |it: &&PlannedPartition| LASTING.iter().any(|own| *own.name() == *it.name.topic);
    for partition in plan.partitions.iter().filter(is_lasting) {
        committed.extend(committed_records(&objects, partition).await?);
    }
    let is_input = |it: &&PlannedPartition| {
        *it.name.topic == *COMMITTED.0.name() && it.name.partition == COMMITTED.1
    };
    let input_end = plan.partitions.iter().find(is_input).map_or(0, |it| it.end);
    Ok(Some(RestorePoint {
        name: name.path(),
        is_partial: name.kind == SnapshotKind::Partial,
        complete: complete_time(cluster, &plan),
        written: cluster.bucket.written_at(&name.path()),
        committed,
        offsets: offsets(&objects, &plan, input_end).await?,
        input_end,
    }))
}

async fn committed_records(
    objects: &Objects,
    partition: &PlannedPartition,
) -> Result<Vec<RecordId>, String> {
    let (mut committed, mut open) = (Vec::new(), BTreeMap::<i64, Vec<RecordId>>::new());
    let mut pieces = partition.batches(objects, 0);
    while let Some(piece) = pieces.next().await {
        let bytes = piece.map_err(|error| error.to_string())?.records;
        let raw = klamm_protocol::record::batches::batches(&bytes).map_while(Result::ok);
        let decoded = batches(&bytes).map_err(|failure| failure.to_string())?;
        for (batch, raw) in decoded.iter().zip(raw) {
            let (header, ids) = (&batch.header, || records_of(batch).map(|(_, id)| id));
            if header.is_control() {
                let ended = open.remove(&header.producer_id).unwrap_or_default();
                let marker = marker_of(header, raw.body()).expect("it is verified");
                if marker.is_some_and(|it| it.marker.result == TransactionResult::Commit) {
                    committed.extend(ended);
                }
            } else if header.is_transactional() {
                open.entry(header.producer_id).or_default().extend(ids());
            } else {
                committed.extend(ids());
            }
        }
    }
    match open.keys().next() {
        Some(id) => Err(format!(
            "{}: producer {id} has an open transaction",
            partition.name
        )),
        None => Ok(committed),
    }
}

async fn offsets(
    objects: &Objects,
    plan: &Plan,
    input_end: i64,
) -> Result<Vec<(Register, i64)>, String> {
    let input = plan.basis.snapshot.image.topic(COMMITTED.0.name());
    let reading = async {
        let logs = GroupLogs::plan(objects, &plan.basis, &plan.options).await?;
        logs.positions(objects, &input.iter().map(|it| it.id).collect())
            .await
    };
    let found = reading.await.map_err(|error| error.to_string())?;
    let groups = VERSIONS.map(|it| (id_of(it), Register::TransactionalOffset(it)));
    let groups = groups
        .into_iter()
        .chain([(APPLICATION, Register::ProcessedOffset)]);
    let of_group = |(group, register): (&str, Register)| {
        let own = found.iter().find(|(_, it)| it.group == group);
        (register, own.map_or(-1, |(_, it)| it.offset.min(input_end)))
    };
    Ok(groups.map(of_group).collect())
}
