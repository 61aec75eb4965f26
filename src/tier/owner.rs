//! Who owns the bucket.
//!
//! Invariant: a node writes and deletes objects only if it has lately seen its cluster's claim as the only
//! owner. That stops a node with a wrong URL, and a cluster that was made from a backup. A copy of a disk has the
//! claim, so the newest snapshot must also be of the cluster's [lineage](crate::lineage).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use tracing::{error, info};
use uuid::Uuid;

use crate::Tier;
use crate::catalog::Catalog;
use crate::format::names::{OWNERS, SNAPSHOTS, owner_path, parse_owner};
use crate::lineage::DIVERGED;
use crate::store::{Objects, StoreError};
use klamm_base::concerns::Concern;
use klamm_base::config::def::bucket::{ENABLE_BY_DEFAULT, URL};
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::uploads::Claim;
use klamm_base::metadata::{MetadataImage, uuid64};
use klamm_base::time::Mono;
use klamm_base::{ApiError, ErrorCode};
use klamm_client::times::shown;
use klamm_controller::ControllerHandle;
use klamm_protocol::bucket::ChangeBucketRequest;

/// The intervals of checks, unless `remote.copy.interval.ms` is shorter.
const CHECK_AS_OWNER: Duration = Duration::from_secs(30);
const CHECK_OTHERWISE: Duration = Duration::from_secs(3);
const VALID_FOR: Duration = Duration::from_secs(120);
/// Deleting a large topic takes many requests, and the owner is checked before each.
const NAMES_PER_DELETE: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// The first check has not ended, or the controller has yet to claim the bucket.
    #[default]
    Waiting,
    Owner,
    /// The cluster has claimed a bucket, and this one has no owner.
    Unmarked,
    /// The cluster has taken another bucket over since it has claimed this one.
    Former,
    /// Another cluster owns it.
    Foreign,
    /// This cluster was restored from the bucket, whose owner is still the original.
    Original,
    /// The bucket names this cluster, but lacks what the controller's node has written to the one at this URL.
    Different(String),
    /// The bucket names this cluster, but a copy of it has written the snapshot of this time.
    Diverged(TimestampMs),
    /// The node is a temporary copy of the owner.
    Temporary,
    /// The node has no URL.
    Unset,
    Failed(String),
}

#[derive(Clone, Debug, Default)]
pub struct Ownership {
    pub standing: Standing,
    pub owners: Vec<Claim>,
    /// See [`Catalog::newer_than_known`].
    pub newer_ms: Option<TimestampMs>,
    /// The metadata has a claim, so the cluster may have records that are only in a bucket.
    has_claimed: bool,
    /// When the last check that found this cluster began.
    confirmed: Option<Mono>,
    /// Raised whenever another cluster may have changed the bucket.
    pub generation: u64,
}

