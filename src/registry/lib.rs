//! PLACEHOLDER: the names and signatures here are the contract with the REST proxy and the console.
//! The registry's author replaces the bodies, and may add to them.
#![allow(unused)]
use std::sync::Arc;

use klamm_schema::framing::SchemaId;
use klamm_schema::{Format, Schema};
use klamm_web::{Caller, Error, Node, Routes};

pub struct Registry {}

/// A parsed schema. Cheap to clone; the registry keeps a bounded number of parsed schemas.
#[derive(Clone)]
pub struct Parsed {
    pub id: i32,
    pub schema: Arc<Schema>,
}

/// A version of a subject.
#[derive(Clone)]
pub struct ParsedVersion {
    pub version: i32,
    pub parsed: Parsed,
}

/// All of them check the caller's rights, and fail with the errors of the registry's HTTP API.
impl Registry {
    /// Does no work, and keeps no task busy, until it is used.
    pub fn start(node: &Arc<Node>) -> Arc<Self> {
        Arc::new(Self {})
    }

    /// `subject` selects the context, as the parameter of `GET /schemas/ids/{id}` does.
    pub async fn schema(
        &self,
        caller: &Caller,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<Parsed, Error> {
        Err(Error::new(40403, "PLACEHOLDER"))
    }

    /// The latest version if `version` is `None`.
    pub async fn version(
        &self,
        caller: &Caller,
        subject: &str,
        version: Option<i32>,
    ) -> Result<ParsedVersion, Error> {
        Err(Error::new(40401, "PLACEHOLDER"))
    }

    /// The version under which a subject has the schema with this id.
    pub async fn version_of(
        &self,
        caller: &Caller,
        subject: &str,
        id: i32,
    ) -> Result<ParsedVersion, Error> {
        Err(Error::new(40401, "PLACEHOLDER"))
    }

    /// Registers a schema without references, or finds it. Fast if the subject has this text already.
    pub async fn register(
        &self,
        caller: &Caller,
        subject: &str,
        format: Format,
        text: &str,
    ) -> Result<ParsedVersion, Error> {
        Err(Error::new(500, "PLACEHOLDER"))
    }
}

pub fn add_routes(routes: &mut Routes, registry: &Arc<Registry>) {}
