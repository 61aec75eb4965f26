//! The memory for records that are much larger than the window of a stream. Each leader may send one such
//! part, so the streams of all leaders take turns.
//!
//! Invariant: a frame gets all its memory at once, and returns it when its records are written.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use klamm_base::memory::{Share, attach};

/// Has a permit for each KiB.
pub(super) struct LargeFrames(Arc<Semaphore>);

fn all_permits() -> u32 {
    u32::try_from(Share::Replication.bytes() >> 10).unwrap_or(u32::MAX)
}

impl Default for LargeFrames {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(all_permits() as usize)))
    }
}

/// The memory of the incomplete frame of one stream.
#[derive(Default)]
pub(super) enum FramePermit {
    #[default]
    Needless,
    Waiting(BoxFuture<'static, OwnedSemaphorePermit>),
    Granted(OwnedSemaphorePermit),
}

impl FramePermit {
    /// Ready when a frame of this size may be read. One that exceeds the share takes all of it.
    pub fn poll(&mut self, memory: &LargeFrames, size: usize, cx: &mut Context<'_>) -> Poll<()> {
        if let Self::Needless = self {
            let permits = (size >> 10).min(all_permits() as usize) as u32;
            let granted = memory.0.clone().acquire_many_owned(permits);
            *self = Self::Waiting(
                granted
                    .map(|it| it.expect("the semaphore is never closed"))
                    .boxed(),
            );
        }
        if let Self::Waiting(granted) = self {
            *self = Self::Granted(ready!(granted.poll_unpin(cx)));
        }
        Poll::Ready(())
    }

    pub fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting(_))
    }

    /// Call it with each complete frame. The memory stays with its bytes.
    pub fn complete(&mut self, frame: Bytes) -> Bytes {
        match std::mem::take(self) {
            Self::Granted(memory) => attach(frame, memory),
            Self::Needless | Self::Waiting(_) => frame,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn next_large_frame_waits_until_no_record_of_the_last_one_is_left() {
        let (memory, cx) = (
            LargeFrames::default(),
            &mut Context::from_waker(Waker::noop()),
        );
        let (mut first, mut second) = (FramePermit::default(), FramePermit::default());
        assert!(first.poll(&memory, usize::MAX, cx).is_ready());
        let records = first
            .complete(Bytes::from_static(b"header and records"))
            .slice(11..);
        assert!(second.poll(&memory, 5 << 20, cx).is_pending() && second.is_waiting());
        drop(records);
        assert!(second.poll(&memory, 5 << 20, cx).is_ready());
    }
}