impl Ownership {
    /// Why the node uploads nothing. The problem is part of a sentence.
    pub fn obstacle(&self) -> Option<Concern> {
        const TAKE_OVER: &str = "`klamm backup take-over`";
        let (problem, advice) = match &self.standing {
            Standing::Waiting | Standing::Owner => return None,
            Standing::Unset => (
                format!("the cluster has a bucket, but this node has no {URL}"),
                format!("Restart it with the URL of the other nodes. To do without a bucket, run `klamm config alter --broker-defaults --config {ENABLE_BY_DEFAULT}=false`, and delete the uploads of each tiered topic with remote.storage.enable=false and remote.log.delete.on.disable=true."),
            ),
            Standing::Unmarked => (
                "this is not the bucket that the cluster has used, or it has been emptied".into(),
                format!("Correct {URL}, or mount its file system; if the object store is restarting, wait. To move the backup here, copy all its objects. To begin a new backup at this URL, run {TAKE_OVER}; records that are only in the former bucket are then missing."),
            ),
            Standing::Former => (
                "the cluster has used this bucket before, but has taken another one over".into(),
                format!("Correct {URL}. To return to this bucket, run {TAKE_OVER}."),
            ),
            Standing::Foreign => {
                let ids: Vec<&str> = self.owners.iter().map(|it| &*it.cluster_id).collect();
                (
                    format!("the bucket was claimed by the cluster {}", ids.join(" and by ")),
                    if self.has_claimed {
                        format!("If that cluster is permanently stopped, take the bucket back with {TAKE_OVER}. To keep both, stop this one, copy all objects to another prefix, start it with that URL, and take the copy over.")
                    } else {
                        format!("If that cluster is lost, stop this one, and restore it with `klamm backup restore`. If it runs, give each cluster a prefix of its own in {URL}. To begin a new backup here instead, run {TAKE_OVER}.")
                    },
                )
            }
            Standing::Original => (
                "this cluster was restored from the bucket, which still belongs to the original".into(),
                format!("If the original is permanently stopped, run {TAKE_OVER}. To keep both, stop this one, copy all objects to another prefix, start it with that URL, and take the copy over. An empty prefix does not work, because this cluster reads its restored records from the bucket."),
            ),
            Standing::Different(url) => (
                format!("its bucket is not the one of the controller's node, which uses {url}"),
                format!("Give all nodes the same bucket in {URL}. Copy the objects that only the wrong bucket has to the right one first, except those below cluster/."),
            ),
            Standing::Diverged(time) => (
                format!("{DIVERGED}. The backup from {} has changes that this cluster lacks", shown(*time)),
                format!("If this cluster is a copy for a test, stop it, and run `klamm cluster recover --new-cluster` on its data. To keep the records of the backup, stop this cluster, and run `klamm backup restore`. To back up this cluster instead, stop all copies of it, and run {TAKE_OVER} with --accept-loss."),
            ),
            Standing::Temporary => (
                "it is a temporary copy, which only reads the bucket".into(),
                "For a permanent cluster, use `klamm backup restore`.".into(),
            ),
            Standing::Failed(why) => (
                why.clone(),
                "The node keeps trying, and reads its credentials only when it starts. Meanwhile, new records have no backup, and tiered topics fill the disks.".into(),
            ),
        };
        let is_explained = matches!(self.standing, Standing::Diverged(_));
        Some(match self.newer_ms.filter(|_| !is_explained) {
            Some(time) => Concern {
                problem: format!("{problem}. {}", newer_backup(time)),
                advice: format!("{RESTORE_AGAIN} {advice}"),
            },
            None => Concern { problem, advice },
        })
    }
}

const RESTORE_AGAIN: &str = "To keep the newer records, stop that cluster, and restore again with `klamm backup restore`. To discard them, add --accept-loss to the take-over.";

fn newer_backup(time: TimestampMs) -> String {
    format!(
        "The bucket has a newer backup of its owner, from {}, which this cluster lacks",
        shown(time)
    )
}

fn judge(image: &MetadataImage, owners: &[Claim]) -> Standing {
    let is_own = |claim: &Claim| {
        image
            .cluster()
            .is_some_and(|it| it.cluster_id == claim.cluster_id)
    };
    match (image.bucket().claim(), owners) {
        (None, []) => Standing::Waiting,
        (None, [only]) if is_own(only) => Standing::Waiting,
        (Some(_), []) => Standing::Unmarked,
        (Some(claim), [only]) if claim.is_same(only) && is_own(only) => Standing::Owner,
        (Some(_), [only]) if is_own(only) => Standing::Former,
        (Some(claim), [only]) if claim.is_same(only) => Standing::Original,
        _ => Standing::Foreign,
    }
}

async fn owners_of(objects: &Objects) -> Result<Vec<Claim>, StoreError> {
    let listed = objects.list_few(OWNERS).await?;
    Ok(listed
        .iter()
        .filter_map(|it| parse_owner(&it.name))
        .collect())
}

impl Tier {
    pub(crate) fn is_owner(&self) -> bool {
        let confirmed = self.ownership.lock().confirmed;
        confirmed.is_some_and(|at| self.broker.clock.mono().since(at) < VALID_FOR)
    }

    /// Like [`Ownership::obstacle`]. A restored cluster knows before its first check that it is not the owner.
    pub(crate) fn obstacle(&self) -> Option<Concern> {
        let mut ownership = self.ownership.lock().clone();
        let image = self.broker.metadata.image();
        if ownership.standing == Standing::Waiting
            && image.bucket().claim().is_some()
            && image.own_claim().is_none()
        {
            ownership.standing = Standing::Original;
        }
        ownership.obstacle()
    }

