//! Reads gauges and sums from OpenTelemetry's `MetricsData`. The structs have only the fields that
//! klamm uses. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;

use klamm_base::metrics::clients::{Point, Report};

/// Points with a longer name or longer labels are left out.
const TEXT_MAX: usize = 512;

#[derive(Message)]
pub struct MetricsData {
    #[prost(message, repeated, tag = "1")]
    pub resources: Vec<ResourceMetrics>,
}

#[derive(Message)]
pub struct ResourceMetrics {
    #[prost(message, tag = "1")]
    pub resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    pub scopes: Vec<ScopeMetrics>,
}

#[derive(Message)]
pub struct Resource {
    #[prost(message, repeated, tag = "1")]
    pub attributes: Vec<Attribute>,
}

#[derive(Message)]
pub struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    pub metrics: Vec<Metric>,
}

#[derive(Message)]
pub struct Metric {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, tag = "5")]
    pub gauge: Option<DataPoints>,
    #[prost(message, tag = "7")]
    pub sum: Option<DataPoints>,
}

#[derive(Message)]
pub struct DataPoints {
    #[prost(message, repeated, tag = "1")]
    pub points: Vec<DataPoint>,
}

#[derive(Message)]
pub struct DataPoint {
    #[prost(double, optional, tag = "4")]
    pub real: Option<f64>,
    #[prost(sfixed64, tag = "6")]
    pub whole: i64,
    #[prost(message, repeated, tag = "7")]
    pub attributes: Vec<Attribute>,
}

#[derive(Message)]
pub struct Attribute {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(message, tag = "2")]
    pub value: Option<AnyValue>,
}

#[derive(Message)]
pub struct AnyValue {
    #[prost(string, optional, tag = "1")]
    pub text: Option<String>,
    #[prost(int64, tag = "3")]
    pub number: i64,
}

impl Attribute {
    fn text(&self) -> String {
        let text = |it: &AnyValue| it.text.clone().unwrap_or_else(|| it.number.to_string());
        self.value.as_ref().map(text).unwrap_or_default()
    }
}

/// The member id and the points of a client; `None` if the bytes are malformed.
pub fn decode(bytes: &[u8]) -> Option<Report> {
    let data = MetricsData::decode(bytes).ok()?;
    let mut attributes = data
        .resources
        .iter()
        .flat_map(|it| &it.resource)
        .flat_map(|it| &it.attributes);
    let member_id = attributes
        .find(|it| it.key == "group_member_id")
        .map(Attribute::text);
    // A series may occur only once in a scrape.
    let mut points = BTreeMap::new();
    let metrics = data
        .resources
        .iter()
        .flat_map(|it| &it.scopes)
        .flat_map(|it| &it.metrics);
    for metric in metrics.filter(|it| it.name.len() <= TEXT_MAX) {
        let name = Arc::<str>::from(&*metric.name);
        for point in metric
            .gauge
            .iter()
            .chain(&metric.sum)
            .flat_map(|it| &it.points)
        {
            let mut labels: Vec<_> = point
                .attributes
                .iter()
                .map(|it| format!("{}={}", it.key, it.text()))
                .collect();
            labels.sort();
            let (labels, value) = (labels.join(","), point.real.unwrap_or(point.whole as f64));
            if labels.len() <= TEXT_MAX && value.is_finite() {
                points.insert((name.clone(), labels), value);
            }
        }
    }
    let points = points.into_iter().map(|((name, labels), value)| Point {
        name,
        labels: labels.into(),
        value,
    });
    Some(Report {
        member_id: member_id.filter(|id| id.len() <= TEXT_MAX),
        points: points.collect(),
        ..Report::default()
    })
}
