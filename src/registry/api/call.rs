//! Reads the parameters and the body of a request.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::decide::draft::Submission;
use crate::decide::find::LATEST;
use crate::decide::scene::{Decision, Scene};
use crate::errors;
use crate::model::content::{Definition, Reference};
use crate::model::contract::{Metadata, RuleSet, or_empty};
use crate::model::names;
use crate::rights::context_in;
use klamm_schema::Format;
use klamm_schema::framing::SchemaId;
use klamm_web::{Error, Request, Response, parse_json, response};

pub type CallResult = Result<Decision<Response>, Error>;

pub fn reply(value: &impl Serialize) -> CallResult {
    Ok(Decision::only(response::json(value)))
}

/// The answer of a decision, as JSON.
pub fn reply_after<T: Serialize>(decision: Decision<T>) -> CallResult {
    let response = response::json(&decision.answer);
    Ok(decision.with(response))
}

pub struct Call {
    pub request: Request,
    body: Bytes,
    /// The context in the path.
    pub context: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SchemaBody {
    schema: Option<Arc<str>>,
    schema_type: Option<String>,
    #[serde(deserialize_with = "or_empty")]
    references: Vec<Reference>,
    metadata: Option<Metadata>,
    rule_set: Option<RuleSet>,
    id: Option<i32>,
    version: Option<i32>,
    #[serde(deserialize_with = "or_empty")]
    schema_tags_to_add: Vec<IgnoredAny>,
    #[serde(deserialize_with = "or_empty")]
    schema_tags_to_remove: Vec<IgnoredAny>,
}

impl Call {
    pub fn new(request: Request, body: Bytes) -> Result<Self, Error> {
        let context = context_in(&request)?;
        Ok(Self {
            request,
            body,
            context,
        })
    }

    pub fn flag(&self, name: &str) -> bool {
        self.request.flag(name)
    }

    /// Confluent's Java client up to version 5 fails on a field that it does not know. Those that need the
    /// newest fields send this header.
    pub fn is_from_old_client(&self) -> bool {
        let request = &self.request;
        request.header("user-agent").starts_with("Java/")
            && request
                .header("confluent-accept-unknown-properties")
                .is_empty()
    }

    /// The qualified subject in the path; without one, the scope of the context.
    pub fn subject(&self) -> String {
        let name = self.request.optional_param("subject");
        names::qualified(&self.context, name.unwrap_or_default())
    }

    /// The same for a parameter of the query.
    pub fn subject_in_query(&self, parameter: &str) -> String {
        names::qualified(
            &self.context,
            &self.request.query(parameter).unwrap_or_default(),
        )
    }

    pub fn version(&self) -> Result<i32, Error> {
        let text = self.request.param("version").trim();
        match text.parse() {
            Ok(number @ (LATEST | 1..)) => Ok(number),
            _ if text.eq_ignore_ascii_case("latest") => Ok(LATEST),
            _ => Err(Error::new(
                42202,
                format!(
                    "The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\""
                ),
            )),
        }
    }

    pub fn id(&self) -> Result<SchemaId, Error> {
        let (text, id) = match self.request.optional_param("guid") {
            Some(text) => (text, text.parse().map(SchemaId::Guid).ok()),
            None => {
                let text = self.request.param("id");
                (text, text.parse().map(SchemaId::Number).ok())
            }
        };
        id.ok_or_else(|| errors::no_id(&text))
    }

    /// Applies `offset` and `limit`.
    pub fn page<T>(&self, items: impl Iterator<Item = T>, most: usize) -> Result<Vec<T>, Error> {
        let offset = self.request.number("offset")?.unwrap_or(0);
        let limit = self.request.number::<i64>("limit")?.filter(|it| *it > 0);
        let limit = limit.map_or(most, |it| most.min(it as usize));
        Ok(items.skip(offset).take(limit).collect())
    }

    pub fn body<T: DeserializeOwned>(&self, scene: &Scene) -> Result<T, Error> {
        scene.take_thread_for(self.body.len())?;
        parse_json(&self.body)
    }

    pub fn submission(&self, scene: &Scene) -> Result<Submission, Error> {
        let body: SchemaBody = self.body(scene)?;
        check_no_tags(&body.schema_tags_to_add, &body.schema_tags_to_remove)?;
        let format = match body.schema_type.as_deref() {
            None | Some("") => Format::Avro,
            Some(name) => Format::from_name(name).ok_or_else(|| {
                let message = format!("Invalid schema type {name:.40}; use AVRO, JSON or PROTOBUF");
                Error::new(errors::INVALID_SCHEMA, message)
            })?,
        };
        Ok(Submission {
            definition: Definition {
                format,
                text: body.schema.unwrap_or_default(),
                references: body.references,
                metadata: body.metadata,
                rules: body.rule_set,
            },
            id: body.id.filter(|id| *id >= 0),
            version: body.version.unwrap_or(0).max(LATEST),
            normalize: self.flag("normalize"),
        })
    }
}

/// Tags select the fields that clients encrypt, so they must not be dropped silently.
pub fn check_no_tags(added: &[IgnoredAny], removed: &[IgnoredAny]) -> Result<(), Error> {
    match added.is_empty() && removed.is_empty() {
        true => Ok(()),
        false => Err(errors::invalid_schema(
            "klamm does not edit the tags in a schema. Write them into its text, or into metadata.tags.",
        )),
    }
}
