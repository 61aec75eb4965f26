//! The highest id that the schema registry has given in each context. The registry's topic has them, too,
//! but it can be deleted or lose records.

use std::sync::Arc;

use super::sorted_map::SortedMap;

/// Every node holds the metadata in memory, and users can create contexts.
const MAX_CONTEXTS: usize = 1000;
const MAX_NAME_BYTES: usize = 1024;
const DEFAULT_CONTEXT: &str = ".";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchemaIds(SortedMap<Arc<str>, i32>);

impl SchemaIds {
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i32)> {
        self.0.iter().map(|(context, id)| (context, *id))
    }

    /// 0 if none is stored.
    pub fn highest(&self, context: &str) -> i32 {
        self.0.get(context).copied().unwrap_or(0)
    }

    /// Whether this id is higher than the stored one, and there is room for it.
    pub fn lacks(&self, context: &str, id: i32) -> bool {
        let has_room = self.0.len() < MAX_CONTEXTS && context.len() <= MAX_NAME_BYTES;
        match self.0.get(context) {
            Some(stored) => id > *stored,
            None => id > 0 && (has_room || context == DEFAULT_CONTEXT),
        }
    }

    pub(super) fn raise(&mut self, context: &Arc<str>, id: i32) {
        let stored = self.0.get(context).copied().unwrap_or(id);
        self.0.insert(context.clone(), stored.max(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_only_rise_and_contexts_are_bounded() {
        let mut ids = SchemaIds::default();
        for number in 0..MAX_CONTEXTS {
            ids.raise(&format!(".{number}").into(), 5);
        }
        ids.raise(&".0".into(), 3);
        assert!(ids.lacks(".0", 6) && !ids.lacks(".0", 5));
        assert!(ids.lacks(DEFAULT_CONTEXT, 1) && !ids.lacks(".other", 1));
    }
}
