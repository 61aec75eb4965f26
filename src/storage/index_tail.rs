//! The growing index of an active segment: the entries in its file, and the newest ones, which are
//! still in memory.
//!
//! Invariants: `file_len` is a multiple of the entry length; entries in the file precede those in
//! memory. The entries in memory are written in blocks: large segments need little memory, and
//! lookups near the end of the log do not read the file.

/// Bytes written to the file at once; a multiple of both entry lengths.
const BLOCK: usize = 4080;
const NEWEST: usize = 4;

#[derive(Clone, Debug)]
pub(super) struct IndexTail {
    entry_len: usize,
    file_len: u64,
    tail: Vec<u8>,
}

impl IndexTail {
    /// An index whose file has `file_len` bytes. Ignores an incomplete last entry.
    pub(super) fn new(entry_len: usize, file_len: u64) -> Self {
        Self {
            entry_len,
            file_len: file_len - file_len % entry_len as u64,
            tail: Vec::new(),
        }
    }

    /// Bytes in the file.
    pub(super) fn file_len(&self) -> u64 {
        self.file_len
    }

    /// Number of entries in the file and in memory.
    pub(super) fn entries(&self) -> usize {
        (self.file_len as usize + self.tail.len()) / self.entry_len
    }

    /// Entries in memory.
    pub(super) fn tail(&self) -> &[u8] {
        &self.tail
    }

    pub(super) fn push(&mut self, entry: &[u8]) {
        debug_assert_eq!(entry.len(), self.entry_len);
        self.tail.extend_from_slice(entry);
    }

    /// The block to write at `file_len`, if there are two full blocks in memory. The newer one
    /// stays, so that lookups near the end of the log do not read the file.
    pub(super) fn due(&self) -> &[u8] {
        if self.tail.len() >= 2 * BLOCK {
            &self.tail[..BLOCK]
        } else {
            &[]
        }
    }

    /// All entries in memory but the newest ones, which the readers at the end of the log need.
    pub(super) fn all_but_newest(&self) -> &[u8] {
        &self.tail[..self.tail.len().saturating_sub(NEWEST * self.entry_len)]
    }

    /// Records that the first `bytes` of the tail have been written to the file.
    pub(super) fn written(&mut self, bytes: usize) {
        self.tail.drain(..bytes);
        self.file_len += bytes as u64;
        if self.tail.is_empty() {
            self.tail = Vec::new();
        }
    }

    /// Keeps only the first `entries` of the tail.
    pub(super) fn truncate_tail(&mut self, entries: usize) {
        self.tail.truncate(entries * self.entry_len);
    }

    /// Keeps only the first `entries` of the file, and empties the tail.
    pub(super) fn truncate_file(&mut self, entries: usize) {
        self.tail = Vec::new();
        self.file_len = (entries * self.entry_len) as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_written_in_order_and_the_newest_stays_in_memory() {
        let mut index = IndexTail::new(8, 21);
        assert_eq!((index.file_len(), index.entries()), (16, 2));
        let mut file = vec![0; 16];
        for n in 0u64..5000 {
            index.push(&n.to_be_bytes());
            let due = index.due().to_vec();
            index.written(due.len());
            file.extend(due);
            assert_eq!(
                (index.file_len() as usize, index.entries()),
                (file.len(), n as usize + 3)
            );
        }
        assert!((BLOCK..2 * BLOCK).contains(&index.tail().len()));
        file.extend(index.tail());
        assert!(
            file[16..]
                .chunks(8)
                .map(|e| u64::from_be_bytes(e.try_into().unwrap()))
                .eq(0..5000)
        );
    }

    #[test]
    fn block_size_is_a_multiple_of_both_entry_lengths() {
        assert_eq!(
            (
                BLOCK % super::super::offset_index::ENTRY_LEN,
                BLOCK % super::super::time_index::ENTRY_LEN
            ),
            (0, 0)
        );
    }
}
