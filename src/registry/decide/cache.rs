//! The schemas that were parsed last.

use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::model::content::Content;
use klamm_schema::{Import, Invalid, Schema};

/// The bytes of text in one generation. Parsed schemas are several times larger.
const GENERATION_BYTES: usize = 1 << 20;
/// Even a tiny schema needs some memory.
const LEAST_BYTES: usize = 1 << 10;

/// Everything that a parsed schema depends on, so that an entry is never outdated.
#[derive(Clone, PartialEq, Eq)]
pub struct Source {
    pub content: Arc<Content>,
    /// Each after those that it refers to.
    pub imports: Vec<(String, Arc<Content>)>,
}

impl Hash for Source {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.content.guid.hash(hasher);
    }
}

impl Source {
    pub fn parse(&self) -> Result<Schema, Invalid> {
        let imports = self.imports.iter().map(|(name, content)| Import {
            name,
            text: &content.definition.text,
        });
        let definition = &self.content.definition;
        Schema::parse(
            definition.format,
            &definition.text,
            &Vec::from_iter(imports),
        )
    }

    pub fn bytes(&self) -> usize {
        let contents = self.imports.iter().map(|it| &it.1).chain([&self.content]);
        LEAST_BYTES + contents.map(|it| it.definition.text.len()).sum::<usize>()
    }
}

#[derive(Default)]
pub struct Cache(Mutex<Generations>);

/// When the young generation is full, it replaces the old one.
#[derive(Default)]
struct Generations {
    young: HashMap<Source, Arc<Schema>>,
    young_bytes: usize,
    old: HashMap<Source, Arc<Schema>>,
}

impl Cache {
    pub fn get(&self, source: &Source) -> Option<Arc<Schema>> {
        let mut generations = self.0.lock();
        if let Some(schema) = generations.young.get(source) {
            return Some(schema.clone());
        }
        let (source, schema) = generations.old.remove_entry(source)?;
        drop(generations);
        self.insert(source, schema.clone());
        Some(schema)
    }

    pub fn insert(&self, source: Source, schema: Arc<Schema>) {
        let mut generations = self.0.lock();
        generations.young_bytes += source.bytes();
        generations.young.insert(source, schema);
        if generations.young_bytes > GENERATION_BYTES {
            let next = Generations {
                old: std::mem::take(&mut generations.young),
                ..Generations::default()
            };
            let _freed_after_the_lock = std::mem::replace(&mut *generations, next);
            drop(generations);
        }
    }
}
