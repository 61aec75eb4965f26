//! The events for records that delete schemas, whichever call has caused them. Pure.

use std::collections::BTreeMap;

use crate::model::record::Record;
use klamm_base::events::{Event, Kind};

/// A forced import can delete all subjects. Further ones share one event.
const SUBJECTS_MAX: usize = 100;

pub fn of_deletions(records: &[Record]) -> Vec<Event> {
    let mut messages = BTreeMap::<&str, String>::new();
    let mut purged = BTreeMap::<&str, Vec<String>>::new();
    for record in records {
        match record {
            Record::Version(version) if version.is_deleted => {
                messages.insert(
                    &version.subject,
                    format!("Version {} was soft-deleted.", version.number),
                );
            }
            Record::DeleteSubject(subject, _) => {
                messages.insert(subject, "All versions were soft-deleted.".into());
            }
            Record::Tombstone(subject, number) => {
                purged.entry(subject).or_default().push(number.to_string())
            }
            _ => {}
        }
    }
    for (subject, numbers) in purged {
        messages.insert(
            subject,
            format!("Versions were deleted permanently: {}.", numbers.join(", ")),
        );
    }
    let further = messages.len().saturating_sub(SUBJECTS_MAX);
    let named = messages
        .into_iter()
        .take(SUBJECTS_MAX)
        .map(|(subject, message)| Event {
            subject: Some(subject.to_owned()),
            ..Event::new(Kind::SchemasDeleted, message)
        });
    let rest = (further > 0).then(|| format!("Versions of {further} more subjects were deleted."));
    named
        .chain(rest.map(|it| Event::new(Kind::SchemasDeleted, it)))
        .collect()
}
