//! Finds records by key, header, text, field and time. Commands and the console share these rules.

mod filter;
pub mod json;
mod number;
mod selection;
mod text;

pub use self::filter::{Filter, Search, Shown};
pub use self::selection::{Criteria, SearchError, Selection};
pub use self::text::Scratch;
