//! The bytes of the journal file. Pure.
//!
//! ```text
//! file    block 0: "klammjnl" · 8 version u16 · 10 id 16 bytes · 26 size of the file u64 · 34 CRC-32C of bytes 0..34
//!         then rounds, each at the start of a block of 4096 bytes, and of a sector if sectors are larger
//! round    0 "rnd1" · 4 id of the journal 16 bytes · 20 sequence u64 · 28 oldest live sequence u64 · 36 length u32
//!         40 CRC-32C of bytes 0..40 and 44..length · 44 entries
//! entry    0 kind u8 · 1 topic id 16 bytes · 17 partition i32 · 21 start offset i64 · 29 end offset i64
//!         37 length u32 · 41 record batches
//! kinds   0 records: the batches of all offsets from start to end, as in the segment
//!         1 forget: earlier entries of the log are invalid from the start offset on
//! ```
//!
//! All integers are big-endian. Invariants: a file with the id nil has no valid rounds; the file's
//! header fits into one sector, so that replacing it is atomic.

use std::ops::Range;

use bytes::Bytes;
use uuid::Uuid;

use klamm_base::disk::BLOCK;
use klamm_base::ids::{Offset, TopicId};

pub const VERSION: u16 = 1;
const FILE_MAGIC: &[u8] = b"klammjnl";
const FILE_HEADER_LEN: usize = 38;
const ROUND_MAGIC: &[u8] = b"rnd1";
const ROUND_HEADER_LEN: usize = 44;
const ROUND_CRC_AT: usize = 40;
const ENTRY_HEADER_LEN: usize = 41;
const RECORDS: u8 = 0;
const FORGET: u8 = 1;

/// A log in the journal. A topic that is created again under the same name has another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LogKey {
    pub topic: TopicId,
    pub partition: i32,
}

/// The header of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileHeader {
    /// Only rounds with this id are valid.
    pub id: Uuid,
    pub size: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub enum BadHeader {
    Damaged,
    UnknownVersion(u16),
}

/// Reads integers from a buffer whose length was checked.
fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    *bytes[at..].first_chunk().expect("the length was checked")
}

impl FileHeader {
    pub fn write_to(&self, block: &mut [u8]) {
        block.fill(0);
        block[..8].copy_from_slice(FILE_MAGIC);
        block[8..10].copy_from_slice(&VERSION.to_be_bytes());
        block[10..26].copy_from_slice(self.id.as_bytes());
        block[26..34].copy_from_slice(&self.size.to_be_bytes());
        let crc = crc32c::crc32c(&block[..34]);
        block[34..38].copy_from_slice(&crc.to_be_bytes());
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, BadHeader> {
        if bytes.len() < FILE_HEADER_LEN
            || &bytes[..8] != FILE_MAGIC
            || u32::from_be_bytes(field(bytes, 34)) != crc32c::crc32c(&bytes[..34])
        {
            return Err(BadHeader::Damaged);
        }
        match u16::from_be_bytes(field(bytes, 8)) {
            VERSION => Ok(Self {
                id: Uuid::from_bytes(field(bytes, 10)),
                size: u64::from_be_bytes(field(bytes, 26)),
            }),
            other => Err(BadHeader::UnknownVersion(other)),
        }
    }
}

/// Memory for writes: whole units that start at a multiple of the unit and never move.
pub struct Blocks {
    memory: Vec<u8>,
    start: usize,
    unit: usize,
}

impl Blocks {
    pub fn new(len: usize, unit: usize) -> Self {
        let memory = vec![0; len.next_multiple_of(unit) + unit];
        let start = memory.as_ptr().addr().next_multiple_of(unit) - memory.as_ptr().addr();
        Self {
            memory,
            start,
            unit,
        }
    }

    pub fn bytes(&mut self) -> &mut [u8] {
        let end = self.memory.len() - self.unit + self.start;
        &mut self.memory[self.start..end]
    }
}

/// A round that is being built.
pub struct RoundBuffer {
    blocks: Blocks,
    len: usize,
}

impl RoundBuffer {
    /// `unit` is that of writes to the file.
    pub fn new(capacity: usize, unit: usize) -> Self {
        Self {
            blocks: Blocks::new(capacity, unit),
            len: ROUND_HEADER_LEN,
        }
    }

    pub fn clear(&mut self) {
        self.len = ROUND_HEADER_LEN;
    }

    pub fn size(&self) -> usize {
        self.len
    }

    /// Whether records of this length fit.
    pub fn has_room_for(&mut self, len: usize) -> bool {
        self.len + ENTRY_HEADER_LEN + len <= self.blocks.bytes().len()
    }

