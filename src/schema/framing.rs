//! How a record names its schema: before its key or value, or in a header.

use std::fmt;

use uuid::Uuid;

/// The two parts of a record that can have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    Key,
    Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// Unique in its context.
    Number(i32),
    Guid(Uuid),
}

/// A key or a value that names a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Framed<'a> {
    pub id: SchemaId,
    /// The position of a message of Protobuf, if it is in a header.
    position: &'a [u8],
    payload: &'a [u8],
}

impl Part {
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The subject that serializers use by default.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{self}")
    }

    /// The header in which newer serializers can name the schema.
    pub fn header(self) -> &'static [u8] {
        match self {
            Self::Key => b"__key_schema_id",
            Self::Value => b"__value_schema_id",
        }
    }

    pub fn pick<T>(self, key: T, value: T) -> T {
        match self {
            Self::Key => key,
            Self::Value => value,
        }
    }
}

impl<'a> Framed<'a> {
    /// Finds the schema of `bytes`, which are this part of a record with these headers.
    ///
    /// As in Confluent's deserializers, the last header decides unless it is null. If it is malformed, the
    /// record has no schema: its first bytes are then data, and could name the wrong one.
    pub fn find(
        part: Part,
        bytes: &'a [u8],
        headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<Self> {
        let named = headers.into_iter().filter(|it| it.0 == part.header());
        let (id, position, payload) = match named.last().and_then(|it| it.1) {
            Some(header) => split(header).map(|(id, position)| (id, position, bytes))?,
            None => split(bytes).map(|(id, payload)| (id, &[][..], payload))?,
        };
        Some(Self {
            id,
            position,
            payload,
        })
    }

    /// For readers that must guess whether there is a schema. Registries count from 1, and small binary
    /// numbers look like the id 0.
    pub fn is_likely(&self) -> bool {
        !matches!(self.id, SchemaId::Number(..=0))
    }

    /// The bytes that the schema decodes. They are put together in `buffer` if a header has some of them.
    pub fn bytes<'b>(&self, buffer: &'b mut Vec<u8>) -> &'b [u8]
    where
        'a: 'b,
    {
        if self.position.is_empty() {
            return self.payload;
        }
        buffer.clear();
        buffer.extend_from_slice(self.position);
        buffer.extend_from_slice(self.payload);
        buffer
    }
}

/// Separates the id at the beginning of a key, a value or a header from the rest.
fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Number(i32::from_be_bytes(*id)), rest))
        }
        (1, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
        }
        _ => None,
    }
}

/// The bytes before a payload.
pub fn prefix(id: i32) -> [u8; 5] {
    let [a, b, c, d] = id.to_be_bytes();
    [0, a, b, c, d]
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_guids_are_found() {
        let value = [&prefix(258)[..], b"x"].concat();
        assert_eq!(split(&value), Some((SchemaId::Number(258), &b"x"[..])));
        let guid = SchemaId::Guid(Uuid::from_bytes([1; 16]));
        assert_eq!(split(&[1; 17]), Some((guid, &[][..])));
        for other in [&b""[..], b"{}", &[0; 4], &[1; 16]] {
            assert_eq!(split(other), None);
        }
    }

    #[test]
    fn last_header_decides_unless_it_is_null() {
        let value = [&prefix(1)[..], b"x"].concat();
        let with_position = [&prefix(2)[..], b"p"].concat();
        let find = |headers: &[Option<&[u8]>]| {
            let headers = headers.iter().map(|it| (Part::Value.header(), *it));
            let other = (Part::Key.header(), Some(&b"malformed"[..]));
            let framed = Framed::find(Part::Value, &value, headers.chain([other]))?;
            Some((
                framed.id.to_string(),
                framed.bytes(&mut Vec::new()).to_vec(),
            ))
        };
        let by_prefix = Some(("1".into(), b"x".to_vec()));
        assert_eq!(find(&[]), by_prefix);
        assert_eq!(find(&[Some(&with_position), None]), by_prefix);
        let by_header = Some(("2".into(), [b"p", &value[..]].concat()));
        assert_eq!(find(&[Some(b"?"), Some(&with_position)]), by_header);
        assert_eq!(find(&[Some(&with_position), Some(b"?")]), None);
    }
}
