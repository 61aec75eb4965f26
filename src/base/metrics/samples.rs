//! The samples of one scrape.
//!
//! Sources may add samples in any order. Only declared metrics can be added. Their labels must be
//! the declared ones or the first few of them.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use smallvec::SmallVec;

use super::def::{Kind, Metric};
use super::histogram::Counts;
use crate::time::Mono;

/// The value of a label. Shared names are not copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Label {
    Static(&'static str),
    Shared(Arc<str>),
    Owned(String),
    Number(i64),
}

#[derive(Clone, Debug)]
pub(super) enum Value {
    Whole(i64),
    Real(f64),
    Histogram(Box<Counts>),
    /// Recent values, and the count since the start.
    Quantiles(Box<Counts>, u64),
}

pub(super) type Labels = SmallVec<Label, 2>;

/// The samples of one scrape.
#[derive(Debug, Default)]
pub struct Samples {
    pub(super) families: HashMap<&'static str, Vec<(Labels, Value)>>,
    pub(super) now: Mono,
    /// Whether each partition has its own series. Otherwise, there is one sum per topic.
    pub(super) per_partition: bool,
}

impl Samples {
    pub(super) fn new(now: Mono, per_partition: bool) -> Self {
        Samples {
            families: HashMap::new(),
            now,
            per_partition,
        }
    }

    /// Adds an integer to a counter or gauge. Numbers above `i64::MAX` become `i64::MAX`.
    pub fn add(&mut self, metric: &'static Metric, labels: &[Label], value: impl TryInto<i64>) {
        self.push(
            metric,
            labels,
            Value::Whole(value.try_into().unwrap_or(i64::MAX)),
        );
    }

    pub fn add_real(&mut self, metric: &'static Metric, labels: &[Label], value: f64) {
        self.push(metric, labels, Value::Real(value));
    }

    pub fn add_histogram(&mut self, metric: &'static Metric, labels: &[Label], counts: Counts) {
        self.push(metric, labels, Value::Histogram(Box::new(counts)));
    }

    /// Adds the quantiles of `recent`, with the count since the start.
    pub fn add_quantiles(
        &mut self,
        metric: &'static Metric,
        labels: &[Label],
        recent: Counts,
        count: u64,
    ) {
        self.push(metric, labels, Value::Quantiles(Box::new(recent), count));
    }

    fn push(&mut self, metric: &'static Metric, labels: &[Label], value: Value) {
        assert!(
            labels.len() <= metric.labels.len(),
            "{} has the labels {:?}",
            metric.name,
            metric.labels
        );
        let fits = match metric.kind {
            Kind::Counter | Kind::Gauge => matches!(value, Value::Whole(_) | Value::Real(_)),
            Kind::Histogram => matches!(value, Value::Histogram(_)),
            Kind::Quantiles => matches!(value, Value::Quantiles(..)),
        };
        assert!(fits, "{} is a {:?}", metric.name, metric.kind);
        self.families
            .entry(metric.name)
            .or_default()
            .push((labels.into(), value));
    }
}

impl Label {
    pub(super) fn text(&self) -> Cow<'_, str> {
        match self {
            Label::Static(text) => Cow::Borrowed(text),
            Label::Shared(text) => Cow::Borrowed(text),
            Label::Owned(text) => Cow::Borrowed(text),
            Label::Number(number) => Cow::Owned(number.to_string()),
        }
    }
}

impl From<&'static str> for Label {
    fn from(text: &'static str) -> Self {
        Label::Static(text)
    }
}

impl From<&Arc<str>> for Label {
    fn from(text: &Arc<str>) -> Self {
        Label::Shared(text.clone())
    }
}

impl From<String> for Label {
    fn from(text: String) -> Self {
        Label::Owned(text)
    }
}

impl From<i32> for Label {
    fn from(number: i32) -> Self {
        Label::Number(number.into())
    }
}

impl From<i64> for Label {
    fn from(number: i64) -> Self {
        Label::Number(number)
    }
}
