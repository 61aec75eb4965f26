//! Turns a descriptor into `.proto` text for the parser. As in Confluent's registry, maps and groups
//! appear as nested messages, and custom options other than Confluent's are dropped.

use prost_reflect::{DynamicMessage, Kind, ReflectMessage, Value};

use crate::protobuf::text::scanner::is_word;
use crate::protobuf::text::strings::quote;
use crate::protobuf::tree::{Label, Scalar};

/// The standard options that Confluent's registry keeps, in its order.
const FILE_OPTIONS: &str = "java_package java_outer_classname java_multiple_files \
    java_generate_equals_and_hash java_string_check_utf8 optimize_for go_package cc_generic_services \
    java_generic_services py_generic_services deprecated cc_enable_arenas objc_class_prefix \
    csharp_namespace swift_prefix php_class_prefix php_namespace php_metadata_namespace ruby_package";
const OTHER_OPTIONS: &str = "no_standard_descriptor_accessor allow_alias ctype packed jstype \
    deprecated map_entry idempotency_level debug_redact retention targets edition_defaults \
    declaration features feature_support verification";

pub fn to_text(file: &DynamicMessage) -> Result<String, String> {
    let proto3 = text(file, "syntax") == Some("proto3");
    let mut writer = Writer {
        out: String::new(),
        proto3,
        problem: None,
    };
    writer.file(file);
    writer.problem.map_or(Ok(writer.out), Err)
}

fn get<'a>(message: &'a DynamicMessage, name: &str) -> Option<&'a Value> {
    let found = message.fields().find(|(field, _)| field.name() == name);
    found.map(|it| it.1)
}

fn text<'a>(message: &'a DynamicMessage, name: &str) -> Option<&'a str> {
    get(message, name)?.as_str()
}

fn number(message: &DynamicMessage, name: &str) -> Option<i32> {
    get(message, name).and_then(|it| it.as_i32().or(it.as_enum_number()))
}

fn flag(message: &DynamicMessage, name: &str) -> bool {
    get(message, name).and_then(Value::as_bool) == Some(true)
}

fn list<'a>(message: &'a DynamicMessage, name: &str) -> &'a [Value] {
    get(message, name)
        .and_then(Value::as_list)
        .unwrap_or_default()
}

fn parts<'a>(message: &'a DynamicMessage, name: &str) -> Vec<&'a DynamicMessage> {
    list(message, name)
        .iter()
        .filter_map(Value::as_message)
        .collect()
}

fn quoted(text: &str) -> String {
    let mut out = String::new();
    quote(text, &mut out);
    out
}

struct Writer {
    out: String,
    proto3: bool,
    problem: Option<String>,
}

impl Writer {
    fn put(&mut self, parts: &[&str]) {
        self.out.extend(parts.iter().copied());
    }

