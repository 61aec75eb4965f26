//! Turns a file into a descriptor. Types have full names, as clients expect them from protoc. Custom
//! options other than Confluent's are left out, as in its registry.

use std::collections::HashSet;

use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind as Reflected, ReflectMessage, Value as Dynamic,
};

use crate::protobuf::tree::{
    Enum, Field, File, ImportKind, Label, Message, Range, Ranges, Scalar, Service, Setting, Value,
    Written, bytes, camel_case, integer, is_built_in, numeric_default, setting,
};
use crate::protobuf::types::{Id, Kind, Types};

const TYPE_GROUP: i32 = 10;
const TYPE_MESSAGE: i32 = 11;
const TYPE_ENUM: i32 = 14;

pub fn empty_file(pool: &DescriptorPool) -> DynamicMessage {
    let kind = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    DynamicMessage::new(kind.expect("the pool has descriptor.proto"))
}

/// Imports that are not built in and not among `references` are left out. No client could load them.
pub fn serialize(
    name: &str,
    file: &File,
    references: &[String],
    types: &Types,
    pool: &DescriptorPool,
) -> Vec<u8> {
    let mut root = empty_file(pool);
    let out = &mut root;
    set_text(out, "name", name);
    file.package
        .iter()
        .for_each(|it| set_text(out, "package", it));
    file.syntax
        .iter()
        .for_each(|it| set_text(out, "syntax", it));
    let references: HashSet<_> = references.iter().collect();
    let mut listed = HashSet::new();
    let mut imports: Vec<_> = file.imports.iter().collect();
    imports.sort_by_key(|(kind, _)| *kind);
    for (kind, path) in imports {
        if (is_built_in(path) || references.contains(path)) && listed.insert(path) {
            push(out, "dependency", Dynamic::String(path.clone()));
            if *kind == ImportKind::Public {
                let position = listed.len() as i32 - 1;
                push(out, "public_dependency", Dynamic::I32(position));
            }
        }
    }
    let writer = Writer {
        types,
        proto3: file.is_proto3(),
    };
    writer.definitions(out, "message_type", types.package, &file.body);
    file.services.iter().for_each(|it| writer.service(out, it));
    root.encode_to_vec()
}

fn set_text(out: &mut DynamicMessage, name: &str, text: &str) {
    out.set_field_by_name(name, Dynamic::String(text.into()));
}

fn push<'a>(out: &'a mut DynamicMessage, name: &str, value: Dynamic) -> &'a mut Dynamic {
    let list = out
        .get_field_by_name_mut(name)
        .and_then(Dynamic::as_list_mut);
    let list = list.expect("descriptor.proto has this list");
    list.push(value);
    list.last_mut().expect("it was just added")
}

/// Appends an empty message to a list.
fn append<'a>(out: &'a mut DynamicMessage, list: &str) -> &'a mut DynamicMessage {
    let field = out.descriptor().get_field_by_name(list);
    let empty = Dynamic::default_value(&field.expect("descriptor.proto has this list").kind());
    push(out, list, empty)
        .as_message_mut()
        .expect("the list has messages")
}

fn declare<'a>(
    out: &'a mut DynamicMessage,
    list: &str,
    name: &str,
    options: &[Setting],
) -> &'a mut DynamicMessage {
    let it = append(out, list);
    set_text(it, "name", name);
    set_options(it, options);
    it
}

struct Writer<'a> {
    types: &'a Types,
    proto3: bool,
}

