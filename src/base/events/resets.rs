//! The record of the audit log for a reset of offsets (decision 0037). Pure.

use super::event::{Event, Kind};
use crate::audit::{Class, Client, Outcome, Record, Resource};

/// `None` for other events, and for the offsets that a link or a restore copies.
pub(super) fn reset_in(event: &Event) -> Option<Record> {
    let (Kind::OffsetsReset, Some(by), Some(group)) = (event.kind, &event.by, &event.group) else {
        return None;
    };
    if by.principal.starts_with("Node:") {
        return None;
    }
    let mut resources = vec![Resource::new("group", group).changing(&event.message)];
    resources.extend(
        event
            .topics
            .named
            .iter()
            .map(|it| Resource::new("topic", &it.name)),
    );
    let client = Client::new(&by.principal, &by.address, "").with(by.credential.clone());
    Some(Record::new(Class::Change, "ResetOffsets", Outcome::Done, client).on(resources))
}
