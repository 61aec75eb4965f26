//! Problems that a node finds itself, for `klamm cluster status`. The part that finds a problem raises
//! it, and clears it when it has ended.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Most concerns of one kind. A failed disk may have thousands of partitions.
const MAX_PER_KIND: usize = 100;

/// A problem that needs a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Concern {
    /// What has happened, as a sentence that names the node.
    pub problem: String,
    /// What to do, as sentences, with a command if one helps.
    pub advice: String,
}

/// The current concerns of a node, by kind and subject.
#[derive(Debug, Default)]
pub struct Concerns(Mutex<BTreeMap<&'static str, BTreeMap<String, Concern>>>);

impl Concerns {
    /// Adds or replaces a concern. `kind` is a stable name for programs, such as `wrong-clock`.
    /// `subject` is the node, partition or key that it is about. Returns whether it is new, so that the
    /// caller can log it once.
    pub fn raise(&self, kind: &'static str, subject: &str, concern: Concern) -> bool {
        let mut kinds = self.0.lock();
        let subjects = kinds.entry(kind).or_default();
        (subjects.len() < MAX_PER_KIND || subjects.contains_key(subject))
            && subjects.insert(subject.to_owned(), concern).is_none()
    }

    /// Returns whether there was such a concern.
    pub fn clear(&self, kind: &'static str, subject: &str) -> bool {
        let mut kinds = self.0.lock();
        let subjects = kinds.get_mut(kind);
        subjects.is_some_and(|subjects| subjects.remove(subject).is_some())
    }

    /// Replaces all concerns of a kind.
    pub fn replace(&self, kind: &'static str, all: impl IntoIterator<Item = (String, Concern)>) {
        let subjects = all.into_iter().take(MAX_PER_KIND).collect();
        self.0.lock().insert(kind, subjects);
    }

    /// Kind, subject and text of each concern.
    pub fn all(&self) -> Vec<(&'static str, String, Concern)> {
        let kinds = self.0.lock();
        let all = kinds.iter().flat_map(|(kind, subjects)| {
            let subjects = subjects.iter();
            subjects.map(|(subject, concern)| (*kind, subject.clone(), concern.clone()))
        });
        all.collect()
    }
}
