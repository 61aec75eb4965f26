//! A partition: one file that only grows, and an index in memory.

#![allow(unsafe_code)]

use std::fs::File;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Mutex;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchPartition;
use klamm_protocol::record::batch::{self, BatchHeader};
use tokio::sync::Notify;

use crate::wire::Fallible;

pub struct Partition {
    file: File,
    /// Maps the file at its maximum size. Only the written part may be read.
    map: Bytes,
    written: Mutex<Written>,
    pub arrived: Notify,
}

#[derive(Default)]
struct Written {
    end: usize,
    next_offset: i64,
    /// First offset and position of every batch.
    index: Vec<(i64, usize)>,
}

impl Partition {
    /// Creates the file, which may grow to `size` bytes.
    pub fn create(path: &Path, size: usize) -> io::Result<Self> {
        let file = File::options()
            .create(true)
            .truncate(true)
            .read(true)
            .write(true)
            .open(path)?;
        // SAFETY: no other process touches the file, and it only grows.
        let map = unsafe { memmap2::MmapOptions::new().len(size).map(&file)? };
        map.advise(memmap2::Advice::Random)?;
        Ok(Self {
            file,
            map: Bytes::from_owner(map),
            written: Mutex::default(),
            arrived: Notify::new(),
        })
    }

    pub fn append(&self, records: &[u8]) -> Fallible<i64> {
        let header = BatchHeader::parse(records).ok_or("no batch")?;
        if header.size() != records.len() || batch::checksum(records) != header.crc {
            return Err("a damaged batch".into());
        }
        let mut written = self.written.lock().expect("no panics");
        let base = written.next_offset;
        let mut stamp = [0; batch::STAMP_LEN];
        stamp.copy_from_slice(
            &BatchHeader {
                base_offset: base,
                leader_epoch: 0,
                ..header
            }
            .encode()[..batch::STAMP_LEN],
        );
        let slices = [
            IoSlice::new(&stamp),
            IoSlice::new(&records[batch::STAMP_LEN..]),
        ];
        if rustix::io::pwritev(&self.file, &slices, written.end as u64)? != records.len() {
            return Err("a short write".into());
        }
        let at = written.end;
        written.index.push((base, at));
        written.end += records.len();
        written.next_offset = base + i64::from(header.last_offset_delta) + 1;
        drop(written);
        self.arrived.notify_waiters();
        Ok(base)
    }

    /// Returns whole batches from the requested offset up to the size limit, but at least one, and
    /// the log end offset.
    pub fn read(&self, wanted: &FetchPartition) -> (Bytes, i64) {
        let written = self.written.lock().expect("no panics");
        if wanted.fetch_offset >= written.next_offset {
            return (Bytes::new(), written.next_offset);
        }
        let first = written
            .index
            .partition_point(|(base, _)| *base <= wanted.fetch_offset)
            - 1;
        let from = written.index[first].1;
        let limit = from + wanted.partition_max_bytes.max(0) as usize;
        let starts_within = written.index.partition_point(|(_, at)| *at <= limit);
        let fits = if written.end <= limit {
            written.end
        } else {
            written.index[starts_within - 1].1
        };
        let to = fits.max(
            written
                .index
                .get(first + 1)
                .map_or(written.end, |(_, at)| *at),
        );
        (self.map.slice(from..to), written.next_offset)
    }
}