    fn objects_of_owner(&self) -> Result<&Objects, StoreError> {
        let not_owner = || {
            StoreError::Failed(
                "this node has not seen its cluster as the owner of the bucket".into(),
            )
        };
        self.objects()
            .ok()
            .filter(|_| self.is_owner())
            .ok_or_else(not_owner)
    }

    pub(crate) async fn put(&self, name: String, bytes: Bytes) -> Result<(), StoreError> {
        self.objects_of_owner()?.put(name, bytes).await
    }

    pub(crate) async fn delete(&self, names: &[String]) -> Result<(), StoreError> {
        for some in names.chunks(NAMES_PER_DELETE) {
            self.objects_of_owner()?.delete(some.to_vec()).await?;
        }
        Ok(())
    }

    /// Never returns.
    pub(crate) async fn watch_owner(self: Arc<Self>) {
        loop {
            let claim = self.broker.metadata.image().bucket().claim().cloned();
            self.check_owner().await;
            let longest = match self.ownership.lock().standing {
                Standing::Owner => CHECK_AS_OWNER,
                Standing::Waiting => CHECK_OTHERWISE / 10,
                _ => CHECK_OTHERWISE,
            };
            let changed = self
                .broker
                .metadata
                .wait_until(|image| image.bucket().claim() != claim.as_ref());
            tokio::select! {
                _ = timeout(longest.min(self.interval()), changed) => {}
                () = self.doubts_bucket.notified() => {}
            }
        }
    }

    async fn check_owner(&self) {
        let began = self.broker.clock.mono();
        let checked = async {
            let objects = self.objects()?;
            let mut owners = owners_of(objects).await?;
            let image = Arc::clone(&self.broker.metadata.image());
            let may_claim =
                self.is_controller() && self.broker.peers.recall().objection().is_none();
            if may_claim && judge(&image, &owners) == Standing::Waiting {
                let token = owners
                    .first()
                    .map_or_else(uuid64::random, |owner| owner.token);
                if owners.is_empty() {
                    objects
                        .put(owner_path(&self.claim_with(token)), Bytes::new())
                        .await?;
                }
                // The next check tries again.
                let _ = self
                    .record_claim(&self.broker.controller, token, false)
                    .await;
                owners = owners_of(objects).await?;
            }
            let mut standing = judge(&self.broker.metadata.image(), &owners);
            if standing == Standing::Owner
                && let Some(url) = self.other_bucket(objects).await?
            {
                standing = Standing::Different(url);
            }
            // The controller's node announces its snapshots only while it finds no others.
            if self.is_controller() || self.announced_snapshot().is_none() {
                standing = self.with_lineage(objects, standing).await?;
            }
            let newer_ms = self.newer_backup(objects, &standing).await?;
            Ok::<_, StoreError>((owners, standing, newer_ms))
        };
        let checked = checked.await;
        let mut ownership = self.ownership.lock();
        let standing = match checked {
            Ok((owners, standing, newer_ms)) => {
                ownership.newer_ms = newer_ms;
                ownership.confirmed = (standing == Standing::Owner).then_some(began);
                let was_different = matches!(
                    ownership.standing,
                    Standing::Different(_) | Standing::Diverged(_)
                );
                ownership.generation += u64::from(
                    ownership.owners != owners || (was_different && standing == Standing::Owner),
                );
                ownership.owners = owners;
                ownership.has_claimed = self.broker.metadata.image().bucket().claim().is_some();
                standing
            }
            Err(_) if self.url.is_none() => Standing::Unset,
            Err(error) => Standing::Failed(error.to_string()),
        };
        if std::mem::replace(&mut ownership.standing, standing) == ownership.standing {
            return;
        }
        let url = self.url.as_deref().unwrap_or_default();
        match ownership.obstacle() {
            Some(obstacle) => error!(
                url,
                "this node uploads nothing: {}. {}", obstacle.problem, obstacle.advice
            ),
            None if ownership.standing == Standing::Owner => {
                info!(url, "uploading to the bucket");
                drop(ownership);
                // No consumer may be left to find that out.
                self.troubles.lock().downloads = None;
            }
            None => {}
        }
    }

