//! The value of `leader.replication.throttled.replicas` and `follower.replication.throttled.replicas`.

use super::check::elements_of;
use super::key::Type;
use super::value::Value;
use crate::ids::BrokerId;

/// The replicas of a topic that a replication throttle applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    All,
    /// Partitions with the ids of their brokers, sorted.
    Listed(Vec<(i32, BrokerId)>),
}

impl ThrottledReplicas {
    pub(super) const FORM: &str = "`*`, or a list of partition:broker";

    /// `None` if the text is invalid.
    pub fn parse(text: &str) -> Option<Self> {
        Self::read(Some(text))
    }

    pub fn contains(&self, partition: i32, broker: BrokerId) -> bool {
        match self {
            Self::All => true,
            Self::Listed(replicas) => replicas.binary_search(&(partition, broker)).is_ok(),
        }
    }

    /// The value `text` without the replicas on a broker. `None` if it lists none of them.
    pub fn without_broker(text: &str, broker: BrokerId) -> Option<String> {
        let Self::Listed(replicas) = Self::read(Some(text))? else {
            return None;
        };
        let others = replicas.iter().filter(|(_, id)| *id != broker);
        let others: Vec<String> = others
            .map(|(partition, id)| format!("{partition}:{id}"))
            .collect();
        (others.len() < replicas.len()).then(|| others.join(","))
    }

    pub(super) fn check(text: &str) -> Result<(), String> {
        Self::read(Some(text)).map(drop).ok_or_else(|| {
            "must be * or a list of partition:broker, for example 0:1,0:2,1:2".to_owned()
        })
    }
}

impl Value for ThrottledReplicas {
    const TYPE: Type = Type::List;

    fn read(text: Option<&str>) -> Option<Self> {
        if text? == "*" {
            return Some(Self::All);
        }
        let number = |digits: &str| {
            let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
            digits.parse::<i32>().ok().filter(|_| is_plain)
        };
        let replica = |element: &str| {
            let (partition, broker) = element.split_once(':')?;
            Some((number(partition)?, number(broker)?))
        };
        let mut replicas: Vec<_> = elements_of(text?).map(replica).collect::<Option<_>>()?;
        replicas.sort();
        Some(Self::Listed(replicas))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_a_star_or_pairs_of_partition_and_broker() {
        let read = |text| ThrottledReplicas::read(Some(text));
        let listed = read("3:1,0:2,0:1").unwrap();
        assert!(listed.contains(0, 2) && listed.contains(3, 1));
        assert!(!listed.contains(3, 2) && !listed.contains(1, 3));
        assert!(read("*").unwrap().contains(7, 9));
        assert!(!read("").unwrap().contains(0, 1));
        for invalid in ["0", "0:", "*,0:1", "0:1:2", "-1:1", "+1:1", "0:99999999999"] {
            assert_eq!(read(invalid), None, "{invalid}");
        }
    }
}
