#![allow(unused)]
#[path = "../support/mod.rs"]
mod support;
#[path = "mod.rs"]
mod http;
