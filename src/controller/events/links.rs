//! The messages of events about links. They have no patterns, which name topics, and nothing of a login.

use std::sync::Arc;

use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::links::{Link, MirrorState, MirrorTopic};

pub fn link_message(name: &str, link: Option<&Link>, before: &MetadataImage) -> String {
    let Some(link) = link else {
        return format!("Link {name} was deleted.");
    };
    let Some(before) = before.links().get(name) else {
        return format!("Link {name} was created, from {}.", link.servers.join(","));
    };
    let changes = [
        (link.servers != before.servers, "new addresses"),
        (link.login != before.login, "new login"),
        (link.topics != before.topics, "other topics"),
        (link.groups != before.groups, "other groups"),
        (link.rate != before.rate, "new rate"),
        (link.is_paused && !before.is_paused, "paused"),
        (!link.is_paused && before.is_paused, "resumed"),
        (
            link.forwards_writes && !before.forwards_writes,
            "forwards writes",
        ),
        (
            !link.forwards_writes && before.forwards_writes,
            "forwards no writes",
        ),
        (
            link.is_closing && !before.is_closing,
            "ends with a promotion",
        ),
        (
            !link.is_closing && before.is_closing,
            "takes new topics again",
        ),
    ];
    let changes = changes.into_iter().filter(|(has_changed, _)| *has_changed);
    let changes: Vec<&str> = changes.map(|(_, words)| words).collect();
    if changes.is_empty() {
        return format!("Link {name} was set to the same values.");
    }
    format!("Link {name} was changed: {}.", changes.join(", "))
}

pub fn mirror_message(mirror: &MirrorTopic, before: Option<&Arc<MirrorTopic>>) -> String {
    let link = &mirror.link;
    match mirror.state {
        _ if before.is_some_and(|it| !it.is_promoted() && it.stops != mirror.stops) => {
            format!(
                "Link {link} has stopped partitions, because the source has lost or compacted records."
            )
        }
        _ if before
            .is_some_and(|it| !it.is_promoted() && it.purged_to_ms != mirror.purged_to_ms) =>
        {
            format!("The source of link {link} keeps tombstones for longer than before.")
        }
        MirrorState::Mirroring if before.is_none() && !mirror.replaced.is_empty() => {
            format!(
                "Link {link} copies the topic again. The topic's previous records are quarantined."
            )
        }
        MirrorState::Mirroring if before.is_some_and(|it| !it.is_promoted()) => {
            format!("The promotion was canceled, and link {link} copies the topic again.")
        }
        MirrorState::Mirroring => format!("The topic became a mirror of link {link}."),
        MirrorState::Promoting { .. } => {
            format!("The promotion of the mirror of link {link} began.")
        }
        MirrorState::Promoted if mirror.ends.is_empty() => {
            format!("The mirror of link {link} was promoted by force.")
        }
        MirrorState::Promoted => format!("The mirror of link {link} was promoted."),
    }
}