    /// Adds records; `fill` writes the batches to the given memory. After an error the round is
    /// unchanged.
    pub fn add_records<E>(
        &mut self,
        log: LogKey,
        offsets: Range<Offset>,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let start = self.len + ENTRY_HEADER_LEN;
        fill(&mut self.blocks.bytes()[start..start + len])?;
        self.add_header(RECORDS, log, offsets, len);
        self.len = start + len;
        Ok(())
    }

    /// Invalidates the log's earlier entries from `offset` on.
    pub fn add_forget(&mut self, log: LogKey, offset: Offset) {
        self.add_header(FORGET, log, offset..offset, 0);
        self.len += ENTRY_HEADER_LEN;
    }

    fn add_header(&mut self, kind: u8, log: LogKey, offsets: Range<Offset>, len: usize) {
        let header = &mut self.blocks.bytes()[self.len..self.len + ENTRY_HEADER_LEN];
        header[0] = kind;
        header[1..17].copy_from_slice(log.topic.as_bytes());
        header[17..21].copy_from_slice(&log.partition.to_be_bytes());
        header[21..29].copy_from_slice(&offsets.start.to_be_bytes());
        header[29..37].copy_from_slice(&offsets.end.to_be_bytes());
        header[37..41].copy_from_slice(&(len as u32).to_be_bytes());
    }

    /// Writes the header, and returns the round as whole units.
    pub fn finish(&mut self, id: Uuid, sequence: u64, oldest: u64) -> &[u8] {
        let (len, unit) = (self.len, self.blocks.unit);
        let blocks = &mut self.blocks.bytes()[..len.next_multiple_of(unit)];
        blocks[len..].fill(0);
        blocks[..4].copy_from_slice(ROUND_MAGIC);
        blocks[4..20].copy_from_slice(id.as_bytes());
        blocks[20..28].copy_from_slice(&sequence.to_be_bytes());
        blocks[28..36].copy_from_slice(&oldest.to_be_bytes());
        blocks[36..40].copy_from_slice(&(len as u32).to_be_bytes());
        let crc = round_crc(&blocks[..len]);
        blocks[ROUND_CRC_AT..ROUND_HEADER_LEN].copy_from_slice(&crc.to_be_bytes());
        blocks
    }
}

fn round_crc(round: &[u8]) -> u32 {
    let header = crc32c::crc32c(&round[..ROUND_CRC_AT]);
    crc32c::crc32c_append(header, &round[ROUND_HEADER_LEN..])
}

/// A valid round of a journal file.
#[derive(Clone, Debug)]
pub struct Round {
    pub sequence: u64,
    /// Rounds before this one are no longer needed.
    pub oldest: u64,
    /// Position in the file.
    pub position: u64,
    pub len: usize,
    entries: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    Records {
        log: LogKey,
        offsets: Range<Offset>,
        batches: Bytes,
    },
    Forget {
        log: LogKey,
        from: Offset,
    },
}

impl Round {
    /// The round at `position` of a file, if it is complete and belongs to the journal `id`.
    fn parse(file: &Bytes, position: usize, id: Uuid) -> Option<Self> {
        let bytes = &file[position..];
        if bytes.len() < ROUND_HEADER_LEN || &bytes[..4] != ROUND_MAGIC {
            return None;
        }
        let len = u32::from_be_bytes(field(bytes, 36)) as usize;
        let is_whole = (ROUND_HEADER_LEN..=bytes.len()).contains(&len)
            && bytes[4..20] == *id.as_bytes()
            && u32::from_be_bytes(field(bytes, ROUND_CRC_AT)) == round_crc(&bytes[..len]);
        is_whole.then(|| Self {
            sequence: u64::from_be_bytes(field(bytes, 20)),
            oldest: u64::from_be_bytes(field(bytes, 28)),
            position: position as u64,
            len,
            entries: file.slice(position + ROUND_HEADER_LEN..position + len),
        })
    }

    /// The entries in the order in which they were added.
    pub fn entries(&self) -> impl Iterator<Item = Entry> + '_ {
        let mut at = 0;
        std::iter::from_fn(move || {
            let rest = &self.entries[at..];
            if rest.len() < ENTRY_HEADER_LEN {
                return None;
            }
            let log = LogKey {
                topic: Uuid::from_bytes(field(rest, 1)),
                partition: i32::from_be_bytes(field(rest, 17)),
            };
            let start = i64::from_be_bytes(field(rest, 21));
            let end = i64::from_be_bytes(field(rest, 29));
            let from = at + ENTRY_HEADER_LEN;
            let to = from + u32::from_be_bytes(field(rest, 37)) as usize;
            let is_known = matches!(rest[0], RECORDS | FORGET) && to <= self.entries.len();
            at = if is_known { to } else { self.entries.len() };
            is_known.then(|| match rest[0] {
                FORGET => Entry::Forget { log, from: start },
                _ => Entry::Records {
                    log,
                    offsets: start..end,
                    batches: self.entries.slice(from..to),
                },
            })
        })
    }
}

