//! Finds the schemas of keys and values that were decoded to JSON. It blocks.
//!
//! Invariant: input without a sign of a schema causes no call of the registry.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::object::Object;
use crate::registry::{Part, Registry, RegistryError, Version, in_context, in_context_of};
use klamm_base::visible::escaped;
use klamm_schema::Schema;
use klamm_schema::framing::{Framed, SchemaId};

pub struct Lookup {
    caller: Caller,
    /// The topic that gets the records.
    target: String,
    /// For the keys and the values of each topic that the records come from, by its context.
    sources: HashMap<String, HashMap<String, [Known; 2]>>,
}

/// Calls the registry from a thread outside the runtime.
struct Caller {
    registry: Arc<Registry>,
    runtime: Handle,
}

#[derive(Default)]
struct Known {
    schemas: HashMap<SchemaId, Schema>,
    /// Set after the check that no subject exists. If one does, the input ends.
    has_no_subject: bool,
}

impl Lookup {
    /// It must be created in a runtime, and used outside of it.
    pub fn new(registry: Registry, target: &str) -> Self {
        Self {
            caller: Caller {
                registry: Arc::new(registry),
                runtime: Handle::current(),
            },
            target: target.into(),
            sources: HashMap::new(),
        }
    }

    /// The schema that an object names for its key or value. Fails if the JSON seems to be decoded, but
    /// names no schema.
    pub(super) fn schema_of(
        &mut self,
        object: &Object<'_>,
        part: Part,
        warn: &dyn Fn(&str),
    ) -> Result<Option<(SchemaId, &Schema)>, String> {
        let given = &object.given[part as usize];
        if given.schema_id.is_none() && !given.may_be_decoded {
            return Ok(None);
        }
        let source = object.topic.as_deref().unwrap_or(&self.target);
        let context = object.schema_context.as_deref();
        let topics = entry(&mut self.sources, context.unwrap_or_default());
        let known = &mut entry(topics, source)[part as usize];
        let subjects = || {
            let topics = [source, &self.target];
            let mut subjects = Vec::from(topics.map(|it| in_context(context, part.subject(it))));
            subjects.dedup();
            subjects
        };
        let advice = || {
            format!(
                "choose a schema with --encode={part} or --{part}-subject, or store the JSON with --no-encode={part}"
            )
        };
        if let Some(id) = given.schema_id {
            let schema = match known.schemas.entry(id) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(place) => {
                    let fetched = self.caller.schema(id, subjects()).map_err(|why| {
                        let why = escaped(&why);
                        format!(
                            "cannot encode the {part} with schema {id}: {why}; {}",
                            advice()
                        )
                    });
                    place.insert(fetched?)
                }
            };
            return Ok(Some((id, schema)));
        }
        let unnamed = |sign: &str| {
            let (sign, advice) = (escaped(sign), advice());
            Err(format!(
                "the {part} specifies no schema, but {sign} exists; {advice}"
            ))
        };
        let (record, header) = (&object.record, part.header());
        if record.headers.iter().any(|(name, _)| name == header) {
            return unnamed(&format!("the header {}", String::from_utf8_lossy(header)));
        }
        let bytes = part.pick(&record.key, &record.value).as_deref();
        let is_encoded = bytes.is_some_and(|it| Framed::find(part, it, []).is_some());
        if known.has_no_subject || is_encoded {
            return Ok(None);
        }
        match self.caller.first_existing(subjects()) {
            Ok(Some(subject)) => return unnamed(&format!("the subject {subject}")),
            Ok(None) => {}
            Err(why) => warn(&format!(
                "may have decoded {part}s, but they are written as they are, because their subject cannot be checked: {}",
                escaped(&why)
            )),
        }
        known.has_no_subject = true;
        Ok(None)
    }
}

/// Copies the name only if it is new.
fn entry<'a, T: Default>(map: &'a mut HashMap<String, T>, name: &str) -> &'a mut T {
    if !map.contains_key(name) {
        map.insert(name.into(), T::default());
    }
    map.get_mut(name).expect("it was just added")
}

impl Caller {
    /// In another registry or context, the same number means another schema. So a number counts only if
    /// one of the subjects has its schema.
    fn schema(&self, id: SchemaId, subjects: Vec<String>) -> Result<Schema, String> {
        let registry = self.registry.clone();
        self.wait_for(async move {
            let (definition, context) = registry.schema(id, &subjects[0]).await?;
            let mut is_meant = Ok(match id {
                SchemaId::Guid(_) => true,
                SchemaId::Number(id) => {
                    let holders = registry.subjects_of(id, &context).await?;
                    let is_holder = |it: &String| holders.contains(&in_context_of(&context, it));
                    subjects.iter().any(is_holder)
                }
            });
            // Not every registry lists the subjects, and a subject may be an alias.
            for subject in &subjects {
                if !matches!(is_meant, Ok(true)) {
                    let version = registry.find(subject, &definition, false).await;
                    is_meant = version.map(|it| it.is_some());
                }
            }
            if !is_meant? {
                let subjects = subjects.join(" or ");
                return Err(RegistryError::Unusable(format!(
                    "it is not a version of {subjects}, so the id may be from another registry"
                )));
            }
            registry.parse(&context, &definition).await
        })
    }

    fn first_existing(&self, subjects: Vec<String>) -> Result<Option<String>, String> {
        let registry = self.registry.clone();
        self.wait_for(async move {
            for subject in subjects {
                match registry.version(&subject, Version::Latest).await {
                    Ok(_) => return Ok(Some(subject)),
                    Err(error) if error.is_not_found() => {}
                    Err(RegistryError::NoRegistry { .. }) => break,
                    Err(error) => return Err(error),
                }
            }
            Ok(None)
        })
    }

    /// `Handle::block_on` would panic if the runtime stopped meanwhile.
    fn wait_for<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, RegistryError>> + Send + 'static,
    ) -> Result<T, String> {
        let (sender, receiver) = oneshot::channel();
        self.runtime
            .spawn(async move { _ = sender.send(call.await) });
        let result = receiver.blocking_recv().map_err(|_| "interrupted")?;
        result.map_err(|error| error.to_string())
    }
}
