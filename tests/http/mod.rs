//! The schema registry, the REST proxy and the console, as HTTP clients see them.

pub mod client;
mod secured;

mod consumers;
mod console;
mod entrance;
mod openapi;
mod validation;
mod registry;
mod commands;
mod produce;
mod v3;
mod limits;
mod round_trips;
mod safeguards;
