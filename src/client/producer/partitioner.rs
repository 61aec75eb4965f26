//! Selects the partition of a record. Pure.

use serde::Serialize;

/// How a family of clients hashes keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Partitioner {
    /// The Java client (`BuiltInPartitioner.partitionForKey`), franz-go, kafka-python and KafkaJS.
    #[default]
    Murmur2,
    /// librdkafka, and the clients that are built on it.
    Crc32,
    /// Sarama and kafka-go.
    Fnv1a,
}

impl Partitioner {
    pub const ALL: [Self; 3] = [Self::Murmur2, Self::Crc32, Self::Fnv1a];

    pub fn name(self) -> &'static str {
        match self {
            Self::Murmur2 => "murmur2",
            Self::Crc32 => "crc32",
            Self::Fnv1a => "fnv1a",
        }
    }

    /// The number whose remainder is the partition.
    pub fn hash(self, key: &[u8]) -> u32 {
        match self {
            Self::Murmur2 => (murmur2(key) & i32::MAX) as u32,
            Self::Crc32 => crc_fast::crc32_iso_hdlc(key),
            Self::Fnv1a => {
                let step =
                    |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
                (key.iter().fold(0x811c_9dc5, step) as i32).unsigned_abs()
            }
        }
    }

    /// # Panics
    /// If `partitions` is 0.
    pub fn partition(self, key: &[u8], partitions: i32) -> i32 {
        assert!(partitions > 0, "a topic has partitions");
        (self.hash(key) % partitions as u32) as i32
    }
}

/// MurmurHash2 by Austin Appleby, with the seed of the Java client.
fn murmur2(data: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    const R: u32 = 24;
    let mut hash = SEED ^ data.len() as u32;
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> R;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (at, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * at);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    (hash ^ hash >> 15) as i32
}

/// Selects the same partition for records without a key until a batch is full, then the next one
/// (KIP-480, KIP-794).
#[derive(Clone, Debug)]
pub struct StickyPartitioner {
    batch_bytes: usize,
    current: usize,
    filled: usize,
}

impl StickyPartitioner {
    /// Starts at index `start` of the available partitions, modulo their number.
    pub fn new(batch_bytes: usize, start: usize) -> Self {
        Self {
            batch_bytes,
            current: start,
            filled: 0,
        }
    }

    /// Returns the partition for a record of `bytes` bytes.
    ///
    /// # Panics
    /// If `available` is empty.
    pub fn next(&mut self, available: &[i32], bytes: usize) -> i32 {
        assert!(!available.is_empty(), "a topic has partitions");
        if self.filled > 0 && self.filled + bytes > self.batch_bytes {
            self.current = self.current.wrapping_add(1);
            self.filled = 0;
        }
        self.filled += bytes;
        available[self.current % available.len()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_the_java_client() {
        // From Kafka's UtilsTest.testMurmur2.
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            (
                "lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8",
                -58_897_971,
            ),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
        assert_eq!(murmur2(b"abc"), 479_470_107);
    }

    #[test]
    fn key_has_an_existing_partition() {
        for partitions in 1..20 {
            for key in ["", "a", "foobar", "21"] {
                let partition = Partitioner::Murmur2.partition(key.as_bytes(), partitions);
                assert!((0..partitions).contains(&partition));
            }
        }
        assert_eq!(
            Partitioner::Murmur2.partition(b"foobar", 6),
            (-790_332_482i32 & i32::MAX) % 6
        );
    }

    #[test]
    fn records_without_key_use_one_partition_until_a_batch_is_full() {
        let mut sticky = StickyPartitioner::new(100, 1);
        let placed: Vec<i32> = [40, 40, 40, 200, 10]
            .iter()
            .map(|bytes| sticky.next(&[0, 1, 2], *bytes))
            .collect();
        assert_eq!(placed, [1, 1, 2, 0, 1]);
    }

    #[test]
    fn hashes_are_the_standard_ones() {
        assert_eq!(Partitioner::Crc32.hash(b"123456789"), 0xcbf4_3926);
        assert_eq!(
            Partitioner::Fnv1a.hash(b"foobar"),
            (0xbf9c_f968_u32 as i32).unsigned_abs()
        );
    }
}
