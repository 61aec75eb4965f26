//! Clients that are throttled because they exceeded a quota.

use std::sync::Arc;

use super::def::{Metric, metrics};
use super::samples::Samples;

metrics! {
    /// Series with labels exist only for clients that were throttled in the last minute. The series of a user
    /// quota has no client id, and the series of a client id quota has no user. Series without labels are
    /// averages over these clients. A secured node has no series with a user, because `/metrics` needs no
    /// authentication.
    area "Quotas";

    /// Average throttle time in milliseconds of clients above their quota of produced bytes.
    pub PRODUCE_TIME = gauge "kafka_server_produce_throttle_time" ["user", "client_id"];

    /// Clients that are being throttled because of produced bytes.
    pub PRODUCE_QUEUE = gauge "kafka_server_produce_queue_size" [];

    /// Average throttle time in milliseconds of clients above their quota of fetched bytes.
    pub FETCH_TIME = gauge "kafka_server_fetch_throttle_time" ["user", "client_id"];

    /// Clients that are being throttled because of fetched bytes.
    pub FETCH_QUEUE = gauge "kafka_server_fetch_queue_size" [];

    /// Average throttle time in milliseconds of clients above their quota of time in request
    /// handlers.
    pub REQUEST_TIME = gauge "kafka_server_request_throttle_time" ["user", "client_id"];

    /// Clients that are being throttled because of time in request handlers.
    pub REQUEST_QUEUE = gauge "kafka_server_request_queue_size" [];

    /// Average throttle time in milliseconds of clients above their quota of created and deleted
    /// partitions.
    pub MUTATION_TIME = gauge "kafka_server_controllermutation_throttle_time" ["user", "client_id"];

    /// Clients that are being throttled because of created and deleted partitions.
    pub MUTATION_QUEUE = gauge "kafka_server_controllermutation_queue_size" [];
}

/// The state of one kind of quota.
#[derive(Debug, Default)]
pub struct QuotaGauges {
    /// Clients that are being throttled.
    pub throttled: usize,
    pub clients: Vec<ThrottledClient>,
}

/// A client that was throttled recently.
#[derive(Debug)]
pub struct ThrottledClient {
    pub user: Arc<str>,
    pub client_id: Arc<str>,
    pub throttle_time_ms: f64,
}

impl Samples {
    /// Quotas of produced bytes, fetched bytes, request time and controller mutations, in this order.
    pub fn quotas(&mut self, quotas: [QuotaGauges; 4], shows_users: bool) {
        let metrics: [(&'static Metric, &'static Metric); 4] = [
            (&PRODUCE_TIME, &PRODUCE_QUEUE),
            (&FETCH_TIME, &FETCH_QUEUE),
            (&REQUEST_TIME, &REQUEST_QUEUE),
            (&MUTATION_TIME, &MUTATION_QUEUE),
        ];
        for ((time, queue), QuotaGauges { throttled, clients }) in metrics.into_iter().zip(quotas) {
            self.add(queue, &[], throttled);
            // `sum` of no values is −0.
            let times = clients.iter().map(|client| client.throttle_time_ms);
            let sum = times.fold(0.0, |sum, time| sum + time);
            self.add_real(time, &[], sum / clients.len().max(1) as f64);
            for client in clients
                .iter()
                .filter(|it| shows_users || it.user.is_empty())
            {
                let labels = [(&client.user).into(), (&client.client_id).into()];
                self.add_real(time, &labels, client.throttle_time_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Mono;

    #[test]
    fn throttled_clients_are_counted_and_listed() {
        let client = |user: &str, client_id: &str, throttle_time_ms| ThrottledClient {
            user: user.into(),
            client_id: client_id.into(),
            throttle_time_ms,
        };
        let produce = QuotaGauges {
            throttled: 1,
            clients: vec![client("alice", "", 100.0), client("", "app", 300.0)],
        };
        let mut samples = Samples::new(Mono::ZERO, false);
        samples.quotas(
            [
                produce,
                Default::default(),
                Default::default(),
                Default::default(),
            ],
            true,
        );
        let text = samples.render(crate::metrics::Format::OpenMetrics);
        for line in [
            "kafka_server_produce_queue_size 1",
            "kafka_server_produce_throttle_time 200",
            r#"kafka_server_produce_throttle_time{user="alice",client_id=""} 100"#,
            r#"kafka_server_produce_throttle_time{user="",client_id="app"} 300"#,
            "kafka_server_fetch_throttle_time 0",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
