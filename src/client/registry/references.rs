//! Fetches all that a schema refers to, and parses it.

use std::collections::HashSet;

use super::error::RegistryError;
use super::failover::Registry;
use super::stored::{Definition, Pending, Version, in_context_of};
use klamm_schema::limits::{REFERENCED_BYTES, REFERENCES};
use klamm_schema::{Import, Schema};

/// A schema whose references are being fetched.
struct Open {
    name: String,
    subject: String,
    definition: Definition,
    /// The index of the next reference.
    next: usize,
}

impl Registry {
    /// Parses a schema of `subject` with its direct and indirect references.
    pub async fn parse(&self, subject: &str, schema: &Definition) -> Result<Schema, RegistryError> {
        self.parse_with(subject, schema, &[]).await
    }

    /// The same for a schema that refers to files which are not registered yet.
    pub async fn parse_with(
        &self,
        subject: &str,
        schema: &Definition,
        pending: &[Pending],
    ) -> Result<Schema, RegistryError> {
        let fetched = self.referenced(subject, schema, pending).await?;
        let imports = fetched.iter().map(|it| Import {
            name: &it.name,
            text: &it.definition.text,
        });
        let imports: Vec<_> = imports.collect();
        let parsed = Schema::parse(schema.format, &schema.text, &imports);
        parsed.map_err(|invalid| RegistryError::Unusable(invalid.0))
    }

    /// Each schema comes after those that it refers to. A name is fetched once, so circles end.
    async fn referenced(
        &self,
        subject: &str,
        schema: &Definition,
        pending: &[Pending],
    ) -> Result<Vec<Open>, RegistryError> {
        let mut path = vec![Open {
            name: String::new(),
            subject: subject.to_owned(),
            definition: schema.clone(),
            next: 0,
        }];
        let (mut names, mut bytes, mut complete) = (HashSet::new(), 0, Vec::new());
        while let Some(parent) = path.last_mut() {
            let Some(reference) = parent.definition.references.get(parent.next).cloned() else {
                complete.extend(path.pop());
                continue;
            };
            parent.next += 1;
            if !names.insert(reference.name.clone()) {
                continue;
            }
            let subject = in_context_of(&parent.subject, &reference.subject);
            let version = Version::Number(reference.version);
            let is_meant =
                |it: &&Pending| reference.version == Pending::VERSION && it.subject == subject;
            let definition = match pending.iter().find(is_meant) {
                Some(import) => import.definition.clone(),
                None => self.version(&subject, version).await?.definition,
            };
            bytes += definition.text.len();
            if names.len() > REFERENCES || bytes > REFERENCED_BYTES {
                return Err(RegistryError::Unusable(format!(
                    "it has more than {REFERENCES} references, or {REFERENCED_BYTES} bytes in them"
                )));
            }
            path.push(Open {
                name: reference.name,
                subject,
                definition,
                next: 0,
            });
        }
        // The schema itself.
        complete.pop();
        Ok(complete)
    }
}
