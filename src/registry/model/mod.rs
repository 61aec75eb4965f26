//! What the registry knows, and how its topic stores it. Pure.

pub mod content;
pub mod contract;
pub mod keys;
pub mod names;
pub mod record;
pub mod settings;
pub mod size;
pub mod state;
