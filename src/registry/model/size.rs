//! Estimates the memory that the parts of the registry take. Pure.

use std::io;

use serde::Serialize;

use super::content::Definition;

/// The entries of a version or a scope in the indexes.
const ENTRY_BYTES: usize = 512;

pub fn entry_bytes(name: &str) -> usize {
    ENTRY_BYTES + name.len()
}

pub fn content_bytes(definition: &Definition) -> usize {
    let contract = (&definition.metadata, &definition.rules);
    definition.text.len() + json_bytes(&definition.references) + json_bytes(&contract)
}

pub fn json_bytes(value: &impl Serialize) -> usize {
    struct Counter(usize);

    impl io::Write for Counter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut counter = Counter(0);
    serde_json::to_writer(&mut counter, value).expect("all keys are strings");
    counter.0
}
