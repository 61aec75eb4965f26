//! Successful and failed authentications with SASL, per listener.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// Clients of listeners with SASL. Other listeners always have 0.
    area "Authentication";

    /// Successful authentications on new connections.
    pub SUCCESSFUL = counter "kafka_server_socket_server_metrics_successful_authentication" ["listener"];

    /// Connections that were closed because the authentication failed.
    pub FAILED = counter "kafka_server_socket_server_metrics_failed_authentication" ["listener"];

    /// Successful re-authentications on existing connections.
    pub SUCCESSFUL_AGAIN = counter "kafka_server_socket_server_metrics_successful_reauthentication" ["listener"];

    /// Connections that were closed because a re-authentication failed.
    pub FAILED_AGAIN = counter "kafka_server_socket_server_metrics_failed_reauthentication" ["listener"];

    /// Connections that were closed because the client did not re-authenticate in time.
    pub EXPIRED = counter "kafka_server_socket_server_metrics_expired_connections_killed_count" ["listener"];
}

/// The end of an authentication.
#[derive(Clone, Copy, Debug)]
#[repr(usize)]
pub enum Outcome {
    Successful,
    Failed,
    SuccessfulAgain,
    FailedAgain,
    Expired,
}

static METRICS: [&super::def::Metric; 5] = [
    &SUCCESSFUL,
    &FAILED,
    &SUCCESSFUL_AGAIN,
    &FAILED_AGAIN,
    &EXPIRED,
];

/// Counters of all listeners. They change rarely: at most once per connection and authentication.
#[derive(Debug, Default)]
pub struct AuthenticationMetrics {
    listeners: Mutex<BTreeMap<String, [u64; METRICS.len()]>>,
}

impl AuthenticationMetrics {
    pub fn count(&self, listener: &str, outcome: Outcome) {
        let mut listeners = self.listeners.lock();
        listeners.entry(listener.to_owned()).or_default()[outcome as usize] += 1;
    }

    pub(super) fn collect(&self, listener: &str, out: &mut Samples) {
        let counts = self.listeners.lock().get(listener).copied();
        for (metric, count) in METRICS.into_iter().zip(counts.unwrap_or_default()) {
            out.add(metric, &[listener.to_owned().into()], count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Mono;

    #[test]
    fn logins_are_counted_per_listener() {
        let metrics = AuthenticationMetrics::default();
        metrics.count("SASL_SSL", Outcome::Failed);
        metrics.count("SASL_SSL", Outcome::Failed);
        metrics.count("SASL_SSL", Outcome::Expired);
        let mut samples = Samples::new(Mono::ZERO, false);
        metrics.collect("SASL_SSL", &mut samples);
        metrics.collect("PLAINTEXT", &mut samples);
        let text = samples.render(crate::metrics::Format::OpenMetrics);
        for line in [
            r#"failed_authentication_total{listener="SASL_SSL"} 2"#,
            r#"successful_authentication_total{listener="SASL_SSL"} 0"#,
            r#"expired_connections_killed_count_total{listener="SASL_SSL"} 1"#,
            r#"failed_authentication_total{listener="PLAINTEXT"} 0"#,
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
