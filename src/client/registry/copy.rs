//! Copies one registry into another through their APIs, with the same ids and versions.
//!
//! Invariant: no schema of the target is replaced, so a copy can be repeated.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use hyper::Method;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::calls::{config_path, encoded, if_shown, optional};
use super::{Registered, Registry, RegistryError};
use klamm_base::tasks::try_join_all;
use klamm_schema::contexts::context_of;

const SUBJECTS_AT_ONCE: usize = 8;
/// Most requests for ids that no version has.
const PROBED_IDS: usize = 1000;
/// Followed by the id, it is the subject of a schema that had none at the source.
const UNLISTED_PREFIX: &str = "unlisted-id-";
/// The fields of a version that an import takes.
const FIELDS: [&str; 7] = [
    "id",
    "version",
    "schemaType",
    "schema",
    "references",
    "metadata",
    "ruleSet",
];

type Result<T> = std::result::Result<T, RegistryError>;
type Object = Map<String, Value>;
/// A subject and the number of a version.
type Name = (String, i32);

/// All that a registry shows to a login.
#[derive(Default)]
pub struct Contents {
    versions: BTreeMap<Name, Object>,
    soft_deleted: BTreeSet<Name>,
    /// By subject or context, and `None` for the whole registry. The value is `None` where all is inherited.
    configs: BTreeMap<Option<String>, Option<Object>>,
}

/// The ids of [`Registry::add_unlisted`].
#[derive(Default)]
pub struct Unlisted {
    pub added: Vec<i64>,
    /// They refer to versions that are gone.
    pub left_out: Vec<i64>,
    /// Set if the search has reached its limit: this id and lower ones may be missing.
    pub highest_untried: Option<i64>,
}

#[derive(Default, Serialize)]
pub struct Copied {
    /// Of the source.
    pub versions: usize,
    /// Those that the target lacked.
    pub new_versions: usize,
    /// Whether the target has the mode IMPORT.
    pub is_importing: bool,
    pub failures: Vec<String>,
    /// The versions that are live in the target during an import, although the source lacks them.
    #[serde(skip)]
    pub only_here: Vec<Name>,
}

impl Registry {
    pub async fn contents(&self) -> Result<Contents> {
        let mut subjects = self
            .subjects(true)
            .await?
            .into_iter()
            .collect::<BTreeSet<_>>();
        // Some registries list other contexts only with this prefix, and some take it literally.
        let of_contexts: Option<Vec<String>> = if_shown(
            self.get("/subjects?deleted=true&subjectPrefix=%3A*%3A")
                .await,
        )?;
        subjects.extend(of_contexts.into_iter().flatten());
        let mut all = Contents::default();
        all.configs.insert(None, self.get("/config").await?);
        let contexts: Option<Vec<String>> = if_shown(self.get("/contexts").await)?;
        for context in contexts
            .iter()
            .flatten()
            .filter(|it| *it != ".")
            .map(|it| format!(":{it}:"))
        {
            let config = optional(self.get(&config_path(Some(&context))).await)?;
            all.configs.insert(Some(context), config);
        }
        for some in Vec::from_iter(subjects).chunks(SUBJECTS_AT_ONCE) {
            for part in try_join_all(some.iter().map(|it| self.contents_of(it))).await? {
                all.versions.extend(part.versions);
                all.soft_deleted.extend(part.soft_deleted);
                all.configs.extend(part.configs);
            }
        }
        Ok(all)
    }

    /// Adds the schemas that this registry serves by their ids, but lists under no subject, as soft-deleted versions.
    /// Records may still use them. Karapace has such ids after a permanent delete, and Confluent's registry before 6.0
    /// after a soft one.
    pub async fn add_unlisted(&self, contents: &mut Contents) -> Result<Unlisted> {
        let mut asked: BTreeSet<i64> = (contents.versions.keys())
            .filter_map(|it| contents.id_of(it))
            .chain([0])
            .collect();
        let mut candidates: BTreeSet<i64> = asked.iter().flat_map(|id| neighbors(*id)).collect();
        let (mut unlisted, listed) = (Unlisted::default(), asked.len());
        while let Some(id) = candidates.pop_last() {
            if !asked.insert(id) {
                continue;
            }
            if asked.len() > listed + PROBED_IDS {
                unlisted.highest_untried = Some(id);
                break;
            }
            let Some(fields) = if_shown(self.get(&format!("/schemas/ids/{id}")).await)? else {
                continue;
            };
            candidates.extend(neighbors(id));
            match contents.add_unlisted(id, fields) {
                true => unlisted.added.push(id),
                false => unlisted.left_out.push(id),
            }
        }
        Ok(unlisted)
    }

