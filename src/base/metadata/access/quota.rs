//! Client quotas: limits for users, client ids and addresses.

use std::collections::BTreeMap;
use std::sync::Arc;

/// One part of an entity: a name, or the default for all names without a quota of their own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaName {
    Default,
    Named(Arc<str>),
}

impl QuotaName {
    /// A name as requests have it: `None` is the default.
    pub fn of(name: Option<&str>) -> Self {
        name.map_or(Self::Default, |name| Self::Named(name.into()))
    }

    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Named(name) => Some(name),
        }
    }
}

/// Whom a quota limits: a user, a client id, both together, or an address. At least one part is
/// set.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity {
    pub user: Option<QuotaName>,
    pub client_id: Option<QuotaName>,
    pub ip: Option<QuotaName>,
}

impl QuotaEntity {
    /// Kafka's names of the parts.
    pub const TYPES: [&str; 3] = ["user", "client-id", "ip"];

    /// The parts in the order of [`TYPES`](Self::TYPES).
    pub fn parts(&self) -> [&Option<QuotaName>; 3] {
        [&self.user, &self.client_id, &self.ip]
    }

    /// The part with Kafka's name `kind`. `None` if there is no such type.
    pub fn part_mut(&mut self, kind: &str) -> Option<&mut Option<QuotaName>> {
        let parts = [&mut self.user, &mut self.client_id, &mut self.ip];
        let mut parts = Self::TYPES.into_iter().zip(parts);
        parts.find(|(name, _)| *name == kind).map(|(_, part)| part)
    }

    /// The parts that are set, with Kafka's names.
    pub fn set_parts(&self) -> impl Iterator<Item = (&'static str, &QuotaName)> {
        let parts = Self::TYPES.into_iter().zip(self.parts());
        parts.filter_map(|(kind, part)| Some((kind, part.as_ref()?)))
    }
}

/// A limit. Never NaN, so that it can be compared.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuotaLimit(pub f64);

impl Eq for QuotaLimit {}

/// The limits of one entity by Kafka's name, for example `producer_byte_rate`.
pub type QuotaLimits = BTreeMap<Arc<str>, QuotaLimit>;
