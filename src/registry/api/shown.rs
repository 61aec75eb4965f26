//! A schema in an answer.

use std::borrow::Cow;

use serde::Serialize;
use uuid::Uuid;

use super::call::Call;
use crate::decide::scene::Scene;
use crate::model::content::{Reference, Version};
use crate::model::contract::{Metadata, RuleSet};
use klamm_schema::Format;
use klamm_web::Error;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Shown<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    guid: Option<Uuid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<&'static str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: Cow<'a, [Reference]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a RuleSet>,
    pub schema: Cow<'a, str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub aliases: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

impl<'a> Shown<'a> {
    pub fn stored(version: &'a Version) -> Self {
        let definition = version.definition();
        Self {
            subject: Some(&version.subject),
            version: Some(version.number),
            id: Some(version.id),
            guid: Some(version.content.guid),
            schema_type: Some(definition.format.name()),
            references: Cow::Borrowed(&definition.references),
            metadata: definition.metadata.as_ref(),
            rule_set: definition.rules.as_ref(),
            schema: Cow::Borrowed(&definition.text),
            aliases: &[],
            max_id: None,
            ts: Some(version.timestamp),
            deleted: Some(version.is_deleted),
        }
    }

    /// Applies the parameters `format` and `referenceFormat`.
    pub fn as_asked(scene: &Scene, call: &Call, version: &'a Version) -> Result<Self, Error> {
        let mut shown = Self::stored(version);
        if let Some(style) = call.request.query("format").filter(|it| !it.is_empty()) {
            scene.take_thread()?;
            let schema = scene.parse(&version.subject, &version.content)?;
            shown.schema = schema.formatted(&style).map_or(shown.schema, Cow::Owned);
        }
        if call.request.query("referenceFormat").as_deref() == Some("qualified") {
            for reference in shown.references.to_mut() {
                reference.subject = reference.subject_in(&version.subject);
            }
        }
        if call.is_from_old_client() {
            (shown.guid, shown.ts, shown.deleted) = (None, None, None);
            shown
                .schema_type
                .take_if(|name| *name == Format::Avro.name());
        }
        Ok(shown)
    }

    /// Whether it has what old clients know nothing about anyway.
    pub fn has_contract(&self) -> bool {
        self.metadata.is_some() || self.rule_set.is_some()
    }
}
