//! Converts plain text to the types that the code reads.

use std::borrow::Cow;
use std::fmt;

use super::check::{HIDDEN, elements_of};
use super::key::Type;

/// A type of a key's field.
pub(super) trait Value: Sized {
    const TYPE: Type;

    /// `None` if the text is not valid for this type. A null (`None`) is valid only for `Option`.
    fn read(text: Option<&str>) -> Option<Self>;
}

/// The values of a resource, from a function that returns the plain text of a key.
///
/// Invariant: [`Key::check`](super::key::Key::check) has accepted every text, so it can be parsed as
/// the key's type.
pub(super) struct Values<F>(pub F);

impl<'a, F: Fn(&'static str) -> Option<Cow<'a, str>>> Values<F> {
    pub fn get<T: Value>(&self, key: &'static str) -> T {
        let text = (self.0)(key);
        T::read(text.as_deref()).unwrap_or_else(|| panic!("{key} has a value that was not checked"))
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
