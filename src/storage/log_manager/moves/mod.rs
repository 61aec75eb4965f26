//! Moves logs between the log directories of this node while they are in use (KIP-113).
//!
//! A move of `t-0` from directory A to directory B has these steps:
//!
//! | step | in A | in B | where |
//! |---|---|---|---|
//! | 1. the request creates an empty copy | `t-0` | `t-0.<id of A>-moving` | [`requests`] |
//! | 2. the files are copied and synced, again and again until little is left | | | [`mirror`] |
//! | 3. the checkpoints of B get the log's offsets | | | [`carried`] |
//! | 4. under the log's lock: the rest is copied, and the original is renamed | `t-0.<id of B>-moved` | | [`switch`] |
//! | 5. under the same lock: the copy is renamed, and the log continues in it | | `t-0` | [`switch`] |
//! | 6. the controller knows the new directory; the original is removed | nothing | | [`remains`] |
//!
//! Each step is durable before the next. [`rounds`] drives them, and [`traces`] says what a start
//! concludes from the names.
//!
//! Invariants:
//! - at most one directory has the log's name, and it has all of the log's records;
//! - a `-moved` original is the log if, and only if, the `-moving` copy still exists. So that copy is
//!   never removed unless the original durably has the log's name;
//! - the move does not write to the original's files, and a failure before step 4 leaves the log as
//!   it was;
//! - one thread copies, with one buffer and two open files. A waiting move costs a name.

mod carried;
mod error;
mod mirror;
mod remains;
mod requests;
mod rounds;
mod switch;
mod table;
mod traces;

pub(super) use table::Moves;
pub use table::{FailedMove, FutureLog};
pub(super) use traces::Traces;
