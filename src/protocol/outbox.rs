//! Collects responses before they are written to the socket: one growing buffer for all small
//! fields, and slices of mapped segments between them.
//!
//! The kafka-protocol encoder is generic over its buffer, but passes record bytes as a plain
//! `&[u8]`. The caller therefore announces each slice with [`Outbox::expect`] before it encodes a
//! response. `put_slice` recognizes an announced slice by address and length, and stores the handle
//! instead of copying. Slices below [`COPY_BELOW`] are copied, which is cheaper than another part
//! in a `writev`, but only up to [`COPIED_AT_MOST`].
//!
//! Invariants:
//! - bytes are sent in the order in which they were put
//! - the length prefix of a frame is complete before any of its bytes is sent
//! - encoding a response allocates little memory for record bytes, however slowly its client reads

#![allow(unsafe_code)]

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::buf::UninitSlice;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::buf::ByteBufMut;

use crate::record::batches::batches;

/// Record slices shorter than this are copied into the buffer.
pub const COPY_BELOW: usize = 8 * 1024;
/// Bytes of such copies in one outbox.
pub const COPIED_AT_MOST: usize = 128 << 10;
/// A reference to a shorter slice takes as much memory as its copy.
const SHORTEST_PART: usize = 128;
/// Enough for several small responses. An empty buffer would grow with almost every field.
const FIRST_CAPACITY: usize = 512;

struct Part {
    bytes: Bytes,
    /// An announced slice, which consists of record batches.
    has_batches: bool,
}

impl Part {
    fn fields(bytes: BytesMut) -> Self {
        Self {
            bytes: bytes.freeze(),
            has_batches: false,
        }
    }
}

#[derive(Default)]
pub struct Outbox {
    /// Complete parts, in order. They precede `tail`.
    parts: VecDeque<Part>,
    /// Bytes of the first part that are written.
    front_written: usize,
    /// Bytes after the last part. While a frame is encoded: all its small fields, without the
    /// slices in `inserts`.
    tail: BytesMut,
    /// Slices of the frame that is being encoded, with their positions in `tail`.
    inserts: Vec<(usize, Bytes)>,
    expected: VecDeque<Bytes>,
    queued: usize,
    /// Bytes of the announced slices that are copied.
    copied: usize,
    /// The largest buffer from which `parts` were cut. It lives as long as any of them.
    cut_buffer: usize,
}

impl Outbox {
    /// Number of bytes to be written.
    pub fn len(&self) -> usize {
        self.queued
    }

    pub fn is_empty(&self) -> bool {
        self.queued == 0
    }

    /// About how many bytes of memory it keeps, without the slices.
    pub fn memory(&self) -> usize {
        let handles = self.parts.capacity() + self.inserts.capacity() + self.expected.capacity();
        self.cut_buffer.max(self.tail.capacity()) + handles * size_of::<Part>()
    }

    /// Announces a slice of record batches that the next response contains. Slices must be announced in the order in
    /// which they are encoded.
    #[inline]
    pub fn expect(&mut self, slice: &Bytes) {
        let least = if self.queued + self.copied < COPIED_AT_MOST {
            COPY_BELOW
        } else {
            SHORTEST_PART
        };
        if slice.len() >= least {
            self.expected.push_back(slice.clone());
        } else {
            self.copied += slice.len();
        }
    }

    /// Encodes a frame with its length prefix. If `encode` fails, nothing of it is kept.
    #[inline]
    pub fn frame<E>(&mut self, encode: impl FnOnce(&mut Outbox) -> Result<(), E>) -> Result<(), E> {
        let start = self.tail.len();
        if self.tail.capacity() == 0 {
            self.tail.reserve(FIRST_CAPACITY);
        }
        self.put_i32(0);
        let result = encode(self);
        if !self.expected.is_empty() {
            self.expected.clear();
        }
        self.copied = 0;
        if let Err(e) = result {
            self.tail.truncate(start);
            self.inserts.clear();
            return Err(e);
        }
        let slices: usize = self.inserts.iter().map(|(_, s)| s.len()).sum();
        let length = self.tail.len() - start - 4 + slices;
        self.tail[start..start + 4].copy_from_slice(&(length as i32).to_be_bytes());
        self.queued += length + 4;
        self.cut_buffer = self.cut_buffer.max(self.tail.capacity());
        if !self.inserts.is_empty() {
            self.cut_at_inserts();
        }
        Ok(())
    }

    /// Stores the handle of `source`, if it is the next announced slice.
    fn insert_expected(&mut self, source: &[u8]) -> bool {
        let is_source = |next: &mut Bytes| std::ptr::eq(&next[..], source);
        let Some(slice) = self.expected.pop_front_if(is_source) else {
            return false;
        };
        self.inserts.push((self.tail.len(), slice));
        true
    }

