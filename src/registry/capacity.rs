//! Limits the size of the registry, which every node keeps in memory. Pure.
//!
//! Invariant: deletions are always possible, also above the limit.

use crate::errors;
use crate::model::content::Version;
use crate::model::record::Record;
use crate::model::size::{content_bytes, entry_bytes, json_bytes};
use crate::model::state::State;
use klamm_web::Error;

/// A subject can use one of this many parts of the limit, so that it cannot block the other subjects.
const SUBJECT_PARTS: usize = 4;

/// Whether [`check`] can refuse this record.
pub fn grows(record: &Record) -> bool {
    match record {
        Record::Version(version) => !version.is_deleted,
        Record::Config(_, Some(_)) | Record::Mode(_, Some(_)) => true,
        _ => false,
    }
}

/// Takes time in proportion to the versions of the changed subjects. `limit` is `schema.registry.max.bytes`.
pub fn check(state: &State, records: &[Record], limit: usize) -> Result<(), Error> {
    let advice = "Delete versions permanently, or raise schema.registry.max.bytes.";
    let (mut added, mut replaced) = (0, 0);
    for record in records.iter().filter(|it| grows(it)) {
        match record {
            Record::Version(new) => {
                let size = |it: &Version| entry_bytes(&it.subject) + content_bytes(it.definition());
                let stored: usize = state.versions(&new.subject).map(|it| size(it)).sum();
                let (subject, most) = (&new.subject, limit / SUBJECT_PARTS);
                if stored + size(new) > most {
                    return Err(errors::too_large(format!(
                        "Subject {subject} would have more than {most} bytes of schemas. {advice}"
                    )));
                }
                added += size(new);
            }
            Record::Config(scope, Some(config)) => {
                added += entry_bytes(scope) + json_bytes(config);
                let old = state.own_config(scope);
                replaced += old.map_or(0, |it| entry_bytes(scope) + json_bytes(&**it));
            }
            Record::Mode(scope, _) if state.own_mode(scope).is_none() => {
                added += entry_bytes(scope);
            }
            _ => {}
        }
    }
    if added > replaced && state.bytes() + added - replaced > limit {
        return Err(errors::too_large(format!(
            "The registry would have more than {limit} bytes of schemas and configs. {advice}"
        )));
    }
    Ok(())
}