    /// A name must stay one token of the text.
    fn word<'a>(&mut self, message: &'a DynamicMessage, name: &str) -> &'a str {
        let word = text(message, name).unwrap_or_default();
        if word.is_empty() || !word.chars().all(is_word) {
            self.problem
                .get_or_insert_with(|| format!("'{word:.60}' is not a valid {name}"));
        }
        word
    }

    fn open(&mut self, keyword: &str, message: &DynamicMessage) {
        let name = self.word(message, "name");
        self.put(&[keyword, name, " {\n"]);
        self.statements(options(message, OTHER_OPTIONS));
    }

    fn statements(&mut self, options: Vec<String>) {
        options
            .iter()
            .for_each(|it| self.put(&["option ", it, ";\n"]));
    }

    fn end_with(&mut self, options: Vec<String>) {
        self.put(&[" [", &options.join(", "), "];\n"]);
    }

    fn file(&mut self, file: &DynamicMessage) {
        match text(file, "syntax") {
            None | Some("") => {}
            Some("editions") => self.put(&["edition;\n"]),
            Some(syntax) => self.put(&["syntax = ", &quoted(syntax), ";\n"]),
        }
        if text(file, "package").is_some_and(|it| !it.is_empty()) {
            let package = self.word(file, "package");
            self.put(&["package ", package, ";\n"]);
        }
        let paths = list(file, "dependency");
        let mut keywords = vec!["import "; paths.len()];
        for (name, keyword) in [
            ("weak_dependency", "import weak "),
            ("public_dependency", "import public "),
        ] {
            for index in list(file, name).iter().filter_map(Value::as_i32) {
                if let Some(it) = keywords.get_mut(index as usize) {
                    *it = keyword;
                }
            }
        }
        for (keyword, path) in keywords.into_iter().zip(paths) {
            self.put(&[keyword, &quoted(path.as_str().unwrap_or_default()), ";\n"]);
        }
        self.statements(options(file, FILE_OPTIONS));
        self.definitions(file, "message_type");
        parts(file, "service")
            .into_iter()
            .for_each(|it| self.service(it));
    }

    fn definitions(&mut self, parent: &DynamicMessage, messages: &str) {
        parts(parent, messages)
            .into_iter()
            .for_each(|it| self.message(it));
        parts(parent, "enum_type")
            .into_iter()
            .for_each(|it| self.enumeration(it));
        let mut first = std::collections::HashMap::new();
        let mut fields = Vec::new();
        for (i, field) in parts(parent, "extension").into_iter().enumerate() {
            let extended = self.word(field, "extendee");
            fields.push((*first.entry(extended).or_insert(i), extended, field));
        }
        fields.sort_by_key(|it| it.0);
        for block in fields.chunk_by(|a, b| a.0 == b.0) {
            self.put(&["extend ", block[0].1, " {\n"]);
            block.iter().for_each(|it| self.field(it.2, true));
            self.put(&["}\n"]);
        }
    }

    fn message(&mut self, message: &DynamicMessage) {
        self.open("message ", message);
        let declared = parts(message, "oneof_decl").into_iter();
        let mut oneofs: Vec<_> = declared.map(|it| (it, Vec::new())).collect();
        for field in parts(message, "field") {
            match number(field, "oneof_index").filter(|_| !flag(field, "proto3_optional")) {
                None => self.field(field, true),
                Some(index) => match oneofs.get_mut(index as usize) {
                    Some(oneof) => oneof.1.push(field),
                    None => self.problem = Some(format!("a field is in the missing oneof {index}")),
                },
            }
        }
        for (oneof, fields) in oneofs.into_iter().filter(|it| !it.1.is_empty()) {
            self.open("oneof ", oneof);
            fields.into_iter().for_each(|it| self.field(it, false));
            self.put(&["}\n"]);
        }
        self.reserved(message, 1);
        for range in parts(message, "extension_range") {
            self.put(&["extensions ", &bounds(range, 1)]);
            self.end_with(options(range, OTHER_OPTIONS));
        }
        self.definitions(message, "nested_type");
        self.put(&["}\n"]);
    }

    fn field(&mut self, field: &DynamicMessage, labelled: bool) {
        let label = Label::ALL
            .into_iter()
            .find(|&it| Some(it as i32) == number(field, "label"));
        let label = label.unwrap_or(Label::Optional);
        if labelled && (!self.proto3 || label == Label::Repeated || flag(field, "proto3_optional"))
        {
            self.put(&[label.name(), " "]);
        }
        let scalar = Scalar::ALL
            .iter()
            .find(|it| Some(it.0 as i32) == number(field, "type"));
        let kind = scalar.map_or_else(|| self.word(field, "type_name"), |it| it.1);
        let name = self.word(field, "name");
        self.put(&[
            kind,
            " ",
            name,
            " = ",
            &number(field, "number").unwrap_or(0).to_string(),
        ]);
        let mut options = options(field, OTHER_OPTIONS);
        if let Some(default) = text(field, "default_value").filter(|_| !self.proto3) {
            let default = match kind {
                "string" => quoted(default),
                "bytes" => quoted_bytes(default),
                _ => self.word(field, "default_value").into(),
            };
            options.push(format!("default = {default}"));
        }
        options.extend(text(field, "json_name").map(|it| format!("json_name = {}", quoted(it))));
        self.end_with(options);
    }

    fn reserved(&mut self, parent: &DynamicMessage, past_end: i32) {
        for range in parts(parent, "reserved_range") {
            self.put(&["reserved ", &bounds(range, past_end), ";\n"]);
        }
        for name in list(parent, "reserved_name")
            .iter()
            .filter_map(Value::as_str)
        {
            self.put(&["reserved ", &quoted(name), ";\n"]);
        }
    }

    fn enumeration(&mut self, it: &DynamicMessage) {
        self.open("enum ", it);
        self.reserved(it, 0);
        for constant in parts(it, "value") {
            let name = self.word(constant, "name");
            self.put(&[
                name,
                " = ",
                &number(constant, "number").unwrap_or(0).to_string(),
            ]);
            self.end_with(options(constant, OTHER_OPTIONS));
        }
        self.put(&["}\n"]);
    }

    fn service(&mut self, service: &DynamicMessage) {
        self.open("service ", service);
        for method in parts(service, "method") {
            let [name, input, output] =
                ["name", "input_type", "output_type"].map(|it| self.word(method, it));
            let stream = |name| if flag(method, name) { "stream " } else { "" };
            self.put(&["rpc ", name, " (", stream("client_streaming"), input, ")"]);
            self.put(&[" returns (", stream("server_streaming"), output, ") {\n"]);
            self.statements(options(method, OTHER_OPTIONS));
            self.put(&["}\n"]);
        }
        self.put(&["}\n"]);
    }
}

