//! The bodies of the records Link and MirrorTopic.

use crate::metadata::links::{Link, Login, MirrorState, MirrorTopic, Patterns, StoredStop};
use crate::metadata::wire::{DecodeError, Reader, Writer};

const MIRRORING: u64 = 0;
const PROMOTING: u64 = 1;
const PROMOTED: u64 = 2;

mod tag {
    pub const FORCED_ENDS: u64 = 0;
    pub const REPLACED: u64 = 1;
    pub const PURGED_TO: u64 = 2;
}

pub fn write_link(w: &mut Writer<'_>, link: &Link) {
    write_texts(w, &link.servers);
    w.str(&link.source_cluster_id);
    w.uvarint(link.login.0.len() as u64);
    for (key, value) in &link.login.0 {
        w.str(key);
        w.str(value);
    }
    for patterns in [&link.topics, &link.groups] {
        write_texts(w, &patterns.included);
        write_texts(w, &patterns.excluded);
    }
    w.i64(link.rate);
    w.bool(link.is_paused);
    w.bool(link.forwards_writes);
    w.bool(link.is_closing);
}

pub fn read_link(r: &mut Reader<'_>) -> Result<Link, DecodeError> {
    Ok(Link {
        servers: r.list(1, read_text)?,
        source_cluster_id: read_text(r)?,
        login: Login(r.list(2, |r| Ok((read_text(r)?, read_text(r)?)))?),
        topics: read_patterns(r)?,
        groups: read_patterns(r)?,
        rate: r.i64()?,
        is_paused: r.bool()?,
        forwards_writes: r.bool()?,
        is_closing: r.bool()?,
    })
}

pub fn write_mirror(w: &mut Writer<'_>, mirror: &MirrorTopic) {
    w.str(&mirror.link);
    w.uuid(mirror.source_id);
    w.i64(mirror.began_ms);
    match mirror.state {
        MirrorState::Mirroring => w.uvarint(MIRRORING),
        MirrorState::Promoting { since_ms, quiet_ms } => {
            w.uvarint(PROMOTING);
            w.i64(since_ms);
            w.i64(quiet_ms);
        }
        MirrorState::Promoted => w.uvarint(PROMOTED),
    }
    w.list(&mirror.ends, |w, end| w.i64(*end));
    w.uvarint(mirror.stops.len() as u64);
    for (partition, stop) in &mirror.stops {
        w.i64(i64::from(*partition));
        w.i64(stop.diverged_at);
        w.bool(stop.missed_tombstones);
    }
    w.tagged(&[
        (tag::FORCED_ENDS, !mirror.forced_ends.is_empty(), &|w| {
            w.list(&mirror.forced_ends, |w, end| w.i64(*end))
        }),
        (tag::REPLACED, !mirror.replaced.is_empty(), &|w| {
            w.list(&mirror.replaced, |w, id| w.uuid(*id))
        }),
        (tag::PURGED_TO, mirror.purged_to_ms != 0, &|w| {
            w.i64(mirror.purged_to_ms)
        }),
    ]);
}

pub fn read_mirror(r: &mut Reader<'_>) -> Result<MirrorTopic, DecodeError> {
    let mut mirror = MirrorTopic {
        link: r.text()?,
        source_id: r.uuid()?,
        began_ms: r.i64()?,
        state: match r.uvarint()? {
            MIRRORING => MirrorState::Mirroring,
            PROMOTING => MirrorState::Promoting {
                since_ms: r.i64()?,
                quiet_ms: r.i64()?,
            },
            PROMOTED => MirrorState::Promoted,
            _ => return Err(DecodeError::OutOfRange),
        },
        ends: r.list(1, Reader::i64)?,
        stops: r.list(3, read_stop)?,
        ..MirrorTopic::default()
    };
    r.tagged(|tag, field| {
        match tag {
            tag::FORCED_ENDS => mirror.forced_ends = field.list(1, Reader::i64)?,
            tag::REPLACED => mirror.replaced = field.list(16, Reader::uuid)?,
            tag::PURGED_TO => mirror.purged_to_ms = field.i64()?,
            _ => {}
        }
        Ok(())
    })?;
    Ok(mirror)
}

fn read_stop(r: &mut Reader<'_>) -> Result<(i32, StoredStop), DecodeError> {
    let partition = r.i32()?;
    let stop = StoredStop {
        diverged_at: r.i64()?,
        missed_tombstones: r.bool()?,
    };
    Ok((partition, stop))
}

fn write_texts(w: &mut Writer<'_>, texts: &[String]) {
    w.list(texts, |w, text| w.str(text));
}

fn read_text(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    r.str().map(str::to_owned)
}

fn read_patterns(r: &mut Reader<'_>) -> Result<Patterns, DecodeError> {
    Ok(Patterns {
        included: r.list(1, read_text)?,
        excluded: r.list(1, read_text)?,
    })
}
