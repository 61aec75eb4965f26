//! Compares the declared schemas with a registry, and registers the missing ones.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};

use super::change::{Change, Step};
use super::model::{Setup, SubjectSpec, VersionSpec};
use crate::registry::{
    Definition, Named, Pending, Reference, Registry, RegistryError, Version, in_context_of,
};

const AT_ONCE: usize = 16;
const UNCHECKED: &str = "NONE";

/// A subject, and the position of a version in its declaration.
type Key<'a> = (&'a str, usize);

#[derive(Default)]
pub(super) struct Outcome {
    pub steps: Vec<Step>,
    pub failures: Vec<String>,
}

struct Run<'a> {
    registry: &'a Registry,
    setup: &'a Setup,
    executes: bool,
    /// The number in the registry, which is [`Pending::VERSION`] for a version that is only planned.
    versions: BTreeMap<Key<'a>, (i32, Definition)>,
    /// The subjects for which the registry cannot check a schema yet, because their level is about to change.
    unchecked: BTreeSet<&'a str>,
}

/// How the compatibility level of a subject changes.
#[derive(Default)]
struct Levels<'a> {
    step: Option<Step>,
    /// To set before the versions are registered.
    first: Option<&'a str>,
    /// To set afterwards.
    last: Option<&'a str>,
}

/// Without `executes`, it only finds the steps, and what would fail.
pub(super) async fn reconcile(
    registry: &Registry,
    setup: &Setup,
    executes: bool,
) -> Result<Outcome, RegistryError> {
    let mut run = Run {
        registry,
        setup,
        executes,
        versions: BTreeMap::new(),
        unchecked: BTreeSet::new(),
    };
    let mut outcome = Outcome::default();
    let mut global = registry
        .level(None, true)
        .await
        .or_else(|error| match error {
            // A user may have permissions only on its own subjects.
            RegistryError::Refused { status: 403, .. } if setup.compatibility.is_none() => Ok(None),
            error => Err(error),
        })?;
    if let Some((after, place)) = setup
        .compatibility
        .as_ref()
        .filter(|(level, _)| Some(level) != global.as_ref())
    {
        let before = global.replace(after.clone()).unwrap_or_default();
        outcome.steps.push(Step::new(
            Change::Compatibility {
                subject: None,
                before,
                after: after.clone(),
            },
            place,
        ));
        run.unchecked
            .extend(setup.subjects.keys().map(String::as_str));
        run.set_level(None, Some(after)).await?;
    }
    let levels = all(setup
        .subjects
        .iter()
        .map(|(name, subject)| run.prepare(name, subject, global.as_deref())))
    .await;
    let mut last_levels = Vec::new();
    for ((name, subject), levels) in setup.subjects.iter().zip(levels) {
        match levels {
            Ok(levels) => {
                run.unchecked.extend(levels.first.map(|_| name.as_str()));
                last_levels.push((name, subject, levels.last));
                outcome.steps.extend(levels.step);
            }
            Err(error) => outcome
                .failures
                .push(format!("{}: subject {name}: {error}", subject.place)),
        }
    }
    if outcome.failures.is_empty() {
        run.add_versions(&mut outcome).await;
    }
    // Also after a failure, so that no subject stays without checks.
    let results = all(last_levels
        .iter()
        .map(|(name, _, level)| run.set_level(Some(name), *level)))
    .await;
    for ((name, subject, _), result) in last_levels.iter().zip(results) {
        outcome.failures.extend(
            result
                .err()
                .map(|error| format!("{}: subject {name}: {error}", subject.place)),
        );
    }
    Ok(outcome)
}

pub(super) async fn all<T>(each: impl Iterator<Item = impl Future<Output = T>>) -> Vec<T> {
    stream::iter(each).buffered(AT_ONCE).collect().await
}

impl<'a> Run<'a> {
    async fn set_level(
        &self,
        subject: Option<&str>,
        level: Option<&str>,
    ) -> Result<(), RegistryError> {
        match level.filter(|_| self.executes) {
            Some(level) => self.registry.set_level(subject, level).await,
            None => Ok(()),
        }
    }

