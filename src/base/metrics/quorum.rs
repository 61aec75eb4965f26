//! Metrics of the metadata quorum.

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// The metadata quorum as this node sees it. Rules for the JMX exporter differ in how they spell
    /// these names, so some exist twice.
    area "Metadata quorum";

    /// Always 1. The label has the role of this node, such as `leader`, `follower` or `observer`.
    pub STATE = gauge "kafka_server_raftmetrics_current_state" ["current_state"];

    /// Node that leads the metadata quorum; -1 if there is none, as without a majority.
    pub LEADER = gauge "kafka_server_raftmetrics_current_leader" [];

    /// Node that this node has voted for; -1 if there is none.
    pub VOTE = gauge "kafka_server_raftmetrics_current_vote" [];

    /// Epoch of the latest active controller.
    pub EPOCH = gauge "kafka_server_raftmetrics_current_epoch" [];

    /// Last committed offset of the metadata log.
    pub COMMITTED = gauge "kafka_server_raftmetrics_high_watermark" [];

    /// End of this node's metadata log.
    pub LOG_END = gauge "kafka_server_raftmetrics_log_end_offset" [];

    /// Voters of the metadata quorum.
    pub VOTERS = gauge "kafka_server_raftmetrics_number_of_voters" [];

    /// Observers of the metadata quorum: members that do not vote.
    pub OBSERVERS = gauge "kafka_server_raftmetrics_number_of_observers" [];

    /// Last offset of the metadata log that this broker has applied.
    pub APPLIED = gauge "kafka_server_brokermetadatametrics_last_applied_record_offset" [];

    /// The same as `kafka_server_raftmetrics_current_leader`.
    pub LEADER_ALIAS = gauge "kafka_server_raft_metrics_current_leader" [];

    /// The same as `kafka_server_raftmetrics_current_epoch`.
    pub EPOCH_ALIAS = gauge "kafka_server_raft_metrics_current_epoch" [];

    /// The same as `kafka_server_raftmetrics_high_watermark`.
    pub COMMITTED_ALIAS = gauge "kafka_server_raft_metrics_high_watermark" [];

    /// The same as `kafka_server_brokermetadatametrics_last_applied_record_offset`.
    pub APPLIED_ALIAS = gauge "kafka_server_broker_metadata_metrics_last_applied_record_offset" [];
}

/// The state of the metadata quorum, as seen by this node.
#[derive(Clone, Copy, Debug)]
pub struct QuorumGauges {
    /// Kafka's name of this node's role.
    pub state: &'static str,
    pub leader: Option<i32>,
    pub voted_for: Option<i32>,
    pub epoch: i64,
    pub committed_offset: i64,
    pub log_end_offset: i64,
    /// Last offset in this node's metadata image.
    pub applied_offset: i64,
    pub voters: usize,
    pub observers: usize,
}

impl Samples {
    pub fn quorum(&mut self, quorum: QuorumGauges) {
        self.add(&STATE, &[quorum.state.into()], 1);
        self.add(&VOTE, &[], quorum.voted_for.unwrap_or(-1));
        self.add(&LOG_END, &[], quorum.log_end_offset);
        self.add(&VOTERS, &[], quorum.voters);
        self.add(&OBSERVERS, &[], quorum.observers);
        for (metric, alias, value) in [
            (
                &LEADER,
                &LEADER_ALIAS,
                i64::from(quorum.leader.unwrap_or(-1)),
            ),
            (&EPOCH, &EPOCH_ALIAS, quorum.epoch),
            (&COMMITTED, &COMMITTED_ALIAS, quorum.committed_offset),
            (&APPLIED, &APPLIED_ALIAS, quorum.applied_offset),
        ] {
            self.add(metric, &[], value);
            self.add(alias, &[], value);
        }
    }
}
