//! What an operator does with the backup: restores it, and looks into the bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use super::bucket::Bucket;
use super::clients::admin;
use super::clients::client::{COMMITTED, Recorder, batches, records_of};
use super::clients::groups::GROUP;
use super::clients::transactions;
use super::cluster::Cluster;
use super::history::{Event, Rehearsal, Restore, Time};
use super::inspection::{self, Topics};
use super::machine::data_dirs;
use super::plan::{Plan, Topic};
use klamm_base::disk::simulated::SimulatedDisk;
use klamm_base::ids::BrokerId;
use klamm_base::time::Clock;
use klamm_tier::format::manifest::Manifest;
use klamm_tier::format::names::{Folder, Kind, Object};
use klamm_tier::restore::{self, RestoreOptions, Target};
use klamm_tier::store::Objects;

pub fn objects_of(bucket: &Bucket) -> Objects {
    let store = bucket.read_only("the restore").store(|| None);
    Objects::new(store, Arc::default())
}

/// [`restore::Plan::complete_ms`] as a time of the run.
pub fn complete_time(cluster: &Cluster, plan: &restore::Plan) -> Time {
    if !cluster.plan.has_right_clocks() {
        return Time::ZERO;
    }
    let now = cluster.operator.recorder.now();
    let age_ms = Clock::system().wall_ms() - plan.complete_ms() + 2;
    now.saturating_sub(Time::from_millis(age_ms.max(0) as u64))
}

/// What `--dry-run` finds, if the backup has all topics and objects.
async fn dry_run(cluster: &Cluster) -> Result<restore::Plan, String> {
    let planning = restore::plan(
        objects_of(&cluster.bucket),
        RestoreOptions::default(),
        Arc::new(drop),
    );
    let plan = planning.await.map_err(|error| error.to_string())?;
    if let Some(missing) = plan.partitions.iter().find_map(|it| it.missing.first()) {
        return Err(format!("{missing} is missing"));
    }
    let known = admin::assignment(&cluster.operator.wire.view.metadata.borrow());
    let is_absent = |(topic, _): &&(String, i32)| plan.basis.snapshot.image.topic(topic).is_none();
    match known.keys().find(is_absent) {
        Some((topic, _)) => Err(format!("the snapshot lacks {topic}")),
        None => Ok(plan),
    }
}

/// The disk of node 1 after `klamm backup restore`. The command itself would use the real disk.
async fn restored_disk(cluster: &Cluster) -> Result<(SimulatedDisk, Restore), String> {
    let (plan, disk) = (dry_run(cluster).await?, SimulatedDisk::default());
    disk.set_now(Clock::system().wall_ms());
    let target = Target {
        disk: Arc::new(disk.clone()),
        dir: data_dirs()[0].as_path().into(),
        node_id: 1,
        now: Clock::system().wall_ms(),
        min_free_bytes: 0,
    };
    let (objects, complete) = (objects_of(&cluster.bucket), complete_time(cluster, &plan));
    // From the restore point itself, and not from what the restore has made of it.
    let mut ends = BTreeMap::new();
    if let Some((_, snapshot)) = &plan.basis.point {
        for partition in cluster
            .plan
            .topics()
            .into_iter()
            .flat_map(Topic::partitions)
        {
            let folder = snapshot
                .image
                .topic(partition.0.name())
                .map(|topic| Folder {
                    topic_id: topic.id,
                    partition: partition.1,
                });
            let saved = folder.and_then(|it| snapshot.point.as_ref()?.partitions.get(&it));
            ends.extend(saved.map(|it| (partition, it.end)));
        }
    }
    let restore = Restore {
        time: cluster.operator.recorder.now(),
        complete,
        ends,
    };
    let written = restore::write(objects, Arc::new(plan), target, Arc::new(drop)).await;
    written
        .map(|_| (disk, restore))
        .map_err(|error| error.to_string())
}

async fn await_backup(cluster: &Cluster) -> Result<(), String> {
    let has_all = async || dry_run(cluster).await.map(drop);
    let time_limit = &cluster.time_limit;
    time_limit.until("the backup has all topics", has_all).await
}

/// Starts the backup as a new cluster beside the original, and reads it.
pub async fn rehearse(original: &Cluster) -> Result<(), String> {
    let (begun, time_limit) = (
        original.operator.recorder.now(),
        original.time_limit.clone(),
    );
    // The original may delete what a slow restore still needs.
    let restoring = async || restored_disk(original).await;
    let (disk, restore) = time_limit
        .until("the backup is restored", restoring)
        .await?;
    let plan = Plan {
        nodes: 1,
        replicas: 1,
        ..original.plan.clone()
    };
    let recorder = Rc::new(Recorder::new(&time_limit));
    let settings = original.settings.clone();
    let network = original.network.of_target();
    let mut copy = Cluster::new(plan, network, settings, time_limit.clone(), &recorder);
    copy.bucket = original.bucket.read_only("a cluster made from the backup");
    copy.machines[0].disk = disk;
    copy.start_all().await?;
    let mut topics = original.plan.topics();
    // The original continues to delete its objects.
    topics.retain(|topic| *topic != Topic::Trimmed);
    let (client, mut readings) = (&mut copy.operator, Vec::new());
    for partition in topics.into_iter().flat_map(Topic::partitions) {
        let read = async || {
            let reading = inspection::read(client, 1, partition, Topics::Ordinary).await;
            client.refreshing(reading).await
        };
        readings.push(
            time_limit
                .until(format!("{partition} is read"), read)
                .await?,
        );
    }
    let committed = readings.iter().find(|it| it.partition == COMMITTED);
    let end = committed.expect("every plan has it").end;
    for group in [GROUP]
        .into_iter()
        .chain(transactions::VERSIONS.map(transactions::id_of))
    {
        let look_up = async || {
            let offset = client.committed_offset(group).await;
            client.refreshing(offset).await
        };
        let offset = time_limit.until("the offset is read", look_up).await?;
        if offset > end {
            return Err(format!(
                "{group} has the offset {offset}, above the end {end}"
            ));
        }
    }
    copy.machines[0].kill();
    let rehearsal = Rehearsal {
        begun,
        restore,
        readings,
    };
    original
        .operator
        .recorder
        .history()
        .rehearsals
        .push(rehearsal);
    Ok(())
}