    async fn contents_of(&self, subject: &str) -> Result<Contents> {
        let mut contents = Contents::default();
        // In this order, a version that is registered in between does not look deleted.
        let numbers = self.versions_if_any(subject, true).await?;
        let live = self.versions_if_any(subject, false).await?;
        for number in numbers {
            let mut fields: Object = self
                .get(&format!(
                    "/subjects/{}/versions/{number}?deleted=true",
                    encoded(subject)
                ))
                .await?;
            fields.retain(|name, value| FIELDS.contains(&&**name) && !value.is_null());
            let name = (subject.to_owned(), number);
            contents
                .soft_deleted
                .extend((!live.contains(&number)).then(|| name.clone()));
            contents.versions.insert(name, fields);
        }
        let config = optional(self.get(&config_path(Some(subject))).await)?;
        contents.configs.insert(Some(subject.to_owned()), config);
        Ok(contents)
    }

    /// Leaves this registry in the mode IMPORT, so that it gives out no id that the source may still use. After a finished
    /// copy, that happens only if there is more to import.
    pub async fn import(&self, source: &Contents, is_dry_run: bool) -> Result<Copied> {
        let own = self.contents().await?;
        let mut copied = Copied {
            versions: source.versions.len(),
            new_versions: source
                .versions
                .keys()
                .filter(|it| !own.versions.contains_key(it))
                .count(),
            is_importing: self.get::<Value>("/mode").await?["mode"] == "IMPORT",
            ..Copied::default()
        };
        if copied.is_importing {
            let is_only_here =
                |it: &&Name| !source.versions.contains_key(it) && !own.soft_deleted.contains(it);
            copied
                .only_here
                .extend(own.versions.keys().filter(is_only_here).cloned());
        }
        let is_known = |name: &Name| {
            let [ours, theirs] = [&own, source].map(|it| {
                it.versions
                    .get(name)
                    .map(|it| (it.get("id"), it.get("schema")))
            });
            ours == theirs
                && (source.soft_deleted.contains(name) || !own.soft_deleted.contains(name))
        };
        let mut unknown = Vec::new();
        for name in source.versions.keys().filter(|it| !is_known(it)) {
            if !self.has_in_other_words(&own, source, name).await? {
                unknown.push(name);
            }
        }
        let conflicts = self.conflicts(&own, source, &unknown).await?;
        // A copy that cannot complete must not stop a working registry.
        if is_dry_run || !(conflicts.is_empty() || copied.is_importing) {
            copied.failures = conflicts;
            return Ok(copied);
        }
        if !unknown.is_empty() || own.versions.is_empty() {
            self.set_mode("IMPORT").await?;
            copied.is_importing = true;
        }
        let failed = self.import_versions(source, unknown).await?;
        let mut deleted: Vec<&Name> = source.soft_deleted.iter().collect();
        deleted.retain(|it| {
            !(failed.contains_key(it) || is_known(it) && own.soft_deleted.contains(it))
        });
        // A schema usually has a higher id than those that it refers to.
        deleted.sort_by_key(|it| source.id_of(it));
        for (subject, number) in deleted.into_iter().rev() {
            let refusal = refusal(optional(self.delete(subject, Some(*number), false).await))?;
            copied.failures.extend(refusal.map(|why| {
                format!("Version {number} of {subject} is not deleted as at the source: {why}")
            }));
        }
        copied
            .failures
            .extend(self.import_configs(&own, source).await?);
        copied.failures.extend(
            failed
                .iter()
                .map(|((subject, number), why)| format!("Version {number} of {subject}: {why}")),
        );
        Ok(copied)
    }

    /// Names each of the `unknown` versions whose number or id is taken here.
    async fn conflicts(
        &self,
        own: &Contents,
        source: &Contents,
        unknown: &[&Name],
    ) -> Result<Vec<String>> {
        let holders = own.versions.keys();
        let holders: HashMap<_, &Name> =
            (holders.map(|it| ((context_of(&it.0), own.id_of(it)), it))).collect();
        let mut conflicts = Vec::new();
        for name @ (subject, number) in unknown.iter().copied() {
            let id = source.id_of(name);
            if let Some(holder) = holders.get(&(context_of(subject), id))
                && !self.has_schema(own, holder, &source.versions[name]).await?
            {
                conflicts.push(format!(
                    "Version {number} of {subject}: its id belongs to another schema here, version {} of {}.",
                    holder.1, holder.0
                ));
            } else if own.versions.contains_key(name) && own.id_of(name) != id {
                conflicts.push(format!(
                    "Version {number} of {subject}: it has another id here."
                ));
            }
        }
        Ok(conflicts)
    }

