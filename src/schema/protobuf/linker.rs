//! Adds the definitions of a file to [`Types`]. A file sees the files that were added before it, so
//! imports are never followed and cannot form a cycle.

use std::collections::HashSet;
use std::sync::Arc;

use super::reserved::Reserved;
use super::text::scanner::{Flaw, Parsed};
use super::tree::{
    Enum, Field, File, Label, MAX_FIELD_NUMBER, Message, Scalar, Value, Written, camel_case,
    numeric_default, setting,
};
use super::types::{Definition, EnumType, Id, Kind, MessageType, Node, ROOT, Slot, Types};
use crate::limits::{PROTOBUF_DEFINITIONS as DEFINITIONS, PROTOBUF_NAME_BYTES as NAME_BYTES};

pub struct Linked {
    /// The messages at the top level.
    pub messages: Vec<Id>,
    /// The first mistake that only a new schema is rejected for.
    pub flaw: Option<Flaw>,
}

pub fn add(types: &mut Types, file: &File) -> Parsed<Linked> {
    types.file += 1;
    let mut linker = Linker {
        types,
        file,
        flaw: None,
    };
    let mut package = ROOT;
    for part in file.package.iter().flat_map(|it| it.split('.')) {
        package = linker.node(package, part, 0)?;
    }
    linker.types.package = package;
    let messages = linker.declare(package, &file.body)?;
    linker.resolve(package, &file.body)?;
    for method in file.services.iter().flat_map(|it| &it.methods) {
        for (_, name) in &method.ends {
            linker.kind(package, name, method.at);
        }
    }
    Ok(Linked {
        messages,
        flaw: linker.flaw,
    })
}

struct Linker<'a> {
    types: &'a mut Types,
    file: &'a File,
    flaw: Option<Flaw>,
}

