//! Keeps topics, configs, ACLs, quotas and schemas in files: `klamm apply` and `klamm export`. Decision 81 has the reasons.
//!
//! The main path: [`Setup::add_file`] for each file, [`plan`], then [`Plan::execute`].
//!
//! Invariants:
//! - a plan exists only if all files are valid, and the cluster has validated every change for which it has such a request
//! - no change deletes a topic or a schema
//! - a plan depends only on the files and the cluster, so the next one continues after an interruption

mod access;
mod change;
mod export;
mod file;
mod model;
mod planning;
mod reader;
mod schemas;
mod sending;
mod text;

pub use self::change::{Change, Step};
pub use self::export::{Exported, Section, export};
pub use self::file::ReadSchema;
pub use self::model::Setup;
pub use self::planning::{Options, Plan, PlanError, plan};
