//! A bucket in memory, and the ways in which a node's requests to it can fail.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::plan::{Harm, Outage};
use klamm_base::random::Random;
use klamm_tier::format::names::SnapshotName;
use klamm_tier::store::{Failure, Listed, Page, Progress, ResponseFuture, Store};

const LATENCY: Duration = Duration::from_millis(2);
const SLOW_LATENCY: Duration = Duration::from_millis(400);

#[derive(Clone, Default)]
pub struct Bucket {
    contents: Arc<Mutex<Contents>>,
    /// Why its users must not change it.
    is_forbidden_for: Option<&'static str>,
    /// One of the [`Self::moments`]. It answers at once.
    is_past: bool,
}

#[derive(Default)]
struct Contents {
    objects: BTreeMap<String, Bytes>,
    /// Requests that have failed for their nodes, and take effect later.
    late: Vec<Change>,
    /// The intact versions of objects.
    harmed: BTreeMap<String, Bytes>,
    /// The intact objects just before each restore point, when the one before it had the most later uploads.
    moments: Vec<BTreeMap<String, Bytes>>,
    /// They may have arrived after their expiry.
    late_points: Vec<String>,
    /// When each restore point has arrived.
    written: BTreeMap<String, Duration>,
}

enum Change {
    Put(String, Bytes),
    Delete(Vec<String>),
}

fn is_point(name: &str) -> bool {
    let own = name.rsplit('/').next().and_then(SnapshotName::parse);
    own.is_some_and(|it| it.is_point())
}

impl Contents {
    fn intact(&self) -> BTreeMap<String, Bytes> {
        let mut objects = self.objects.clone();
        objects.extend(self.harmed.clone());
        objects.retain(|name, _| !self.late_points.contains(name));
        objects
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Put(name, bytes) => {
                if is_point(&name) {
                    self.moments.push(self.intact());
                    self.written
                        .insert(name.clone(), klamm_simulator::elapsed());
                }
                self.objects.insert(name, bytes);
            }
            Change::Delete(names) => {
                for name in names {
                    self.objects.remove(&name);
                    self.harmed.remove(&name);
                }
            }
        }
    }
}

impl Bucket {
    /// The same bucket, for a user whose every change is a violation.
    pub fn read_only(&self, user: &'static str) -> Self {
        Self {
            is_forbidden_for: Some(user),
            ..self.clone()
        }
    }

    /// `outage` is asked during each request.
    pub fn store(
        &self,
        outage: impl Fn() -> Option<Outage> + Send + Sync + 'static,
    ) -> Arc<dyn Store> {
        Arc::new(Access {
            bucket: self.clone(),
            outage: Arc::new(outage),
            failures: Arc::default(),
        })
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.contents.lock().objects.clone()
    }

    pub fn written_at(&self, point: &str) -> Duration {
        self.contents.lock().written[point]
    }

    /// The bucket as it was with each of its restore points.
    pub fn moments(&self) -> Vec<Self> {
        let contents = self.contents.lock();
        let all = contents.moments.iter().cloned().chain([contents.intact()]);
        let copy = |objects| Self {
            contents: Arc::new(Mutex::new(Contents {
                objects,
                ..Contents::default()
            })),
            is_past: true,
            ..Self::default()
        };
        all.map(copy).collect()
    }

    /// Harms a few of the objects in a folder, if it has any.
    pub fn harm(&self, folder: &str, harm: Harm, random: &mut Random) {
        let contents = &mut *self.contents.lock();
        let names = contents.objects.keys().filter(|it| it.starts_with(folder));
        let names: Vec<String> = names.cloned().collect();
        for _ in 0..names.len().min(3) {
            let name = &names[random.below(names.len() as u64) as usize];
            if contents.harmed.contains_key(name) {
                continue;
            }
            let intact = contents.objects.remove(name).expect("it was listed");
            let (mut bytes, at) = (intact.to_vec(), random.below(intact.len() as u64) as usize);
            contents.harmed.insert(name.clone(), intact);
            match harm {
                Harm::Missing => continue,
                Harm::Flipped => bytes[at] ^= 0x55,
                Harm::Short => bytes.truncate(at),
            }
            contents.objects.insert(name.clone(), bytes.into());
        }
    }

