//! A copy of the cluster's metadata, for a restore. With a [`Point`], it is a restore point.
//!
//! Invariant: it has no password, delegation token or login of a link. SCRAM users have only their salted
//! keys.

use std::sync::Arc;

use bytes::Bytes;

use super::point::Point;
use super::{FormatError, frame, unframe};
use klamm_base::config::key::Type;
use klamm_base::config::listener_keys;
use klamm_base::config::protection::Protection;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::links::Login;
use klamm_base::metadata::snapshot::{self, LoadError, SnapshotHeader, SnapshotLoader};
use klamm_base::metadata::{MetadataImage, MetadataRecord, ResourceType};

pub const MAGIC: &[u8; 4] = b"KLSN";

#[derive(Clone, Debug)]
pub struct Snapshot {
    /// All records that were acknowledged before this time were uploaded; 0 if that is unknown.
    pub complete_ms: TimestampMs,
    /// Of the node that has written it. A restored node must not be more open.
    pub protection: Protection,
    pub image: MetadataImage,
    pub point: Option<Point>,
}

impl Snapshot {
    pub fn encode(&self) -> Bytes {
        let (mut header, mut records) = (Vec::new(), Vec::new());
        SnapshotHeader::of(&self.image).encode(&mut header);
        let mut public = snapshot::records(&self.image).filter_map(without_secrets);
        snapshot::encode_some(&mut public, usize::MAX, &mut records);
        frame(MAGIC, self.point.is_some().into(), |w| {
            if let Some(point) = &self.point {
                point.write(w);
            }
            w.i64(self.complete_ms);
            w.str(&self.protection.to_text());
            w.sized(|w| w.bytes(&header));
            w.bytes(&records);
        })
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let (version, ref mut r) = unframe(MAGIC, bytes)?;
        let point = (version >= 1).then(|| Point::read(r)).transpose()?;
        let complete_ms = r.i64()?;
        let protection = Protection::parse(r.str()?).ok_or(FormatError::Damaged)?;
        let len = r.len(1)?;
        let mut loader = SnapshotLoader::new(SnapshotHeader::decode(r.bytes(len)?)?);
        loader
            .load(r.bytes(r.remaining())?)
            .map_err(|error| match error {
                LoadError::Decode(error) => error.into(),
                LoadError::Replay(_) => FormatError::Damaged,
            })?;
        Ok(Self {
            complete_ms,
            protection,
            image: loader.finish(),
            point,
        })
    }
}

fn without_secrets(mut record: MetadataRecord) -> Option<MetadataRecord> {
    match &mut record {
        MetadataRecord::DelegationToken(_) => return None,
        MetadataRecord::Link {
            link: Some(link), ..
        } => Arc::make_mut(link).login = Login::default(),
        MetadataRecord::Config { resource, key, .. } if resource.kind == ResourceType::Broker => {
            listener_keys::find(key).filter(|key| key.value_type != Type::Password)?;
        }
        _ => {}
    }
    Some(record)
}
