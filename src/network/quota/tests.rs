//! The quotas of clients as the request handlers use them.

use super::*;
use klamm_base::config::BrokerConfig;
use klamm_base::metadata::access::{QuotaEntity, QuotaLimit, QuotaName};
use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord};

const ALICE: Client<'static> = Client {
    user: "alice",
    id: "app",
};

/// Quotas with a limit for alice.
fn quotas(kind: QuotaKind, limit: f64) -> Quotas {
    let config = BrokerConfig::default().quota;
    let quotas = Quotas::new(&config);
    assert!(!quotas.is_set());
    let record = MetadataRecord::ClientQuota {
        entity: QuotaEntity {
            user: Some(QuotaName::Named("alice".into())),
            ..QuotaEntity::default()
        },
        key: kind.key().into(),
        limit: Some(QuotaLimit(limit)),
    };
    let mut image = MetadataImage::default();
    image
        .replay(&record, &mut MetadataDelta::default())
        .unwrap();
    quotas.follow(image.access(), &config);
    assert!(quotas.is_set());
    quotas
}

fn at(ms: u64) -> Mono {
    Mono::from_millis(ms)
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn producer_above_its_quota_is_throttled() {
    let quotas = quotas(QuotaKind::Produce, 1_000.0);
    assert_eq!(quotas.produced(ALICE, 10_000, at(0)), Duration::ZERO);
    let other_client = Client { id: "x", ..ALICE };
    assert_eq!(
        quotas.produced(other_client, 5_000, at(0)),
        seconds(5),
        "they share it"
    );
    let bob = Client {
        user: "bob",
        ..ALICE
    };
    assert_eq!(quotas.produced(bob, 1 << 30, at(0)), Duration::ZERO);
    let gauges = quotas.gauges(QuotaKind::Produce, at(1));
    assert_eq!((gauges.throttled, gauges.clients.len()), (1, 1));
    assert_eq!(quotas.gauges(QuotaKind::Produce, at(5_000)).throttled, 0);
}

#[test]
fn withheld_fetch_is_not_charged() {
    let quotas = quotas(QuotaKind::Fetch, 1_000.0);
    assert_eq!(quotas.most_fetched(ALICE, at(0)), Some(10_000));
    assert_eq!(
        quotas.fetched(ALICE, 9_000, at(0)),
        FetchVerdict::Send(Duration::ZERO)
    );
    assert_eq!(quotas.most_fetched(ALICE, at(0)), Some(1_000));
    for _ in 0..3 {
        let verdict = quotas.fetched(ALICE, 3_000, at(0));
        assert_eq!(verdict, FetchVerdict::Withhold(seconds(2)));
    }
    assert_eq!(
        quotas.fetched(ALICE, 3_000, at(2_000)),
        FetchVerdict::Withhold(seconds(2))
    );
    assert_eq!(
        quotas.fetched(ALICE, 3_000, at(11_000)),
        FetchVerdict::Send(Duration::ZERO)
    );
}

#[test]
fn batch_larger_than_the_quota_is_sent_when_nothing_else_was() {
    let quotas = quotas(QuotaKind::Fetch, 1_000.0);
    assert_eq!(
        quotas.fetched(ALICE, 40_000, at(0)),
        FetchVerdict::Send(seconds(30))
    );
    assert!(matches!(
        quotas.fetched(ALICE, 1, at(1)),
        FetchVerdict::Withhold(_)
    ));
}

#[test]
fn throttle_time_for_slow_requests_is_at_most_a_second() {
    let quotas = quotas(QuotaKind::Request, 1.0);
    assert_eq!(
        quotas.handled(ALICE, Duration::from_millis(100), at(0)),
        Duration::ZERO
    );
    // 0.11 s of 10 s are 1.1 %, which is allowed in 11 s.
    let throttle = quotas.handled(ALICE, Duration::from_millis(10), at(0));
    assert_eq!(throttle, seconds(1));
}

#[test]
fn mutations_are_refused_or_only_throttled() {
    let quotas = quotas(QuotaKind::ControllerMutation, 1.0);
    assert_eq!(quotas.mutated(ALICE, 21, true, at(0)), Ok(Duration::ZERO));
    assert_eq!(quotas.mutated(ALICE, 1, true, at(0)), Err(seconds(10)));
    quotas.not_mutated(ALICE, 5, at(0));
    assert_eq!(quotas.mutated(ALICE, 1, true, at(0)), Err(seconds(5)));
    assert_eq!(quotas.mutated(ALICE, 2, false, at(0)), Ok(seconds(7)));
}

/// Bytes per second, from the eleventh second on, of a client that transfers batches as fast as it
/// may. `transfer` returns the transferred bytes and the following pause.
fn steady_rate(mut transfer: impl FnMut(Mono) -> (usize, Duration)) -> f64 {
    let (mut now, mut total) = (0, 0);
    while now < 121_000 {
        let (bytes, pause) = transfer(at(now));
        total += if now >= 11_000 { bytes } else { 0 };
        now += 1 + pause.as_millis() as u64;
    }
    total as f64 / 110.0
}

#[test]
fn clients_reach_their_quota_but_hardly_more() {
    const LIMIT: f64 = 1_000_000.0;
    for batch in [1_000, 16_000, 200_000] {
        let quota = quotas(QuotaKind::Produce, LIMIT);
        let produced = steady_rate(|now| (batch, quota.produced(ALICE, batch, now)));
        let quota = quotas(QuotaKind::Fetch, LIMIT);
        let fetched = steady_rate(|now| {
            let wanted = quota.most_fetched(ALICE, now).unwrap().min(50_000_000);
            let bytes = (wanted / batch).max(1) * batch;
            match quota.fetched(ALICE, bytes, now) {
                FetchVerdict::Send(pause) => (bytes, pause),
                FetchVerdict::Withhold(pause) => (0, pause),
            }
        });
        for rate in [produced, fetched] {
            assert!(
                (0.9..1.15).contains(&(rate / LIMIT)),
                "{rate} with batches of {batch}"
            );
        }
    }
}

#[test]
fn throttle_outlasts_the_window() {
    let quotas = quotas(QuotaKind::Produce, 1_000.0);
    let remaining = |ms| quotas.remaining_throttle(QuotaKind::Produce, ALICE, at(ms));
    assert_eq!(remaining(0), Duration::ZERO);
    assert_eq!(quotas.produced(ALICE, 70_000, at(0)), seconds(60));
    assert_eq!(remaining(45_000), seconds(15));
    assert_eq!(remaining(61_000), Duration::ZERO);
}