/// The rounds that recovery uses, in order: the last one that is complete, and those before it
/// without a gap, down to the oldest live one. Each round was durable before the next was written,
/// so only the last one can be incomplete, and what it overwrote was no longer needed.
pub fn live_rounds(file: &Bytes, id: Uuid) -> Vec<Round> {
    let mut found = Vec::new();
    let mut position = BLOCK;
    while position < file.len() {
        match Round::parse(file, position, id) {
            Some(round) => {
                position += round.len.next_multiple_of(BLOCK);
                found.push(round);
            }
            None => position += BLOCK,
        }
    }
    found.sort_by_key(|round| round.sequence);
    let Some(last) = found.last() else {
        return found;
    };
    let (end, oldest) = (last.sequence, last.oldest);
    let is_live =
        |(n, round): &(u64, &Round)| round.sequence >= oldest && round.sequence + n == end;
    let live = (0..).zip(found.iter().rev()).take_while(is_live).count();
    found.split_off(found.len() - live)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Uuid = Uuid::from_u128(7);
    const LOG: LogKey = LogKey {
        topic: Uuid::from_u128(1),
        partition: 3,
    };

    fn round(sequence: u64, oldest: u64, value: &[u8]) -> Vec<u8> {
        let mut round = RoundBuffer::new(64 << 10, BLOCK);
        round
            .add_records(LOG, 10..20, value.len(), |memory| {
                memory.copy_from_slice(value);
                Ok::<_, ()>(())
            })
            .unwrap();
        round.add_forget(LOG, 15);
        round.finish(ID, sequence, oldest).to_vec()
    }

    fn sequences(file: Vec<u8>) -> Vec<u64> {
        let live = live_rounds(&file.into(), ID);
        live.iter().map(|round| round.sequence).collect()
    }

    #[test]
    fn rounds_and_headers_are_read_as_written() {
        let header = FileHeader { id: ID, size: 9 };
        let mut block = [1; BLOCK];
        header.write_to(&mut block);
        assert_eq!(FileHeader::parse(&block), Ok(header));
        block[30] ^= 1;
        assert_eq!(FileHeader::parse(&block), Err(BadHeader::Damaged));

        let file = [vec![0; BLOCK], round(4, 4, b"some batches")].concat();
        let live = live_rounds(&file.into(), ID);
        let entries: Vec<Entry> = live[0].entries().collect();
        let records = Entry::Records {
            log: LOG,
            offsets: 10..20,
            batches: Bytes::from_static(b"some batches"),
        };
        assert_eq!(entries, [records, Entry::Forget { log: LOG, from: 15 }]);
    }

    #[test]
    fn rounds_fill_whole_sectors_of_16_kib() {
        const SECTOR: usize = 16 << 10;
        let mut file = vec![0; SECTOR];
        let mut round = RoundBuffer::new(1, SECTOR);
        for sequence in 0..3 {
            round.clear();
            round.add_forget(LOG, 15);
            let bytes = round.finish(ID, sequence, 0);
            assert!(bytes.len() == SECTOR && bytes.as_ptr().addr().is_multiple_of(SECTOR));
            file.extend_from_slice(bytes);
        }
        assert_eq!(sequences(file), [0, 1, 2]);
    }

    #[test]
    fn rounds_before_a_gap_or_the_oldest_live_one_are_ignored() {
        let header = || vec![0; BLOCK];
        let large = [5; 2 * BLOCK];
        // The file was written from its start again: round 6 overwrote a part of round 2.
        let wrapped = [header(), round(5, 3, b"e"), round(6, 3, b"f")];
        let rest = [round(3, 1, &large), round(4, 1, b"d")];
        let file = [wrapped.concat(), vec![9; BLOCK], rest.concat()].concat();
        assert_eq!(sequences(file.clone()), [3, 4, 5, 6]);
        let mut torn = file.clone();
        torn[2 * BLOCK + 60] ^= 1;
        assert_eq!(sequences(torn), [3, 4, 5], "the last round is incomplete");
        let mut damaged = file;
        damaged[BLOCK + 60] ^= 1;
        assert_eq!(sequences(damaged), [6], "a gap ends the valid part");
        let file = [header(), round(1, 1, b"a"), round(2, 2, b"b")].concat();
        assert_eq!(sequences(file), [2]);
        assert!(live_rounds(&Bytes::new(), ID).is_empty());
    }
}