impl Writer<'_> {
    /// Groups and map entries follow the declared messages, whose positions records depend on.
    fn definitions(&self, out: &mut DynamicMessage, list: &str, scope: Id, body: &Message) {
        set_options(out, &body.options);
        for message in body.messages.iter().chain(body.groups()) {
            let id = self.types.child(scope, &message.name);
            self.message(declare(out, list, &message.name, &[]), id, message);
        }
        body.enums
            .iter()
            .for_each(|it| enumeration(out, it, self.proto3));
        for extend in &body.extends {
            let extended = self.types.qualified(&self.types.kind(scope, &extend.name));
            for field in &extend.fields {
                set_text(
                    self.field(out, "extension", scope, field),
                    "extendee",
                    &extended,
                );
            }
        }
    }

    fn message(&self, out: &mut DynamicMessage, id: Id, message: &Message) {
        self.definitions(out, "nested_type", id, message);
        for oneof in &message.oneofs {
            declare(out, "oneof_decl", &oneof.name, &oneof.options);
        }
        let mut oneofs = message.oneofs.len();
        for (field, mut oneof) in message.members() {
            let optional = self.proto3 && field.label == Some(Label::Optional) && oneof.is_none();
            if optional {
                declare(out, "oneof_decl", &format!("_{}", field.name), &[]);
                oneof = Some(oneofs);
                oneofs += 1;
            }
            if let Written::Map(key, value) = &field.kind {
                self.entry(out, id, field, [key, value]);
            }
            let it = self.field(out, "field", id, field);
            if let Some(index) = oneof {
                it.set_field_by_name("oneof_index", Dynamic::I32(index as i32));
            }
        }
        ranges(out, "reserved_range", &message.reserved, 1);
        ranges(out, "extension_range", &message.extension_ranges, 1);
    }

    fn entry(&self, out: &mut DynamicMessage, scope: Id, field: &Field, kinds: [&str; 2]) {
        let marker = Setting {
            name: "map_entry".into(),
            custom: false,
            path: Vec::new(),
            value: Value::Word("true".into()),
        };
        let entry = declare(out, "nested_type", &entry_name(field), &[marker]);
        for (number, name, kind) in [(1, "key", kinds[0]), (2, "value", kinds[1])] {
            let it = declare(entry, "field", name, &[]);
            self.describe(it, number, Label::Optional, &self.types.kind(scope, kind));
        }
    }

    fn field<'a>(
        &self,
        out: &'a mut DynamicMessage,
        list: &str,
        scope: Id,
        field: &Field,
    ) -> &'a mut DynamicMessage {
        let it = declare(out, list, &field.name, &field.options);
        let label = field.label.unwrap_or(Label::Optional);
        let (label, kind) = match &field.kind {
            Written::Name(name) => (label, self.types.kind(scope, name)),
            Written::Group(body) => (label, Kind::Group(self.types.child(scope, &body.name))),
            Written::Map(..) => (Label::Repeated, Kind::Message(scope)),
        };
        self.describe(it, field.number, label, &kind);
        if let Written::Map(..) = field.kind {
            set_text(
                it,
                "type_name",
                &format!(".{}.{}", self.types.name(scope), entry_name(field)),
            );
        }
        if self.proto3 && field.label == Some(Label::Optional) {
            it.set_field_by_name("proto3_optional", Dynamic::Bool(true));
        }
        if let Some(name) = setting(&field.options, "json_name") {
            set_text(it, "json_name", name);
        }
        if let Some(default) = setting(&field.options, "default").filter(|_| !self.proto3) {
            set_text(it, "default_value", &default_value(default, &kind));
        }
        it
    }

    fn describe(&self, field: &mut DynamicMessage, number: i32, label: Label, kind: &Kind) {
        field.set_field_by_name("number", Dynamic::I32(number));
        field.set_field_by_name("label", Dynamic::EnumNumber(label as i32));
        let code = match kind {
            Kind::Scalar(scalar) => *scalar as i32,
            Kind::Enum(_) => TYPE_ENUM,
            Kind::Group(_) => TYPE_GROUP,
            _ => TYPE_MESSAGE,
        };
        field.set_field_by_name("type", Dynamic::EnumNumber(code));
        if !matches!(kind, Kind::Scalar(_)) {
            set_text(field, "type_name", &self.types.qualified(kind));
        }
    }

    fn service(&self, out: &mut DynamicMessage, service: &Service) {
        let out = declare(out, "service", &service.name, &service.options);
        for method in &service.methods {
            let it = declare(out, "method", &method.name, &method.options);
            let names = [
                ("input_type", "client_streaming"),
                ("output_type", "server_streaming"),
            ];
            for ((kind, streaming), (stream, name)) in names.into_iter().zip(&method.ends) {
                set_text(
                    it,
                    kind,
                    &self
                        .types
                        .qualified(&self.types.kind(self.types.package, name)),
                );
                if *stream {
                    it.set_field_by_name(streaming, Dynamic::Bool(true));
                }
            }
        }
    }
}

fn entry_name(field: &Field) -> String {
    camel_case(&field.name, true) + "Entry"
}