/// Loses all machines, and takes the steps of the manual with new ones.
pub async fn replace_cluster(cluster: &mut Cluster) -> Result<(), String> {
    await_backup(cluster).await?;
    for machine in &mut cluster.machines {
        machine.kill();
        *machine = machine.replacement();
    }
    cluster.record(Event::Restored);
    let (disk, restore) = restored_disk(cluster).await?;
    cluster.operator.recorder.history().restores.push(restore);
    cluster.machines[0].disk = disk;
    (cluster.machines[0].joins, cluster.plan.first_was_alone) = (false, true);
    cluster.start_all().await?;
    let time_limit = cluster.time_limit.clone();
    cluster.take_bucket_over().await?;
    let Cluster { plan, operator, .. } = cluster;
    for is_internal in [false, true] {
        let replicas: Vec<BrokerId> = (1..=plan.replicas_of(is_internal) as BrokerId).collect();
        let raise = async || {
            let mut metadata = operator.wire.metadata(operator.wire.view.any()).await?;
            metadata.topics.retain(|it| it.is_internal == is_internal);
            admin::reassign(operator, &metadata, |_| replicas.clone()).await
        };
        time_limit.until("the replicas are raised", raise).await?;
    }
    Ok(())
}

/// After the inspection. All records must get a backup, and all garbage must go.
pub async fn inspect_bucket(cluster: &Cluster) -> Result<(), String> {
    let is_tidy = async || check_tidy(cluster, &dry_run(cluster).await?);
    let time_limit = &cluster.time_limit;
    time_limit.until("the bucket is tidy", is_tidy).await?;
    let plan = dry_run(cluster).await?;
    let is_written = |name: &str| cluster.plan.topics().iter().any(|it| it.name() == name);
    let partitions = plan
        .partitions
        .iter()
        .filter(|it| is_written(&it.name.topic));
    let folders: Vec<String> = partitions.map(|it| format!("{}/", it.folder)).collect();
    let mut history = cluster.operator.recorder.history();
    let found = history.in_bucket.insert(BTreeSet::new());
    for (name, bytes) in cluster.bucket.objects() {
        if name.ends_with(".log") && folders.iter().any(|folder| name.starts_with(folder)) {
            let batches = batches(&bytes).map_err(|failure| format!("{name}: {failure}"))?;
            let data = batches.iter().filter(|batch| !batch.header.is_control());
            found.extend(data.flat_map(records_of).map(|(_, id)| id));
        }
    }
    Ok(())
}

fn check_tidy(cluster: &Cluster, plan: &restore::Plan) -> Result<(), String> {
    let (objects, history) = (
        cluster.bucket.objects(),
        cluster.operator.recorder.history(),
    );
    for partition in &plan.partitions {
        let (Folder { topic_id, .. }, name) = (partition.folder, &partition.name);
        let is_own = |topic: Topic, index| *topic.name() == *name.topic && index == name.partition;
        let mut readings = history.readings.iter();
        let reading = readings.rfind(|it| is_own(it.partition.0, it.partition.1));
        if let Some(reading) = reading.filter(|it| it.start < it.end && partition.end < it.end) {
            return Err(format!(
                "{name} is uploaded to {}, of {}",
                partition.end, reading.end
            ));
        }
        let topic = plan.basis.snapshot.image.topic_by_id(topic_id);
        let uploads = topic.and_then(|it| it.partition(name.partition)?.uploads());
        let uploads = uploads.map(|it| (**it).clone()).unwrap_or_default();
        let mut named = BTreeSet::new();
        let manifest = uploads.manifest.iter();
        let mut unread: Vec<Object> =
            (manifest.map(|it| Object::new(it.name, Kind::Manifest))).collect();
        while let Some(object) = unread.pop() {
            let bytes = objects.get(&partition.folder.path(object));
            let bytes = bytes.ok_or(format!("{name} lacks {object}"))?;
            let manifest = Manifest::decode(bytes).map_err(|error| format!("{name}: {error}"))?;
            for entry in manifest.entries {
                match entry.page {
                    Some(_) => unread.push(Object::new(entry.name, Kind::Page)),
                    None => named.extend(entry.objects()),
                }
            }
            named.insert(object);
        }
        let folder = format!("{}/", partition.folder);
        for own in objects.keys().filter_map(|path| path.strip_prefix(&folder)) {
            let object = Object::parse(own).expect("klamm has named it");
            if !named.contains(&object) && object.upload.sequence >= uploads.hold.below_sequence {
                return Err(format!("no manifest of {name} names {own}"));
            }
        }
    }
    Ok(())
}
