//! Decides whether a reader can read a writer's records, with the verdicts of Confluent's registry.
//! Messages are paired by name and fields by number.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::rc::Rc;

use super::tree::{Label, Scalar};
use super::types::{Definition, Id, Kind, MessageType, Slot, Types};
use crate::description::Conflict;
use crate::limits::{CONFLICTS, SCHEMA_STEPS};

/// The steps for a field. A message of an import can be paired with many others.
const FIELD_STEPS: usize = 4;

/// `messages` are the writer's messages at the top level.
pub fn conflicts(reader: &Types, writer: &Types, messages: &[Id]) -> Vec<Conflict> {
    let mut it = Comparison {
        reader,
        writer,
        pending: VecDeque::new(),
        seen: HashSet::new(),
        origin: None,
        found: Vec::new(),
    };
    let (new, old) = (reader.name(reader.package), writer.name(writer.package));
    if new != old {
        it.report(
            "PACKAGE_CHANGED",
            format!("The package at '#/' is '{new}' in the {{reader}} schema, but '{old}' in the {{writer}} schema"),
            "Keep the package, or register the schema under another subject",
        );
    }
    it.pair_messages(reader.package, reader.file, messages);
    let (mut fields, mut blamed) = (0, HashSet::new());
    while let Some((new, old, origin)) = it.pending.pop_front()
        && it.found.len() < CONFLICTS
    {
        let sides = [reader.message(new), writer.message(old)];
        fields += sides
            .iter()
            .map(|it| 1 + it.slots.len() + it.nested.len() + it.oneofs.len())
            .sum::<usize>();
        if fields * FIELD_STEPS > SCHEMA_STEPS {
            it.report(
                "SCHEMA_TOO_COMPLEX",
                format!("The comparison of the schemas needs more than {SCHEMA_STEPS} steps"),
                "Use fewer references",
            );
            break;
        }
        let before = it.found.len();
        it.origin = origin;
        it.message(new, old);
        if let Some(path) = it
            .origin
            .take()
            .filter(|path| it.found.len() > before && blamed.insert(path.clone()))
        {
            it.report(
                "FIELD_NAMED_TYPE_CHANGED",
                format!("The type of a MESSAGE field at path '{path}' is imported, and its definition in the {{reader}} schema cannot read that in the {{writer}} schema"),
                "Refer to a compatible version of the imported schema",
            );
        }
    }
    it.found
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// The reader's message, the writer's message and their origin. A queue keeps the stack flat.
    pending: VecDeque<(Id, Id, Option<Rc<str>>)>,
    seen: HashSet<(Id, Id)>,
    /// The path of the field through which the current messages were imported.
    origin: Option<Rc<str>>,
    found: Vec<Conflict>,
}

const NEW_NUMBER: &str =
    "Keep the type of this field, and add a field with a new number for the other type";

