//! Registers the schemas of copied records in the registry of the target, and gives the records the ids that they have there.
//!
//! Other binary data can look like an id, and can even decode by chance. Invariant: bytes change only if their id is in the
//! subject of their topic, or if the user has said that this part of the records has schemas.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

use super::error::CopyError;
use crate::records::decoder::framed;
use crate::registry::{Definition, Part, Registry, RegistryError, Version, in_context_of};
use klamm_protocol::record::owned::Record;
use klamm_schema::framing::{Framed, SchemaId, prefix};
use klamm_schema::{Schema, Spelling, limits};

/// Most ids that are remembered.
const IDS_MAX: usize = 100_000;

pub struct SchemaIds {
    source: Registry,
    target: Registry,
    /// The names of the source topic and the target topic.
    topics: [String; 2],
    /// Set for each of the two that has turned out to be no registry.
    is_missing: [bool; 2],
    ids: HashMap<(Part, SchemaId), Meaning>,
    /// The id and the version that a version of the source has in the target.
    versions: HashMap<(String, i32), (i32, i32)>,
    /// The parts that have schemas, if the user has named them. The others are binary data.
    pub parts: Option<Vec<Part>>,
    /// Whether a record has got another id.
    pub(super) has_changed: bool,
    say: fn(String),
}

#[derive(Clone)]
enum Meaning {
    None,
    /// The id in the target.
    Registered(i32, Option<Arc<Schema>>),
    /// A schema of another subject. It is registered with the first record that it decodes.
    Possible(Arc<Schema>, String, Definition),
    /// Only the target has a registry, and there the id has this schema.
    OfTarget(Arc<Schema>),
}

impl SchemaIds {
    pub fn new(source: Registry, target: Registry, topics: [String; 2], say: fn(String)) -> Self {
        Self {
            source,
            target,
            topics,
            is_missing: [false; 2],
            ids: HashMap::new(),
            versions: HashMap::new(),
            parts: None,
            has_changed: false,
            say,
        }
    }

    pub(super) async fn convert(
        &mut self,
        record: &mut Record,
        part: Part,
    ) -> Result<(), CopyError> {
        let is_binary = self.parts.as_ref().is_some_and(|it| !it.contains(&part));
        let Some(found) = framed(record, part).filter(|_| !is_binary) else {
            return Ok(());
        };
        let (id, key) = (found.id, (part, found.id));
        if !self.ids.contains_key(&key) {
            let meaning = Box::pin(self.look_up(part, id)).await?;
            if self.ids.len() == IDS_MAX {
                self.ids.clear();
            }
            self.ids.insert(key, meaning);
        }
        let new = match &self.ids[&key] {
            Meaning::Registered(new, schema)
                if schema.as_ref().is_none_or(|it| decodes(it, &found)) =>
            {
                *new
            }
            Meaning::Possible(schema, subject, definition) if decodes(schema, &found) => {
                if self.parts.is_none() && matches!(id, SchemaId::Number(_)) {
                    return Err(CopyError::ForeignSchema {
                        part,
                        id,
                        subject: subject.clone(),
                    });
                }
                let (schema, subject, definition) =
                    (schema.clone(), subject.clone(), definition.clone());
                let version = Box::pin(find(&self.source, &subject, &definition))
                    .await?
                    .map(|(_, version)| version);
                let registered = Box::pin(self.register(&subject, definition, version, 0)).await;
                let (new, _) = registered.map_err(|error| CopyError::NotRegistered(id, error))?;
                self.ids.insert(key, Meaning::Registered(new, Some(schema)));
                new
            }
            Meaning::OfTarget(schema) if decodes(schema, &found) => {
                return Err(CopyError::UnknownSchema(id));
            }
            _ => return Ok(()),
        };
        // A GUID follows from the schema, so it is the same in every registry.
        if matches!(id, SchemaId::Number(old) if old != new) {
            set_id(record, part, new);
            self.has_changed = true;
        }
        Ok(())
    }

    async fn look_up(&mut self, part: Part, id: SchemaId) -> Result<Meaning, CopyError> {
        let own = part.subject(&self.topics[0]);
        let (definition, context) = match self.fetch(0, id, &own).await? {
            Some(found) => found,
            None if self.is_missing[0] => {
                let subject = part.subject(&self.topics[1]);
                let Ok(Some((definition, context))) = self.fetch(1, id, &subject).await else {
                    return Ok(Meaning::None);
                };
                let schema = self.target.parse(&context, &definition).await;
                return Ok(schema.map_or(Meaning::None, |it| Meaning::OfTarget(Arc::new(it))));
            }
            None => return Ok(Meaning::None),
        };
        let subjects = match id {
            SchemaId::Number(number) => self.source.subjects_of(number, &own).await?,
            SchemaId::Guid(_) => Vec::new(),
        };
        let version = find(&self.source, &own, &definition)
            .await?
            .map(|(_, version)| version);
        if version.is_some() || subjects.contains(&own) {
            let registered = self.register(&own, definition, version, 0).await;
            let (new, _) = registered.map_err(|error| CopyError::NotRegistered(id, error))?;
            return Ok(Meaning::Registered(new, None));
        }
        let schema = Arc::new(self.source.parse(&context, &definition).await?);
        Ok(Meaning::Possible(
            schema,
            subjects.into_iter().next().unwrap_or(own),
            definition,
        ))
    }

