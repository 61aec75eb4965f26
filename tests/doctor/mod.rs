//! `klamm doctor`, the lag of groups, and the warnings before deletions. The program `run` in this folder causes
//! each kind of problem with real clients.

mod deletions;
mod lag;
mod list;
