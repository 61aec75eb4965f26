//! ElectLeaders: v0–2 (`ReplicationControlManager.electLeaders`, KIP-183, KIP-460), and the
//! periodic elections of the controller. v1 adds unclean elections; v2 is flexible.

use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::comparison::Verdict;
use super::partition_change::Election;
use crate::Controller;
use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP, code_and_text};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::{MetadataImage, MetadataRecord, PartitionRegistration, TopicImage};
use klamm_base::time::Mono;

/// Maximum number of leader changes in one round of periodic elections
/// (`MAX_ELECTIONS_PER_IMBALANCE`).
const MAX_ELECTIONS: usize = 1_000;

impl Controller {
    /// # Errors
    /// INVALID_REQUEST for an unknown election type, POLICY_VIOLATION for more than 10,000 leader
    /// changes.
    pub fn elect_leaders(
        &mut self,
        draft: &MetadataImage,
        now: Mono,
        request: &ElectLeadersRequest,
    ) -> Result<Decision<ElectLeadersResponse>, ApiError> {
        let election = match request.election_type {
            0 => Election::Preferred,
            1 => Election::Unclean,
            other => {
                return Err(ApiError::new(
                    ErrorCode::InvalidRequest,
                    format!("Unknown election type {other}"),
                ));
            }
        };
        let mut records = Vec::new();
        let mut results = Vec::new();
        match &request.topic_partitions {
            Some(asked) => {
                for TopicPartitions {
                    topic, partitions, ..
                } in asked
                {
                    let found = draft.topic(&topic.0);
                    let partitions = partitions.iter().map(|index| {
                        let outcome = match found {
                            Some(found) => {
                                self.elect(draft, now, found, *index, election, &mut records)
                            }
                            None => Err(unknown(format!("No such topic as {}", &*topic.0))),
                        };
                        partition_result(*index, &outcome)
                    });
                    results.push(
                        ReplicaElectionResult::default()
                            .with_partition_result(partitions.collect())
                            .with_topic(topic.clone()),
                    );
                }
            }
            None => {
                for topic in draft.topics().iter() {
                    let mut partitions = Vec::new();
                    for (index, _) in topic.iter() {
                        let outcome = self.elect(draft, now, topic, index, election, &mut records);
                        // The request covers all partitions, so the response omits those that need
                        // no election.
                        if outcome
                            .as_ref()
                            .err()
                            .is_none_or(|e| e.code != ErrorCode::ElectionNotNeeded)
                        {
                            partitions.push(partition_result(index, &outcome));
                        }
                    }
                    let name = TopicName(StrBytes::from_string(topic.name.to_string()));
                    results.push(
                        ReplicaElectionResult::default()
                            .with_topic(name)
                            .with_partition_result(partitions),
                    );
                }
            }
        }
        if records.len() > MAX_RECORDS_PER_USER_OP {
            return Err(ApiError::too_many_records());
        }
        Ok(Decision::divisible(
            records,
            ElectLeadersResponse::default().with_replica_election_results(results),
        ))
    }

    fn elect(
        &self,
        draft: &MetadataImage,
        now: Mono,
        topic: &TopicImage,
        index: i32,
        election: Election,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), ApiError> {
        let partition = topic
            .partition(index)
            .ok_or_else(|| unknown(format!("No such partition as {}-{index}", topic.name)))?;
        let needed = match election {
            Election::Preferred => partition.leader != partition.preferred_leader(),
            _ => !partition.has_leader(),
        };
        if !needed {
            return Err(ApiError::new(
                ErrorCode::ElectionNotNeeded,
                "Leader election not needed for topic partition.",
            ));
        }
        let (scope, active) = (self.scope(draft, topic), |id| draft.is_active(id));
        let preferred = partition.preferred_leader();
        let change = match self.comparisons.judge(&scope, index, partition, true, now) {
            Verdict::Elect(best) if election == Election::Unclean => {
                scope.change(index, partition, active, |b| b.compared(best))
            }
            _ if partition.has_leader() && !scope.is_fit(index, partition, preferred) => None,
            _ => scope.change(index, partition, active, |b| b.election(election)),
        };
        match change {
            Some(record) => {
                records.push(record);
                Ok(())
            }
            // The leadership transfer was requested before.
            None if partition.successors().contains(&preferred) => Ok(()),
            None if election == Election::Preferred => Err(ApiError::new(
                ErrorCode::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            )),
            None => Err(ApiError::new(
                ErrorCode::EligibleLeadersNotAvailable,
                "Eligible topic partition leaders are not available.",
            )),
        }
    }

    /// Asks the leader of a partition to hand over to the preferred one, if that replica can lead.
    pub(crate) fn elect_preferred(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        index: i32,
    ) -> Option<MetadataRecord> {
        let partition = topic.partition(index).filter(|it| it.has_leader())?;
        let preferred = partition.preferred_leader();
        let scope = self.scope(draft, topic);
        if partition.leader == preferred || !scope.is_fit(index, partition, preferred) {
            return None;
        }
        let active = |id| draft.is_active(id);
        scope.change(index, partition, active, |b| {
            b.election(Election::Preferred)
        })
    }

    /// Moves leadership back to preferred leaders, unless `auto.leader.rebalance.enable` forbids
    /// it. Runs unclean elections for partitions without a leader, if their topic allows it.
    /// Returns false if partitions remain for another round.
    pub(crate) fn run_periodic_elections(
        &self,
        draft: &MetadataImage,
        now: Mono,
        records: &mut Vec<MetadataRecord>,
    ) -> bool {
        let active = |id| draft.is_active(id);
        let balances = self.config.replication.auto_leader_rebalance_enable;
        let is_due = |p: &PartitionRegistration| match p.has_leader() {
            true => {
                let preferred = p.preferred_leader();
                balances && p.leader != preferred && !self.failures.is_flapping(preferred, now)
            }
            false => true,
        };
        for topic in draft.topics().iter_by_id() {
            let mut scope = None;
            for (index, partition) in topic.iter().filter(|(_, p)| is_due(p)) {
                if records.len() >= MAX_ELECTIONS {
                    return false;
                }
                let scope = scope.get_or_insert_with(|| self.scope(draft, topic));
                let preferred = partition.preferred_leader();
                if partition.has_leader() && !scope.is_fit(index, partition, preferred) {
                    continue;
                }
                let unclean = !partition.has_leader() && scope.is_unclean_allowed();
                let election = if unclean {
                    Election::Unclean
                } else {
                    Election::Preferred
                };
                records.extend(scope.change(index, partition, active, |b| b.election(election)));
            }
        }
        true
    }
}

fn unknown(message: String) -> ApiError {
    ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
}

fn partition_result(index: i32, outcome: &Result<(), ApiError>) -> PartitionResult {
    let (code, text) = code_and_text(outcome);
    PartitionResult::default()
        .with_partition_id(index)
        .with_error_code(code)
        .with_error_message(text)
}
