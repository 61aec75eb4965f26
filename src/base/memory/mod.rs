//! The budget of memory: every use that grows with load or data has a share of the process' limit.
//! `docs/sizing.md` says what happens when a share is used up.

use std::sync::LazyLock;

use bytes::Bytes;

/// The memory is divided into this many parts.
const PARTS: u64 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    Requests,
    /// Buffers that connections keep for their next large request.
    KeptBuffers,
    /// Fetches that wait, and responses that clients have not read.
    Responses,
    /// Records that a follower has received and not written.
    Replication,
    Producers,
    FetchSessions,
    PageTables,
    Compaction,
    BucketReads,
    Uploads,
    /// The times of the records that share groups deliver later.
    Schedules,
    /// The committed offsets of groups without members.
    IdleGroups,
    /// In the page cache: records that wait for their write-back.
    WriteBack,
    /// In the page cache: records that no consumer has requested yet.
    ReadAhead,
}

impl Share {
    const ALL: [Self; 14] = [
        Self::Requests,
        Self::KeptBuffers,
        Self::Responses,
        Self::Replication,
        Self::Producers,
        Self::FetchSessions,
        Self::PageTables,
        Self::Compaction,
        Self::BucketReads,
        Self::Uploads,
        Self::Schedules,
        Self::IdleGroups,
        Self::WriteBack,
        Self::ReadAhead,
    ];

    const fn parts(self) -> u64 {
        match self {
            Self::Requests => 16,
            Self::Responses | Self::Replication | Self::Producers | Self::WriteBack => 4,
            Self::Compaction | Self::BucketReads | Self::Uploads => 4,
            Self::ReadAhead => 3,
            Self::IdleGroups => 2,
            Self::KeptBuffers | Self::FetchSessions | Self::PageTables => 2,
            Self::Schedules => 1,
        }
    }

    pub fn bytes(self) -> u64 {
        total() / PARTS * self.parts()
    }

    /// The value of a config that limits this share. Only its default is lowered to fit.
    pub fn configured(self, value: i64, default: i64) -> u64 {
        let bytes = value.max(0) as u64;
        if value == default {
            bytes.min(self.bytes())
        } else {
            bytes
        }
    }
}

const _: () = {
    let mut shared = 0;
    let mut next = 0;
    while next < Share::ALL.len() {
        shared += Share::ALL[next].parts();
        next += 1;
    }
    assert!(
        shared <= PARTS * 7 / 8,
        "the program and its partitions need an eighth"
    );
};

/// Keeps `memory`, which counts these bytes, until the last part of the result is dropped.
pub fn attach(bytes: impl AsRef<[u8]> + Send + 'static, memory: impl Send + 'static) -> Bytes {
    struct Counted<B, M> {
        bytes: B,
        _memory: M,
    }

    impl<B: AsRef<[u8]>, M> AsRef<[u8]> for Counted<B, M> {
        fn as_ref(&self) -> &[u8] {
            self.bytes.as_ref()
        }
    }

    Bytes::from_owner(Counted {
        bytes,
        _memory: memory,
    })
}

/// The limit as it was at the start.
pub fn total() -> u64 {
    static TOTAL: LazyLock<u64> = LazyLock::new(|| crate::system::system().memory());
    *TOTAL
}
