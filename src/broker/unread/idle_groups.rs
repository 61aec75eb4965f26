//! Keeps the groups without members within their share of the memory, and reports those that expire.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::Broker;
use klamm_base::events::{Event, Kind};
use klamm_base::ids::TimestampMs;
use klamm_base::time::Mono;
use klamm_base::words::{duration, plural};

/// A flood of groups causes one event in this time. Groups also become idle without any growth, so the review
/// repeats this often.
const PAUSE: Duration = Duration::from_secs(60);

pub async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    let reviews = async {
        let (mut unreported, mut next_report) = (None::<(usize, TimestampMs)>, Mono::ZERO);
        loop {
            let _ = timeout(PAUSE, broker.groups.has_grown()).await;
            if let Some((count @ 1.., time)) = broker.groups.expire_idle_groups().await {
                let (before, latest) = unreported.unwrap_or((0, time));
                unreported = Some((before + count, latest.max(time)));
            }
            let now = broker.clock.mono();
            if let Some((count, time)) = unreported.take_if(|_| now >= next_report) {
                next_report = now + PAUSE;
                report(&broker, count, time);
            }
        }
    };
    stop.run_until_cancelled(reviews).await;
}

fn report(broker: &Broker, count: usize, last_active: TimestampMs) {
    let message = format!(
        "The offsets of {} expired, because the groups without members have reached their memory limit. Groups that were in use within the last {} have kept theirs. Reuse group ids, or give the node more memory.",
        plural(count as i64, "group"),
        duration((broker.record_time() - last_active).max(0))
    );
    warn!("{message}");
    broker
        .events()
        .record(Event::new(Kind::OffsetsExpired, message));
}
