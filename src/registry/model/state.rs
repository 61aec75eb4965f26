//! The result of all records. A clone is cheap, so every request works on a snapshot.
//!
//! Invariants:
//! - each index has exactly the entries that follow from `versions`, and `bytes` follows from the content
//! - all versions with the same id in a context have the same text
//! - the highest id of a context never falls

use std::sync::Arc;

use uuid::Uuid;

use super::content::{Content, Definition, Version};
use super::names::{self, ALL_CONTEXTS, DEFAULT_CONTEXT};
use super::record::Record;
use super::settings::{Config, Mode};
use super::size::{content_bytes, entry_bytes, json_bytes};
use klamm_base::metadata::sorted_map::SortedMap;

/// A subject and the number of a version.
type Place = (Arc<str>, i32);
/// A context, an id, and a version that has it.
type Holder = (Arc<str>, i32, Place);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    versions: SortedMap<Place, Arc<Version>>,
    by_id: SortedMap<Holder, Arc<Version>>,
    by_guid: SortedMap<(Uuid, Holder), Arc<Version>>,
    /// From a version to those that refer to it.
    referrers: SortedMap<(Place, Place), Arc<Version>>,
    contexts: SortedMap<Arc<str>, Context>,
    scopes: SortedMap<Arc<str>, Scope>,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Context {
    pub is_listed: bool,
    pub highest_id: i32,
    /// The id in the last [`Record::HighestId`].
    pub recorded_id: i32,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scope {
    pub config: Option<Arc<Config>>,
    pub mode: Option<Mode>,
}

impl State {
    /// The error says why the record was skipped.
    pub fn apply(&mut self, record: Record) -> Result<(), String> {
        match record {
            Record::Version(mut version) => {
                let (id, definition) = (version.id, version.definition());
                let holder = self.with_id(version.context(), id).next();
                let known = holder.map(|it| it.definition().text.clone());
                if let Some(text) = known.filter(|it| *it != definition.text) {
                    if !definition.is_reprinted_as(&text) {
                        return Err(format!("the id {id} belongs to another schema"));
                    }
                    version.content = Content::new(Definition {
                        text,
                        ..definition.clone()
                    });
                }
                self.insert(version);
            }
            Record::Tombstone(subject, number) => self.remove(&subject, number),
            Record::DeleteSubject(subject, last) => {
                let before = self.clone();
                for version in before.live(&subject).take_while(|it| it.number <= last) {
                    self.insert(version.soft_deleted());
                }
            }
            Record::ClearSubject(scope) => {
                let before = self.clone();
                for version in before.in_scope(&scope).filter(|it| it.is_deleted) {
                    self.remove(&version.subject, version.number);
                }
            }
            Record::Config(name, config) => {
                let (config, mode) = (config.map(Arc::from), self.own_mode(&name));
                self.set_scope(&name, Scope { config, mode });
            }
            Record::Mode(name, mode) => {
                let config = self.own_config(&name).cloned();
                self.set_scope(&name, Scope { config, mode });
            }
            Record::Context(name, is_listed) => self.context_mut(&name).is_listed = is_listed,
            Record::HighestId(name, id) => {
                let context = self.context_mut(&name);
                (context.highest_id, context.recorded_id) = (context.highest_id.max(id), id);
            }
        }
        Ok(())
    }

    /// Karapace drops the level of a subject with its last version, and writes no record for that.
    pub fn remove_as_karapace(&mut self, subject: &Arc<str>, number: i32) {
        let had_version = self.version(subject, number).is_some();
        self.remove(subject, number);
        if had_version && self.versions(subject).next().is_none() {
            self.set_scope(subject, Scope::default());
        }
    }

    /// Keeps the id of a skipped or lost schema from being given to another one.
    pub fn reserve_id(&mut self, context: &str, id: i32) {
        let context = self.context_mut(context);
        context.highest_id = context.highest_id.max(id);
    }

    fn insert(&mut self, mut version: Version) {
        self.remove(&version.subject, version.number);
        if let Some(sibling) = self.up_to(&version.subject, i32::MAX) {
            version.subject = sibling.subject.clone();
        }
        self.bytes += self.own_bytes(&version);
        let equal = self.equal_content(&version);
        version.content = equal.unwrap_or(&version.content).clone();
        let context = self.context_mut(version.context());
        context.highest_id = context.highest_id.max(version.id);

        let version = Arc::new(version);
        let holder = self.holder(&version);
        for target in targets(&version) {
            self.referrers
                .insert((target, holder.2.clone()), version.clone());
        }
        self.versions.insert(holder.2.clone(), version.clone());
        self.by_id.insert(holder.clone(), version.clone());
        self.by_guid.insert((version.content.guid, holder), version);
    }

    fn remove(&mut self, subject: &Arc<str>, number: i32) {
        let Some(version) = self.versions.remove(&(subject.clone(), number)) else {
            return;
        };
        let holder = self.holder(&version);
        for target in targets(&version) {
            self.referrers.remove(&(target, holder.2.clone()));
        }
        self.by_id.remove(&holder);
        self.by_guid.remove(&(version.content.guid, holder));
        self.bytes -= self.own_bytes(&version);
    }

    fn equal_content(&self, version: &Version) -> Option<&Arc<Content>> {
        let others = self.with_guid(version.content.guid);
        others
            .map(|it| &it.content)
            .find(|it| **it == version.content)
    }

    /// What a version that is not stored would add. Equal contents share their memory.
    fn own_bytes(&self, version: &Version) -> usize {
        let content = match self.equal_content(version) {
            Some(_) => 0,
            None => content_bytes(version.definition()),
        };
        entry_bytes(&version.subject) + content
    }

    fn holder(&self, version: &Version) -> Holder {
        let found = self.contexts.last_before(|it| **it <= *version.context());
        let (context, _) = found.expect("the context of a version exists");
        let place = (version.subject.clone(), version.number);
        (context.clone(), version.id, place)
    }

    fn context_mut(&mut self, name: &str) -> &mut Context {
        if !self.contexts.contains_key(name) {
            self.contexts.insert(name.into(), Context::default());
        }
        self.contexts.get_mut(name).expect("it was inserted")
    }

    fn set_scope(&mut self, name: &str, scope: Scope) {
        let size = |it: &Scope| entry_bytes(name) + it.config.as_deref().map_or(0, json_bytes);
        let old = if scope == Scope::default() {
            self.scopes.remove(name)
        } else {
            self.bytes += size(&scope);
            self.scopes.insert(name.into(), scope)
        };
        self.bytes -= old.as_ref().map_or(0, size);
    }

    /// The estimated memory of all versions and settings.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The versions of all subjects that begin like this, in order. Includes soft-deleted ones, as do
    /// the other methods.
    pub fn with_prefix<'a>(&'a self, prefix: &str) -> impl Iterator<Item = &'a Arc<Version>> {
        let rest = self.versions.iter_from(move |(name, _)| **name < *prefix);
        rest.map(|(_, it)| it)
            .take_while(move |it| it.subject.starts_with(prefix))
    }

    pub fn versions<'a>(&'a self, subject: &str) -> impl Iterator<Item = &'a Arc<Version>> {
        self.with_prefix(subject)
            .take_while(move |it| *it.subject == *subject)
    }

    /// The versions that are not soft-deleted.
    pub fn live<'a>(&'a self, subject: &str) -> impl Iterator<Item = &'a Arc<Version>> {
        self.versions(subject).filter(|it| !it.is_deleted)
    }

    /// From the newest to the oldest.
    pub fn newest_first<'a>(&'a self, subject: &str) -> impl Iterator<Item = &'a Arc<Version>> {
        let before = move |it: &&Arc<Version>| self.up_to(subject, it.number - 1);
        std::iter::successors(self.up_to(subject, i32::MAX), before)
    }

    /// The newest version that is not soft-deleted.
    pub fn latest(&self, subject: &str) -> Option<&Arc<Version>> {
        self.newest_first(subject).find(|it| !it.is_deleted)
    }

    pub fn version(&self, subject: &str, number: i32) -> Option<&Arc<Version>> {
        self.up_to(subject, number).filter(|it| it.number == number)
    }

    fn up_to(&self, subject: &str, number: i32) -> Option<&Arc<Version>> {
        let found = self
            .versions
            .last_before(|it| (&*it.0, it.1) <= (subject, number));
        found.map(|(_, it)| it).filter(|it| *it.subject == *subject)
    }

    pub fn in_scope<'a>(&'a self, scope: &str) -> impl Iterator<Item = &'a Arc<Version>> {
        let prefix = if scope == ALL_CONTEXTS { "" } else { scope };
        let is_wide = names::is_context(scope);
        self.with_prefix(prefix)
            .take_while(move |it| is_wide || *it.subject == *scope)
            .filter(move |it| names::contains(scope, &it.subject))
    }

    pub fn with_id<'a>(&'a self, context: &str, id: i32) -> impl Iterator<Item = &'a Arc<Version>> {
        self.holders_from(context, id, "")
    }

    /// The versions of one subject that have an id, oldest first.
    pub fn with_id_in<'a>(
        &'a self,
        subject: &str,
        id: i32,
    ) -> impl Iterator<Item = &'a Arc<Version>> {
        let holders = self.holders_from(names::context_of(subject), id, subject);
        holders.take_while(move |it| *it.subject == *subject)
    }

    fn holders_from<'a>(
        &'a self,
        context: &str,
        id: i32,
        subject: &str,
    ) -> impl Iterator<Item = &'a Arc<Version>> {
        let is_before = move |it: &Holder| (&*it.0, it.1, &*it.2.0) < (context, id, subject);
        let rest = self.by_id.iter_from(is_before);
        rest.take_while(move |(it, _)| (&*it.0, it.1) == (context, id))
            .map(|(_, it)| it)
    }

    /// In the order of contexts and ids.
    pub fn with_guid(&self, guid: Uuid) -> impl Iterator<Item = &Arc<Version>> {
        let rest = self.by_guid.iter_from(move |it| it.0 < guid);
        rest.take_while(move |(it, _)| it.0 == guid)
            .map(|(_, it)| it)
    }

    /// The id that a context has for this content.
    pub fn id_of(&self, context: &str, content: &Arc<Content>) -> Option<i32> {
        let wanted = (content.guid, context);
        let rest = self.by_guid.iter_from(|it| (it.0, &*it.1.0) < wanted);
        let mut found = rest.take_while(|(it, _)| (it.0, &*it.1.0) == wanted);
        found
            .find(|(_, it)| it.content == *content)
            .map(|(_, it)| it.id)
    }

    /// The versions that refer to this one.
    pub fn referrers<'a>(&'a self, to: &Version) -> impl Iterator<Item = &'a Arc<Version>> {
        let target = (&*to.subject, to.number);
        let rest = self
            .referrers
            .iter_from(move |(it, _)| (&*it.0, it.1) < target);
        rest.take_while(move |((it, _), _)| (&*it.0, it.1) == target)
            .map(|(_, it)| it)
    }

    pub fn context(&self, name: &str) -> Context {
        self.contexts.get(name).copied().unwrap_or_default()
    }

    /// Of each context.
    pub fn highest_ids(&self) -> impl Iterator<Item = (&str, i32)> {
        let contexts = self.contexts.iter();
        contexts.map(|(name, context)| (&**name, context.highest_id))
    }

    /// All listed contexts but the default one.
    pub fn named_contexts(&self) -> impl Iterator<Item = &str> {
        let listed = self.contexts.iter().filter(|(_, it)| it.is_listed);
        listed
            .map(|(name, _)| &**name)
            .filter(|name| *name != DEFAULT_CONTEXT)
    }

    pub fn scopes(&self) -> impl Iterator<Item = (&Arc<str>, &Scope)> {
        self.scopes.iter()
    }

    pub fn own_config(&self, scope: &str) -> Option<&Arc<Config>> {
        self.scopes.get(scope)?.config.as_ref()
    }

    pub fn own_mode(&self, scope: &str) -> Option<Mode> {
        self.scopes.get(scope)?.mode
    }

    /// The configuration that applies in a scope.
    pub fn config(&self, scope: &str) -> Config {
        let mut configs = self.outwards(scope).filter_map(|it| it.config.as_deref());
        let mut config = configs.next().cloned().unwrap_or_default();
        configs.for_each(|outer| config.inherit(outer));
        config.alias = self.own_config(scope).and_then(|it| it.alias.clone());
        config.compatibility_level = Some(config.level().into());
        config
    }

    /// The mode that applies in a scope.
    pub fn mode(&self, scope: &str) -> Mode {
        self.outwards(scope)
            .find_map(|it| it.mode)
            .unwrap_or_default()
    }

    fn outwards(&self, scope: &str) -> impl Iterator<Item = &Scope> {
        let context = names::join(names::context_of(scope), "");
        let last = if scope == ALL_CONTEXTS { scope } else { "" };
        let found = [scope, &context, ALL_CONTEXTS, last].map(|name| self.scopes.get(name));
        found.into_iter().flatten()
    }

    /// The subject for which this one is an alias.
    pub fn alias(&self, subject: &str) -> Option<String> {
        let alias = self.own_config(subject)?.alias.as_deref()?;
        let is_usable = !alias.is_empty() && !names::is_context(subject);
        is_usable.then(|| names::qualified(names::context_of(subject), alias))
    }
}

fn targets(version: &Version) -> impl Iterator<Item = Place> {
    let references = version.definition().references.iter();
    references.map(|it| (it.subject_in(&version.subject).into(), it.version))
}
