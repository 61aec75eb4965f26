//! The codecs of record batches. They compress or decompress a complete body into a buffer of the
//! caller.
//!
//! Invariants for any input: `out.len() ≤ limit`, and [`decompress`] allocates at most a small
//! multiple of its input and output. (For zstd, that is 128 KiB per block in the input; a block can
//! be as short as 4 bytes.)

mod gzip;
mod lz4;
mod snappy;
mod zstd;

use std::cell::RefCell;

use klamm_base::config::topic::CompressionType;
use klamm_base::memory;
use klamm_base::tasks::DiskMutex;

/// A thread's buffer is freed if it has grown beyond this size, so that one large batch does not
/// occupy memory forever.
const KEPT_BUFFER: usize = 1 << 20;

/// The codec of a batch. The discriminants are the ids in the batch attributes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Codec {
    #[default]
    None = 0,
    Gzip = 1,
    Snappy = 2,
    Lz4 = 3,
    Zstd = 4,
}

impl Codec {
    pub const ALL: [Codec; 5] = [
        Codec::None,
        Codec::Gzip,
        Codec::Snappy,
        Codec::Lz4,
        Codec::Zstd,
    ];

    /// The codec with this id in the batch attributes; `None` for unknown ids.
    pub fn from_id(id: i16) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.id() == id)
    }

    pub fn id(self) -> i16 {
        self as i16
    }

    /// The name in `compression.type`.
    pub fn name(self) -> &'static str {
        match self {
            Codec::None => "none",
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        }
    }
}

/// A codec and its level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compression {
    pub codec: Codec,
    /// The codec's own level; `None` for its default. Snappy has no levels, and lz4 is always
    /// written with the same one.
    pub level: Option<i32>,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        Self { codec, level: None }
    }
}

impl Compression {
    pub const NONE: Self = Self {
        codec: Codec::None,
        level: None,
    };

    /// The codec in which a topic stores batches that arrive compressed with `source`
    /// (`BrokerCompressionType.targetCompression`).
    pub fn of_topic(config: CompressionType, source: Codec) -> Self {
        match config {
            CompressionType::Producer => source.into(),
            CompressionType::Uncompressed => Self::NONE,
            CompressionType::Gzip { level } => Self {
                codec: Codec::Gzip,
                level: Some(level),
            },
            CompressionType::Snappy => Codec::Snappy.into(),
            CompressionType::Lz4 { level } => Self {
                codec: Codec::Lz4,
                level: Some(level),
            },
            CompressionType::Zstd { level } => Self {
                codec: Codec::Zstd,
                level: Some(level),
            },
        }
    }
}

/// Why records could not be decompressed.
#[derive(Debug, thiserror::Error)]
pub enum DecompressError {
    #[error("the {} data is malformed: {reason}", codec.name())]
    Malformed { codec: Codec, reason: String },
    #[error("the decompressed records exceed {limit} bytes")]
    TooLarge { limit: usize },
}

/// Decompresses `input` into `out`, replacing its contents, up to `limit` bytes.
pub fn decompress(
    codec: Codec,
    input: &[u8],
    out: &mut Vec<u8>,
    limit: usize,
) -> Result<(), DecompressError> {
    out.clear();
    match codec {
        Codec::None if input.len() > limit => Err(DecompressError::TooLarge { limit }),
        Codec::None => {
            out.extend_from_slice(input);
            Ok(())
        }
        Codec::Gzip => gzip::decompress(input, out, limit),
        Codec::Snappy => snappy::decompress(input, out, limit),
        Codec::Lz4 => lz4::decompress(input, out, limit),
        Codec::Zstd => zstd::decompress(input, out, limit),
    }
}

/// Calls `read` with the decompressed bytes. Of the batches that need more than 1/256 of the memory, only one is
/// decompressed at a time. So `read` must not call this again.
pub fn with_decompressed<R>(
    codec: Codec,
    input: &[u8],
    limit: usize,
    read: impl FnOnce(&[u8]) -> R,
) -> Result<R, DecompressError> {
    static LARGE: DiskMutex<()> = DiskMutex::new(());
    let ordinary = limit.min((memory::total() / 256) as usize);
    // It is released after the buffer.
    let mut alone = None;
    with_buffer(|buffer| {
        match decompress(codec, input, buffer, ordinary) {
            Err(DecompressError::TooLarge { .. }) if ordinary < limit => {
                *buffer = Vec::new();
                alone = Some(LARGE.lock());
                decompress(codec, input, buffer, limit)?;
            }
            result => result?,
        }
        Ok(read(buffer))
    })
}

/// Compresses `input` and appends the result to `out`.
pub fn compress(compression: Compression, input: &[u8], out: &mut Vec<u8>) {
    match compression.codec {
        Codec::None => out.extend_from_slice(input),
        Codec::Gzip => gzip::compress(compression.level, input, out),
        Codec::Snappy => snappy::compress(input, out),
        Codec::Lz4 => lz4::compress(input, out),
        Codec::Zstd => zstd::compress(compression.level, input, out),
    }
}

/// Calls `f` with this thread's reusable buffer, which is empty. Nested calls get a new buffer.
pub fn with_buffer<R>(f: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    thread_local! {
        static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    let mut buffer = BUFFER.with(|kept| kept.take());
    buffer.clear();
    let result = f(&mut buffer);
    if buffer.capacity() <= KEPT_BUFFER {
        BUFFER.with(|kept| kept.replace(buffer));
    }
    result
}
