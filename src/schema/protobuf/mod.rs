//! Protobuf. A text or a descriptor becomes a [`tree`], from which the canonical text is printed. The
//! [`linker`] resolves its names into [`types`], which serve compatibility checks and records.

mod builtin;
mod compatibility;
mod descriptor;
mod linker;
mod outline;
mod record;
mod reserved;
mod text;
mod tree;
mod types;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use prost::Message as _;

use crate::description::{Conflict, Import, Invalid, Mismatch};
use crate::limits::SCHEMA_BYTES;
use builtin::BUILTIN;
use record::indexes;
use text::printer::{Style, print, print_as_confluent};
use tree::{File, ImportKind};
use types::{Id, Types};

pub struct Schema {
    file: Box<File>,
    references: Vec<String>,
    types: Types,
    /// The messages at the top level of the file.
    declared: Vec<Id>,
    /// The messages that the first index of a record counts. A file that consists of one public
    /// import stands for the imported file.
    top: Vec<Id>,
    flaw: Option<Invalid>,
}

impl Schema {
    pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, Invalid> {
        let mut types = BUILTIN.types.clone();
        let mut imported = Vec::new();
        for import in imports {
            let named = |it| Invalid(format!("in the reference '{}': {it}", import.name));
            let (_, messages, _) = load(import.text, &mut types).map_err(named)?;
            imported.push((import.name, messages));
        }
        let (file, declared, flaw) = load(text, &mut types).map_err(Invalid)?;
        let top = match forwarded(&file) {
            None => declared.clone(),
            Some(path) => match imported.into_iter().rfind(|it| it.0 == path) {
                Some((_, messages)) => messages,
                None => BUILTIN.messages_of(path),
            },
        };
        Ok(Self {
            file: Box::new(file),
            references: imports.iter().map(|it| it.name.into()).collect(),
            types,
            declared,
            top,
            flaw: flaw.map(Invalid),
        })
    }

    pub fn validate(&self) -> Result<(), Invalid> {
        if let Some(flaw) = &self.flaw {
            return Err(flaw.clone());
        }
        // The registry stores one of these texts, and must be able to read it again.
        for style in [Style::Canonical, Style::Normalized] {
            let stored = print(&self.file, &self.types, style);
            if stored.len() > SCHEMA_BYTES {
                return Err(Invalid(format!(
                    "the formatted schema has more than {SCHEMA_BYTES} bytes; move messages into references of their own"
                )));
            }
            let unreadable = |it: text::scanner::Flaw| {
                Invalid(format!("in the formatted schema, {}", it.problem))
            };
            text::parser::parse(&stored).map_err(unreadable)?;
        }
        Ok(())
    }

    pub fn canonical(&self) -> String {
        print(&self.file, &self.types, Style::Canonical)
    }

    pub fn normalized(&self) -> String {
        print(&self.file, &self.types, Style::Normalized)
    }

    pub fn confluent_text(&self, normalize: bool) -> String {
        let style = if normalize {
            Style::Normalized
        } else {
            Style::Canonical
        };
        print_as_confluent(&self.file, &self.types, style)
    }

    pub fn outline(&self) -> String {
        outline::outline(&self.file, &self.types, &self.top)
    }

    pub fn is_bare(&self) -> bool {
        outline::is_bare(&self.file)
    }

    pub fn field_names(&self) -> Vec<String> {
        let slots = self
            .top
            .iter()
            .flat_map(|&id| &self.types.message(id).slots);
        slots
            .flat_map(|slot| [slot.name.clone(), slot.number.to_string()])
            .collect()
    }

    pub fn formatted(&self, style: &str) -> Option<String> {
        if style.eq_ignore_ascii_case("serialized") {
            let bytes = descriptor::serialize(
                "default",
                &self.file,
                &self.references,
                &self.types,
                &BUILTIN.pool,
            );
            return Some(BASE64_STANDARD.encode(bytes));
        }
        let plain = style.eq_ignore_ascii_case("ignore_extensions");
        plain.then(|| print(&self.file, &self.types, Style::WithoutExtensions))
    }

