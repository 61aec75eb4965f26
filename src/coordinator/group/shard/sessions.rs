//! The timers of members in consumer, share and streams groups. Pure.

use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::record::owned;
use crate::group::record::share::Share;
use crate::group::record::streams::Streams;
use crate::group::timer::Timer;
use crate::shard::{At, Effects, Write};
use klamm_base::time::millis;

impl GroupShard {
    /// `revocation_ms`: the time that the member has to revoke partitions, if it must.
    pub(super) fn renew_timers(
        &mut self,
        at: &At,
        group: &StrBytes,
        member: &StrBytes,
        session_ms: i32,
        revocation_ms: Option<i32>,
    ) {
        let (group, member) = (owned(group), owned(member));
        let session = Timer::Session {
            group: group.clone(),
            member: member.clone(),
        };
        self.timers.renew(session, at.now, millis(session_ms));
        let revocation = Timer::Revocation { group, member };
        match revocation_ms {
            Some(ms) => self
                .timers
                .schedule_no_later(revocation, at.now + millis(ms)),
            None => self.timers.cancel(&revocation),
        }
    }

    pub(super) fn forget_timers(&mut self, group: &StrBytes, member: &StrBytes) {
        let (group, member) = (group.clone(), member.clone());
        self.timers.cancel(&Timer::Session {
            group: group.clone(),
            member: member.clone(),
        });
        self.timers.cancel(&Timer::Revocation { group, member });
    }

    /// A new coordinator gives every member a full session. The time to revoke partitions begins with
    /// the member's next heartbeat.
    pub(super) fn restore_sessions(&mut self, at: &At) {
        for (id, group) in &self.groups {
            let mut start = |member: &StrBytes, ms: i32| {
                let timer = Timer::Session {
                    group: id.clone(),
                    member: member.clone(),
                };
                self.timers.renew(timer, at.now, millis(ms));
            };
            match group {
                Group::Classic(_) => {}
                Group::Consumer(group) => {
                    for (id, member) in group.members() {
                        let classic = member.subscription.classic.as_ref();
                        start(
                            id,
                            classic.map_or(
                                self.config.group.group_consumer_session_timeout_ms,
                                |it| it.session_timeout_ms,
                            ),
                        );
                    }
                }
                Group::Share(group) => {
                    for id in group.members.keys() {
                        start(id, self.config.share.session_timeout_ms);
                    }
                }
                Group::Streams(group) => {
                    for id in group.members.keys() {
                        start(id, self.config.streams.session_timeout_ms);
                    }
                }
            }
        }
    }

    /// Removes a member whose timer has expired, unless it is gone already.
    pub(super) fn fence(
        &mut self,
        at: &At,
        group: &StrBytes,
        member: &StrBytes,
        why: &str,
    ) -> Effects<Self> {
        let (mut records, name) = (Vec::new(), self.name_of(group, member));
        match self.groups.get(group) {
            Some(Group::Share(_)) => {
                drop(self.remove_member::<Share>(at, &mut records, group, member))
            }
            Some(Group::Streams(_)) => {
                drop(self.remove_member::<Streams>(at, &mut records, group, member))
            }
            _ => self.remove_consumer(at, &mut records, group, member),
        }
        if !records.is_empty() {
            tracing::info!(%group, %member, "removing a member: {why}");
            self.report_rebalance(&records, || format!("{name} was removed: {why}"));
        }
        Effects {
            write: Write::Records(records),
            replies: Vec::new(),
        }
    }
}
