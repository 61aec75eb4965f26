//! Reads the declarations of a `.proto` file. Only the grammar is checked here, because other
//! registries have stored files that protoc rejects.

use super::options;
use super::scanner::{Flaw, Parsed, Scanner};
use crate::limits::{PROTOBUF_PACKAGE_PARTS, PROTOBUF_RANGES_WITH_OPTIONS};
use crate::protobuf::tree::{
    Block, Constant, Enum, Field, File, ImportKind, Label, MAX_FIELD_NUMBER, Message, Method,
    Range, Ranges, Service, Setting, Value, Written,
};

pub fn parse(text: &str) -> Parsed<File> {
    let s = &mut Scanner::new(text);
    let mut file = File::default();
    while s.peek().is_some() {
        if s.eat(';') || declaration(s, &mut file.body)? {
            continue;
        }
        if s.eat_word("service") {
            file.services.push(service(s)?);
        } else {
            header(s, &mut file)?;
            s.require(';')?;
        }
    }
    Ok(file)
}

fn header(s: &mut Scanner, file: &mut File) -> Parsed<()> {
    if file.syntax.is_none() && s.eat_word("syntax") {
        s.require('=')?;
        let (at, syntax) = (s.at(), s.string()?);
        if syntax != "proto2" && syntax != "proto3" {
            let problem = "the syntax must be \"proto2\" or \"proto3\"".into();
            return Err(Flaw { at, problem });
        }
        file.syntax = Some(syntax);
    } else if file.package.is_none() && s.eat_word("package") {
        let package = s.dotted("the name of a package")?;
        if package.split('.').count() > PROTOBUF_PACKAGE_PARTS {
            return s.fail(format!(
                "the package has more than {PROTOBUF_PACKAGE_PARTS} parts; shorten it"
            ));
        }
        file.package = Some(package);
    } else if s.eat_word("import") {
        let kind = if s.eat_word("public") {
            ImportKind::Public
        } else if s.eat_word("weak") {
            ImportKind::Weak
        } else {
            ImportKind::Plain
        };
        file.imports.push((kind, s.string()?));
    } else if s.peek_word() == "edition" {
        return s.fail("editions are not supported; use the syntax proto2 or proto3".into());
    } else {
        return s.expected("a declaration such as 'message', 'enum' or 'import'");
    }
    Ok(())
}