    /// A file without messages is named after its first enum.
    pub fn record_names(&self) -> Vec<String> {
        let types = &self.types;
        let mut ids = indexes::all(types, &self.top);
        if ids.is_empty() {
            ids.extend(
                self.file
                    .body
                    .enums
                    .first()
                    .map(|it| types.child(types.package, &it.name)),
            );
        }
        ids.into_iter().map(|id| types.name(id).into()).collect()
    }

    pub fn conflicts(&self, writer: &Self) -> Vec<Conflict> {
        compatibility::conflicts(&self.types, &writer.types, &writer.declared)
    }

    pub fn encode(
        &self,
        json: &str,
        message: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let id = match message {
            Some(name) => indexes::named(&self.types, &self.top, name)?,
            None => indexes::at(&self.top, 0)?,
        };
        indexes::write(&self.types, &self.top, id, out);
        record::encode::encode(&self.types, id, json, out)
    }

    pub fn decode(&self, mut payload: &[u8], out: &mut Vec<u8>) -> Result<(), Mismatch> {
        let id = indexes::read(&self.types, &self.top, &mut payload)?;
        record::decode::decode(&self.types, id, payload, out)
    }

    pub fn message_of(&self, mut payload: &[u8]) -> Option<&str> {
        let id = indexes::read(&self.types, &self.top, &mut payload).ok()?;
        Some(self.types.name(id))
    }

    pub fn example(&self) -> String {
        let first = self.top.first();
        first.map_or("{}".into(), |&id| record::example::example(&self.types, id))
    }
}

/// The paths of the imports of a `.proto` file that need a reference, in the order of the text. Empty if
/// the text cannot be parsed.
pub fn imports(given: &str) -> Vec<String> {
    let file = source(given)
        .ok()
        .and_then(|it| text::parser::parse(&it).ok());
    let paths = file.unwrap_or_default().imports.into_iter().map(|it| it.1);
    paths.filter(|path| !tree::is_built_in(path)).collect()
}

/// Adds a file to `types`. Returns it with its messages, and with the first mistake that only a new
/// schema is rejected for.
fn load(given: &str, types: &mut Types) -> Result<(File, Vec<Id>, Option<String>), String> {
    let source = source(given)?;
    let describe = |flaw: text::scanner::Flaw| match source {
        Cow::Borrowed(text) => flaw.located(text),
        Cow::Owned(_) => format!("in the descriptor: {}", flaw.problem),
    };
    let file = text::parser::parse(&source).map_err(describe)?;
    let linked = linker::add(types, &file).map_err(describe)?;
    Ok((file, linked.messages, linked.flaw.map(describe)))
}

/// Whether a valid schema is a descriptor, and not the text of a file.
pub fn is_descriptor(given: &str) -> bool {
    descriptor_bytes(given).is_some()
}

/// No declaration is valid base64, because each has a semicolon or a brace.
fn descriptor_bytes(given: &str) -> Option<Vec<u8>> {
    let decoded = BASE64_STANDARD_NO_PAD.decode(given.trim().trim_end_matches('='));
    decoded.ok().filter(|bytes| !bytes.is_empty())
}

/// The text of a file.
fn source(given: &str) -> Result<Cow<'_, str>, String> {
    let Some(bytes) = descriptor_bytes(given) else {
        return Ok(given.into());
    };
    let mut file = descriptor::empty_file(&BUILTIN.pool);
    if file.merge(&bytes[..]).is_err() || file.fields().next().is_none() {
        return Err(
            "the schema is neither the text of a .proto file nor a FileDescriptorProto in base64"
                .into(),
        );
    }
    let text = descriptor::to_text(&file).map_err(|it| format!("in the descriptor: {it}"))?;
    Ok(text.into())
}

/// The path of the public import, if the file has nothing else.
fn forwarded(file: &File) -> Option<&str> {
    let body = &file.body;
    let others = body.messages.len() + body.enums.len() + body.extends.len() + file.services.len();
    match &file.imports[..] {
        [(ImportKind::Public, path)] if others == 0 => Some(path),
        _ => None,
    }
}