    /// Late requests take effect, and the operator brings harmed objects back.
    pub fn mend(&self) {
        let contents = &mut *self.contents.lock();
        for change in std::mem::take(&mut contents.late) {
            if let Change::Put(name, _) = &change
                && is_point(name)
            {
                contents.late_points.push(name.clone());
            }
            contents.apply(change);
        }
        contents.objects.append(&mut contents.harmed);
    }
}

#[derive(Clone)]
struct Access {
    bucket: Bucket,
    outage: Arc<dyn Fn() -> Option<Outage> + Send + Sync>,
    failures: Arc<AtomicU64>,
}

impl Access {
    /// Outages are shorter than the time for which requests are repeated. So some failures are lasting ones,
    /// which reach the callers.
    fn failed<T>(&self, outage: Option<Outage>) -> Result<T, Failure> {
        let why = "the store does not answer".into();
        let count = self.failures.fetch_add(1, Relaxed);
        if outage == Some(Outage::Late) || Random(count).chance(2) {
            return Err(Failure::Lasting(why));
        }
        Err(Failure::Passing(why))
    }

    /// Returns when the request reaches the bucket.
    async fn travel(&self) -> Result<Option<Outage>, Failure> {
        if self.bucket.is_past {
            return Ok(None);
        }
        let is_slow = (self.outage)() == Some(Outage::Slow);
        sleep(if is_slow { SLOW_LATENCY } else { LATENCY }).await;
        loop {
            match (self.outage)() {
                down @ Some(Outage::Down) => return self.failed(down),
                Some(Outage::Hung) => sleep(10 * LATENCY).await,
                other => return Ok(other),
            }
        }
    }

    fn read<T>(&self, read: impl FnOnce(&Contents) -> T + Send + 'static) -> ResponseFuture<T> {
        let access = self.clone();
        Box::pin(async move {
            access.travel().await?;
            Ok(read(&access.bucket.contents.lock()))
        })
    }

    fn change(&self, change: Change) -> ResponseFuture<()> {
        if let Some(user) = self.bucket.is_forbidden_for {
            panic!("{user} changes the bucket");
        }
        let access = self.clone();
        Box::pin(async move {
            let outage = access.travel().await?;
            let mut contents = access.bucket.contents.lock();
            // Otherwise no upload would get as far as its manifest.
            let is_affected =
                Random(contents.objects.len() as u64 + contents.late.len() as u64).chance(3);
            match outage.filter(|_| is_affected) {
                Some(Outage::Late) => contents.late.push(change),
                Some(Outage::Unanswered) => contents.apply(change),
                _ => {
                    contents.apply(change);
                    return Ok(());
                }
            }
            access.failed(outage)
        })
    }
}

impl Store for Access {
    fn put(&self, name: String, bytes: Bytes, _: Progress) -> ResponseFuture<()> {
        // The node gets the memory of a part back when the store drops it.
        self.change(Change::Put(name, Bytes::copy_from_slice(&bytes)))
    }

    fn get(&self, name: String, range: Option<Range<u64>>, _: Progress) -> ResponseFuture<Bytes> {
        let found = self.read(move |contents| contents.objects.get(&name).cloned());
        Box::pin(async move {
            let bytes = found.await?.ok_or(Failure::Missing)?;
            let within = |position: u64| (position as usize).min(bytes.len());
            let range = range.unwrap_or(0..u64::MAX);
            Ok(bytes.slice(within(range.start)..within(range.end)))
        })
    }

    fn list(
        &self,
        folder: String,
        _: Option<String>,
        limit: usize,
        _: Progress,
    ) -> ResponseFuture<Page> {
        self.read(move |contents| {
            let prefix = format!("{folder}/");
            let within = contents.objects.range(prefix.clone()..);
            let listed = within.map_while(|(name, bytes)| {
                Some(Listed {
                    name: name.strip_prefix(&prefix)?.to_owned(),
                    bytes: bytes.len() as u64,
                })
            });
            Page {
                objects: listed.take(limit).collect(),
                next: None,
            }
        })
    }

    fn delete(&self, names: Vec<String>, _: Progress) -> ResponseFuture<()> {
        self.change(Change::Delete(names))
    }
}
