//! Removes records from the disks of this node for good. Everything here blocks on the disk, and
//! holds the log's lock only to look at the log, to roll it and to replace a segment.
//!
//! ```text
//! erase_before(cleaner, owner, offset, now)?      the segments lose the deleted records
//! erase_key(cleaner, owner, key, below, now)?     the segments lose the records of a key
//! manager.erase_remains(topic, scope, now)        → [Remainder]    afterwards: all other files
//! ```
//!
//! The first two leave the old segments as `.deleted` files, and the records in the journal. The
//! data is gone only when [`erase_remains`](crate::LogManager::erase_remains) has returned nothing.
//! All three can be repeated.

mod error;
pub(crate) mod files;
mod scope;
mod segments;
mod selection;
mod set_aside;

pub use error::EraseError;
pub use scope::{Cause, Remainder, Scope};
pub(crate) use scope::{Erased, Ownership};
pub use segments::{erase_before, erase_key};
pub use selection::Selection;
pub(crate) use set_aside::erase_set_aside;