    /// The URL of the controller's node, if this node's bucket lacks its newest snapshot. URLs prove nothing: a copy of
    /// a bucket has the same owner, and one directory can have different paths.
    async fn other_bucket(&self, objects: &Objects) -> Result<Option<String>, StoreError> {
        let Some((name, url)) = self.announced_snapshot().filter(|_| !self.is_controller()) else {
            return Ok(None);
        };
        match objects.get(name.path(), Some(0..1)).await {
            Err(StoreError::Missing) => {}
            found => return found.map(|_| None),
        }
        // It may have expired.
        let catalog = Catalog::of(&objects.list(SNAPSHOTS.into()).await?);
        let has_later = catalog
            .names()
            .iter()
            .any(|it| it.number >= name.number && it.time >= name.time);
        Ok((!has_later).then_some(url))
    }

    /// Corrects the standing of an owner whose backup a copy of it has continued.
    async fn with_lineage(
        &self,
        objects: &Objects,
        standing: Standing,
    ) -> Result<Standing, StoreError> {
        if standing != Standing::Owner {
            return Ok(standing);
        }
        let catalog = Catalog::of(&objects.list(SNAPSHOTS.into()).await?);
        let unknown = self.unknown_snapshot(&catalog).await?;
        Ok(unknown.map_or(standing, |name| Standing::Diverged(name.time)))
    }

    async fn newer_backup(
        &self,
        objects: &Objects,
        standing: &Standing,
    ) -> Result<Option<TimestampMs>, StoreError> {
        match standing {
            Standing::Original | Standing::Foreign => {}
            Standing::Diverged(time) => return Ok(Some(*time)),
            _ => return Ok(None),
        }
        let catalog = Catalog::of(&objects.list(SNAPSHOTS.into()).await?);
        Ok(catalog
            .newer_than_known(&self.broker.metadata.image())
            .map(|name| name.time))
    }

    /// Makes this cluster the only owner. While there are two, neither cluster changes anything.
    pub(crate) async fn take_over(
        &self,
        controller: &ControllerHandle,
        accepts_loss: bool,
    ) -> Result<(), ApiError> {
        let refused = |message: String| ApiError::new(ErrorCode::PolicyViolation, message);
        if self.is_temporary {
            return Err(refused("a temporary copy only reads the bucket; use `klamm backup restore` for a permanent cluster".into()));
        }
        let failed =
            |error: StoreError| ApiError::new(ErrorCode::KafkaStorageError, error.to_string());
        let objects = self.objects().map_err(failed)?;
        let owners = owners_of(objects).await.map_err(failed)?;
        let standing = judge(&self.broker.metadata.image(), &owners);
        let standing = self.with_lineage(objects, standing).await.map_err(failed)?;
        if standing == Standing::Owner {
            return Ok(());
        }
        if !accepts_loss
            && let Some(time) = self
                .newer_backup(objects, &standing)
                .await
                .map_err(failed)?
        {
            return Err(refused(format!("{}. {RESTORE_AGAIN}", newer_backup(time))));
        }
        // An earlier attempt may have failed after it had added this cluster.
        let claimed = self
            .broker
            .metadata
            .image()
            .bucket()
            .claim()
            .map(|it| it.token);
        let is_attempt = |it: &Claim| {
            *it == self.claim_with(it.token) && Some(it.token) != claimed && owners.len() > 1
        };
        let token = owners
            .iter()
            .find(|it| is_attempt(it))
            .map_or_else(uuid64::random, |it| it.token);
        let others = owners.iter().filter(|it| it.token != token);
        let others: Vec<String> = others.map(owner_path).collect();
        objects
            .put(owner_path(&self.claim_with(token)), Bytes::new())
            .await
            .map_err(failed)?;
        if !others.is_empty() {
            objects.delete(others).await.map_err(failed)?;
        }
        self.record_claim(controller, token, true).await
    }

    fn claim_with(&self, token: Uuid) -> Claim {
        Claim::new(self.broker.replicas.logs.cluster_id().into(), token)
    }

    async fn record_claim(
        &self,
        controller: &ControllerHandle,
        token: Uuid,
        replaces_claim: bool,
    ) -> Result<(), ApiError> {
        let request = ChangeBucketRequest {
            claim: Some(token),
            replaces_claim,
            ..ChangeBucketRequest::default()
        };
        self.change(controller, request).await
    }
}
