//! What a restore takes of one partition: its restore point, and the later uploads that tear no transaction. Pure.
//!
//! Invariants:
//! - no transaction that was committed after the restore point is committed in the result
//! - no tombstone is missing between the records of the restore point and the later ones

use crate::format::manifest::Manifest;
use crate::format::point::Saved;
use klamm_base::deliberate_bug::{Bug, has_bug};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The partition as it is in the restore point.
    Point,
    /// The newest manifest, as it is.
    Newest,
    /// The restore point, and then the records of the newest manifest. These are downloaded, and their transactions
    /// are aborted.
    Both,
    /// Like `Both`, but retention has deleted all records of the restore point.
    OnlyLater,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicKind {
    /// The progress of groups. Later progress may be ahead of its output.
    Groups,
    /// Its link brings the outcomes of the transactions, so all records count.
    Mirror,
    /// Only a request has deleted its records. Streams does that when it has read them, and the restored groups
    /// have not read them yet.
    WithoutRetention,
    Other,
}

/// `newest` was committed after the restore point.
pub fn choose(kind: TopicKind, saved: &Saved, newest: Option<&Manifest>) -> Choice {
    let Some(newest) = newest.filter(|it| kind != TopicKind::Groups && it.end >= saved.end) else {
        return Choice::Point;
    };
    let tears = kind != TopicKind::Mirror
        && newest.has_commit_from(saved.commits_to())
        && !has_bug(Bug::LaterCommitsKept);
    let keeps_deleted = kind == TopicKind::WithoutRetention && saved.start < saved.end;
    let lacks_records = keeps_deleted && newest.start > saved.start;
    let revives_keys = newest.purged_to > saved.end && saved.start < saved.end;
    if !tears && !lacks_records {
        Choice::Newest
    } else if newest.start <= saved.end && revives_keys {
        Choice::Point
    } else if newest.start <= saved.end {
        Choice::Both
    } else if keeps_deleted {
        Choice::Point
    } else {
        Choice::OnlyLater
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::manifest::Unmarked;
    use crate::format::tests::manifest;

    /// For a restore point with the offsets from 10 to 20.
    fn chosen(kind: TopicKind, offsets: &[i64], commits_to: i64) -> Choice {
        let saved = Saved {
            start: 10,
            end: 20,
            ..Saved::default()
        };
        choose(
            kind,
            &saved,
            Some(&Manifest {
                commits_to,
                ..manifest(offsets)
            }),
        )
    }

    #[test]
    fn later_uploads_count_unless_they_commit() {
        assert_eq!(chosen(TopicKind::Other, &[10, 30], 20), Choice::Newest);
        assert_eq!(chosen(TopicKind::Other, &[10, 30], 21), Choice::Both);
        assert_eq!(chosen(TopicKind::Other, &[25, 30], 30), Choice::OnlyLater);
        assert_eq!(chosen(TopicKind::Mirror, &[10, 30], 30), Choice::Newest);
    }

    #[test]
    fn a_commit_whose_marker_is_not_uploaded_counts_too() {
        let mut newest = Manifest {
            commits_to: 0,
            ..manifest(&[0, 5])
        };
        newest.unmarked.insert(
            7,
            Unmarked {
                producer_epoch: 0,
                is_aborted: false,
            },
        );
        assert_eq!(
            choose(TopicKind::Other, &Saved::default(), Some(&newest)),
            Choice::Both
        );
    }

    #[test]
    fn uploads_without_their_tombstones_are_not_added_to_the_restore_point() {
        let saved = Saved {
            end: 20,
            ..Saved::default()
        };
        let chosen = |commits_to, purged_to| {
            let newest = Manifest {
                commits_to,
                purged_to,
                ..manifest(&[0, 30])
            };
            choose(TopicKind::WithoutRetention, &saved, Some(&newest))
        };
        assert_eq!(chosen(30, 20), Choice::Both);
        assert_eq!(chosen(30, 21), Choice::Point);
        assert_eq!(chosen(20, 21), Choice::Newest);
    }

    #[test]
    fn groups_and_shorter_uploads_stay_at_the_restore_point() {
        assert_eq!(chosen(TopicKind::Groups, &[10, 30], 0), Choice::Point);
        assert_eq!(chosen(TopicKind::Other, &[10, 19], 0), Choice::Point);
    }

    #[test]
    fn records_that_an_application_has_deleted_since_come_back() {
        let kind = TopicKind::WithoutRetention;
        assert_eq!(chosen(kind, &[15, 30], 0), Choice::Both);
        assert_eq!(chosen(kind, &[25, 30], 0), Choice::Point);
        assert_eq!(chosen(TopicKind::Other, &[15, 30], 0), Choice::Newest);
    }
}
