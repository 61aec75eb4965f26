//! An example of a record. It is built in the binary encoding and then decoded, so that it is spelled
//! like any other record.

use super::decode::decode;
use super::types::{Id, Kind, Types, Union};
use crate::description::Spelling;
use crate::{limits, varint};

/// Beyond this estimate of the JSON's size, collections stay empty and optional values are null.
const FULL_BYTES: usize = 64 << 10;
const MOST_BYTES: usize = 4 << 20;

/// `{}` if the schema has no record within the limits, as when a record must contain itself.
pub fn example(types: &Types) -> String {
    let mut builder = Builder {
        types,
        enclosing: Vec::new(),
        spent: 0,
        out: Vec::new(),
    };
    let built = builder.value(types.root);
    if let Kind::Bytes = types[types.root].kind {
        builder.out.clear();
    }
    let mut json = Vec::new();
    if !built || decode(types, &builder.out, Spelling::Plain, &mut json).is_err() {
        return "{}".into();
    }
    String::from_utf8(json).expect("JSON is UTF-8")
}

struct Builder<'a> {
    types: &'a Types,
    enclosing: Vec<Id>,
    spent: usize,
    out: Vec<u8>,
}

impl Builder<'_> {
    /// Returns false if the type has no value here: it encloses itself, or a limit is reached.
    fn value(&mut self, id: Id) -> bool {
        self.spent += 8;
        let is_recursive = self.enclosing.contains(&id) && self.types[id].named.is_some();
        if self.spent > MOST_BYTES || self.enclosing.len() > limits::DEPTH || is_recursive {
            return false;
        }
        self.enclosing.push(id);
        let built = match &self.types[id].kind {
            Kind::Null => true,
            Kind::Boolean | Kind::Int | Kind::Long | Kind::Bytes | Kind::String => self.zeros(1),
            Kind::Float => self.zeros(4),
            Kind::Double => self.zeros(8),
            Kind::Fixed(size) => self.zeros(*size),
            Kind::Enum(it) => !it.symbols.is_empty() && self.zeros(1),
            Kind::Array(items) => self.collection(b"\x02", *items),
            Kind::Map(values) => self.collection(b"\x02\x06key", *values),
            Kind::Union(union) => self.union(union),
            Kind::Record(record) => record.fields.iter().all(|field| {
                self.spent += field.name.len();
                self.value(field.id)
            }),
        };
        self.enclosing.pop();
        built
    }

    fn zeros(&mut self, count: usize) -> bool {
        self.spent += count;
        if self.spent <= MOST_BYTES {
            self.out.resize(self.out.len() + count, 0);
        }
        self.spent <= MOST_BYTES
    }

    /// Appends the prefix and a value, or nothing.
    fn attempt(&mut self, prefix: &[u8], id: Id) -> bool {
        let start = self.out.len();
        self.out.extend_from_slice(prefix);
        let built = self.value(id);
        if !built {
            self.out.truncate(start);
        }
        built
    }

    /// `prefix` starts a block of one item.
    fn collection(&mut self, prefix: &[u8], id: Id) -> bool {
        if self.spent < FULL_BYTES {
            self.attempt(prefix, id);
        }
        self.zeros(1)
    }

    /// Null is the last choice, because it does not show what the field can hold.
    fn union(&mut self, union: &Union) -> bool {
        let null = union.positions.get("null").copied();
        for (at, branch) in union.branches.iter().enumerate() {
            if self.spent > null.map_or(MOST_BYTES, |_| FULL_BYTES) {
                break;
            }
            let mut index = Vec::new();
            varint::write_signed(at as i64, &mut index);
            if Some(at) != null && self.attempt(&index, branch.id) {
                return true;
            }
        }
        null.map(|at| varint::write_signed(at as i64, &mut self.out))
            .is_some()
    }
}
