//! Converts plain text to the types that the code reads.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use super::check::{HIDDEN, elements_of};
use super::key::{Key, Type};

/// A type of a key's field.
pub(super) trait Value: Sized {
    const TYPE: Type;

    /// `None` if the text is not valid for this type. A null (`None`) is valid only for `Option`.
    fn read(text: Option<&str>) -> Option<Self>;
}

/// Returns the plain text of a key.
pub(super) type TextOf<'f, 'a> = &'f dyn Fn(&'static Key) -> Option<Cow<'a, str>>;

/// The values of the keys of one area.
///
/// Invariant: [`Key::check`] has accepted every text, so it can be parsed as the key's type.
pub(super) struct Values<'f, 'a> {
    keys: &'static [Key],
    text_of: TextOf<'f, 'a>,
    /// The index of the last key that was read. Most are read in their order.
    last: Cell<usize>,
}

impl<'f, 'a> Values<'f, 'a> {
    pub fn new(keys: &'static [Key], text_of: TextOf<'f, 'a>) -> Self {
        Self {
            keys,
            text_of,
            last: Cell::new(0),
        }
    }

    pub fn get<T: Value>(&self, name: &'static str) -> T {
        T::read(self.text(name).as_deref())
            .unwrap_or_else(|| panic!("{name} has a value that was not checked"))
    }

    fn text(&self, name: &'static str) -> Option<Cow<'a, str>> {
        for step in 0..self.keys.len() {
            let index = (self.last.get() + step) % self.keys.len();
            if self.keys[index].name == name {
                self.last.set(index);
                return (self.text_of)(&self.keys[index]);
            }
        }
        panic!("{name} is not a key of its area")
    }
}

macro_rules! parsed {
    ($($rust:ty = $kafka:ident),*) => {$(
        impl Value for $rust {
            const TYPE: Type = Type::$kafka;

            fn read(text: Option<&str>) -> Option<Self> {
                text?.parse().ok()
            }
        }
    )*};
}

parsed!(
    bool = Boolean,
    i16 = Short,
    i32 = Int,
    i64 = Long,
    f64 = Double,
    String = String
);

/// A secret text. Logs must not contain it.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl Value for Password {
    const TYPE: Type = Type::Password;

    fn read(text: Option<&str>) -> Option<Self> {
        text.map(|text| Self(text.to_owned()))
    }
}

impl Value for Vec<String> {
    const TYPE: Type = Type::List;

    fn read(text: Option<&str>) -> Option<Self> {
        Some(elements_of(text?).map(str::to_owned).collect())
    }
}

impl<T: Value> Value for Option<T> {
    const TYPE: Type = T::TYPE;

    fn read(text: Option<&str>) -> Option<Self> {
        match text {
            None => Some(None),
            some => T::read(some).map(Some),
        }
    }
}

/// Declares an enum whose variants are the values of a string key.
macro_rules! words {
    ($(#[$meta:meta])* pub enum $name:ident { $($(#[$variant_meta:meta])* $variant:ident = $word:literal),* $(,)? }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_meta])* $variant),*
        }

        impl $name {
            /// All values as text.
            pub const WORDS: &'static [&'static str] = &[$($word),*];
        }

        impl $crate::config::value::Value for $name {
            const TYPE: $crate::config::key::Type = $crate::config::key::Type::String;

            fn read(text: Option<&str>) -> Option<Self> {
                match text? {
                    $($word => Some($name::$variant),)*
                    _ => None,
                }
            }
        }
    };
}
pub(super) use words;
