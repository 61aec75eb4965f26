//! What the records of a change mean, for the audit log. Pure.

use crate::model::record::Record;
use klamm_base::audit::Resource;

pub fn resources_of(records: &[Record]) -> Vec<Resource> {
    let changed = |record: &Record| {
        let (scope, change): (&str, String) = match record {
            Record::Version(it) if it.is_deleted => {
                (&it.subject, format!("soft-delete version {}", it.number))
            }
            Record::Version(it) => (&it.subject, format!("register version {}", it.number)),
            Record::Tombstone(subject, number) => {
                (subject, format!("delete version {number} permanently"))
            }
            Record::DeleteSubject(subject, _) => (subject, "soft-delete all versions".into()),
            Record::ClearSubject(scope) => (scope, "forget the soft-deleted versions".into()),
            // Its rules and metadata can have secrets.
            Record::Config(scope, Some(config)) => {
                let level = config.compatibility_level.as_deref().unwrap_or("unset");
                (
                    scope,
                    format!("set the config, with the compatibility {level}"),
                )
            }
            Record::Config(scope, None) => (scope, "delete the config".into()),
            Record::Mode(scope, Some(mode)) => (scope, format!("set the mode {mode:?}")),
            Record::Mode(scope, None) => (scope, "delete the mode".into()),
            Record::Context(context, false) => (context, "delete the context".into()),
            // They only accompany other records.
            Record::Context(_, true) | Record::HighestId(..) => return None,
        };
        Some(Resource::new("subject", scope).changing(&change))
    };
    records.iter().filter_map(changed).collect()
}
