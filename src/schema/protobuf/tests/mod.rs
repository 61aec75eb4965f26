//! Tests of Protobuf. protox and prost-reflect serve as an independent compiler and codec.

mod compatibility;
mod hostile;
mod meaning;
mod random;
mod records;
mod texts;

use prost_reflect::DescriptorPool;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::Schema;

fn parsed(text: &str) -> Schema {
    let schema = Schema::parse(text, &[]).unwrap_or_else(|it| panic!("{it} in\n{text}"));
    assert_eq!(schema.validate(), Ok(()), "{text}");
    schema
}

fn proto3(body: &str) -> Schema {
    parsed(&format!("syntax = \"proto3\"; {body}"))
}

/// Why a text is rejected as a new schema.
fn rejection(text: &str) -> String {
    let result = Schema::parse(text, &[]).and_then(|it| it.validate());
    result.expect_err(text).0
}

fn serialized(schema: &Schema) -> String {
    schema.formatted("serialized").unwrap()
}

fn encoded(schema: &Schema, message: Option<&str>, json: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    schema.encode(json, message, &mut out).map_err(|it| it.0)?;
    Ok(out)
}

fn decoded(schema: &Schema, payload: &[u8]) -> Result<String, String> {
    let mut out = Vec::new();
    schema.decode(payload, &mut out).map_err(|it| it.0)?;
    Ok(String::from_utf8(out).unwrap())
}

fn compiled(text: &str) -> DescriptorPool {
    struct Source(String);
    impl FileResolver for Source {
        fn open_file(&self, name: &str) -> Result<File, protox::Error> {
            match name {
                "default" => File::from_source(name, &self.0),
                _ => GoogleFileResolver::new().open_file(name),
            }
        }
    }
    let mut compiler = protox::Compiler::with_file_resolver(Source(text.into()));
    compiler
        .open_file("default")
        .unwrap_or_else(|it| panic!("{it} in\n{text}"));
    compiler.descriptor_pool()
}