    /// Whether the version `name` has the schema of `fields`, in any words.
    async fn has_schema(&self, own: &Contents, name: &Name, fields: &Object) -> Result<bool> {
        let ours = &own.versions[name];
        if ours.get("schema") == fields.get("schema") {
            return Ok(true);
        }
        let mut schema = fields.clone();
        schema.retain(|field, _| field != "id" && field != "version");
        let target = format!("/subjects/{}?deleted=true", encoded(&name.0));
        let found: Option<Value> = if_shown(self.post(&target, &schema).await)?;
        Ok(found.is_some_and(|it| it.get("id") == ours.get("id")))
    }

    /// Registries differ in how they print a schema.
    async fn has_in_other_words(
        &self,
        own: &Contents,
        source: &Contents,
        name: &Name,
    ) -> Result<bool> {
        if !own.versions.contains_key(name)
            || own.soft_deleted.contains(name) && !source.soft_deleted.contains(name)
        {
            return Ok(false);
        }
        let target = format!("/subjects/{}?deleted=true", encoded(&name.0));
        let found: Option<Value> = if_shown(self.post(&target, &source.versions[name]).await)?;
        Ok(found
            .is_some_and(|it| it["version"] == name.1 && it["id"].as_i64() == source.id_of(name)))
    }

    /// Returns the failures.
    async fn import_configs(&self, own: &Contents, source: &Contents) -> Result<Vec<String>> {
        let mut failures = Vec::new();
        for (subject, config) in &source.configs {
            let answer = match config {
                _ if own.configs.get(subject).unwrap_or(&None) == config => continue,
                Some(config) => self.set_config(subject.as_deref(), config.clone()).await,
                None => self.delete_config(subject.as_deref()).await,
            };
            let name = subject.as_deref().unwrap_or("the registry");
            failures.extend(refusal(answer)?.map(|why| format!("The config of {name}: {why}")));
        }
        Ok(failures)
    }

    /// Returns the reasons for those that were refused. A version may refer to one that comes later.
    async fn import_versions<'a>(
        &self,
        source: &Contents,
        mut left: Vec<&'a Name>,
    ) -> Result<BTreeMap<&'a Name, String>> {
        left.sort_by_key(|it| source.id_of(it));
        loop {
            let mut failed = BTreeMap::new();
            for name in &left {
                let target = format!("/subjects/{}/versions?normalize=false", encoded(&name.0));
                let answer: Result<Registered> = self.post(&target, &source.versions[name]).await;
                let other = answer
                    .as_ref()
                    .ok()
                    .filter(|it| Some(it.id.into()) != source.id_of(name));
                let other = other.map(|it| format!("it has the id {} here", it.id));
                failed.extend(refusal(answer)?.or(other).map(|why| (*name, why)));
            }
            if failed.len() == left.len() {
                return Ok(failed);
            }
            left.retain(|it| failed.contains_key(it));
        }
    }

    /// Also if the registry has schemas.
    pub async fn set_mode(&self, mode: &str) -> Result<()> {
        self.change(
            Method::PUT,
            "/mode?force=true",
            json!({ "mode": mode }).to_string().into(),
        )
        .await
    }

    async fn set_config(&self, subject: Option<&str>, mut config: Object) -> Result<()> {
        if let Some(level) = config.remove("compatibilityLevel") {
            config.insert("compatibility".into(), level);
        }
        self.change(
            Method::PUT,
            &config_path(subject),
            Value::from(config).to_string().into(),
        )
        .await
    }
}

impl Contents {
    fn id_of(&self, name: &Name) -> Option<i64> {
        self.versions[name].get("id")?.as_i64()
    }

    /// Returns false if the schema cannot be imported.
    fn add_unlisted(&mut self, id: i64, mut fields: Object) -> bool {
        fields.retain(|name, value| FIELDS.contains(&&**name) && !value.is_null());
        let is_known = |reference: &Value| {
            let name = (reference["subject"].clone(), reference["version"].clone());
            serde_json::from_value(json!(name))
                .is_ok_and(|it: Name| self.versions.contains_key(&it))
        };
        let references = fields.get("references").and_then(Value::as_array);
        if !references.into_iter().flatten().all(is_known) {
            return false;
        }
        fields.extend([("id".into(), id.into()), ("version".into(), 1.into())]);
        let name = (format!("{UNLISTED_PREFIX}{id}"), 1);
        self.soft_deleted.insert(name.clone());
        self.versions.insert(name, fields);
        true
    }
}

fn neighbors(id: i64) -> impl Iterator<Item = i64> {
    let both = [id.saturating_sub(1), id.saturating_add(1)].into_iter();
    both.filter(|it| (1..=i64::from(i32::MAX)).contains(it))
}

/// A refusal concerns one item. Other errors end the copy.
fn refusal<T>(answer: Result<T>) -> Result<Option<String>> {
    match answer {
        Err(error @ RegistryError::Refused { status: ..500, .. }) => Ok(Some(error.to_string())),
        other => other.map(|_| None),
    }
}
