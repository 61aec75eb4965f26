//! Finds out what registrations would do, without changing anything.

use std::cell::Cell;
use std::collections::HashSet;

use super::compatibility;
use super::draft::Submission;
use super::register::rehearse;
use super::scene::{Decision, Scene};
use crate::errors;
use crate::model::content::Version;
use crate::model::record::Record;
use klamm_schema::limits::REFERENCES;
use klamm_web::Error;

/// Most bytes of the imports, each counted with everything that it refers to. That is what is parsed.
const IMPORTED_BYTES: usize = 32 << 20;

/// A schema that would be registered before the one that refers to it.
pub struct Import {
    pub subject: String,
    pub sent: Submission,
}

#[derive(Default)]
pub struct Verdict {
    /// Why a registration would fail; empty if all would succeed.
    pub reasons: Vec<String>,
    /// The position of the import that the reasons are about.
    pub import: Option<usize>,
    /// The version that already has this schema.
    pub existing_version: Option<i32>,
    /// Accepted differences from the latest version that can break consumers.
    pub warnings: Vec<String>,
}

/// Registers the imports in a copy of the state, and then the schema. With a `number`, the schema is only
/// compared with that version.
pub fn dry_run(
    scene: &Scene,
    imports: &[Import],
    name: &str,
    sent: &Submission,
    number: Option<i32>,
) -> Result<Verdict, Error> {
    scene.take_thread()?;
    let subjects: HashSet<_> = imports.iter().map(|it| &it.subject).collect();
    if subjects.len() < imports.len() || imports.len() > REFERENCES {
        return Err(errors::too_large(format!(
            "A check takes at most {REFERENCES} imports, and one for each subject. Register some of them first."
        )));
    }
    let mut state = scene.state.clone();
    let mut bytes = 0;
    for (position, import) in imports.iter().enumerate() {
        let changed = Scene {
            state: &state,
            needs_thread: Cell::new(false),
            ..*scene
        };
        let records = match rehearse(&changed, &import.subject, &import.sent) {
            Ok(decision) => decision.records,
            Err(error) => {
                let reasons = reasons_for(&changed, &import.subject, &import.sent, error)?;
                let import = Some(position);
                return Ok(Verdict {
                    reasons,
                    import,
                    ..Verdict::default()
                });
            }
        };
        for record in &records {
            if let Record::Version(version) = record {
                bytes += changed.bytes_with_references(version)?;
            }
        }
        if bytes > IMPORTED_BYTES {
            return Err(errors::too_large(format!(
                "The imports have more than {IMPORTED_BYTES} bytes with their references. Register some of them first."
            )));
        }
        for record in records {
            state.apply(record).map_err(errors::storage)?;
        }
    }
    let changed = Scene {
        state: &state,
        needs_thread: Cell::new(false),
        ..*scene
    };
    let refusal = |reasons| Verdict {
        reasons,
        ..Verdict::default()
    };
    let outcome = match number {
        Some(_) => compatibility::test(&changed, name, sent, number).map(refusal),
        None => rehearse(&changed, name, sent).map(|it| acceptance(&changed, &it)),
    };
    outcome.or_else(|error| reasons_for(&changed, name, sent, error).map(refusal))
}

fn acceptance(scene: &Scene, decision: &Decision<Version>) -> Verdict {
    let version = &decision.answer;
    if decision.records.is_empty() {
        return Verdict {
            existing_version: Some(version.number),
            ..Verdict::default()
        };
    }
    let latest = scene.state.latest(&version.subject);
    let risks = latest.and_then(|latest| {
        let old = scene.parse_stored(latest).ok()?;
        Some(scene.parse_stored(version).ok()?.risks(&old))
    });
    let warnings = risks.iter().flatten().map(|risk| {
        let (problem, advice) = risk.explained("new", "old");
        format!("{problem}. {advice}.")
    });
    Verdict {
        warnings: warnings.collect(),
        ..Verdict::default()
    }
}

/// The reasons in a refusal. Other errors, such as a missing right, stay errors.
fn reasons_for(
    scene: &Scene,
    name: &str,
    sent: &Submission,
    error: Error,
) -> Result<Vec<String>, Error> {
    match error.code {
        409 => {
            let conflicts = compatibility::test(scene, name, sent, None).ok();
            let conflicts = conflicts.filter(|it| !it.is_empty());
            Ok(conflicts.unwrap_or_else(|| vec![error.message]))
        }
        42200..42300 => Ok(vec![error.message]),
        _ => Err(error),
    }
}
