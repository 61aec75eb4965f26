//! Prints a file as Confluent's registry does, including its irregular blank lines. Ids and GUIDs of
//! schemas depend on every byte. The text differs only where Confluent's would change what protoc reads.

use super::normal;
use super::strings::{quote, quote_with_octal};
use crate::limits::SCHEMA_BYTES;
use crate::protobuf::tree::{
    Block, Enum, Field, File, ImportKind, MAX_FIELD_NUMBER, Message, Range, Ranges, Service,
    Setting, Value, Written,
};
use crate::protobuf::types::{Id, Kind, Types};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Style {
    Canonical,
    Normalized,
    /// Without extensions and custom options, except Confluent's own.
    WithoutExtensions,
}

pub fn print(file: &File, types: &Types, style: Style) -> String {
    Printer::run(file, types, style, true)
}

/// Confluent's text, even if it means something else than the file.
pub fn print_as_confluent(file: &File, types: &Types, style: Style) -> String {
    Printer::run(file, types, style, false)
}

struct Printer<'a> {
    out: String,
    depth: usize,
    scope: Id,
    types: &'a Types,
    style: Style,
    /// Whether the text must keep the meaning of the file.
    is_exact: bool,
}

impl Printer<'_> {
    fn run(file: &File, types: &Types, style: Style, is_exact: bool) -> String {
        let mut printer = Printer {
            out: String::new(),
            depth: 0,
            scope: types.package,
            types,
            style,
            is_exact,
        };
        printer.file(file);
        printer.out
    }

    fn normalizes(&self) -> bool {
        self.style == Style::Normalized
    }

    /// Appends text, and indents it at the start of a line.
    fn put(&mut self, parts: &[&str]) {
        // Indentation can multiply the size by 100. A text above the limit is never stored.
        if self.out.ends_with('\n') && self.out.len() <= SCHEMA_BYTES {
            self.out.extend(std::iter::repeat_n("  ", self.depth));
        }
        self.out.extend(parts.iter().copied());
    }

    /// Starts a section. The first one in braces only ends the line of the opening brace.
    fn section(&mut self, present: bool) {
        if !present {
            return;
        }
        if self.out.ends_with('\n') {
            // A blank line has the indentation of the surrounding braces.
            let outer = self.depth.saturating_sub(1);
            self.out.extend(std::iter::repeat_n("  ", outer));
        }
        self.out.push('\n');
    }

    fn open(&mut self, parts: &[&str]) {
        self.put(parts);
        self.depth += 1;
    }

    fn close(&mut self, text: &str) {
        self.depth -= 1;
        self.put(&[text]);
    }

    fn file(&mut self, file: &File) {
        if let Some(syntax) = &file.syntax
            && (file.is_proto3() || !self.normalizes())
        {
            self.put(&["syntax = \"", syntax, "\";\n"]);
        }
        if let Some(package) = &file.package {
            self.put(&["package ", package, ";\n"]);
        }
        self.imports(&file.imports);
        self.option_section(&file.body.options);
        self.definitions(&file.body);
        self.extends(&file.body.extends);
        self.section(!file.services.is_empty());
        file.services.iter().for_each(|it| self.service(it));
    }

    /// Confluent's text leaves weak imports out. They become plain ones, which every client can read.
    fn imports(&mut self, imports: &[(ImportKind, String)]) {
        let kept = imports
            .iter()
            .filter(|(kind, _)| self.is_exact || *kind != ImportKind::Weak);
        let mut lines: Vec<_> = kept
            .map(|(kind, path)| (*kind == ImportKind::Public, path))
            .collect();
        if self.normalizes() {
            lines.sort();
            lines.dedup();
        } else {
            lines.sort_by_key(|(is_public, _)| *is_public);
        }
        self.section(!lines.is_empty());
        for (is_public, path) in lines {
            self.put(&[if is_public {
                "import public "
            } else {
                "import "
            }]);
            quote(path, &mut self.out);
            self.put(&[";\n"]);
        }
    }

    /// Messages keep their order in every style, because records name them by position.
    fn definitions(&mut self, parent: &Message) {
        let hidden = |it: &Message| {
            self.normalizes()
                && self
                    .types
                    .entry(self.types.child(self.scope, &it.name))
                    .is_some()
        };
        let messages: Vec<_> = parent.messages.iter().filter(|it| !hidden(it)).collect();
        self.section(!messages.is_empty() || !parent.enums.is_empty());
        for message in messages {
            self.put(&["message ", &message.name]);
            self.message(message);
        }
        parent.enums.iter().for_each(|it| self.enumeration(it));
    }

    fn message(&mut self, message: &Message) {
        let outer = self.scope;
        self.scope = self.types.child(outer, &message.name);
        self.open(&[" {"]);
        self.ranges("reserved ", &message.reserved, MAX_FIELD_NUMBER);
        self.option_section(&message.options);
        self.fields(&message.fields, false);
        self.section(!message.oneofs.is_empty());
        let mut oneofs: Vec<_> = message.oneofs.iter().collect();
        if self.normalizes() {
            oneofs.retain(|it| !it.fields.is_empty());
            oneofs.sort_by_cached_key(|it| it.fields.iter().map(|field| field.number).min());
        }
        for oneof in oneofs {
            self.open(&["oneof ", &oneof.name, " {"]);
            self.option_section(&oneof.options);
            self.fields(&oneof.fields, false);
            self.fields(&oneof.fields, true);
            self.close("}\n");
        }
        self.fields(&message.fields, true);
        if self.style != Style::WithoutExtensions {
            self.ranges("extensions ", &message.extension_ranges, MAX_FIELD_NUMBER);
        }
        self.extends(&message.extends);
        self.definitions(message);
        self.close("}\n");
        self.scope = outer;
    }

    fn extends(&mut self, extends: &[Block]) {
        if self.style == Style::WithoutExtensions {
            return;
        }
        self.section(!extends.is_empty());
        let mut blocks: Vec<(String, Vec<&Field>)> = Vec::new();
        let mut positions = std::collections::HashMap::new();
        for extend in extends {
            let name = self.type_name(&extend.name);
            let mut position = blocks.len();
            if self.normalizes() {
                if extend.fields.is_empty() {
                    continue;
                }
                position = *positions.entry(name.clone()).or_insert(position);
            }
            if position == blocks.len() {
                blocks.push((name, Vec::new()));
            }
            blocks[position].1.extend(&extend.fields);
        }
        for (name, fields) in blocks {
            self.open(&["extend ", &name, " {"]);
            self.field_section(fields);
            self.close("}\n");
        }
    }

    /// Prints either the groups or the other fields.
    fn fields(&mut self, fields: &[Field], groups: bool) {
        let wanted = |it: &&Field| matches!(it.kind, Written::Group(_)) == groups;
        self.field_section(fields.iter().filter(wanted).collect());
    }

    fn field_section(&mut self, mut fields: Vec<&Field>) {
        if self.normalizes() {
            fields.sort_by_key(|it| it.number);
        }
        self.section(!fields.is_empty());
        fields.into_iter().for_each(|it| self.field(it));
    }

    fn field(&mut self, field: &Field) {
        let (kind, name) = match &field.kind {
            Written::Group(body) => ("group".into(), &body.name),
            Written::Map(key, value) => (
                format!("map<{key}, {}>", self.type_name(value)),
                &field.name,
            ),
            Written::Name(name) => (
                self.map_of_entry(name)
                    .unwrap_or_else(|| self.type_name(name)),
                &field.name,
            ),
        };
        if let Some(label) = field.label
            && !(self.normalizes() && kind.starts_with("map<"))
        {
            self.put(&[label.name(), " "]);
        }
        self.put(&[&kind, " ", name, " = ", &field.number.to_string()]);
        self.bracketed(&field.options);
        match &field.kind {
            Written::Group(body) => self.message(body),
            _ => self.put(&[";\n"]),
        }
    }

    /// A descriptor has a list of entries in place of a map. The normalized text has the map again.
    fn map_of_entry(&self, name: &str) -> Option<String> {
        let Kind::Message(id) = self.types.kind(self.scope, name) else {
            return None;
        };
        let [key, value] = self.types.entry(id).filter(|_| self.normalizes())?;
        Some(format!(
            "map<{}, {}>",
            self.types.qualified(key),
            self.types.qualified(value)
        ))
    }

    fn type_name(&self, written: &str) -> String {
        if self.normalizes() {
            return self.types.qualified(&self.types.kind(self.scope, written));
        }
        written.into()
    }

    /// Ranges that reach `max` end with that word.
    fn ranges(&mut self, keyword: &str, statements: &[Ranges], max: i32) {
        self.section(!statements.is_empty());
        let size = if self.normalizes() { 1 } else { usize::MAX };
        let mut lines = Vec::new();
        for statement in statements {
            lines.extend(
                statement
                    .items
                    .chunks(size)
                    .map(|it| (it, &statement.options)),
            );
        }
        if self.normalizes() {
            lines.sort_by_key(|(items, _)| match &items[0] {
                Range::Numbers(first, _) => (*first, ""),
                Range::Name(name) => (i32::MAX, name.as_str()),
            });
        }
        for (items, options) in lines {
            for (i, item) in items.iter().enumerate() {
                self.put(&[if i == 0 { keyword } else { ", " }]);
                self.range(item, max);
            }
            self.bracketed(options);
            self.put(&[";\n"]);
        }
    }

    fn range(&mut self, range: &Range, max: i32) {
        match *range {
            Range::Name(ref name) => quote(name, &mut self.out),
            Range::Numbers(first, last) => {
                self.put(&[&first.to_string()]);
                match last.filter(|&last| last != first || !self.normalizes()) {
                    Some(last) if last >= max => self.put(&[" to max"]),
                    Some(last) => self.put(&[" to ", &last.to_string()]),
                    None => {}
                }
            }
        }
    }

    fn enumeration(&mut self, it: &Enum) {
        self.open(&["enum ", &it.name, " {"]);
        let max = if self.is_exact {
            i32::MAX
        } else {
            MAX_FIELD_NUMBER
        };
        self.ranges("reserved ", &it.reserved, max);
        self.section(it.reserved.is_empty() && !(it.options.is_empty() && it.constants.is_empty()));
        self.statements(&self.shown(&it.options));
        let mut constants: Vec<_> = it.constants.iter().collect();
        if self.normalizes() {
            constants.sort_by_key(|it| (it.number, &it.name));
        }
        if self.normalizes() && self.is_exact {
            // The first constant is the default, and the first name of a number is the one in JSON.
            let linked = self
                .types
                .enumeration(self.types.child(self.scope, &it.name));
            constants.sort_by_key(|constant| {
                let is_alias = linked.names.get(&constant.number) != Some(&constant.name);
                (constant.number != linked.default, constant.number, is_alias)
            });
        }
        for constant in constants {
            self.put(&[&constant.name, " = ", &constant.number.to_string()]);
            self.bracketed(&constant.options);
            self.put(&[";\n"]);
        }
        self.close("}\n");
    }

    fn service(&mut self, service: &Service) {
        self.open(&["service ", &service.name, " {"]);
        self.option_section(&service.options);
        self.section(!service.methods.is_empty());
        for method in &service.methods {
            self.put(&["rpc ", &method.name]);
            for (before, (stream, name)) in [" (", " returns ("].into_iter().zip(&method.ends) {
                let stream = if *stream { "stream " } else { "" };
                self.put(&[before, stream, &self.type_name(name), ")"]);
            }
            let options = self.shown(&method.options);
            if !options.is_empty() {
                self.open(&[" {\n"]);
                self.statements(&options);
                self.close("}");
            }
            self.put(&[";\n"]);
        }
        self.close("}\n");
    }

    fn shown(&self, options: &[Setting]) -> Vec<Setting> {
        let kept = |it: &&Setting| !it.custom || it.name.starts_with("confluent.");
        match self.style {
            Style::Canonical => options.to_vec(),
            Style::Normalized => normal::options(options, self.types, self.scope, self.is_exact),
            Style::WithoutExtensions => options.iter().filter(kept).cloned().collect(),
        }
    }

    fn option_section(&mut self, options: &[Setting]) {
        let options = self.shown(options);
        self.section(!options.is_empty());
        self.statements(&options);
    }

    fn statements(&mut self, options: &[Setting]) {
        for option in options {
            self.put(&["option "]);
            self.option(option);
            self.put(&[";\n"]);
        }
    }

    fn bracketed(&mut self, options: &[Setting]) {
        match &self.shown(options)[..] {
            [] => {}
            [option] => {
                self.put(&[" ["]);
                self.option(option);
                self.put(&["]"]);
            }
            all => self.lines([" [\n", "]"], all.len(), &|p, i| p.option(&all[i])),
        }
    }

    fn option(&mut self, option: &Setting) {
        let (open, close) = if option.custom { ("(", ")") } else { ("", "") };
        self.put(&[open, &option.name, close]);
        option.path.iter().for_each(|it| self.put(&[".", it]));
        self.put(&[" = "]);
        match &option.value {
            Value::List(list) if list.len() == 1 => {
                self.put(&["["]);
                self.value(&list[0]);
                self.put(&["]"]);
            }
            other => self.value(other),
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Word(word) => self.put(&[word]),
            Value::Text(text) | Value::Bytes(text) => {
                self.put(&[]);
                let is_octal: fn(char) -> bool = match value {
                    _ if !self.is_exact => |_| false,
                    Value::Bytes(_) => |c| c == '\0' || !c.is_ascii(),
                    _ => |c| c == '\0',
                };
                quote_with_octal(text, is_octal, &mut self.out);
            }
            Value::List(list) => self.lines(["[\n", "]"], list.len(), &|p, i| p.value(&list[i])),
            Value::Map(entries) => self.lines(["{\n", "}"], entries.len(), &|p, i| {
                p.put(&[&entries[i].0, ": "]);
                p.value(&entries[i].1);
            }),
        }
    }

    /// Prints items in brackets, one in each line.
    fn lines(&mut self, [open, close]: [&str; 2], count: usize, item: &dyn Fn(&mut Self, usize)) {
        self.open(&[open]);
        for i in 0..count {
            item(self, i);
            self.put(&[if i + 1 < count { ",\n" } else { "\n" }]);
        }
        self.close(close);
    }
}
