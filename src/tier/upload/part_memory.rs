//! The memory for parts. Large buffers are used again, because new pages cost more than the copy into them.
//!
//! Invariant: spare buffers and reserved memory together stay within the limit.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::cutter::PART_BYTES;

/// The unit in which the memory is counted.
pub const UNIT: usize = 1 << 20;

pub struct PartMemory {
    free: Arc<Semaphore>,
    /// It has no rank, because a part may be dropped under any lock, and none is taken under this one.
    spare: Mutex<Vec<Vec<u8>>>,
}

/// A part keeps its memory until the store has let go of it, also after a timeout.
struct Part {
    bytes: Vec<u8>,
    home: Arc<PartMemory>,
    reserved: Option<OwnedSemaphorePermit>,
}

impl PartMemory {
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            free: Arc::new(Semaphore::new(bytes / UNIT)),
            spare: Mutex::default(),
        })
    }

    /// Waits for the memory. The buffer is empty, and has that capacity or none.
    pub async fn reserve(&self, capacity: usize) -> (OwnedSemaphorePermit, Vec<u8>) {
        let acquiring = self
            .free
            .clone()
            .acquire_many_owned((capacity / UNIT) as u32);
        let reserved = acquiring.await.expect("it is never closed");
        let mut spare = self.spare.lock();
        let buffer = spare.pop_if(|_| capacity == PART_BYTES);
        spare.truncate(self.free.available_permits() * UNIT / PART_BYTES);
        (reserved, buffer.unwrap_or_default())
    }

    pub fn lend(self: &Arc<Self>, bytes: Vec<u8>, reserved: Option<OwnedSemaphorePermit>) -> Bytes {
        Bytes::from_owner(Part {
            bytes,
            home: self.clone(),
            reserved,
        })
    }

    pub fn drop_spare_buffers(&self) {
        let _unused = std::mem::take(&mut *self.spare.lock());
    }
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        let reserved = self.reserved.as_ref().map(|it| it.num_permits() * UNIT);
        if reserved == Some(PART_BYTES) && self.bytes.capacity() == PART_BYTES {
            self.bytes.clear();
            self.home.spare.lock().push(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_large_buffer_is_used_again_unless_its_memory_is_needed() {
        let memory = PartMemory::new(PART_BYTES);
        let upload = async || {
            let (reserved, mut buffer) = memory.reserve(PART_BYTES).await;
            let is_used_again = buffer.capacity() == PART_BYTES;
            assert!(buffer.is_empty());
            buffer.reserve_exact(PART_BYTES);
            buffer.push(1);
            assert_eq!(memory.lend(buffer, Some(reserved))[..], [1]);
            is_used_again
        };
        assert!(!upload().await);
        assert!(upload().await);
        drop(memory.reserve(UNIT).await);
        assert!(!upload().await);
        memory.drop_spare_buffers();
        assert!(!upload().await);
    }
}
