//! Reports why consumer, share and streams groups rebalance. A decision has started a rebalance if
//! its records store a new group epoch. Pure.

use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::client::{Client, member_name};
use crate::group::record::{Record, consumer, stored};
use crate::shard::At;
use klamm_base::events::{Event, Kind};

impl GroupShard {
    /// Reports the rebalance that a heartbeat with this member epoch has started, if any.
    pub(super) fn report_heartbeat(
        &mut self,
        records: &[Record],
        member: &str,
        member_epoch: i32,
        client: &Client,
    ) {
        if member_epoch > 0 && changes_only_readers(records) {
            return;
        }
        self.report_rebalance(records, || {
            let member = member_name(member, &client.id, &client.host);
            match member_epoch {
                0 => format!("{member} joined"),
                ..0 => format!("{member} left"),
                _ if records.iter().any(stores_member) => {
                    format!("{member} changed its subscription")
                }
                _ => "its topics, their partitions or its configs have changed".into(),
            }
        });
    }

    pub(super) fn report_rebalance(&mut self, records: &[Record], cause: impl FnOnce() -> String) {
        if let Some((group, epoch)) = records.iter().rev().find_map(stored_epoch) {
            let message = format!("A rebalance to epoch {epoch} began, because {}.", cause());
            let event = Event::new(Kind::GroupRebalance, message);
            self.events.push(event.group(group));
        }
    }

    /// Compares the members of the groups that the previous decision has touched. Its records are replayed now.
    pub(super) fn follow_members(&mut self, at: &At) {
        while let Some(touched) = self.churn.next_touched() {
            // Connect's workers rebalance for each change of a connector.
            let group = self.groups.get(&touched.group);
            if let Some(group) = group.filter(|it| it.has_consumers()) {
                self.churn.compare(at.now, touched, group.members());
            }
        }
    }

    /// A current member with its client.
    pub(super) fn name_of(&self, group: &StrBytes, id: &StrBytes) -> String {
        let client = match self.groups.get(group) {
            Some(Group::Consumer(group)) => (group.member(id).map(|it| &it.subscription))
                .map(|it| (&it.client_id, &it.client_host)),
            Some(Group::Share(group)) => (group.members.get(id).map(|it| &it.metadata))
                .map(|it| (&it.client_id, &it.client_host)),
            Some(Group::Streams(group)) => (group.members.get(id).map(|it| &it.metadata))
                .map(|it| (&it.client_id, &it.client_host)),
            Some(Group::Classic(_)) | None => None,
        };
        match client {
            Some((client_id, host)) => member_name(id, client_id, host),
            None => format!("member {id}"),
        }
    }
}

fn stored_epoch(record: &Record) -> Option<(&StrBytes, i32)> {
    match record {
        Record::Consumer(record) => match &record.fact {
            consumer::Fact::Group(Some(value)) => Some((&record.group, value.epoch)),
            _ => None,
        },
        Record::Share(record) => match &record.fact {
            stored::Fact::Group(Some(value)) => Some((&record.group, value.epoch)),
            _ => None,
        },
        Record::Streams(record) => match &record.fact {
            stored::Fact::Group(Some(value)) => Some((&record.group, value.epoch)),
            _ => None,
        },
        Record::OffsetCommit { .. } | Record::GroupMetadata { .. } | Record::Start(_) => None,
    }
}

/// The partitions of a share group get more or fewer readers with its load. That interrupts no worker.
fn changes_only_readers(records: &[Record]) -> bool {
    records.iter().all(|record| match record {
        Record::Share(record) => !matches!(
            record.fact,
            stored::Fact::Member(..) | stored::Fact::Topics(..)
        ),
        _ => false,
    })
}

fn stores_member(record: &Record) -> bool {
    match record {
        Record::Consumer(record) => matches!(record.fact, consumer::Fact::Member(..)),
        Record::Share(record) => matches!(record.fact, stored::Fact::Member(..)),
        Record::Streams(record) => matches!(record.fact, stored::Fact::Member(..)),
        Record::OffsetCommit { .. } | Record::GroupMetadata { .. } | Record::Start(_) => false,
    }
}
