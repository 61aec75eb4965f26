//! Gives the disk the new bytes of segments in pieces. Every sync of its file system waits behind them, also that of
//! the metadata log.
//!
//! Invariant: at most [`WINDOW`] bytes of one [`WriteBack`] are on their way.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::file_error::FileError;
use crate::segment::Segment;
use klamm_base::disk::OpenMode;

/// Keeps a fast disk busy, and takes a slow one less than a second.
pub(super) const WINDOW: u64 = 8 << 20;
const PIECE: u64 = 2 << 20;

#[derive(Default)]
pub(super) struct WriteBack {
    pieces: VecDeque<(Arc<Segment>, Range<u64>)>,
    bytes: u64,
}

/// Bytes before `end` that the disk has not been given.
pub(super) fn unwritten(segment: &Segment, end: u64) -> u64 {
    end.saturating_sub(segment.written_back.load(Relaxed))
}

impl WriteBack {
    /// Begins to write a segment up to the position `end`. Waits for the disk while the window is full.
    pub fn start(&mut self, segment: &Arc<Segment>, end: u64) {
        for from in (segment.written_back.load(Relaxed)..end).step_by(PIECE as usize) {
            let len = PIECE.min(end - from);
            self.wait_until(WINDOW - len);
            segment.written_back.fetch_max(from + len, Relaxed);
            let Ok(file) = segment.log_file() else { return };
            if let Err(error) = file.start_writeback(from, len) {
                tracing::debug!(segment = %segment.path().display(), %error, "cannot start write-back");
                return;
            }
            self.pieces.push_back((segment.clone(), from..from + len));
            self.bytes += len;
            debug_assert!(self.bytes <= WINDOW);
        }
    }

    pub fn finish(mut self) {
        self.wait_until(0);
    }

    fn wait_until(&mut self, left: u64) {
        while self.bytes > left
            && let Some((segment, piece)) = self.pieces.pop_front()
        {
            self.bytes -= piece.end - piece.start;
            wait_for(&segment, piece);
        }
    }
}

fn wait_for(segment: &Segment, piece: Range<u64>) {
    let home = segment.home();
    let path = segment.path();
    // Linux reports a failed write once to each handle that was open before. So the wait needs its own handle, and
    // the shared one must stay open: otherwise a sync at the same time could succeed.
    if let Ok(_shared) = segment.log_file()
        && let Ok(own) = home.disk().open(&path, OpenMode::Read)
        && let Err(error) = own.finish_writeback(piece.start, piece.end - piece.start)
    {
        home.directory.fail(&FileError::io("sync", &path)(error));
    }
}
