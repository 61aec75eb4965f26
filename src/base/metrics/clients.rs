//! The metrics that clients send about themselves (KIP-714).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// Clients send their own metrics to one broker if a subscription asks for them.
    area "Clients";

    /// Clients that send metrics to this broker.
    pub CLIENTS = gauge "klamm_client_metrics_clients" [];
    /// The last value that a client has sent. `name` is the client's name of the metric, and `labels`
    /// has its labels, for example `node_id=1`. Counters count from the start of the client.
    pub VALUES = gauge "klamm_client_metric" ["client_id", "client_instance_id", "name", "labels"];
}

/// What a client has sent last.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub client_id: Arc<str>,
    pub instance_id: Arc<str>,
    pub host: String,
    /// Its id in its group, if it says so.
    pub member_id: Option<String>,
    pub points: Vec<Point>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Point {
    pub name: Arc<str>,
    pub labels: Arc<str>,
    pub value: f64,
}

impl Samples {
    pub fn client_metrics(&mut self, reports: &[Arc<Report>]) {
        self.add(&CLIENTS, &[], reports.len());
        for report in reports {
            for point in &report.points {
                let labels = [
                    &report.client_id,
                    &report.instance_id,
                    &point.name,
                    &point.labels,
                ];
                self.add_real(&VALUES, &labels.map(Into::into), point.value);
            }
        }
    }
}
