//! Client metrics (KIP-714): what clients are asked to send, and what they have sent last. Pure.
//!
//! A client that no subscription matches takes no memory.

pub mod otlp;
mod subscriptions;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

pub use self::subscriptions::{Subscriptions, Wanted};
use klamm_base::metrics::clients::Report;
use klamm_base::time::{Mono, millis};

/// Limits for the memory of all reports.
const CLIENTS_MAX: usize = 10_000;
const POINTS_MAX: usize = 100_000;
const POINTS_OF_CLIENT_MAX: usize = 2000;

struct Pushed {
    report: Arc<Report>,
    subscription_id: i32,
    next_at: Mono,
    expires_at: Mono,
}

#[derive(Default)]
pub struct ClientMetrics {
    pub subscriptions: Subscriptions,
    clients: HashMap<Uuid, Pushed>,
    points: usize,
}

impl ClientMetrics {
    /// Whether a client sends more often than it was asked to.
    pub fn is_early(&self, client: Uuid, wanted: &Wanted, now: Mono) -> bool {
        self.clients
            .get(&client)
            .is_some_and(|it| it.subscription_id == wanted.id && now < it.next_at)
    }

    /// Keeps the requested points of a report for three intervals, and at least for a minute.
    pub fn store(&mut self, client: Uuid, wanted: &Wanted, mut report: Report, now: Mono) {
        self.points -= self
            .clients
            .remove(&client)
            .map_or(0, |old| old.report.points.len());
        report.points.retain(|point| {
            wanted
                .prefixes
                .iter()
                .any(|it| it == "*" || point.name.starts_with(it))
        });
        if self.clients.len() >= CLIENTS_MAX || self.points + report.points.len() > POINTS_MAX {
            self.expire(now);
        }
        report
            .points
            .truncate(POINTS_OF_CLIENT_MAX.min(POINTS_MAX - self.points));
        report.points.shrink_to_fit();
        if report.points.is_empty() || self.clients.len() >= CLIENTS_MAX {
            return;
        }
        self.points += report.points.len();
        let interval = millis(wanted.interval_ms);
        // Clients vary their first interval by half.
        self.clients.insert(
            client,
            Pushed {
                report: report.into(),
                subscription_id: wanted.id,
                next_at: now + interval / 2,
                expires_at: now + (3 * interval).max(Duration::from_secs(60)),
            },
        );
    }

    pub fn reports(&mut self, now: Mono) -> Vec<Arc<Report>> {
        self.expire(now);
        self.clients.values().map(|it| it.report.clone()).collect()
    }

    fn expire(&mut self, now: Mono) {
        for (_, old) in self.clients.extract_if(|_, it| it.expires_at <= now) {
            self.points -= old.report.points.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::metrics::clients::Point;

    #[test]
    fn reports_are_limited_and_expire() {
        let mut metrics = ClientMetrics::default();
        let wanted = Wanted {
            id: 1,
            interval_ms: 1000,
            prefixes: ["*".into()].into(),
        };
        let report = Report {
            points: vec![
                Point {
                    name: "a".into(),
                    labels: "".into(),
                    value: 1.0
                };
                3000
            ],
            ..Report::default()
        };
        for n in 0..100 {
            metrics.store(Uuid::from_u128(n), &wanted, report.clone(), Mono::ZERO);
        }
        assert_eq!(
            metrics.reports(Mono::ZERO).len(),
            POINTS_MAX / POINTS_OF_CLIENT_MAX
        );
        let later = Mono::from_millis(60_000);
        metrics.store(Uuid::max(), &wanted, report, later);
        assert_eq!(metrics.reports(later).len(), 1);
    }
}
