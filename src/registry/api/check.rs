//! `dryRun=true` below `/compatibility`: whether a registration would succeed. Only klamm has it.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use super::call::{Call, CallResult, reply};
use super::subjects;
use crate::decide::draft::Submission;
use crate::decide::dry_run::{Import, dry_run};
use crate::decide::scene::Scene;
use crate::model::content::{Definition, Reference};
use crate::model::names;
use klamm_schema::Format;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Body {
    imports: Vec<ImportedFile>,
}

/// A `.proto` file, and the subject in which it would be registered.
#[derive(Deserialize)]
struct ImportedFile {
    subject: String,
    schema: Arc<str>,
    #[serde(default)]
    references: Vec<Reference>,
}

pub fn check(scene: &Scene, call: &Call) -> CallResult {
    if !call.flag("dryRun") {
        return subjects::test(scene, call);
    }
    scene.take_thread()?;
    let version = call.request.optional_param("version");
    let number = version.map(|_| call.version()).transpose()?;
    let sent = call.submission(scene)?;
    let body: Body = call.body(scene)?;
    let imports = body.imports.into_iter().map(|file| Import {
        subject: names::qualified(&call.context, &file.subject),
        sent: Submission {
            definition: Definition {
                format: Format::Protobuf,
                text: file.schema,
                references: file.references,
                ..Definition::default()
            },
            normalize: sent.normalize,
            ..Submission::default()
        },
    });
    let imports: Vec<_> = imports.collect();
    let verdict = dry_run(scene, &imports, &call.subject(), &sent, number)?;
    reply(&json!({
        "is_compatible": verdict.reasons.is_empty(),
        "messages": verdict.reasons,
        "dryRun": true,
        "refusedImport": verdict.import,
        "existingVersion": verdict.existing_version,
        "warnings": verdict.warnings,
    }))
}