    /// `side` is 0 for the source and 1 for the target.
    async fn fetch(
        &mut self,
        side: usize,
        id: SchemaId,
        subject: &str,
    ) -> Result<Option<(Definition, String)>, RegistryError> {
        if self.is_missing[side] {
            return Ok(None);
        }
        match [&self.source, &self.target][side].schema(id, subject).await {
            Err(error @ RegistryError::NoRegistry { .. }) => {
                if side == 0 {
                    (self.say)(format!(
                        "warning: some records seem to have a schema, and keep their schema ids: {error}"
                    ));
                }
                self.is_missing[side] = true;
                Ok(None)
            }
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns the id and the version in the target. With `version`, the earlier versions of the subject come first,
    /// so that an old schema does not become the latest one later.
    async fn register(
        &mut self,
        subject: &str,
        mut definition: Definition,
        version: Option<i32>,
        depth: usize,
    ) -> Result<(i32, i32), RegistryError> {
        for reference in &mut definition.references {
            let referenced = in_context_of(subject, &reference.subject);
            reference.version = self
                .copy_version(referenced, reference.version, true, depth + 1)
                .await?;
            reference.subject = self.renamed(&reference.subject);
        }
        let renamed = self.renamed(subject);
        if let Some(found) = find(&self.target, &renamed, &definition).await? {
            return Ok(found);
        }
        if let Some(version) = version {
            for earlier in self
                .source
                .versions(subject, false)
                .await?
                .into_iter()
                .filter(|it| *it < version)
            {
                match self
                    .copy_version(subject.to_owned(), earlier, false, depth + 1)
                    .await
                {
                    // No record may need it.
                    Ok(_) | Err(RegistryError::Refused { status: ..500, .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        let id = self.target.register(&renamed, &definition, false).await?.id;
        let unlisted = || {
            RegistryError::Unusable(format!(
                "subject {renamed} does not show it after its registration"
            ))
        };
        let (_, version) = find(&self.target, &renamed, &definition)
            .await?
            .ok_or_else(unlisted)?;
        (self.say)(format!(
            "Registered version {version} of subject {renamed} in the target, with the schema id {id}."
        ));
        Ok((id, version))
    }

    /// Returns the number of that version in the target.
    async fn copy_version(
        &mut self,
        subject: String,
        version: i32,
        with_earlier: bool,
        depth: usize,
    ) -> Result<i32, RegistryError> {
        let name = (subject, version);
        if !self.versions.contains_key(&name) {
            if depth > limits::DEPTH {
                return Err(RegistryError::Unusable(
                    "its references are nested too deeply".into(),
                ));
            }
            let definition = self
                .source
                .version(&name.0, Version::Number(version))
                .await?
                .definition;
            let copied = Box::pin(self.register(
                &name.0,
                definition,
                with_earlier.then_some(version),
                depth,
            ))
            .await?;
            self.versions.insert(name.clone(), copied);
        }
        Ok(self.versions[&name].1)
    }

    /// Subjects that are named after the topic follow its name.
    fn renamed(&self, subject: &str) -> String {
        let [from, to] = &self.topics;
        let rest = subject.strip_prefix(from).filter(|it| {
            matches!(*it, "-key" | "-value") || it.starts_with('-') && it.contains('.')
        });
        rest.map_or_else(|| subject.to_owned(), |rest| format!("{to}{rest}"))
    }
}

/// The id and the version of a schema in exactly this subject. A lookup also finds subjects of other contexts.
async fn find(
    registry: &Registry,
    subject: &str,
    definition: &Definition,
) -> Result<Option<(i32, i32)>, RegistryError> {
    let found = match registry.find(subject, definition, false).await {
        Err(RegistryError::Refused { status: ..500, .. }) => None,
        found => found?,
    };
    Ok(found
        .filter(|it| it.subject == subject)
        .map(|it| (it.id, it.version)))
}

fn decodes(schema: &Schema, found: &Framed<'_>) -> bool {
    schema
        .decode(
            found.bytes(&mut Vec::new()),
            Spelling::Plain,
            &mut Vec::new(),
        )
        .is_ok()
}

/// Replaces the number that [`Framed::find`] has found.
fn set_id(record: &mut Record, part: Part, id: i32) {
    let header = record
        .headers
        .iter_mut()
        .rfind(|(name, _)| name == part.header());
    let own = part.pick(&mut record.key, &mut record.value);
    let bytes = header
        .and_then(|(_, value)| value.as_mut())
        .or(own.as_mut())
        .expect("it has an id");
    let prefix = prefix(id);
    *bytes = Bytes::from([&prefix[..], &bytes[prefix.len()..]].concat());
}
