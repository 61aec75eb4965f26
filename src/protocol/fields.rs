//! Declares structs together with their flexible encoding (KIP-482): klamm's own message types,
//! and values of coordinator records.
//!
//! ```text
//! Name {
//!     always: i32,
//!     nullable: Option<StrBytes>,
//!     [until 1] older: bool,
//!     [since 2] newer: bool,
//!     [tag 0] tagged: i64 = -1,
//! }
//! ```
//!
//! A field that a version lacks has its default. Unknown tagged fields are ignored.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use serde_json::{Value, json};
use uuid::Uuid;

use super::codec::CodecError;
use super::wire::*;
use klamm_base::base64;
use klamm_base::metadata::uuid64;

/// A type of field.
pub trait Field: Sized {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError>;

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16);

    /// The value as Kafka's dump tool prints it.
    fn json(&self) -> Value;

    /// A nullable struct begins with a byte that says whether it is there.
    fn get_nullable<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Option<Self>, CodecError> {
        (get_i8(buf)? >= 0)
            .then(|| Self::get(buf, version))
            .transpose()
    }

    fn put_nullable<B: ByteBufMut>(value: Option<&Self>, buf: &mut B, version: i16) {
        buf.put_i8(if value.is_some() { 1 } else { -1 });
        if let Some(value) = value {
            value.put(buf, version);
        }
    }

    /// The encoding in version 0.
    fn encoded(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.put(&mut bytes, 0);
        bytes.into()
    }

    /// A copy that does not keep the frame of a request in memory.
    fn detached(&self) -> Self {
        Self::get(&mut self.encoded(), 0).expect("what was encoded can be decoded")
    }
}

macro_rules! numbers {
    ($($type:ty, $get:ident, $put:ident;)*) => {$(
        impl Field for $type {
            fn get<B: ByteBuf>(buf: &mut B, _: i16) -> Result<Self, CodecError> {
                buf.$get().map_err(cut_off)
            }

            fn put<B: ByteBufMut>(&self, buf: &mut B, _: i16) {
                buf.$put(*self);
            }

            fn json(&self) -> Value {
                json!(self)
            }
        }
    )*};
}

numbers! {
    i8, try_get_i8, put_i8;
    i16, try_get_i16, put_i16;
    u16, try_get_u16, put_u16;
    i32, try_get_i32, put_i32;
    i64, try_get_i64, put_i64;
}

impl<T: Field> Field for Box<T> {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        T::get(buf, version).map(Box::new)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        T::put(self, buf, version);
    }

    fn json(&self) -> Value {
        T::json(self)
    }
}

impl Field for bool {
    fn get<B: ByteBuf>(buf: &mut B, _: i16) -> Result<Self, CodecError> {
        Ok(get_i8(buf)? != 0)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, _: i16) {
        buf.put_u8((*self).into());
    }

    fn json(&self) -> Value {
        json!(self)
    }
}

impl Field for BrokerId {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        i32::get(buf, version).map(BrokerId)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        self.0.put(buf, version);
    }

    fn json(&self) -> Value {
        self.0.json()
    }
}

impl Field for Uuid {
    fn get<B: ByteBuf>(buf: &mut B, _: i16) -> Result<Self, CodecError> {
        get_uuid(buf)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, _: i16) {
        buf.put_slice(self.as_bytes());
    }

    fn json(&self) -> Value {
        json!(uuid64::to_string(*self))
    }
}

impl Field for StrBytes {
    fn get<B: ByteBuf>(buf: &mut B, _: i16) -> Result<Self, CodecError> {
        get_string(buf)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, _: i16) {
        put_string(buf, self);
    }

    fn json(&self) -> Value {
        json!(self.as_str())
    }

    fn get_nullable<B: ByteBuf>(buf: &mut B, _: i16) -> Result<Option<Self>, CodecError> {
        get_nullable_string(buf)
    }

    fn put_nullable<B: ByteBufMut>(value: Option<&Self>, buf: &mut B, _: i16) {
        put_nullable_string(buf, value.map(StrBytes::as_str));
    }
}

impl Field for Bytes {
    fn get<B: ByteBuf>(buf: &mut B, _: i16) -> Result<Self, CodecError> {
        get_bytes(buf)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, _: i16) {
        put_bytes(buf, self);
    }

    fn json(&self) -> Value {
        json!(base64::encode(self))
    }
}

impl<T: Field> Field for Vec<T> {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        get_array(buf, |buf| T::get(buf, version))
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        put_varint(buf, self.len() as u32 + 1);
        for element in self {
            element.put(buf, version);
        }
    }

    fn json(&self) -> Value {
        self.iter().map(T::json).collect()
    }

    fn get_nullable<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Option<Self>, CodecError> {
        get_nullable_array(buf, |buf| T::get(buf, version))
    }

    fn put_nullable<B: ByteBufMut>(value: Option<&Self>, buf: &mut B, version: i16) {
        match value {
            Some(elements) => elements.put(buf, version),
            None => put_null_array(buf),
        }
    }
}

impl<T: Field> Field for Option<T> {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        T::get_nullable(buf, version)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        T::put_nullable(self.as_ref(), buf, version);
    }

    fn json(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::json)
    }
}

/// A topic with something for each of some partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ByTopic<P> {
    pub topic_id: Uuid,
    pub partitions: Vec<P>,
}

impl<P> ByTopic<P> {
    /// Neighbours with the same topic share an entry.
    pub fn group(partitions: impl IntoIterator<Item = (Uuid, P)>) -> Vec<Self> {
        let mut topics: Vec<Self> = Vec::new();
        for (topic_id, partition) in partitions {
            match topics.last_mut().filter(|last| last.topic_id == topic_id) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(Self {
                    topic_id,
                    partitions: vec![partition],
                }),
            }
        }
        topics
    }

    pub fn each(topics: &[Self]) -> impl Iterator<Item = (Uuid, &P)> {
        topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)))
    }
}

