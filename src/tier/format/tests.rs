//! The formats are a promise: buckets outlive releases.

use super::FormatError;
use super::index::{Chunk, Index};
use super::manifest::{Entry, Manifest, Origin};
use super::names::{Kind, Object, SnapshotKind, SnapshotName};
use super::point::{Behind, Saved, TailPart};
use crate::fetch::Tree;
use klamm_base::metadata::uploads::UploadName;
use klamm_storage::transaction_index::AbortedTxn;

pub fn name(sequence: i64) -> UploadName {
    UploadName {
        sequence,
        leader_epoch: 2,
        random: 0xabc,
    }
}

/// Entries between these offsets, with the sequences 1, 2, …. Each record has one byte, and its timestamp is
/// the offset after it.
pub fn manifest(offsets: &[i64]) -> Manifest {
    let mut manifest = Manifest::empty_at(offsets[0]);
    for (sequence, pair) in (1..).zip(offsets.windows(2)) {
        manifest.push(Entry {
            name: name(sequence),
            start: pair[0],
            end: pair[1],
            parts: 1,
            bytes: (pair[1] - pair[0]) as u64,
            max_timestamp: pair[1],
            ..Entry::default()
        });
    }
    manifest
}

/// Of a manifest without pages.
pub fn tree(flat: Manifest) -> Tree {
    Tree {
        root: flat.clone(),
        flat,
        pages: Vec::new(),
    }
}

fn with_origin(manifest: Manifest) -> Manifest {
    let origin = Origin {
        cluster_id: "c".into(),
        written_ms: 5,
    };
    Manifest {
        origin: Some(origin),
        ..manifest
    }
}