    /// The history of a new subject is registered without checks, because it may have been written under other levels.
    async fn prepare(
        &self,
        name: &str,
        subject: &'a SubjectSpec,
        global: Option<&str>,
    ) -> Result<Levels<'a>, RegistryError> {
        let Some(wanted) = subject.compatibility.as_deref() else {
            return Ok(Levels::default());
        };
        let own = self.registry.level(Some(name), false).await?;
        let before = own.as_deref().or(global).unwrap_or("default");
        let is_history = subject.versions.len() > 1
            && self
                .registry
                .version(name, Version::Latest)
                .await
                .is_err_and(|it| it.is_not_found());
        let change = Change::Compatibility {
            subject: Some(name.into()),
            before: before.into(),
            after: wanted.into(),
        };
        let step = (before != wanted).then(|| Step::new(change, &subject.place));
        let (first, last) = match before {
            _ if is_history => (Some(UNCHECKED), Some(wanted)),
            _ if before == wanted => (None, None),
            UNCHECKED => (None, Some(wanted)),
            _ => (Some(wanted), None),
        };
        self.set_level(Some(name), first).await?;
        Ok(Levels { step, first, last })
    }

    /// Each round takes the versions whose predecessor and references are done.
    async fn add_versions(&mut self, outcome: &mut Outcome) {
        let subjects = self.setup.subjects.iter();
        let mut open = Vec::from_iter(
            subjects
                .flat_map(|(name, it)| (0..it.versions.len()).map(move |at| (name.as_str(), at))),
        );
        while outcome.failures.is_empty()
            && let Some(&first) = open.first()
        {
            let is_ready = |(name, at): &mut Key<'a>| {
                let mut needed = self
                    .referenced((name, *at))
                    .chain(at.checked_sub(1).map(|before| (*name, before)));
                needed.all(|it| self.versions.contains_key(&it))
            };
            let ready = Vec::from_iter(open.extract_if(.., is_ready));
            if ready.is_empty() {
                outcome.failures.push(format!(
                    "{}: the references of subject {} lead to a circle",
                    self.spec(first).place,
                    first.0
                ));
            }
            for (key, result) in ready
                .iter()
                .zip(all(ready.iter().map(|it| self.add_version(*it))).await)
            {
                let place = &self.spec(*key).place;
                match result {
                    Ok((number, definition, is_new)) => {
                        outcome.steps.extend(is_new.then(|| {
                            Step::new(
                                Change::Register {
                                    subject: key.0.into(),
                                },
                                place,
                            )
                        }));
                        self.versions.insert(*key, (number, definition));
                    }
                    Err(error) => outcome
                        .failures
                        .push(format!("{place}: subject {}: {error}", key.0)),
                }
            }
        }
    }

    /// Returns its number, and whether the registry lacked it.
    async fn add_version(&self, key: Key<'a>) -> Result<(i32, Definition, bool), String> {
        let (subject, spec) = (key.0, self.spec(key));
        let mut definition = Definition {
            format: spec.format,
            text: spec.text.clone(),
            references: Vec::new(),
        };
        for named in &spec.references {
            let version = match self.declared(subject, named) {
                Some(other) => self.versions[&other].0,
                None => {
                    let stored = self
                        .registry
                        .version(&in_context_of(subject, &named.subject), named.version)
                        .await;
                    stored
                        .map_err(|error| {
                            format!(
                                "it refers to subject {}, which no file declares: {error}",
                                named.subject
                            )
                        })?
                        .version
                }
            };
            definition.references.push(Reference {
                name: named.name.clone(),
                subject: named.subject.clone(),
                version,
            });
        }
        let pending = self.pending(key);
        let find = async || match self.registry.find(subject, &definition, false).await {
            // A check or a registration reports a refusal better.
            Err(RegistryError::Refused { status: ..500, .. }) => Ok(None),
            // A lookup also finds subjects of this name in other contexts.
            found => found
                .map(|it| {
                    it.filter(|it| {
                        !(it.subject.starts_with(":.")
                            && it.subject != subject
                            && it.subject.ends_with(subject))
                    })
                    .map(|it| it.version)
                })
                .map_err(|error| error.to_string()),
        };
        if pending.is_empty()
            && let Some(number) = find().await?
        {
            return Ok((number, definition, false));
        }
        if self.executes {
            let registered = self
                .registry
                .register(subject, &definition, false)
                .await
                .map_err(|error| error.to_string())?;
            let number = match registered.version {
                Some(number) => number,
                None => find()
                    .await?
                    .ok_or("the registry does not show the version that it has just registered")?,
            };
            return Ok((number, definition, true));
        }
        let follows_planned = key
            .1
            .checked_sub(1)
            .is_some_and(|before| self.versions[&(subject, before)].0 == Pending::VERSION);
        self.registry
            .parse_with(subject, &definition, &pending)
            .await
            .map_err(|error| error.to_string())?;
        if pending.is_empty() && !follows_planned && !self.unchecked.contains(subject) {
            match self
                .registry
                .check(subject, None, &definition, &[], false)
                .await
            {
                Ok(verdict) if !verdict.is_compatible => {
                    return Err(format!(
                        "the registry would reject this schema: {}",
                        verdict.messages.join("; ")
                    ));
                }
                Err(error) if !error.is_not_found() => return Err(error.to_string()),
                _ => {}
            }
        }
        Ok((Pending::VERSION, definition, true))
    }

    fn spec(&self, (subject, at): Key<'_>) -> &'a VersionSpec {
        &self.setup.subjects[subject].versions[at]
    }

    /// The declared version that a reference in `parent` means.
    fn declared(&self, parent: &str, named: &Named) -> Option<Key<'a>> {
        let (name, subject) = self
            .setup
            .subjects
            .get_key_value(&in_context_of(parent, &named.subject))?;
        let is_meant = |it: &VersionSpec| {
            named.version == Version::Latest || it.label.map(Version::Number) == Some(named.version)
        };
        Some((name, subject.versions.iter().rposition(is_meant)?))
    }

    fn referenced(&self, key: Key<'a>) -> impl Iterator<Item = Key<'a>> {
        self.spec(key)
            .references
            .iter()
            .filter_map(move |it| self.declared(key.0, it))
    }

    /// The direct and indirect references that are only planned.
    fn pending(&self, key: Key<'a>) -> Vec<Pending> {
        let (mut found, mut open) = (BTreeSet::new(), vec![key]);
        while let Some(next) = open.pop() {
            open.extend(
                self.referenced(next)
                    .filter(|it| self.versions[it].0 == Pending::VERSION && found.insert(*it)),
            );
        }
        let pending = |key: Key<'a>| Pending {
            subject: key.0.into(),
            definition: self.versions[&key].1.clone(),
            file: self.spec(key).place.to_string(),
        };
        found.into_iter().map(pending).collect()
    }
}
