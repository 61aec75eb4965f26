//! Recognizes from a sample of a topic how its producers choose the partitions of keys. Pure.

use std::collections::BTreeSet;

use crate::producer::Partitioner;
use klamm_base::words::plural;

/// Keys with the partitions in which they were found.
#[derive(Debug, Default)]
pub struct Sample {
    /// The partition, and the hash of each of [`Partitioner::ALL`].
    keys: BTreeSet<(u32, [u32; 3])>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    pub partitioner: Partitioner,
    /// The number of sampled keys that are not where this partitioner puts them.
    pub elsewhere: usize,
    pub sampled: usize,
    /// An earlier number of partitions that explains those keys.
    pub earlier_count: Option<i32>,
}

impl Sample {
    pub fn add(&mut self, partition: i32, key: &[u8]) {
        // librdkafka treats an empty key like none.
        if !key.is_empty() {
            self.keys
                .insert((partition as u32, Partitioner::ALL.map(|it| it.hash(key))));
        }
    }

    pub fn placement(&self, partitions: i32) -> Placement {
        let count = partitions as u32;
        let misfits = |by: Partitioner| {
            let keys = self
                .keys
                .iter()
                .map(move |(partition, hashes)| (*partition, hashes[by as usize]));
            keys.filter(move |(partition, hash)| hash % count != *partition)
        };
        let with = |partitioner: Partitioner, earlier_count: Option<i32>| Placement {
            partitioner,
            elsewhere: misfits(partitioner).count(),
            sampled: self.keys.len(),
            earlier_count,
        };
        let all = Partitioner::ALL.map(|it| with(it, None));
        let best = all
            .into_iter()
            .min_by_key(|it| it.elsewhere)
            .expect("there are three");
        if best.elsewhere == 0 {
            return best;
        }
        // With one partition, every partitioner would fit. The best one then shows in the newer keys.
        let grown = [best.partitioner]
            .into_iter()
            .chain(Partitioner::ALL)
            .find_map(|by| {
                let misfits = Vec::from_iter(misfits(by));
                let fits = |earlier: &u32| {
                    misfits
                        .iter()
                        .all(|(partition, hash)| hash % earlier == *partition)
                };
                Some(with(by, Some((2..count).rev().find(fits)? as i32)))
            });
        // Keys that were placed by hand fit any partitioner by chance, in one of `count` cases.
        let fitting = |it: &Placement| (it.sampled - it.elsewhere) as f64;
        let by_chance = best.sampled as f64 / f64::from(count);
        let is_clear = fitting(&best) > by_chance + 3.0 * by_chance.sqrt();
        grown.unwrap_or(if is_clear { best } else { all[0] })
    }

    /// Whether several partitioners explain all keys, as with few keys or one partition.
    pub fn is_ambiguous(&self, partitions: i32) -> bool {
        let fits = |by: &usize| {
            self.keys
                .iter()
                .all(|(partition, hashes)| hashes[*by] % partitions as u32 == *partition)
        };
        (0..Partitioner::ALL.len()).filter(fits).count() > 1
    }

    /// A sentence without its capital and its full stop. `None` if the topic has no keys.
    pub fn warning_of_growth(&self, topic: &str, before: i32, after: i32) -> Option<String> {
        let by = self.placement(before).partitioner as usize;
        let moving = self
            .keys
            .iter()
            .filter(|(_, hashes)| hashes[by] % before as u32 != hashes[by] % after as u32);
        let (moving, all) = (moving.count(), self.keys.len());
        (all > 0).then(|| format!(
            "about {} % of the keys of {topic} move to another partition ({moving} of {} in a sample). Their existing records stay, so consumers can get the records of a key out of order, and compaction keeps both",
            (100 * moving + all / 2) / all,
            plural(all as i64, "key")
        ))
    }
}

impl Placement {
    /// A sentence without its capital and its full stop. `None` if all keys are where the partitioner puts them.
    pub fn warning(&self, topic: &str) -> Option<String> {
        let cause = match self.earlier_count {
            _ if self.elsewhere == 0 => return None,
            Some(count) => format!("they fit an earlier number of {count} partitions"),
            None => {
                "its producers use different partitioners, or choose partitions themselves".into()
            }
        };
        Some(format!(
            "{} of {} in a sample of {topic} are not in the partition that {} gives them, because {cause}. A new record or a tombstone can miss the earlier records of its key",
            self.elsewhere,
            plural(self.sampled as i64, "key"),
            self.partitioner.name()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Partitioner::*;

    /// Each writer has a partitioner, a number of partitions and a number of keys.
    fn sample(writers: &[(Partitioner, i32, usize)]) -> Sample {
        let mut sample = Sample::default();
        for (writer, (by, partitions, keys)) in writers.iter().enumerate() {
            for key in (0..*keys).map(|it| format!("{writer}-{it}")) {
                sample.add(by.partition(key.as_bytes(), *partitions), key.as_bytes());
            }
        }
        sample
    }

    #[test]
    fn each_partitioner_is_recognized() {
        for by in Partitioner::ALL {
            let found = sample(&[(by, 6, 20)]).placement(6);
            assert_eq!((found.partitioner, found.warning("t")), (by, None));
        }
        assert_eq!(Sample::default().placement(6), Placement::default());
    }

    #[test]
    fn added_partitions_do_not_hide_the_partitioner() {
        let found = sample(&[(Crc32, 6, 200)]).placement(7);
        assert_eq!((found.partitioner, found.earlier_count), (Crc32, Some(6)));
        assert!(
            found
                .warning("t")
                .unwrap()
                .contains("earlier number of 6 partitions")
        );
    }

    #[test]
    fn mixture_is_reported_and_its_majority_wins() {
        let found = sample(&[(Crc32, 6, 150), (Murmur2, 6, 50)]).placement(6);
        assert_eq!(found.partitioner, Crc32);
        assert!(
            found
                .warning("t")
                .unwrap()
                .contains("different partitioners")
        );
        let mut by_hand = Sample::default();
        (0..300).for_each(|it| by_hand.add(it / 50, it.to_string().as_bytes()));
        assert_eq!(by_hand.placement(6).partitioner, Murmur2);
    }

    #[test]
    fn twice_the_partitions_move_half_of_the_keys() {
        let warning = sample(&[(Murmur2, 6, 4000)])
            .warning_of_growth("t", 6, 12)
            .unwrap();
        let percent: i32 = warning["about ".len()..][..2].parse().unwrap();
        assert!((47..=53).contains(&percent), "{warning}");
        assert_eq!(Sample::default().warning_of_growth("t", 6, 12), None);
    }
}