fn index() -> Index {
    let chunk = |end, position| Chunk {
        end,
        part: 0,
        position,
        len: 5,
        max_timestamp: end,
        checksum: 7,
    };
    Index {
        entry: manifest(&[0, 10]).entries.remove(0),
        chunks: vec![chunk(5, 0), chunk(10, 5)],
        aborted: vec![AbortedTxn {
            producer_id: 3,
            first_offset: 4,
            last_offset: 12,
            last_stable_offset: 0,
        }],
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn the_encoding_stays() {
    let (manifest, index) = (manifest(&[0, 10]), index());
    assert_eq!(
        [hex(&manifest.encode()), hex(&index.encode())],
        [
            "4b4c4d46000014010000000102040000000000000abc0014010a00140000ac923eaa",
            "4b4c49580002040000000000000abc0014010a001400020a0000050a00000007140005051400000007010608186ee91afe"
        ]
    );
    assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
    assert_eq!(Index::decode(&index.encode()), Ok(index));
}

#[test]
fn every_damage_is_noticed_and_a_newer_version_is_no_damage() {
    let intact = manifest(&[0, 10, 20]).encode();
    for at in 0..intact.len() {
        let mut flipped = intact.to_vec();
        flipped[at] ^= 1;
        assert_eq!(Manifest::decode(&flipped), Err(FormatError::Damaged));
        assert_eq!(Manifest::decode(&intact[..at]), Err(FormatError::Damaged));
    }
    assert_eq!(Index::decode(&intact), Err(FormatError::Damaged));
    let checksum = crc32c::crc32c(b"KLMF\x02").to_be_bytes();
    assert_eq!(
        Manifest::decode(&[&b"KLMF\x02"[..], &checksum].concat()),
        Err(FormatError::Newer)
    );
}

#[test]
fn wrong_fields_with_a_right_checksum_cause_no_panic() {
    for intact in [
        manifest(&[0, 10, 20]).encode(),
        with_origin(manifest(&[0, 10, 20])).encode(),
        index().encode(),
    ] {
        let (fields, mut refused) = (&intact[..intact.len() - 4], 0);
        for (at, byte) in (5..fields.len()).flat_map(|at| [0, 1, 0x7f, 0xff].map(|byte| (at, byte)))
        {
            let mut changed = fields.to_vec();
            changed[at] = byte;
            changed.extend(crc32c::crc32c(&changed).to_be_bytes());
            let (manifest, index) = (Manifest::decode(&changed), Index::decode(&changed));
            refused += usize::from(manifest.is_err() && index.is_err());
            // It asserts the invariants.
            let _ = manifest.map(|it| it.encode());
        }
        assert!(refused > 0);
    }
}

#[test]
fn only_klamms_own_spelling_is_a_name() {
    let part = Object::new(name(1), Kind::Part(12));
    assert_eq!(part.to_string(), "0000000001-2-0000000000000abc.12.log");
    assert_eq!(Object::parse(&part.to_string()), Some(part));
    for foreign in [
        "1-2-abc.index",
        "0000000001-2-0000000000000abc.012.log",
        "0000000001-2-0000000000000abc.index.bak",
        "notes.txt",
    ] {
        assert_eq!(Object::parse(foreign), None, "{foreign}");
    }
    assert_eq!(
        SnapshotName::parse("0000000003-17.AAAAAAAAAAAAAAAAAAAAAQ.snapshot"),
        Some(SnapshotName {
            number: 3,
            time: 17,
            token: uuid::Uuid::from_u128(1),
            kind: SnapshotKind::Metadata,
        })
    );
    assert_eq!(
        SnapshotName::parse("3-17.AAAAAAAAAAAAAAAAAAAAAQ.snapshot"),
        None
    );
}

#[test]
fn the_encoding_of_restore_points_stays() {
    let saved = Saved {
        start: 1,
        end: 9,
        behind: Some(Behind { complete_ms: 3 }),
        tail: vec![TailPart {
            name: name(1),
            start: 4,
            end: 9,
            bytes: 70,
            checksum: 7,
        }],
        open: vec![(6, 2)],
    };
    let manifest = with_origin(manifest(&[0, 10]));
    assert_eq!(
        [hex(&saved.encode()), hex(&manifest.encode())],
        [
            "02120106120102040000000000000abc08124607010c04",
            "4b4c4d46010014010000000102040000000000000abc0014010a0014000000140001630a5480ae8a"
        ]
    );
    assert_eq!(Saved::decode(&saved.encode()), Ok(saved));
    assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
}

/// A partition with one upload after the other. Returns the bytes that the last 128 of them have written, and those
/// that a read of an old record takes.
fn manifest_bytes(uploads: i64) -> (usize, usize) {
    let (mut root, mut pages) = (
        with_origin(Manifest::empty_at(0)),
        std::collections::HashMap::new(),
    );
    let (mut written, mut count) = (0, 0);
    for offset in 0..uploads {
        let entry = manifest(&[offset, offset + 1]).entries.remove(0);
        root.push(Entry {
            max_timestamp: 1 << 41,
            arrived_ms: 1 << 41,
            ..entry
        });
        let sealed = root.seal(|| {
            count += 1;
            name(count)
        });
        if offset >= uploads - 128 {
            written += root.encode().len()
                + sealed
                    .iter()
                    .map(|(_, it)| it.encode().len())
                    .sum::<usize>();
        }
        pages.extend(sealed);
    }
    assert_eq!(root.summary(name(0)).entries, uploads);
    let (mut list, mut read) = (&root, root.encode().len());
    while let Some(entry) = list
        .entry_of(10)
        .map(|at| &list.entries[at])
        .filter(|it| it.page.is_some())
    {
        list = &pages[&entry.name];
        assert!(list.is_page_of(entry));
        read += list.encode().len();
    }
    (written, read)
}

#[test]
fn a_year_of_uploads_costs_less_than_twice_a_week() {
    let (week, year) = (manifest_bytes(7 * 24), manifest_bytes(365 * 24));
    assert!(
        year.0 <= 2 * week.0 && year.1 <= 2 * week.1,
        "{week:?} {year:?}"
    );
}

#[test]
fn a_large_manifest_of_version_0_is_read_in_ranges() {
    let whole = manifest(&Vec::from_iter(0..1000));
    let bytes = whole.encode();
    let mut outline = Manifest::decode_outline(&bytes, name(7)).unwrap();
    assert!(outline.entries.len() < 20);
    while let Some(at) = outline.entries.iter().position(|it| it.page.is_some()) {
        let within = outline.entries[at].page.unwrap().within.unwrap();
        let range = &bytes[within.position as usize..][..within.len as usize];
        assert_eq!(
            Manifest::decode_range(&range[1..], within),
            Err(FormatError::Damaged)
        );
        outline.expand(at, Manifest::decode_range(range, within).unwrap());
    }
    assert_eq!(outline, whole);
}
