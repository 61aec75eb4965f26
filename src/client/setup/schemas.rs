//! Compares the declared schemas with a registry, and registers the missing ones.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};

use super::change::{Change, Step};
use super::model::{Setup, SubjectSpec, VersionSpec};
use crate::registry::{
    Definition, Named, Pending, Reference, Registered, Registry, RegistryError, Version,
    in_context_of,
};
use klamm_schema::{Policy, Schema};

/// A registry has no requests for many subjects.
const AT_ONCE: usize = 32;
const UNCHECKED: &str = "NONE";

/// A subject, and the position of a version in its declaration.
type Key<'a> = (&'a str, usize);

#[derive(Default)]
pub(super) struct Outcome {
    pub steps: Vec<Step>,
    pub failures: Vec<String>,
    pub warnings: Vec<String>,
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
    if let Some((after, place)) = &setup.compatibility {
        let before = registry.level(None, true).await?.unwrap_or_default();
        if before != *after {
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
            run.set_level(None, after).await?;
        }
    }
    let levels = all(setup
        .subjects
        .iter()
        .map(|(name, subject)| run.follow_level(name, subject)))
    .await;
    for ((name, subject), step) in setup.subjects.iter().zip(levels) {
        match step {
            Ok(step) => {
                run.unchecked.extend(step.as_ref().map(|_| name.as_str()));
                outcome.steps.extend(step);
            }
            Err(error) => outcome
                .failures
                .push(format!("{}: subject {name}: {error}", subject.place)),
        }
    }
    run.add_versions(&mut outcome).await;
    if outcome.failures.is_empty() && !executes {
        let warnings = all(setup
            .subjects
            .iter()
            .map(|(name, subject)| run.warning_of_later_version(name, subject)))
        .await;
        outcome.warnings.extend(warnings.into_iter().flatten());
    }
    Ok(outcome)
}

pub(super) async fn all<T>(each: impl Iterator<Item = impl Future<Output = T>>) -> Vec<T> {
    stream::iter(each).buffered(AT_ONCE).collect().await
}

impl<'a> Run<'a> {
    async fn set_level(&self, subject: Option<&str>, level: &str) -> Result<(), RegistryError> {
        match self.executes {
            true => self.registry.set_level(subject, level).await,
            false => Ok(()),
        }
    }

    async fn follow_level(
        &self,
        name: &str,
        subject: &SubjectSpec,
    ) -> Result<Option<Step>, RegistryError> {
        let wanted = subject.compatibility.as_deref();
        if wanted.is_none() && !subject.versions.iter().any(|it| it.is_breaking) {
            return Ok(None);
        }
        let own = self.registry.level(Some(name), false).await?;
        // An interrupted run can leave the checks off.
        let differs = wanted.map_or(own.as_deref() == Some(UNCHECKED), |it| {
            own.as_deref() != Some(it)
        });
        if !differs {
            return Ok(None);
        }
        self.set_own_level(name, wanted).await?;
        let [before, after] = [own.as_deref(), wanted].map(|it| it.unwrap_or("default").to_owned());
        Ok(Some(Step::new(
            Change::Compatibility {
                subject: Some(name.into()),
                before,
                after,
            },
            &subject.place,
        )))
    }

    async fn set_own_level(&self, subject: &str, level: Option<&str>) -> Result<(), RegistryError> {
        match level {
            Some(level) => self.set_level(Some(subject), level).await,
            None if self.executes => self.registry.unset_level(subject).await,
            None => Ok(()),
        }
    }

    /// A file that was changed back declares a version that is not the latest one.
    async fn warning_of_later_version(
        &self,
        name: &'a str,
        subject: &SubjectSpec,
    ) -> Option<String> {
        let (declared, _) = self
            .versions
            .get(&(name, subject.versions.len().checked_sub(1)?))?;
        if *declared == Pending::VERSION {
            return None;
        }
        let latest = self
            .registry
            .version(name, Version::Latest)
            .await
            .ok()?
            .version;
        (latest > *declared).then(|| format!("{}: this is version {declared} of subject {name}, but its latest version is {latest}", subject.place))
    }

