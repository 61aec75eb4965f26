//! The schema registry, the REST proxy and the console, as HTTP clients see them.

pub mod client;
pub mod secured;

mod commands;
mod console;
mod consumers;
mod entrance;
mod limits;
mod openapi;
mod produce;
mod registry;
mod round_trips;
mod safeguards;
mod v3;
mod validation;
