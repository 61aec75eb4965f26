//! The messages, enums and extensions of a file and of its imports, with resolved names.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::LazyLock;

use super::tree::{Label, Scalar};

/// The position of a [`Node`].
pub type Id = usize;
pub const ROOT: Id = 0;
/// Most scopes with the first part of a name in which the rest is looked up.
const SCOPES_TRIED: usize = 8;

/// A tree of names. A clone shares its nodes, so each schema starts from the built-in types cheaply.
#[derive(Clone)]
pub struct Types {
    pub nodes: Vec<Arc<Node>>,
    /// The package of the file that was added last.
    pub package: Id,
    /// The number of that file.
    pub file: usize,
}

#[derive(Clone, Default)]
pub struct Node {
    pub full_name: String,
    pub parent: Id,
    pub children: BTreeMap<String, Id>,
    pub definition: Definition,
    pub extension: Option<Slot>,
    /// The file with the definition, and its package.
    pub file: usize,
    pub package: Id,
}

#[derive(Clone, Default)]
pub enum Definition {
    #[default]
    None,
    Message(MessageType),
    Enum(EnumType),
}

#[derive(Clone, Default)]
pub struct MessageType {
    /// Sorted by number, without duplicates.
    pub slots: Vec<Slot>,
    /// Positions in `slots`, by name and by JSON name.
    pub names: foldhash::HashMap<String, usize>,
    /// The positions of the required fields.
    pub required: Vec<usize>,
    pub oneofs: Vec<String>,
    /// In the order in which the indexes of a record count them.
    pub nested: Vec<Id>,
    /// The types of key and value, if this is the entry of a map.
    pub entry: Option<[Kind; 2]>,
}

#[derive(Clone, Default)]
pub struct EnumType {
    /// Zero in proto3, and the number of the first constant in proto2.
    pub default: i32,
    pub names: BTreeMap<i32, String>,
    pub numbers: BTreeMap<String, i32>,
}

/// A field.
#[derive(Clone)]
pub struct Slot {
    pub name: String,
    pub json_name: String,
    pub number: u32,
    pub label: Option<Label>,
    pub kind: Kind,
    pub oneof: Option<usize>,
    pub packed: bool,
    pub proto3: bool,
    pub default: Option<String>,
}

#[derive(Clone)]
pub enum Kind {
    Scalar(Scalar),
    Enum(Id),
    Message(Id),
    Group(Id),
    /// Key and value. Neither is a map.
    Map(Box<[Kind; 2]>),
    /// No file defines this name.
    Unknown(String),
}

impl Slot {
    pub fn is_repeated(&self) -> bool {
        self.label == Some(Label::Repeated) || matches!(self.kind, Kind::Map(_))
    }
}

impl MessageType {
    pub fn named(&self, name: &str) -> Option<&Slot> {
        self.names.get(name).map(|&i| &self.slots[i])
    }

    pub fn numbered(&self, number: u32) -> Option<&Slot> {
        let found = self.slots.binary_search_by_key(&number, |it| it.number);
        found.ok().map(|i| &self.slots[i])
    }
}

static NO_MESSAGE: LazyLock<MessageType> = LazyLock::new(MessageType::default);
static NO_ENUM: EnumType = EnumType {
    default: 0,
    names: BTreeMap::new(),
    numbers: BTreeMap::new(),
};

impl Types {
    pub fn new() -> Self {
        Self {
            nodes: vec![Arc::default()],
            package: ROOT,
            file: 0,
        }
    }

    pub fn name(&self, id: Id) -> &str {
        &self.nodes[id].full_name
    }

    /// The name without the package.
    pub fn local_name(&self, id: Id) -> &str {
        let package = self.name(self.nodes[id].package);
        self.name(id)[package.len()..].trim_start_matches('.')
    }

    /// Empty if a later file has defined the name as something else.
    pub fn message(&self, id: Id) -> &MessageType {
        match &self.nodes[id].definition {
            Definition::Message(message) => message,
            _ => &NO_MESSAGE,
        }
    }

    /// Empty if a later file has defined the name as something else.
    pub fn enumeration(&self, id: Id) -> &EnumType {
        match &self.nodes[id].definition {
            Definition::Enum(it) => it,
            _ => &NO_ENUM,
        }
    }

    pub fn entry(&self, id: Id) -> Option<&[Kind; 2]> {
        self.message(id).entry.as_ref()
    }

    /// The types of key and value, also for an entry that has lost its option `map_entry`.
    pub fn as_entry(&self, id: Id) -> Option<[&Kind; 2]> {
        let [key, value] = &self.message(id).slots[..] else {
            return None;
        };
        // `is_repeated` also excludes maps, so a comparison of entries ends.
        let fields = [key, value].map(|it| (it.number, &*it.name, it.is_repeated()));
        let looks_so =
            self.name(id).ends_with("Entry") && fields == [(1, "key", false), (2, "value", false)];
        (looks_so || self.entry(id).is_some()).then_some([&key.kind, &value.kind])
    }

    /// The node of a declaration in a file that was added.
    pub fn child(&self, scope: Id, name: &str) -> Id {
        self.nodes[scope].children[name]
    }

    /// Looks a name up from the innermost scope outwards. protoc tries only the first scope that has
    /// the first part of the name. Stored schemas need more, but trying all takes quadratic time.
    fn find(&self, scope: Id, name: &str, wanted: fn(&Node) -> bool) -> Option<Id> {
        let (scope, name) = name
            .strip_prefix('.')
            .map_or((scope, name), |it| (ROOT, it));
        let step = |id: Id, part| self.nodes[id].children.get(part).copied();
        let mut parts = name.split('.');
        let first = parts.next()?;
        let outer = |&id: &Id| (id != ROOT).then(|| self.nodes[id].parent);
        let starts = std::iter::successors(Some(scope), outer).filter_map(|id| step(id, first));
        let mut found = starts
            .take(SCOPES_TRIED)
            .filter_map(|id| parts.clone().try_fold(id, step));
        found.find(|&id| wanted(&self.nodes[id]))
    }

    /// Never a map or a group.
    pub fn kind(&self, scope: Id, name: &str) -> Kind {
        if let Some(scalar) = Scalar::from_name(name) {
            return Kind::Scalar(scalar);
        }
        match self.find(scope, name, |it| !matches!(it.definition, Definition::None)) {
            Some(id) if matches!(self.nodes[id].definition, Definition::Enum(_)) => Kind::Enum(id),
            Some(id) => Kind::Message(id),
            None => Kind::Unknown(name.into()),
        }
    }

    /// The full name and the field of an extension.
    pub fn extension(&self, scope: Id, name: &str) -> Option<(&str, &Slot)> {
        let node = &self.nodes[self.find(scope, name, |it| it.extension.is_some())?];
        Some((&node.full_name, node.extension.as_ref()?))
    }

    /// A type as a normalized text or a descriptor spells it.
    pub fn qualified(&self, kind: &Kind) -> String {
        match kind {
            Kind::Scalar(scalar) => scalar.name().into(),
            Kind::Enum(id) | Kind::Message(id) | Kind::Group(id) => format!(".{}", self.name(*id)),
            Kind::Map(pair) => format!(
                "map<{}, {}>",
                self.qualified(&pair[0]),
                self.qualified(&pair[1])
            ),
            Kind::Unknown(name) => name.clone(),
        }
    }
}