    /// Checks are off only during this call. If the run ends in between, the next one sets the level again.
    async fn register(
        &self,
        key: Key<'a>,
        definition: &Definition,
    ) -> Result<Registered, RegistryError> {
        if !self.spec(key).is_breaking {
            return self.registry.register(key.0, definition, false).await;
        }
        let level = self.registry.level(Some(key.0), false).await?;
        self.set_level(Some(key.0), UNCHECKED).await?;
        let registered = self.registry.register(key.0, definition, false).await;
        self.set_own_level(key.0, level.as_deref()).await?;
        registered
    }

    /// Compares a schema with the declared versions before it, where the registry cannot do that yet.
    async fn conflicts(
        &self,
        (subject, at): Key<'a>,
        schema: &Schema,
    ) -> Result<Vec<String>, RegistryError> {
        let level = match (
            &self.setup.subjects[subject].compatibility,
            &self.setup.compatibility,
        ) {
            _ if at == 0 => None,
            (Some(level), _) => Some(level.clone()),
            (None, Some((global, _))) => self
                .registry
                .level(Some(subject), false)
                .await?
                .or(Some(global.clone())),
            (None, None) => self.registry.level(Some(subject), true).await?,
        };
        let Some(level) = level.filter(|it| it != UNCHECKED) else {
            return Ok(Vec::new());
        };
        let problems = |reader: &Schema, writer: &Schema, [of_reader, of_writer]: [&str; 2]| {
            let conflicts = reader.conflicts(writer, Policy::Lenient).into_iter();
            Vec::from_iter(conflicts.map(|it| {
                it.problem
                    .replace("{reader}", of_reader)
                    .replace("{writer}", of_writer)
            }))
        };
        let (mut all, first) = (
            Vec::new(),
            if level.ends_with("TRANSITIVE") {
                0
            } else {
                at - 1
            },
        );
        for earlier in (first..at).map(|it| (subject, it)) {
            let earlier = self
                .registry
                .parse_with(subject, &self.versions[&earlier].1, &self.pending(earlier))
                .await?;
            if !level.starts_with("FORWARD") {
                all.extend(problems(schema, &earlier, ["new", "old"]));
            }
            if !level.starts_with("BACKWARD") {
                all.extend(problems(&earlier, schema, ["old", "new"]));
            }
        }
        Ok(all)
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
                    "{}: the references of subject {} form a cycle",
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
                        if is_new && self.spec(*key).is_breaking {
                            outcome.warnings.push(format!(
                                "{place}: subject {} has no compatibility check while this version is registered; if the command is interrupted, run it again",
                                key.0
                            ));
                        }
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
            contract: spec.contract.clone(),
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
                .register(key, &definition)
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
        let schema = self
            .registry
            .parse_with(subject, &definition, &pending)
            .await
            .map_err(|error| error.to_string())?;
        let conflicts = if spec.is_breaking {
            Ok(Vec::new())
        } else if pending.is_empty() && !follows_planned && !self.unchecked.contains(subject) {
            match self
                .registry
                .check(subject, None, &definition, &[], false)
                .await
            {
                Ok(verdict) if !verdict.is_compatible => return Err(rejection(&verdict.messages)),
                Err(error) if !error.is_not_found() => Err(error),
                _ => Ok(Vec::new()),
            }
        } else {
            self.conflicts(key, &schema).await
        };
        let conflicts = conflicts.map_err(|error| error.to_string())?;
        if !conflicts.is_empty() {
            return Err(rejection(&conflicts));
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

fn rejection(reasons: &[String]) -> String {
    format!(
        "the registry would reject this schema: {}",
        reasons.join("; ")
    )
}