/// Reads a declaration that is allowed both in a file and in a message, if one follows.
fn declaration(s: &mut Scanner, parent: &mut Message) -> Parsed<bool> {
    if s.eat_word("option") {
        parent.options.push(options::statement(s)?);
    } else if s.eat_word("message") {
        let (at, name) = (s.at(), s.name()?);
        parent.messages.push(*message(s, at, name)?);
    } else if s.eat_word("enum") {
        parent.enums.push(enumeration(s)?);
    } else if s.eat_keyword("extend") {
        parent.extends.push(block(s)?);
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Reads braces, and calls `statement` for each statement between them.
fn braces(s: &mut Scanner, statement: &mut dyn FnMut(&mut Scanner) -> Parsed<()>) -> Parsed<()> {
    s.enter()?;
    s.require('{')?;
    while !s.eat('}') {
        if s.peek().is_none() {
            return s.expected("'}'");
        }
        if !s.eat(';') {
            statement(s)?;
        }
    }
    s.leave();
    Ok(())
}

fn message(s: &mut Scanner, at: usize, name: String) -> Parsed<Box<Message>> {
    let mut it = Box::new(Message {
        at,
        name,
        ..Message::default()
    });
    braces(s, &mut |s| {
        if s.eat_word("reserved") {
            it.reserved.push(ranges(s, true, MAX_FIELD_NUMBER)?);
        } else if s.eat_word("extensions") {
            it.extension_ranges
                .push(ranges(s, false, MAX_FIELD_NUMBER)?);
        } else if s.eat_word("oneof") {
            it.oneofs.push(block(s)?);
        } else if !declaration(s, &mut it)? {
            it.fields.push(field(s)?);
        }
        Ok(())
    })?;
    Ok(it)
}

fn block(s: &mut Scanner) -> Parsed<Block> {
    let (at, name) = (s.at(), s.dotted("a name")?);
    let mut it = Block {
        at,
        name,
        ..Block::default()
    };
    braces(s, &mut |s| {
        if s.eat_word("option") {
            it.options.push(options::statement(s)?);
        } else {
            it.fields.push(field(s)?);
        }
        Ok(())
    })?;
    Ok(it)
}

fn field(s: &mut Scanner) -> Parsed<Field> {
    let at = s.at();
    let label = Label::ALL.into_iter().find(|it| s.eat_keyword(it.name()));
    let mut kind = field_type(s)?;
    let mut name = s.name()?;
    s.require('=')?;
    let number = s.number()?;
    let is_named = |wanted| matches!(&kind, Written::Name(name) if name == wanted);
    let mut options = options::of_field(s, is_named("bytes"))?;
    order_special_options(&mut options, is_named("string"));
    if is_named("group") && s.peek() == Some('{') {
        kind = Written::Group(message(s, at, name.clone())?);
        name.make_ascii_lowercase();
    } else {
        s.require(';')?;
    }
    Ok(Field {
        at,
        label,
        kind,
        name,
        number,
        options,
    })
}

fn field_type(s: &mut Scanner) -> Parsed<Written> {
    let name = s.dotted("the type of a field")?;
    if name != "map" || !s.eat('<') {
        return Ok(Written::Name(name));
    }
    let key = s.dotted("the type of the keys")?;
    s.require(',')?;
    let value = s.dotted("the type of the values")?;
    s.require('>')?;
    Ok(Written::Map(key, value))
}

fn order_special_options(options: &mut [Setting], is_string: bool) {
    let rank = |it: &Setting| {
        ["default", "json_name"]
            .iter()
            .position(|name| !it.custom && it.name == *name)
    };
    options.sort_by_key(rank);
    for option in options {
        if let (Some(rank), Value::Word(word)) = (rank(option), &option.value)
            && (is_string || rank == 1)
        {
            option.value = Value::Text(word.clone());
        }
    }
}

/// `max` is the number that this word stands for.
fn ranges(s: &mut Scanner, reserved: bool, max: i32) -> Parsed<Ranges> {
    let mut items = Vec::new();
    while items.is_empty() || s.eat(',') {
        items.push(if reserved && s.at_string() {
            Range::Name(s.string()?)
        } else {
            let first = s.number()?;
            let last = if !s.eat_keyword("to") {
                None
            } else if s.eat_word("max") {
                Some(max)
            } else {
                Some(s.number()?)
            };
            Range::Numbers(first, last)
        });
    }
    let options = if reserved {
        Vec::new()
    } else {
        options::bracketed(s)?
    };
    if !options.is_empty() && items.len() > PROTOBUF_RANGES_WITH_OPTIONS {
        return s.fail(format!(
            "more than {PROTOBUF_RANGES_WITH_OPTIONS} ranges share their options; split the statement"
        ));
    }
    s.require(';')?;
    Ok(Ranges { items, options })
}

fn enumeration(s: &mut Scanner) -> Parsed<Enum> {
    let (at, name) = (s.at(), s.name()?);
    let mut it = Enum {
        at,
        name,
        ..Enum::default()
    };
    braces(s, &mut |s| {
        let at = s.at();
        // A negative number can follow without a space.
        let name = if s.eat_keyword("reserved") {
            "reserved".into()
        } else {
            s.name()?
        };
        match name.as_str() {
            "option" if s.peek() != Some('=') => it.options.push(options::statement(s)?),
            "reserved" if s.peek() != Some('=') => it.reserved.push(ranges(s, true, i32::MAX)?),
            _ => {
                s.require('=')?;
                let (number, options) = (s.number()?, options::bracketed(s)?);
                it.constants.push(Constant {
                    at,
                    name,
                    number,
                    options,
                });
                s.require(';')?;
            }
        }
        Ok(())
    })?;
    Ok(it)
}

fn service(s: &mut Scanner) -> Parsed<Service> {
    let mut it = Service {
        name: s.name()?,
        ..Service::default()
    };
    braces(s, &mut |s| {
        if s.eat_word("option") {
            it.options.push(options::statement(s)?);
        } else {
            keyword(s, "rpc")?;
            it.methods.push(method(s)?);
        }
        Ok(())
    })?;
    Ok(it)
}

fn method(s: &mut Scanner) -> Parsed<Method> {
    let (at, name, request) = (s.at(), s.name()?, method_end(s)?);
    keyword(s, "returns")?;
    let ends = [request, method_end(s)?];
    let mut options = Vec::new();
    if !s.eat(';') {
        braces(s, &mut |s| {
            keyword(s, "option")?;
            options.push(options::statement(s)?);
            Ok(())
        })?;
    }
    Ok(Method {
        at,
        name,
        ends,
        options,
    })
}

fn method_end(s: &mut Scanner) -> Parsed<(bool, String)> {
    s.require('(')?;
    let end = (s.eat_keyword("stream"), s.dotted("the name of a message")?);
    s.require(')')?;
    Ok(end)
}

fn keyword(s: &mut Scanner, word: &str) -> Parsed<()> {
    if s.eat_word(word) {
        return Ok(());
    }
    s.expected(&format!("'{word}'"))
}
