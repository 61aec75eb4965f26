//! The names of objects.
//!
//! ```text
//! owner/<cluster id>.<token>
//! cluster/<number>-<time>.<token>.{snapshot,point,partial}
//! checked/<time>-<interval>
//! <topic id>/end/<time of the deletion>-<node>.end
//! <topic id>/<partition>/<sequence>-<leader epoch>-<random>.{manifest,page,index,0.log,1.log,…,tail}
//! ```

use std::fmt;

use uuid::Uuid;

use klamm_base::ids::{BrokerId, TimestampMs, TopicId};
use klamm_base::metadata::uploads::{Claim, UploadName};
use klamm_base::metadata::uuid64;

pub const OWNERS: &str = "owner";
pub const SNAPSHOTS: &str = "cluster";
pub const CHECKS: &str = "checked";
const ENDINGS: &str = "end";
/// The end of the name of a file in a directory while it is written.
pub const UNFINISHED: &str = ".tmp";

/// The objects of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Folder {
    pub topic_id: TopicId,
    pub partition: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Manifest,
    Index,
    Part(u32),
    /// Older entries of a manifest.
    Page,
    /// Records of a restore point from its first open transaction on.
    Tail,
}

/// An object in the folder of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Object {
    pub upload: UploadName,
    pub kind: Kind,
    pub is_unfinished: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotName {
    /// Orders the snapshots, whatever the clocks were.
    pub number: u64,
    pub time: TimestampMs,
    /// Of the owner that has written it.
    pub token: Uuid,
    pub kind: SnapshotKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SnapshotKind {
    /// Only the metadata.
    Metadata,
    Point,
    /// A restore point that lacks the newest records of some partitions.
    Partial,
    /// An empty object. The snapshot with its number has topics that the cluster has forgotten. Only release 0.6
    /// and earlier ones write it.
    Hold,
}

impl SnapshotKind {
    const ALL: [Self; 4] = [Self::Metadata, Self::Point, Self::Partial, Self::Hold];

    fn ending(self) -> &'static str {
        match self {
            Self::Metadata => "snapshot",
            Self::Point => "point",
            Self::Partial => "partial",
            Self::Hold => "hold",
        }
    }
}

impl Folder {
    pub fn path(self, object: Object) -> String {
        format!("{self}/{object}")
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", topic_folder(self.topic_id), self.partition)
    }
}

pub fn topic_folder(id: TopicId) -> String {
    uuid64::to_string(id)
}

impl Object {
    pub fn new(upload: UploadName, kind: Kind) -> Self {
        Self {
            upload,
            kind,
            is_unfinished: false,
        }
    }

    /// `None` for a name that is not klamm's. Such an object is never deleted.
    pub fn parse(name: &str) -> Option<Self> {
        let finished = name.strip_suffix(UNFINISHED);
        let (upload, kind) = finished.unwrap_or(name).split_once('.')?;
        let kind = match kind {
            "manifest" => Kind::Manifest,
            "index" => Kind::Index,
            "page" => Kind::Page,
            "tail" => Kind::Tail,
            part => Kind::Part(part.strip_suffix(".log")?.parse().ok()?),
        };
        let object = Self {
            upload: UploadName::parse(upload)?,
            kind,
            is_unfinished: finished.is_some(),
        };
        (object.to_string() == name).then_some(object)
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let upload = self.upload;
        match self.kind {
            Kind::Manifest => write!(f, "{upload}.manifest")?,
            Kind::Index => write!(f, "{upload}.index")?,
            Kind::Page => write!(f, "{upload}.page")?,
            Kind::Tail => write!(f, "{upload}.tail")?,
            Kind::Part(number) => write!(f, "{upload}.{number}.log")?,
        }
        f.write_str(if self.is_unfinished { UNFINISHED } else { "" })
    }
}

impl SnapshotName {
    pub fn parse(name: &str) -> Option<Self> {
        let (stem, ending) = name.rsplit_once('.')?;
        let (order, token) = stem.split_once('.')?;
        let (number, time) = order.split_once('-')?;
        let parsed = Self {
            number: number.parse().ok().filter(|it| *it < 1 << 48)?,
            time: time.parse().ok()?,
            token: uuid64::parse(token)?,
            kind: SnapshotKind::ALL
                .into_iter()
                .find(|it| it.ending() == ending)?,
        };
        (parsed.to_string() == name).then_some(parsed)
    }

    pub fn path(self) -> String {
        format!("{SNAPSHOTS}/{self}")
    }

    pub fn is_point(self) -> bool {
        matches!(self.kind, SnapshotKind::Point | SnapshotKind::Partial)
    }
}

impl fmt::Display for SnapshotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, time, token) = (self.number, self.time, uuid64::to_string(self.token));
        write!(f, "{number:010}-{time}.{token}.{}", self.kind.ending())
    }
}

pub fn owner_path(claim: &Claim) -> String {
    format!(
        "{OWNERS}/{}.{}",
        claim.cluster_id,
        uuid64::to_string(claim.token)
    )
}

pub fn parse_owner(name: &str) -> Option<Claim> {
    let (cluster_id, token) = name.rsplit_once('.')?;
    Some(Claim::new(cluster_id.into(), uuid64::parse(token)?))
}

pub fn endings_folder(id: TopicId) -> String {
    format!("{}/{ENDINGS}", topic_folder(id))
}

/// A restored cluster can delete a topic a second time, so the name has the time.
pub fn ending_path(id: TopicId, deleted_ms: TimestampMs, node: BrokerId) -> String {
    format!("{}/{deleted_ms}-{node}.end", endings_folder(id))
}

/// The time of the deletion, from a name in the folder of endings.
pub fn parse_ending(name: &str) -> Option<TimestampMs> {
    let (time, node) = name.strip_suffix(".end")?.split_once('-')?;
    node.parse::<BrokerId>().ok()?;
    time.parse().ok()
}

/// Whether klamm has written the object with this name in the folder of a topic. Others are never deleted.
pub fn is_of_topic(name: &str) -> bool {
    match name.split_once('/') {
        Some((ENDINGS, name)) => {
            parse_ending(name.strip_suffix(UNFINISHED).unwrap_or(name)).is_some()
        }
        Some((_, name)) => Object::parse(name).is_some(),
        None => false,
    }
}

/// An empty object: the owner has found its backup complete. An idle cluster takes no restore points, so only this
/// tells it from one that has stopped its uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Check {
    pub time: TimestampMs,
    /// `remote.copy.interval.ms`.
    pub interval_ms: i64,
}

impl Check {
    pub fn parse(name: &str) -> Option<Self> {
        let (time, interval_ms) = name.split_once('-')?;
        Some(Self {
            time: time.parse().ok()?,
            interval_ms: interval_ms.parse().ok()?,
        })
    }

    pub fn path(self) -> String {
        format!("{CHECKS}/{}-{}", self.time, self.interval_ms)
    }
}
