#![allow(unused)]
#[path = "../support/mod.rs"]
mod support;
#[path = "mod.rs"]
mod http;
#[path = "../cli"]
mod cli {
    pub mod served;
    pub mod terminal;
}