/// The default of a `bytes` field is escaped already. Text that could end the string is escaped again.
fn quoted_bytes(escaped: &str) -> String {
    let bare = escaped.replace("\\\\", "").replace("\\\"", "");
    if bare.contains('"') || bare.ends_with('\\') {
        return quoted(escaped);
    }
    format!("\"{escaped}\"")
}

fn bounds(range: &DynamicMessage, past_end: i32) -> String {
    let first = number(range, "start").unwrap_or(0);
    match number(range, "end").unwrap_or(0).saturating_sub(past_end) {
        last if last == first => first.to_string(),
        last => format!("{first} to {last}"),
    }
}

/// The options of a declaration, each as `name = value`.
fn options(owner: &DynamicMessage, standard: &str) -> Vec<String> {
    let mut all = Vec::new();
    let Some(options) = get(owner, "options").and_then(Value::as_message) else {
        return all;
    };
    for name in standard.split(' ') {
        if let Some((field, value)) = options.fields().find(|it| it.0.name() == name) {
            let values = value.as_list().unwrap_or(std::slice::from_ref(value));
            all.extend(
                values
                    .iter()
                    .map(|it| format!("{name} = {}", literal(it, &field.kind()))),
            );
        }
    }
    for (extension, value) in options.extensions() {
        let value = literal(value, &extension.kind());
        if value != "{}" {
            all.push(format!("({}) = {value}", extension.full_name()));
        }
    }
    all
}

fn literal(value: &Value, kind: &Kind) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Bool(flag) => flag.to_string(),
        Value::I32(number) => number.to_string(),
        Value::EnumNumber(number) => {
            let constant = kind.as_enum().and_then(|it| it.get_value(*number));
            constant.map_or(number.to_string(), |it| it.name().into())
        }
        Value::List(items) => {
            let items: Vec<_> = items.iter().map(|it| literal(it, kind)).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Message(message) => {
            let entry = |(field, value): (prost_reflect::FieldDescriptor, _)| {
                format!("{}: {}", field.name(), literal(value, &field.kind()))
            };
            let mut entries: Vec<_> = message.fields().map(entry).collect();
            // Confluent's registry prints the value first for the parameters of a decimal.
            if message.descriptor().name() == "ParamsEntry"
                && matches!(text(message, "key"), Some("precision" | "scale"))
            {
                entries.reverse();
            }
            format!("{{{}}}", entries.join(", "))
        }
        // No option in the lists above has another type.
        _ => "0".into(),
    }
}
