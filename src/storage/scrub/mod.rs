//! Finds damaged batches, and replaces them with the copies of other replicas. Everything here blocks
//! on the disk, and holds the log's lock only for moments.
//!
//! ```text
//! check(owner, place, max_bytes, from)  → Checked { next, damage }     verifies a part of a segment
//! copy_out(owner, offset)?              → Copied                       on a replica with good records
//! mend(cleaner, owner, damage, sources, …)?                            writes the segment again
//! mend_indexes(cleaner, owner, …)?                                     rebuilds transaction indexes
//! rebuild_state(owner, …)?                                             completes the producer state
//! ```

mod check;
mod copy;
mod mend;
mod rebuild;
mod view;

pub use check::{Checked, Damage, Place, check, check_with};
pub use copy::{Copied, copy_out};
pub use mend::{MendError, Source, mend, mend_indexes};
pub use rebuild::rebuild_state;

pub use crate::cursor::ReadFrom;
