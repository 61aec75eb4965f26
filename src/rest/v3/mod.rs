//! PLACEHOLDER
#![allow(unused)]
use klamm_registry::Registry;
use klamm_web::{Node, Routes};
use std::sync::Arc;
pub fn add_routes(routes: &mut Routes) {}