impl Linker<'_> {
    fn note(&mut self, at: usize, problem: String) {
        if self.flaw.as_ref().is_none_or(|it| at < it.at) {
            self.flaw = Some(Flaw { at, problem });
        }
    }

    fn edit(&mut self, id: Id) -> &mut Node {
        Arc::make_mut(&mut self.types.nodes[id])
    }

    fn node(&mut self, parent: Id, name: &str, at: usize) -> Parsed<Id> {
        if let Some(&id) = self.types.nodes[parent].children.get(name) {
            return Ok(id);
        }
        let dot = if parent == ROOT { "" } else { "." };
        let full_name = [self.types.name(parent), dot, name].concat();
        let id = self.types.nodes.len();
        let problem = if full_name.len() > NAME_BYTES {
            format!("the full name '{full_name:.60}...' is longer than {NAME_BYTES} bytes")
        } else if id > DEFINITIONS {
            format!("the schema and its references have more than {DEFINITIONS} definitions")
        } else {
            self.edit(parent).children.insert(name.into(), id);
            self.types.nodes.push(Arc::new(Node {
                full_name,
                parent,
                ..Node::default()
            }));
            return Ok(id);
        };
        Err(Flaw { at, problem })
    }

    /// Replaces a definition of an earlier file.
    fn define(&mut self, scope: Id, name: &str, at: usize, definition: Definition) -> Parsed<Id> {
        let id = self.node(scope, name, at)?;
        let (file, package) = (self.types.file, self.types.package);
        if self.types.nodes[id].file == file {
            self.note(
                at,
                format!("'{name}' is defined twice; rename one of the two"),
            );
        }
        let node = self.edit(id);
        (node.definition, node.file, node.package) = (definition, file, package);
        Ok(id)
    }

    /// Creates the names in a scope, and returns its messages.
    fn declare(&mut self, scope: Id, body: &Message) -> Parsed<Vec<Id>> {
        for it in &body.enums {
            self.check_constants(it);
            self.define(
                scope,
                &it.name,
                it.at,
                Definition::Enum(enum_type(it, self.file.is_proto3())),
            )?;
        }
        let mut messages = Vec::new();
        for it in body.messages.iter().chain(body.groups()) {
            let id = self.define(
                scope,
                &it.name,
                it.at,
                Definition::Message(MessageType::default()),
            )?;
            let nested = self.declare(id, it)?;
            self.edit(id).definition = Definition::Message(MessageType {
                nested,
                ..MessageType::default()
            });
            messages.push(id);
        }
        messages.truncate(body.messages.len());
        Ok(messages)
    }

    /// Resolves the fields in a scope. Inner messages come first, because maps need their entries.
    fn resolve(&mut self, scope: Id, body: &Message) -> Parsed<()> {
        for it in body.messages.iter().chain(body.groups()) {
            let id = self.types.child(scope, &it.name);
            self.resolve(id, it)?;
            let resolved = self.message_type(id, it);
            if let Definition::Message(declared) = &mut self.edit(id).definition {
                let nested = std::mem::take(&mut declared.nested);
                *declared = MessageType { nested, ..resolved };
            }
        }
        for extend in &body.extends {
            self.kind(scope, &extend.name, extend.at);
            for field in &extend.fields {
                let id = self.node(scope, &field.name, field.at)?;
                self.edit(id).extension = Some(self.slot(scope, field, None));
            }
        }
        Ok(())
    }

    fn message_type(&mut self, id: Id, message: &Message) -> MessageType {
        let mut it = MessageType::default();
        let (mut numbers, mut names) = (HashSet::new(), HashSet::new());
        let reserved = Reserved::new(&message.reserved);
        for (field, oneof) in message.members() {
            let (name, number) = (&field.name, field.number);
            self.check_label(field, oneof.is_some());
            if let Some(problem) = reserved.problem(name, number) {
                self.note(field.at, format!("the field '{name}' {problem}"));
            }
            if !names.insert(name) {
                self.note(
                    field.at,
                    format!("two fields are named '{name}'; rename one of them"),
                );
            }
            if !(1..=MAX_FIELD_NUMBER).contains(&number) || (19_000..20_000).contains(&number) {
                self.note(field.at, format!("the field '{name}' has the number {number}; use 1 to 18999 or 20000 to {MAX_FIELD_NUMBER}"));
            } else if !numbers.insert(number) {
                self.note(
                    field.at,
                    format!("the field '{name}' repeats the number {number}; use a free one"),
                );
            } else {
                it.slots.push(self.slot(id, field, oneof));
            }
        }
        it.slots.sort_by_key(|slot| slot.number);
        for (i, slot) in it.slots.iter().enumerate() {
            it.names.entry(slot.name.clone()).or_insert(i);
            it.names.insert(slot.json_name.clone(), i);
            it.required
                .extend((slot.label == Some(Label::Required)).then_some(i));
        }
        it.oneofs = message.oneofs.iter().map(|it| it.name.clone()).collect();
        if let [key, value] = &it.slots[..]
            && setting(&message.options, "map_entry") == Some("true")
            && matches!(key.kind, Kind::Scalar(_))
            && !value.is_repeated()
        {
            it.entry = Some([key.kind.clone(), value.kind.clone()]);
        }
        it
    }

    fn check_constants(&mut self, written: &Enum) {
        let reserved = Reserved::new(&written.reserved);
        for constant in &written.constants {
            let name = &constant.name;
            if let Some(problem) = reserved.problem(name, constant.number) {
                self.note(constant.at, format!("the constant '{name}' {problem}"));
            }
        }
    }

    /// Notes a string that readers cannot get as protoc reads it.
    fn default(&mut self, field: &Field, kind: &Kind) -> Option<String> {
        let written = setting(&field.options, "default")?;
        let Kind::Scalar(scalar) = *kind else {
            return Some(written.into());
        };
        let mut defaults = field
            .options
            .iter()
            .filter(|it| !it.custom && it.name == "default");
        let has_escaped_bytes = defaults.any(|it| matches!(it.value, Value::Bytes(_)));
        let is_latin = !written.is_ascii() && written.chars().all(|c| c <= '\u{ff}');
        let problem = match scalar {
            Scalar::String if has_escaped_bytes => {
                "is not UTF-8; correct its escapes, or use the type bytes"
            }
            Scalar::Bytes if is_latin && !has_escaped_bytes => {
                "has characters beyond ASCII, which protoc and registries turn into different bytes; write the bytes as escapes, such as \\303\\251"
            }
            Scalar::String | Scalar::Bytes => return Some(written.into()),
            _ => return Some(numeric_default(written, scalar)),
        };
        let name = &field.name;
        self.note(
            field.at,
            format!("the default of the field '{name}' {problem}"),
        );
        Some(written.into())
    }

    fn check_label(&mut self, field: &Field, in_oneof: bool) {
        let bare = in_oneof || matches!(field.kind, Written::Map(..));
        let problem = match (field.label, self.file.is_proto3()) {
            (Some(_), _) if bare => "is a map or in a oneof; remove its label",
            (Some(Label::Required), true) => "is required, which proto3 does not allow",
            (None, false) if !bare => {
                "has no label; add 'optional', or start the file with syntax = \"proto3\";"
            }
            _ => return,
        };
        self.note(field.at, format!("the field '{}' {problem}", field.name));
    }

    fn slot(&mut self, scope: Id, field: &Field, oneof: Option<usize>) -> Slot {
        let kind = match &field.kind {
            Written::Group(body) => Kind::Group(self.types.child(scope, &body.name)),
            Written::Map(key, value) => {
                if matches!(
                    Scalar::from_name(key),
                    None | Some(Scalar::Bytes | Scalar::Float | Scalar::Double)
                ) {
                    self.note(
                        field.at,
                        format!(
                            "'{key}' cannot be the key of a map; use an integer, bool or string"
                        ),
                    );
                }
                Kind::Map(Box::new(
                    [key, value].map(|it| self.kind(scope, it, field.at)),
                ))
            }
            Written::Name(name) => match self.kind(scope, name, field.at) {
                Kind::Message(id) => self
                    .types
                    .entry(id)
                    .map_or(Kind::Message(id), |it| Kind::Map(Box::new(it.clone()))),
                other => other,
            },
        };
        let proto3 = self.file.is_proto3();
        let default = self.default(field, &kind).filter(|_| !proto3);
        let option = |name| setting(&field.options, name);
        Slot {
            name: field.name.clone(),
            json_name: option("json_name")
                .map_or_else(|| camel_case(&field.name, false), String::from),
            number: field.number as u32,
            label: field.label,
            kind,
            oneof,
            packed: option("packed").map_or(proto3, |it| it == "true"),
            proto3,
            default,
        }
    }

    fn kind(&mut self, scope: Id, name: &str, at: usize) -> Kind {
        let kind = self.types.kind(scope, name);
        if let Kind::Unknown(_) = kind {
            self.note(at, format!("Could not resolve type: {name}; define it, or import its file and add a reference with the path of the import as its name"));
        }
        kind
    }
}

fn enum_type(written: &Enum, proto3: bool) -> EnumType {
    let first = written.constants.first().filter(|_| !proto3);
    let default = first.map_or(0, |it| it.number);
    let mut it = EnumType {
        default,
        ..EnumType::default()
    };
    for constant in &written.constants {
        it.names
            .entry(constant.number)
            .or_insert_with(|| constant.name.clone());
        it.numbers.insert(constant.name.clone(), constant.number);
    }
    it
}