    fn cut_at_inserts(&mut self) {
        let mut cut = 0;
        for (at, slice) in self.inserts.drain(..) {
            let before = self.tail.split_to(at - cut);
            cut = at;
            if !before.is_empty() {
                self.parts.push_back(Part::fields(before));
            }
            self.parts.push_back(Part {
                bytes: slice,
                has_batches: true,
            });
        }
    }

    /// Moves everything from `other` to the end. Nothing of `other` may be written yet.
    pub fn append(&mut self, mut other: Outbox) {
        debug_assert_eq!(other.front_written, 0);
        if self.is_empty() {
            *self = other;
            return;
        }
        if other.parts.is_empty() {
            self.queued += other.tail.len();
            self.tail.extend_from_slice(&other.tail);
            return;
        }
        if !self.tail.is_empty() {
            self.parts.push_back(Part::fields(self.tail.split()));
        }
        self.cut_buffer = self.cut_buffer.max(other.cut_buffer);
        self.parts.append(&mut other.parts);
        self.tail.extend_from_slice(&other.tail);
        self.queued += other.queued;
    }

    /// Fills `slices` with the next bytes to write. Returns the number of slices filled.
    pub fn fill<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let mut filled = 0;
        for part in self.parts.iter().take(slices.len()) {
            let written = if filled == 0 { self.front_written } else { 0 };
            slices[filled] = IoSlice::new(&part.bytes[written..]);
            filled += 1;
        }
        if filled < slices.len() && filled == self.parts.len() && !self.tail.is_empty() {
            slices[filled] = IoSlice::new(&self.tail);
            filled += 1;
        }
        filled
    }

    /// Removes the first `n` bytes, which were written.
    pub fn written(&mut self, mut n: usize) {
        self.queued -= n;
        while n > 0 {
            let Some(front) = self.parts.front() else {
                if n == self.tail.len() {
                    self.tail.clear();
                } else {
                    self.tail.advance(n);
                }
                return;
            };
            let left = front.bytes.len() - self.front_written;
            if n < left {
                self.front_written += n;
                return;
            }
            n -= left;
            self.front_written = 0;
            self.parts.pop_front();
        }
    }

    /// Whether slices of segments are queued.
    pub fn has_slices(&self) -> bool {
        self.parts.iter().any(|part| part.has_batches)
    }

    /// Verifies the checksums of the batches that overlap the next `len` bytes to write. Returns how
    /// many bytes may be written then, or `None` if a batch is damaged.
    pub fn verify_next(&mut self, len: usize) -> Option<usize> {
        self.drop_written_batches();
        // Positions count from the start of the first part.
        let (mut verified, wanted) = (0, self.front_written + len);
        for part in &self.parts {
            let end = verified + part.bytes.len();
            if part.has_batches {
                for batch in batches(&part.bytes) {
                    let batch = batch.ok().filter(|it| it.verify_checksum().is_ok())?;
                    verified += batch.bytes().len();
                    if verified >= wanted {
                        return Some(verified - self.front_written);
                    }
                }
            }
            // Clients ignore an incomplete batch at the end.
            verified = end;
        }
        Some(self.queued)
    }

    fn drop_written_batches(&mut self) {
        if let Some(front) = self.parts.front_mut().filter(|it| it.has_batches) {
            let mut written = batches(&front.bytes[..self.front_written]);
            written.by_ref().for_each(drop);
            let len = written.position();
            front.bytes.advance(len);
            self.front_written -= len;
        }
    }

    /// Frees the memory of an idle connection.
    pub fn release_memory(&mut self) {
        if self.is_empty() && self.memory() > 0 {
            *self = Outbox::default();
        }
    }
}

// SAFETY: every method delegates to `BytesMut`, whose implementation upholds the contract.
unsafe impl BufMut for Outbox {
    fn remaining_mut(&self) -> usize {
        self.tail.remaining_mut()
    }

    unsafe fn advance_mut(&mut self, count: usize) {
        // SAFETY: the caller upholds the contract of `advance_mut` on the chunk that `chunk_mut`
        // handed out.
        unsafe { self.tail.advance_mut(count) }
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        self.tail.chunk_mut()
    }

    // Inlined, a number becomes one store instead of a call of `memcpy`.
    #[inline(always)]
    fn put_slice(&mut self, source: &[u8]) {
        if source.len() < SHORTEST_PART || !self.insert_expected(source) {
            self.tail.extend_from_slice(source);
        }
    }
}

/// Encoding a message never seeks; only building record batches does, which happens elsewhere.
/// These methods therefore work on the small fields.
impl ByteBufMut for Outbox {
    fn offset(&self) -> usize {
        self.tail.len()
    }

    fn seek(&mut self, offset: usize) {
        ByteBufMut::seek(&mut self.tail, offset)
    }

