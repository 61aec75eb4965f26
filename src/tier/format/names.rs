//! The names of objects.
//!
//! ```text
//! owner/<cluster id>.<token>
//! cluster/<number>-<time>.<token>.snapshot
//! <topic id>/<partition>/<sequence>-<leader epoch>-<random>.{manifest,index,0.log,1.log,…}
//! ```

use std::fmt;

use uuid::Uuid;

use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::uploads::{Claim, UploadName};
use klamm_base::metadata::uuid64;

pub const OWNERS: &str = "owner";
pub const SNAPSHOTS: &str = "cluster";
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
            Kind::Part(number) => write!(f, "{upload}.{number}.log")?,
        }
        f.write_str(if self.is_unfinished { UNFINISHED } else { "" })
    }
}

impl SnapshotName {
    pub fn parse(name: &str) -> Option<Self> {
        let (order, token) = name.strip_suffix(".snapshot")?.split_once('.')?;
        let (number, time) = order.split_once('-')?;
        let parsed = Self {
            number: number.parse().ok().filter(|it| *it < 1 << 48)?,
            time: time.parse().ok()?,
            token: uuid64::parse(token)?,
        };
        parsed
            .path()
            .ends_with(&format!("/{name}"))
            .then_some(parsed)
    }

    pub fn path(self) -> String {
        let (number, time, token) = (self.number, self.time, uuid64::to_string(self.token));
        format!("{SNAPSHOTS}/{number:010}-{time}.{token}.snapshot")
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
    Some(Claim {
        cluster_id: cluster_id.into(),
        token: uuid64::parse(token)?,
    })
}