fn default_value(written: &str, kind: &Kind) -> String {
    match kind {
        Kind::Scalar(Scalar::String) => written.into(),
        Kind::Scalar(Scalar::Bytes) => {
            let escaped = |byte: u8| match byte {
                b' '..=b'~' if !b"\\\"'".contains(&byte) => char::from(byte).to_string(),
                _ => format!("\\{byte:03o}"),
            };
            bytes(written).into_iter().map(escaped).collect()
        }
        Kind::Scalar(scalar) => numeric_default(written, *scalar),
        _ => written.into(),
    }
}

fn enumeration(out: &mut DynamicMessage, it: &Enum, proto3: bool) {
    let out = declare(out, "enum_type", &it.name, &it.options);
    // Confluent's normalized text begins with the negative numbers, but proto3 must begin with zero.
    let mut constants: Vec<_> = it.constants.iter().collect();
    if proto3 && let Some(zero) = constants.iter().position(|it| it.number == 0) {
        constants[..=zero].rotate_right(1);
    }
    for constant in constants {
        let value = declare(out, "value", &constant.name, &constant.options);
        value.set_field_by_name("number", Dynamic::I32(constant.number));
    }
    ranges(out, "reserved_range", &it.reserved, 0);
}

fn ranges(out: &mut DynamicMessage, list: &str, statements: &[Ranges], past_end: i32) {
    for statement in statements {
        for item in &statement.items {
            match item {
                Range::Name(name) => _ = push(out, "reserved_name", Dynamic::String(name.clone())),
                Range::Numbers(first, last) => {
                    let range = append(out, list);
                    let end = last.unwrap_or(*first).saturating_add(past_end);
                    range.set_field_by_name("start", Dynamic::I32(*first));
                    range.set_field_by_name("end", Dynamic::I32(end));
                    set_options(range, &statement.options);
                }
            }
        }
    }
}

/// Skips options that are unknown or have a value of the wrong type.
fn set_options(owner: &mut DynamicMessage, options: &[Setting]) {
    for option in options {
        if matches!(
            &*option.name,
            "default" | "json_name" | "uninterpreted_option"
        ) {
            continue;
        }
        let target = owner
            .get_field_by_name_mut("options")
            .and_then(Dynamic::as_message_mut);
        let target = target.expect("declarations with options have this field");
        let (name, value) = (option.name.trim_start_matches('.'), option.nested_value());
        if !option.custom {
            assign_field(target, name, &value);
        } else if let Some(extension) = target.descriptor().get_extension_by_full_name(name) {
            assign(
                target.get_extension_mut(&extension),
                &extension.kind(),
                &value,
            );
        }
    }
}

fn assign_field(target: &mut DynamicMessage, name: &str, value: &Value) {
    let Some(field) = target.descriptor().get_field_by_name(name) else {
        return;
    };
    let existed = target.has_field(&field);
    if !assign(target.get_field_mut(&field), &field.kind(), value) && !existed {
        target.clear_field(&field);
    }
}

/// Merges a value into a field, and returns whether it has the right type.
fn assign(target: &mut Dynamic, kind: &Reflected, value: &Value) -> bool {
    match (target, value) {
        (target @ Dynamic::List(_), Value::List(items)) => {
            items.iter().for_each(|it| _ = assign(target, kind, it))
        }
        (Dynamic::List(list), _) => {
            let mut item = Dynamic::default_value(kind);
            if assign(&mut item, kind, value) {
                list.push(item);
            }
        }
        (Dynamic::Message(message), Value::Map(entries)) => entries
            .iter()
            .for_each(|(key, it)| assign_field(message, key, it)),
        (Dynamic::String(target), Value::Text(text)) => target.clone_from(text),
        (Dynamic::Bool(target), Value::Word(word) | Value::Text(word)) => *target = word == "true",
        (Dynamic::I32(target), Value::Word(word)) => {
            return integer(word)
                .and_then(|it| it.try_into().ok())
                .map(|it| *target = it)
                .is_some();
        }
        (Dynamic::EnumNumber(target), Value::Word(word)) => {
            let constant = kind.as_enum().and_then(|it| it.get_value_by_name(word));
            return constant.map(|it| *target = it.number()).is_some();
        }
        _ => return false,
    }
    true
}
