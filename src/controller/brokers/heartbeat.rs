//! BrokerHeartbeat (`ReplicationControlManager.processBrokerHeartbeat`): renews a broker's session,
//! and fences, unfences or shuts down the broker.

use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use super::heartbeat_manager::{BrokerControlState, RequestedState};
use crate::Controller;
use crate::decision::Decision;
use klamm_base::metadata::MetadataImage;
use klamm_base::metrics::controller::FencingCause;
use klamm_base::time::Mono;

impl Controller {
    pub fn broker_heartbeat(
        &mut self,
        draft: &MetadataImage,
        now: Mono,
        request: &BrokerHeartbeatRequest,
    ) -> Decision<BrokerHeartbeatResponse> {
        let id = request.broker_id.0;
        let broker = match Self::check_broker_epoch(draft, id, request.broker_epoch) {
            Ok(broker) => broker,
            Err(error) => {
                return Decision::reply(
                    BrokerHeartbeatResponse::default().with_error_code(error.code.code()),
                );
            }
        };
        self.unheard.remove(&id);
        self.restarts.heard(id, broker.epoch);
        if request.want_shut_down {
            self.voter_news.on_stop(id);
        }
        let requested = RequestedState {
            fence: request.want_fence,
            shut_down: request.want_shut_down,
            metadata_offset: request.current_metadata_offset,
        };
        let leads = || {
            draft
                .topics()
                .iter_by_id()
                .any(|t| t.partitions.iter().any(|p| p.leader == id))
        };
        let (state, next) = self
            .heartbeats
            .next_state(id, requested, broker.registered_at, leads);
        let mut records = Vec::new();
        if state != next {
            tracing::info!(broker = id, ?state, ?next, "changing the state of a broker");
            self.because(match next {
                BrokerControlState::Fenced => {
                    format!("the other nodes cannot connect to node {id}")
                }
                BrokerControlState::Unfenced => {
                    format!("node {id} sends heartbeats and has the current metadata")
                }
                _ => format!("node {id} is shutting down"),
            });
            match next {
                BrokerControlState::Fenced | BrokerControlState::ShutdownNow => {
                    self.fence(draft, id, &mut records);
                    self.metrics.fenced(FencingCause::Request);
                    if next == BrokerControlState::Fenced {
                        self.failures.note(id, now);
                    }
                }
                BrokerControlState::Unfenced => self.unfence(draft, broker, &mut records),
                BrokerControlState::ControlledShutdown => {
                    self.begin_controlled_shutdown(draft, broker, &mut records)
                }
            }
        } else if !request.offline_log_dirs.is_empty() {
            self.because(format!("a log directory of node {id} has failed"));
        }
        self.heartbeats
            .touch(id, next.is_fenced(), request.current_metadata_offset, now);
        self.directories_offline(draft, broker, &request.offline_log_dirs, &mut records);
        if next == BrokerControlState::ControlledShutdown {
            // The other brokers must have read the batch with these records before the broker
            // stops. The draft has the offset of that batch.
            self.heartbeats
                .begin_controlled_shutdown(id, draft.offset());
        }
        let response = BrokerHeartbeatResponse::default()
            .with_is_caught_up(request.current_metadata_offset >= broker.registered_at)
            .with_is_fenced(next.is_fenced())
            .with_should_shut_down(next == BrokerControlState::ShutdownNow);
        Decision::divisible(records, response)
    }
}
