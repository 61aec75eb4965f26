//! What a set of files declares. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::quotas::Limits;
use crate::registry::{Contract, Named};
use klamm_base::metadata::access::{Acl, QuotaEntity};
use klamm_schema::Format;

#[derive(Clone, Debug)]
pub struct Place {
    pub file: Arc<str>,
    pub line: usize,
}

#[derive(Debug, Default)]
pub struct Setup {
    pub(super) topics: BTreeMap<String, TopicSpec>,
    pub(super) groups: BTreeMap<String, (Configs, Place)>,
    /// `None` if no file mentions ACLs, so that none may be removed. The same holds for quotas.
    pub(super) acls: Option<BTreeMap<Acl, Place>>,
    pub(super) quotas: Option<BTreeMap<QuotaEntity, (Limits, Place)>>,
    pub(super) subjects: BTreeMap<String, SubjectSpec>,
    /// The compatibility level of the registry.
    pub(super) compatibility: Option<(String, Place)>,
    /// Each begins with its file and line.
    pub mistakes: Vec<String>,
    pub warnings: Vec<String>,
}

/// Values in Kafka's plain form.
pub(super) type Configs = BTreeMap<String, (String, Place)>;

/// What is `None` is left to the cluster.
#[derive(Debug)]
pub(super) struct TopicSpec {
    pub place: Place,
    pub partitions: Option<(i32, Place)>,
    pub replicas: Option<(i16, Place)>,
    pub configs: Configs,
}

#[derive(Debug)]
pub(super) struct SubjectSpec {
    pub place: Place,
    pub compatibility: Option<String>,
    /// The oldest comes first.
    pub versions: Vec<VersionSpec>,
}

#[derive(Debug)]
pub(super) struct VersionSpec {
    pub place: Place,
    /// The number by which references in the files name it. The registry may give it another one.
    pub label: Option<i32>,
    pub format: Format,
    pub text: String,
    pub references: Vec<Named>,
    pub contract: Contract,
    /// It is registered although it is not compatible with the earlier versions.
    pub is_breaking: bool,
}

impl Setup {
    pub fn has_schemas(&self) -> bool {
        !self.subjects.is_empty() || self.compatibility.is_some()
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}