    fn range(&mut self, range: std::ops::Range<usize>) -> &mut [u8] {
        &mut self.tail[range]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::builder::BatchBuilder;
    use crate::record::compression::Codec;

    fn contents(outbox: &mut Outbox, step: usize) -> Vec<u8> {
        let mut all = Vec::new();
        while !outbox.is_empty() {
            let mut slices = [IoSlice::new(&[]); 4];
            let filled = outbox.fill(&mut slices);
            let some: Vec<u8> = slices[..filled]
                .iter()
                .flat_map(|s| s.to_vec())
                .take(step)
                .collect();
            outbox.written(some.len());
            all.extend(some);
        }
        all
    }

    fn frame(outbox: &mut Outbox, fields: &[u8], records: &Bytes) {
        outbox
            .frame(|o| {
                o.expect(records);
                o.put_slice(fields);
                o.put_slice(records);
                o.put_u8(9);
                Ok::<_, ()>(())
            })
            .unwrap();
    }

    #[test]
    fn large_slices_are_not_copied_and_frames_keep_their_order() {
        let large = Bytes::from(vec![5u8; 3 * COPY_BELOW]);
        let small = Bytes::from_static(&[6; 10]);
        for step in [1, 7, 1000, 1 << 20] {
            let mut outbox = Outbox::default();
            frame(&mut outbox, &[1, 2], &large);
            frame(&mut outbox, &[3], &small);
            assert_eq!(outbox.parts[1].bytes.as_ptr(), large.as_ptr(), "not copied");
            let mut expected = ((large.len() + 3) as i32).to_be_bytes().to_vec();
            expected.extend([1, 2]);
            expected.extend(&large);
            expected.push(9);
            expected.extend(12i32.to_be_bytes());
            expected.push(3);
            expected.extend(&small);
            expected.push(9);
            assert_eq!(outbox.len(), expected.len());
            assert_eq!(contents(&mut outbox, step), expected);
        }
    }

    #[test]
    fn only_the_batches_that_overlap_the_next_bytes_are_verified() {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push_plain(5, None, Some(&[7; COPY_BELOW]));
        let intact = builder.build();
        let size = intact.len();
        let with_damage_in = |batch: usize| {
            let (mut records, mut outbox) = (intact.repeat(3), Outbox::default());
            records[batch * size + 100] ^= 1;
            frame(&mut outbox, &[], &records.into());
            // The length of the frame, one batch, and the damaged byte of the next one.
            outbox.written(4 + size + 200);
            outbox
        };
        let mut outbox = with_damage_in(0);
        assert_eq!(outbox.verify_next(1), Some(size - 200));
        assert_eq!(outbox.verify_next(3 * size), Some(outbox.len()));
        let rest = [&intact[200..], &intact, &[9]].concat();
        assert_eq!(contents(&mut outbox, 999), rest);
        assert_eq!(with_damage_in(1).verify_next(1), None);
        assert_eq!(with_damage_in(2).verify_next(1), Some(size - 200));
        assert_eq!(with_damage_in(2).verify_next(size), None);
    }

    #[test]
    fn failed_frame_is_removed() {
        let mut outbox = Outbox::default();
        frame(&mut outbox, &[1], &Bytes::from_static(&[2]));
        let before = outbox.len();
        assert!(
            outbox
                .frame(|o| {
                    o.put_u8(3);
                    Err(())
                })
                .is_err()
        );
        assert_eq!(outbox.len(), before);
        assert_eq!(contents(&mut outbox, 100), [0, 0, 0, 3, 1, 2, 9]);
    }

    #[test]
    fn append_keeps_the_order() {
        let large = Bytes::from(vec![5u8; COPY_BELOW]);
        let (mut one, mut two, mut plain) =
            (Outbox::default(), Outbox::default(), Outbox::default());
        frame(&mut one, &[1], &Bytes::from_static(&[1]));
        frame(&mut two, &[2], &large);
        frame(&mut plain, &[3], &Bytes::new());
        one.append(two);
        one.append(plain);
        let total = one.len();
        let all = contents(&mut one, 999);
        assert_eq!(all.len(), total);
        assert_eq!(&all[..8], &[0, 0, 0, 3, 1, 1, 9, 0]);
        assert_eq!(&all[total - 6..], &[0, 0, 0, 2, 3, 9]);
    }

    #[test]
    fn response_with_many_short_slices_copies_only_the_first_ones() {
        let records = Bytes::from(vec![7; COPY_BELOW - 1]);
        let mut outbox = Outbox::default();
        let slices = Vec::from_iter((0..1000).map(|skipped| records.slice(skipped..)));
        slices.iter().for_each(|it| outbox.expect(it));
        let encoded = outbox.frame(|out| {
            slices.iter().for_each(|it| out.put_slice(it));
            Ok::<(), ()>(())
        });
        encoded.unwrap();
        let own = outbox
            .parts
            .iter()
            .map(|it| &it.bytes)
            .filter(|it| !records.as_ptr_range().contains(&it.as_ptr()));
        assert!(
            own.map(Bytes::len).sum::<usize>() + outbox.tail.len() < COPIED_AT_MOST + COPY_BELOW
        );
        assert_eq!(
            outbox.len(),
            4 + slices.iter().map(Bytes::len).sum::<usize>()
        );
    }
}