impl Comparison<'_> {
    fn report(&mut self, kind: &'static str, problem: String, advice: &str) {
        if self.found.len() < CONFLICTS {
            let advice = advice.into();
            self.found.push(Conflict {
                kind,
                problem,
                advice,
            });
        }
    }

    fn enqueue(&mut self, new: Id, old: Id, origin: Option<&str>) {
        if self.seen.insert((new, old)) {
            let origin = self.origin.clone().or_else(|| origin.map(Rc::from));
            self.pending.push_back((new, old, origin));
        }
    }

    fn path(&self, old: Id) -> String {
        format!("#/{}", self.writer.local_name(old).replace('.', "/"))
    }

    /// Looks for the writer's messages in a scope of one of the reader's files.
    fn pair_messages(&mut self, scope: Id, file: usize, messages: &[Id]) {
        let (reader, writer) = (self.reader, self.writer);
        for &old in messages.iter().filter(|&&id| writer.entry(id).is_none()) {
            let name = writer.name(old).rsplit('.').next().unwrap_or_default();
            let is_message = |&&id: &&Id| {
                let node = &reader.nodes[id];
                node.file == file && matches!(node.definition, Definition::Message(_))
            };
            match reader.nodes[scope].children.get(name).filter(is_message) {
                Some(&new) => self.enqueue(new, old, None),
                // A map has replaced it, or its field has a conflict of its own.
                None if scope != reader.package && writer.as_entry(old).is_some() => {}
                None => self.report(
                    "MESSAGE_REMOVED",
                    format!("The {{reader}} schema is missing a MESSAGE type at path '{}' in the {{writer}} schema", self.path(old)),
                    &format!("Define the message '{name}' in both schemas, even if no field uses it"),
                ),
            }
        }
    }

    fn message(&mut self, new_id: Id, old_id: Id) {
        let (new, old) = (self.reader.message(new_id), self.writer.message(old_id));
        let base = self.path(old_id);
        let path = |message: &MessageType, slot: &Slot| match slot.oneof {
            Some(i) => format!("{base}/{:.100}/{}", message.oneofs[i], slot.number),
            None => format!("{base}/{}", slot.number),
        };
        self.merged_oneofs(new, old, &base);
        let surviving = surviving_oneofs(new, old);
        for slot in &old.slots {
            let at = || format!("'{}' ({})", path(old, slot), slot.name);
            match new.numbered(slot.number) {
                Some(read) => self.field(read, slot, &path(new, read)),
                None if slot.oneof.is_some_and(|i| surviving[i]) => self.report(
                    "ONEOF_FIELD_REMOVED",
                    format!("The {{reader}} schema is missing a oneof field at path {} in the {{writer}} schema", at()),
                    "Keep the field in the oneof of both schemas; mark it with [deprecated = true] if it is no longer used",
                ),
                None if slot.label == Some(Label::Required) => self.report(
                    "REQUIRED_FIELD_REMOVED",
                    format!("The {{reader}} schema is missing a required field at path {} in the {{writer}} schema", at()),
                    "Keep the field in the {reader} schema, or declare it optional in the {writer} schema",
                ),
                None => {}
            }
        }
        for slot in &new.slots {
            if slot.label == Some(Label::Required) && old.numbered(slot.number).is_none() {
                self.report(
                    "REQUIRED_FIELD_ADDED",
                    format!("A required field at path '{}' ({}) in the {{reader}} schema is missing in the {{writer}} schema", path(new, slot), slot.name),
                    "Declare the field optional in the {reader} schema, or keep it in the {writer} schema",
                );
            }
        }
        self.pair_messages(new_id, self.reader.nodes[new_id].file, &old.nested);
    }

    /// A reader keeps one field of a oneof, so the writer must not be able to set two of them.
    fn merged_oneofs(&mut self, new: &MessageType, old: &MessageType, base: &str) {
        let mut sources = vec![(0, BTreeSet::new()); new.oneofs.len()];
        for slot in &new.slots {
            if let (Some(i), Some(written)) = (slot.oneof, old.numbered(slot.number)) {
                match written.oneof {
                    Some(oneof) => _ = sources[i].1.insert(oneof),
                    None => sources[i].0 += 1,
                }
            }
        }
        for (name, (plain, oneofs)) in new.oneofs.iter().zip(sources) {
            let (kind, what) = match plain {
                2.. => ("MULTIPLE_FIELDS_MOVED_TO_ONEOF", "Multiple fields"),
                _ if plain + oneofs.len() > 1 => ("FIELD_MOVED_TO_EXISTING_ONEOF", "Fields"),
                _ => continue,
            };
            self.report(
                kind,
                format!("{what} in the oneof at path '{base}/{name}' in the {{reader}} schema can be set together in the {{writer}} schema"),
                "Leave existing fields where they are, and use new numbers for the fields of the oneof",
            );
        }
    }

    fn field(&mut self, new: &Slot, old: &Slot, path: &str) {
        let numeric = family(&new.kind).filter(|&it| it != Scalar::String);
        if let (Some(read), Some(written)) = (new.label, old.label)
            && read != written
            && numeric.is_some()
            && numeric == family(&old.kind)
        {
            self.report(
                "FIELD_NUMERIC_LABEL_CHANGED",
                format!("The label for a NUMERIC field at path '{path}' ({}) is {} in the {{reader}} schema, but {} in the {{writer}} schema", new.name, read.name(), written.name()),
                "Keep the label of this field, and add a field with a new number for the other label",
            );
        }
        self.kinds(&new.kind, &old.kind, path, &new.name);
    }

    fn kinds(&mut self, new: &Kind, old: &Kind, path: &str, name: &str) {
        use Kind::{Group, Map, Message, Unknown};
        let (reader, writer) = (self.reader, self.writer);
        let (kind, what) = match (new, old) {
            (Map(new), Map(old)) => {
                return (0..2).for_each(|i| self.kinds(&new[i], &old[i], path, name));
            }
            (Map(new), &Message(old)) if let Some(old) = writer.as_entry(old) => {
                return (0..2).for_each(|i| self.kinds(&new[i], old[i], path, name));
            }
            (&Message(new), Map(old)) if let Some(new) = reader.as_entry(new) => {
                return (0..2).for_each(|i| self.kinds(new[i], &old[i], path, name));
            }
            (&(Message(new) | Group(new)), &(Message(old) | Group(old)))
                if reader.local_name(new) == writer.local_name(old) =>
            {
                let imported =
                    reader.nodes[new].file != reader.file || writer.nodes[old].file != writer.file;
                return self.enqueue(new, old, imported.then_some(path));
            }
            (Unknown(name), Unknown(other)) if name == other => return,
            (Unknown(name), &Message(id))
                if writer.name(id).ends_with(name.trim_start_matches('.')) =>
            {
                return;
            }
            (&Message(id), Unknown(name))
                if reader.name(id).ends_with(name.trim_start_matches('.')) =>
            {
                return;
            }
            (Message(_) | Group(_) | Unknown(_), Message(_) | Group(_) | Unknown(_)) => {
                ("FIELD_NAMED_TYPE_CHANGED", "type of a MESSAGE field")
            }
            _ => match (family(new), family(old)) {
                (Some(new), Some(old)) if new == old => return,
                (Some(_), Some(_)) => ("FIELD_SCALAR_KIND_CHANGED", "kind of a SCALAR field"),
                _ => ("FIELD_KIND_CHANGED", "type of a field"),
            },
        };
        let (new, old) = (reader.qualified(new), writer.qualified(old));
        let problem = format!(
            "The {what} at path '{path}' ({name}) is {new} in the {{reader}} schema, but {old} in the {{writer}} schema"
        );
        self.report(kind, problem, NEW_NUMBER);
    }
}

/// For each oneof of the writer, whether the reader has its name or one of its fields. A oneof may be
/// removed as a whole.
fn surviving_oneofs(new: &MessageType, old: &MessageType) -> Vec<bool> {
    let names: HashSet<_> = new.oneofs.iter().collect();
    let mut surviving: Vec<_> = old.oneofs.iter().map(|it| names.contains(it)).collect();
    for slot in &old.slots {
        if let Some(i) = slot.oneof {
            surviving[i] |= new.numbered(slot.number).is_some();
        }
    }
    surviving
}

/// One representative of the scalars that have the same encoding.
fn family(kind: &Kind) -> Option<Scalar> {
    use Scalar::*;
    Some(match kind {
        Kind::Enum(_) | Kind::Scalar(Int32 | Int64 | Uint32 | Uint64 | Bool) => Int64,
        Kind::Scalar(Sint32) => Sint64,
        Kind::Scalar(Bytes) => String,
        Kind::Scalar(Sfixed32) => Fixed32,
        Kind::Scalar(Sfixed64) => Fixed64,
        Kind::Scalar(other) => *other,
        _ => return None,
    })
}
