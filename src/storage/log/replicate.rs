//! Appends of batches fetched from a leader, or from the source of a link. They keep their offsets and
//! must follow the log end offset.

use std::io::IoSlice;

use bytes::Bytes;
use smallvec::SmallVec;

use super::Log;
use super::append::LogAppendInfo;
use crate::error::AppendError;
use crate::producer_state::{AppendOrigin, ProducerUpdates};
use crate::transaction_marker::marker_of;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::*;
use klamm_protocol::record::batches::{Batch, batches};

/// A mirrored batch is written in two parts, and one system call takes 1024.
const MIRRORED_BATCHES_PER_WRITE: usize = 512;

/// Which leader epoch copied batches get.
#[derive(Clone, Copy)]
enum Epoch {
    /// Their own, if it is not newer than this one.
    KeptUpTo(LeaderEpoch),
    Replaced(LeaderEpoch),
}

impl Log {
    /// The beginning of copied batches that may use the reserve of a full disk: up to the last transaction
    /// marker. Its leader has written it into the reserve, too, and a committed transaction stays hidden
    /// without it. The records of clients before it must leave half of the reserve.
    pub fn part_for_reserve(&self, fetched: &Bytes) -> Bytes {
        let directory = self.directory();
        let fits = |bytes: usize| {
            bytes == 0
                || (directory.room).fits_into_reserve(
                    bytes as u64,
                    &**directory.disk(),
                    directory.path(),
                )
        };
        let (mut position, mut of_clients, mut end) = (0, 0, 0);
        for batch in batches(fetched).map_while(Result::ok) {
            position += batch.bytes().len();
            if !batch.header.is_control() {
                of_clients += batch.bytes().len();
            } else if fits(of_clients) {
                end = position;
            } else {
                break;
            }
        }
        fetched.slice(..end)
    }

    /// Appends complete batches fetched from the leader of `leader_epoch`, whose offsets must
    /// follow the log end offset. Ignores an incomplete last batch, and everything from the first
    /// batch of a newer epoch on: its leader may have replaced earlier records, too. `None` if
    /// nothing was appended.
    pub fn append_as_follower(
        &mut self,
        fetched: &Bytes,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<Option<LogAppendInfo>, AppendError> {
        self.append_backlog(fetched, leader_epoch, now, now)
    }

    /// Like [`Self::append_as_follower`], for batches that arrived at the leader at `arrival` or before.
    pub fn append_backlog(
        &mut self,
        fetched: &Bytes,
        leader_epoch: LeaderEpoch,
        arrival: TimestampMs,
        now: TimestampMs,
    ) -> Result<Option<LogAppendInfo>, AppendError> {
        self.append_copied(fetched, Epoch::KeptUpTo(leader_epoch), arrival, now)
    }

    /// The same for batches from another cluster. They get this `leader_epoch`, because elections and
    /// truncations here depend on it. The checksum does not cover it.
    pub fn append_as_mirror(
        &mut self,
        fetched: &Bytes,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<(), AppendError> {
        let epoch = if has_bug(Bug::SourceEpochKept) {
            Epoch::KeptUpTo(LeaderEpoch::MAX)
        } else {
            Epoch::Replaced(leader_epoch)
        };
        self.append_copied(fetched, epoch, now, now).map(drop)
    }

    fn append_copied(
        &mut self,
        fetched: &Bytes,
        epoch: Epoch,
        arrival: TimestampMs,
        now: TimestampMs,
    ) -> Result<Option<LogAppendInfo>, AppendError> {
        self.check_open()?;
        let mut all = SmallVec::<Batch, 4>::new();
        let mut last = self.log_end_offset() - 1;
        for batch in batches(fetched) {
            let mut batch = batch?;
            match epoch {
                Epoch::KeptUpTo(newest) if batch.header.leader_epoch > newest => break,
                Epoch::KeptUpTo(_) => {}
                Epoch::Replaced(own) => batch.header.leader_epoch = own,
            }
            batch.verify_checksum()?;
            let (next, log_end_offset) = (batch.header.base_offset, self.log_end_offset());
            if next <= last && all.is_empty() {
                let last_offset = batch.header.last_offset();
                return Err(AppendError::UnexpectedOffset {
                    first_offset: next,
                    last_offset,
                    log_end_offset,
                });
            }
            if next <= last || batch.header.last_offset() < next {
                return Err(AppendError::OffsetsOutOfOrder { last, next });
            }
            if next > last + 1 {
                self.note_copied_gap(next);
            }
            last = batch.header.last_offset();
            all.push(batch);
        }
        let Some(first) = all.first() else {
            return Ok(None);
        };
        let appended = LogAppendInfo {
            first_offset: first.header.base_offset,
            last_offset: last,
            log_append_time: NO_TIMESTAMP,
            log_start_offset: self.log_start_offset(),
            duplicate: false,
        };
        // An epoch without records may be newer than the leader's next ones, which would then replace
        // the entry of their own epoch.
        self.epochs.truncate_from_end(self.log_end_offset());
        let (mut rest, mut bytes) = (all.as_slice(), &fetched[..]);
        while !rest.is_empty() {
            let (count, size) = self.append_run(rest, bytes, epoch, arrival, now)?;
            (rest, bytes) = (&rest[count..], &bytes[size..]);
        }
        Ok(Some(appended))
    }

    /// Appends with one write as many of the first batches of `all` as fit into one segment.
    /// `bytes` starts with these batches. Returns how many were appended and their size.
    fn append_run(
        &mut self,
        all: &[Batch<'_>],
        bytes: &[u8],
        epoch: Epoch,
        arrival: TimestampMs,
        now: TimestampMs,
    ) -> Result<(usize, usize), AppendError> {
        let mut updates = ProducerUpdates::new(AppendOrigin::Replication);
        let first = &all[0];
        self.make_room(&first.header, first.bytes().len(), now)?;
        let segment_bytes = self.config.segment_bytes.max(0) as u64;
        let (mut count, mut size) = (0, 0);
        let is_stamped = matches!(epoch, Epoch::Replaced(_));
        let most = if is_stamped {
            MIRRORED_BATCHES_PER_WRITE
        } else {
            all.len()
        };
        for batch in all.iter().take(most) {
            let grown = self.active().size() + (size + batch.bytes().len()) as u64;
            if count > 0
                && (grown > segment_bytes
                    || self.roll_is_due(&batch.header, batch.bytes().len(), now)?)
            {
                break;
            }
            self.producers.stage(
                &mut updates,
                &batch.header,
                marker_of(&batch.header, batch.body())?.as_ref(),
            )?;
            size += batch.bytes().len();
            count += 1;
        }
        let run = &all[..count];
        self.reserve_transactions(&updates)?;
        let stamped = run.iter().take_while(|_| is_stamped);
        let headers: Vec<_> = stamped.map(|batch| batch.header.encode()).collect();
        let mut written = SmallVec::<IoSlice<'_>, 2>::new();
        for (header, batch) in headers.iter().zip(run) {
            written.extend([IoSlice::new(header), IoSlice::new(batch.body())]);
        }
        if !is_stamped {
            written.push(IoSlice::new(&bytes[..size]));
        }
        let mut position = self.write(&written)?;
        for batch in run {
            self.active()
                .index_batch(&batch.header, position, &self.config, arrival);
            self.note_epoch(&batch.header);
            position += batch.bytes().len() as u64;
        }
        if arrival != now {
            self.active().store_arrival();
        }
        let end = run
            .last()
            .expect("at least one batch is appended")
            .header
            .next_offset();
        self.complete(&written, end, &updates, now)?;
        Ok((count, size))
    }
}
