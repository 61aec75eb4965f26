//! The concerns of this node about the bucket, for the status.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;

use crate::Tier;
use crate::format::names::{Folder, Kind};
use crate::troubles::{BadObject, Failing};
use crate::upload::Led;
use klamm_base::concerns::Concern;
use klamm_base::time::Mono;
use klamm_protocol::bucket::is_late;

const INTERVAL: Duration = Duration::from_millis(500);
/// A store may fail for some seconds without a reason to look at it.
const FAILING_FOR: Duration = Duration::from_secs(10);
/// A download is repeated only while a consumer reads. This is a little more than its timeout.
const RECENT: Duration = Duration::from_secs(40);

const UNUSABLE: &str = "bucket-unusable";
const FAILING: &str = "bucket-requests-fail";
const LATE: &str = "backup-late";
const BAD_OBJECT: &str = "bucket-object-lost";

impl Tier {
    /// Never returns.
    pub(crate) async fn raise_concerns(self: Arc<Self>) {
        loop {
            self.shrink_cache();
            self.abandon_silent_cut();
            self.forget_past_troubles();
            let unusable = self.unusable();
            let only = |concern: Option<Concern>| concern.map(|concern| (String::new(), concern));
            let concerns = self.broker.concerns();
            concerns.replace(FAILING, only(self.failing().filter(|_| unusable.is_none())));
            concerns.replace(LATE, only(self.late().filter(|_| unusable.is_none())));
            concerns.replace(UNUSABLE, only(unusable));
            concerns.replace(BAD_OBJECT, self.bad_objects());
            sleep(INTERVAL).await;
        }
    }

    fn forget_past_troubles(&self) {
        let image = self.broker.metadata.image();
        let folders = self.troubles.lock().folders();
        for folder in folders {
            let topic = image.live_topic(folder.topic_id);
            let state = topic
                .and_then(|topic| topic.partition(folder.partition))
                .filter(|it| it.leader == self.broker.id);
            let manifest = state.and_then(|it| it.uploads()?.manifest.as_ref());
            self.troubles.lock().forget(folder, |bad| {
                let (Some(state), Some(manifest)) = (state, manifest) else {
                    return true;
                };
                let is_replaced =
                    bad.object.kind == Kind::Manifest && bad.object.upload != manifest.name;
                is_replaced || bad.offsets.end <= manifest.start.max(state.hidden_before())
            });
        }
    }

    fn unusable(&self) -> Option<Concern> {
        let obstacle = self.obstacle().filter(|_| !self.is_temporary)?;
        let needs_it = |led: &Led| led.state.config.is_uploaded() || led.state.has_released;
        // Only the controller's node writes the metadata and the restore points.
        let is_keeper = || {
            self.is_controller()
                && !self
                    .uploaded_topics(&self.broker.metadata.image())
                    .is_empty()
        };
        let is_needed =
            self.url.is_some() || self.uploader.led.lock().values().any(needs_it) || is_keeper();
        let at = self
            .url
            .as_ref()
            .map(|url| format!(" to {url}"))
            .unwrap_or_default();
        let led = self.uploader.led.lock();
        let released = led
            .values()
            .filter(|led| self.url.is_none() && led.state.has_released);
        let topic = released.map(|led| &led.partition.name().topic).min();
        let unreadable = topic
            .map(|topic| format!(" The older records of {topic} are only in the bucket."))
            .unwrap_or_default();
        is_needed.then(|| Concern {
            problem: format!(
                "Node {} uploads nothing{at}: {}.{unreadable}",
                self.broker.id, obstacle.problem
            ),
            advice: obstacle.advice,
        })
    }