impl<P: Field> Field for ByTopic<P> {
    fn get<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
        let (topic_id, partitions) = (get_uuid(buf)?, Vec::get(buf, version)?);
        get_tagged(buf)?;
        Ok(Self {
            topic_id,
            partitions,
        })
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B, version: i16) {
        self.topic_id.put(buf, version);
        self.partitions.put(buf, version);
        buf.put_u8(0);
    }

    fn json(&self) -> Value {
        json!({ "topicId": self.topic_id.json(), "partitions": self.partitions.json() })
    }
}

/// The tagged fields at the end of a struct.
#[derive(Default)]
pub struct Tags(pub(crate) BTreeMap<i32, Bytes>);

impl Tags {
    pub fn get<B: ByteBuf>(buf: &mut B) -> Result<Self, CodecError> {
        get_tagged(buf).map(Self)
    }

    /// Reads a field if it is there.
    pub fn read<T: Field>(&self, tag: i32, field: &mut T) -> Result<(), CodecError> {
        if let Some(bytes) = self.0.get(&tag) {
            *field = T::get(&mut bytes.clone(), 0)?;
        }
        Ok(())
    }

    /// Adds a field unless it has its default.
    pub fn with<T: Field + PartialEq>(mut self, tag: i32, field: &T, default: &T) -> Self {
        if field != default {
            self.0.insert(tag, field.encoded());
        }
        self
    }

    pub fn put<B: ByteBufMut>(&self, buf: &mut B) {
        put_tagged(buf, &self.0);
    }
}

/// A JSON object with names in Kafka's spelling: `memberId` for `member_id`.
pub fn object(fields: Vec<(&str, Value)>) -> Value {
    let spelled = |name: &str| {
        let mut words = name.split('_');
        let first = words.next().unwrap_or_default().to_owned();
        words.fold(first, |name, word| {
            name + &word[..1].to_uppercase() + &word[1..]
        })
    };
    fields
        .into_iter()
        .map(|(name, value)| (spelled(name), value))
        .collect()
}

/// Declares structs; see the module.
#[macro_export]
#[doc(hidden)]
macro_rules! declare_fields {
    (@default) => { Default::default() };
    (@default $value:expr) => { $value };
    (@is_in $version:ident) => { true };
    (@is_in $version:ident since $since:literal) => { $version >= $since };
    (@is_in $version:ident until $until:literal) => { $version <= $until };
    (@is_in $version:ident tag $tag:literal) => { false };
    (@if_tag tag $($then:tt)*) => { $($then)* };
    (@if_tag $other:ident $($then:tt)*) => {};
    ($(
        $(#[$doc:meta])* $name:ident {
            $( $(#[$field_doc:meta])* $([$rule:ident $number:literal])? $field:ident: $type:ty $(= $default:expr)?, )*
        }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $( $(#[$field_doc])* pub $field: $type, )*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $( $field: fields!(@default $($default)?), )* }
            }
        }

        #[allow(unused_mut, unused_variables)] // in structs without fields or tags
        impl $crate::fields::Field for $name {
            fn get<B: kafka_protocol::protocol::buf::ByteBuf>(buf: &mut B, version: i16) -> Result<Self, $crate::CodecError> {
                let mut this = Self::default();
                $( if fields!(@is_in version $($rule $number)?) {
                    this.$field = $crate::fields::Field::get(buf, version)?;
                } )*
                let tags = $crate::fields::Tags::get(buf)?;
                $($( fields!(@if_tag $rule tags.read($number, &mut this.$field)?); )?)*
                Ok(this)
            }

            fn put<B: kafka_protocol::protocol::buf::ByteBufMut>(&self, buf: &mut B, version: i16) {
                $( if fields!(@is_in version $($rule $number)?) {
                    $crate::fields::Field::put(&self.$field, buf, version);
                } )*
                let mut tags = $crate::fields::Tags::default();
                $($( fields!(@if_tag $rule tags = tags.with($number, &self.$field, &Self::default().$field)); )?)*
                tags.put(buf);
            }

            #[inline] // so that it is compiled only for the few structs that are printed
            fn json(&self) -> serde_json::Value {
                $crate::fields::object(vec![$( (stringify!($field), $crate::fields::Field::json(&self.$field)) ),*])
            }
        }
    )*};
}
pub use declare_fields as fields;

/// Declares an API: its key, its versions, its request and its response.
macro_rules! api {
    ($key:literal, $min:literal ..= $max:literal, $request:ident => $response:ident) => {
        impl $crate::codec::ApiRequest for $request {
            const KEY: i16 = $key;
            type Response = $response;
        }
        api!(@message $request 2, $min, $max);
        api!(@message $response 1, $min, $max);
    };
    (@message $name:ident $header:literal, $min:literal, $max:literal) => {
        const _: () = {
            use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
            use kafka_protocol::protocol::{HeaderVersion, VersionRange};
            use $crate::codec::{ApiMessage, CodecError};

            impl HeaderVersion for $name {
                fn header_version(_: i16) -> i16 {
                    $header
                }
            }

            impl ApiMessage for $name {
                const VERSIONS: VersionRange = VersionRange { min: $min, max: $max };

                fn read<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self, CodecError> {
                    $crate::fields::Field::get(buf, version)
                }

                fn write<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<(), CodecError> {
                    $crate::fields::Field::put(self, buf, version);
                    Ok(())
                }
            }
        };
    };
}
pub(super) use api;