    fn failing(&self) -> Option<Concern> {
        let now = self.broker.clock.mono();
        let lasts = |failing: &&Failing| now.since(failing.since) >= FAILING_FOR;
        let is_idle = self.uploader.is_idle.load(Relaxed);
        let upload = self
            .uploader
            .led
            .lock()
            .values()
            .take_while(|_| !is_idle)
            .find_map(|led| {
                let failing = led.failing.as_ref().filter(lasts)?;
                Some((
                    format!("upload {}", led.partition.name()),
                    failing.why.clone(),
                ))
            });
        let defect = self
            .store_defect()
            .map(|why| ("rely on the bucket".to_owned(), why));
        let troubles = self.troubles.lock();
        let is_recent = |failing: &&Failing, now: Mono| now.since(failing.last) < RECENT;
        let others = [
            (
                "read from the bucket",
                troubles.downloads.as_ref().filter(|it| is_recent(it, now)),
            ),
            ("upload the metadata", troubles.cluster.as_ref()),
            (
                "delete the objects of deleted topics",
                troubles.deleted_topics.as_ref(),
            ),
            // The partition may have another leader by now.
            (
                "delete objects",
                troubles.deletions.as_ref().filter(|it| is_recent(it, now)),
            ),
        ];
        let mut others = others.into_iter();
        let other = others.find_map(|(what, failing)| {
            Some((what.to_owned(), failing.filter(lasts)?.why.clone()))
        });
        // Callers hear of a passing failure only when the repetitions have ended.
        let repeated = self.objects().ok().and_then(|it| it.trouble());
        let repeated = repeated.filter(|(_, lasted)| *lasted >= FAILING_FOR);
        let repeated = repeated.map(|(why, _)| ("use the bucket".to_owned(), why));
        let (what, why) = upload.or(other).or(repeated).or(defect)?;
        Some(Concern {
            problem: format!("Node {} cannot {what}: {why}.", self.broker.id),
            advice: "The node keeps trying. Meanwhile, new records may have no backup, and tiered topics fill the disks. `klamm backup status` shows the pending uploads.".into(),
        })
    }

    fn late(&self) -> Option<Concern> {
        let interval_ms = self.broker.config().bucket.copy_interval_ms;
        if self.is_temporary {
            return None;
        }
        if !is_late(self.unconfirmed_ms(), interval_ms) {
            return None;
        }
        let (now, led) = (self.moment(), self.uploader.led.lock());
        let waiting_ms = led.values().map(|led| led.age_ms(now)).max().unwrap_or(0);
        let age = self.age(&led, waiting_ms);
        // One node speaks for the cluster, unless it is silent.
        let speaks = self.is_controller()
            || (age.is_outdated && led.values().any(|it| it.state.config.is_uploaded()));
        if !speaks || !is_late(age.ms, interval_ms) {
            return None;
        }
        let why = match age.obstacle {
            _ if age.is_outdated => "the controller's node does not report on the bucket".into(),
            Some(obstacle) => obstacle,
            None => "the uploads for the next one have not ended".into(),
        };
        Some(Concern {
            problem: format!("The backup has had no complete restore point for {} minutes: {why}.", age.ms / 60_000),
            advice: "`klamm backup now` lists all partitions that are behind, and `klamm backup status` shows the pending uploads. The first upload of existing records takes a while.".into(),
        })
    }

    /// One concern for each partition.
    fn bad_objects(&self) -> Vec<(String, Concern)> {
        let troubles = self.troubles.lock();
        let concerns = troubles.folders().into_iter().filter_map(|folder| {
            let all = troubles.of(folder);
            let first = all.iter().min_by_key(|bad| bad.offsets.start)?;
            Some((
                first.partition.to_string(),
                self.bad_object(folder, first, all.len()),
            ))
        });
        concerns.collect()
    }

    fn bad_object(&self, folder: Folder, bad: &BadObject, count: usize) -> Concern {
        let (name, offsets) = (&bad.partition, &bad.offsets);
        let state = if bad.is_missing { "missing" } else { "damaged" };
        let further = if count > 1 {
            " Later records are affected, too."
        } else {
            ""
        };
        let remedy = if !bad.is_missing || self.broker.metadata.image().own_claim().is_some() {
            "Restore the object, for example from an earlier version, and remove the bucket's lifecycle rules that expire objects."
        } else {
            "The cluster that owns the bucket has probably deleted these records since the restore."
        };
        Concern {
            problem: format!(
                "Node {} cannot read {name} from offset {} to {} in the bucket: {} is {state}.{further}",
                self.broker.id,
                offsets.start,
                offsets.end,
                folder.path(bad.object)
            ),
            advice: format!(
                "{remedy} Consumers wait at these records. `klamm topic restore {0} --as NAME --latest --accept-missing` copies all other uploads. To discard these records and all earlier ones, run `klamm topic delete-records {0}:{1} --offset {2}`.",
                name.topic, name.partition, offsets.end
            ),
        }
    }
}
