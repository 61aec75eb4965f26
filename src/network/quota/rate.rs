//! Measures what a client uses (`Rate` and `TokenBucket` of Kafka's metrics), and computes how long
//! it must pause to keep its quota. Pure; times are in milliseconds.
//!
//! Invariants: a rate keeps at most `Window::samples` + 1 samples, in the order of time; a sample
//! is forgotten when its last value is older than the window.

use std::collections::VecDeque;

/// The time over which a rate is measured, divided into samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    samples: u64,
    sample_ms: u64,
}

impl Window {
    /// Numbers below 1 count as 1.
    pub fn new(samples: i32, sample_seconds: i32) -> Self {
        Self {
            samples: samples.max(1) as u64,
            sample_ms: sample_seconds.max(1) as u64 * 1000,
        }
    }

    /// Length of one sample.
    pub fn sample_ms(self) -> u64 {
        self.sample_ms
    }

    /// Length of all samples together.
    pub fn ms(self) -> u64 {
        self.samples * self.sample_ms
    }
}

/// The sum of values over a sliding window.
#[derive(Debug, Default)]
pub struct SampledRate {
    samples: VecDeque<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    start_ms: u64,
    last_ms: u64,
    sum: f64,
    count: u32,
}

impl SampledRate {
    /// Records a value. A negative value takes back an earlier one.
    pub fn record(&mut self, window: Window, value: f64, now_ms: u64) {
        let is_current = |s: &&mut Sample| now_ms.saturating_sub(s.start_ms) < window.sample_ms;
        if let Some(sample) = self.samples.back_mut().filter(is_current) {
            sample.sum += value;
            sample.count += 1;
            sample.last_ms = now_ms;
            return;
        }
        self.forget(window, now_ms);
        self.samples.push_back(Sample {
            start_ms: now_ms,
            last_ms: now_ms,
            sum: value,
            count: 1,
        });
    }

    fn forget(&mut self, window: Window, now_ms: u64) {
        let is_old = |s: &Sample| now_ms.saturating_sub(s.last_ms) >= window.ms();
        while self.samples.front().is_some_and(is_old) {
            self.samples.pop_front();
        }
    }

    /// The sum of the values in the window.
    pub fn sum(&mut self, window: Window, now_ms: u64) -> f64 {
        self.forget(window, now_ms);
        self.samples.iter().map(|sample| sample.sum).sum()
    }

    /// The average value in the window; 0 if there is none.
    pub fn average(&mut self, window: Window, now_ms: u64) -> f64 {
        let sum = self.sum(window, now_ms);
        let count: u32 = self.samples.iter().map(|sample| sample.count).sum();
        sum / f64::from(count.max(1))
    }

    /// How much can be recorded now without exceeding `limit`; negative if it is exceeded.
    pub fn room(&mut self, window: Window, limit: f64, now_ms: u64) -> f64 {
        let sum = self.sum(window, now_ms);
        limit * self.elapsed_ms(window, now_ms) as f64 / 1000.0 - sum
    }

    /// How long nothing may be recorded until the rate is down to `limit` per second; 0 if it is
    /// not above.
    pub fn excess_ms(&mut self, window: Window, limit: f64, now_ms: u64) -> u64 {
        let sum = self.sum(window, now_ms);
        let elapsed_ms = self.elapsed_ms(window, now_ms) as f64;
        let rate = sum * 1000.0 / elapsed_ms;
        if rate <= limit {
            return 0;
        }
        ((rate - limit) / limit * elapsed_ms).round() as u64
    }

    /// The time that the sum was measured over. All samples but the current one count completely,
    /// also those without values, so that the first values do not look like a high rate.
    fn elapsed_ms(&self, window: Window, now_ms: u64) -> u64 {
        let oldest = self.samples.front();
        let elapsed = oldest.map_or(0, |sample| now_ms.saturating_sub(sample.start_ms));
        let missing = (window.samples - 1).saturating_sub(elapsed / window.sample_ms);
        (elapsed + missing * window.sample_ms).max(1)
    }
}

/// Tokens that are refilled at the rate of the quota, up to the quota of a whole window. A single
/// request may use more than there are; the next one then waits until the debt is paid.
#[derive(Debug)]
pub struct TokenBucket {
    tokens: f64,
    refilled_ms: u64,
}

impl Default for TokenBucket {
    fn default() -> Self {
        Self {
            tokens: f64::INFINITY,
            refilled_ms: 0,
        }
    }
}

impl TokenBucket {
    /// Takes tokens, or returns some if `tokens` is negative.
    pub fn take(&mut self, window: Window, limit: f64, tokens: f64, now_ms: u64) {
        self.refill(window, limit, now_ms);
        let full = limit * window.ms() as f64 / 1000.0;
        self.tokens = (self.tokens - tokens).min(full);
    }

    fn refill(&mut self, window: Window, limit: f64, now_ms: u64) {
        let new = limit * now_ms.saturating_sub(self.refilled_ms) as f64 / 1000.0;
        let full = limit * window.ms() as f64 / 1000.0;
        self.tokens = (self.tokens + new).min(full);
        self.refilled_ms = self.refilled_ms.max(now_ms);
    }

    /// How long it takes until the debt is paid; 0 if there is none.
    pub fn excess_ms(&mut self, window: Window, limit: f64, now_ms: u64) -> u64 {
        self.refill(window, limit, now_ms);
        (-self.tokens / limit * 1000.0).round().max(0.0) as u64
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Kafka's default: 10 whole samples of a second and the current one.
    fn window() -> Window {
        Window::new(11, 1)
    }

    #[test]
    fn throttle_time_brings_the_average_back_to_the_limit() {
        let mut rate = SampledRate::default();
        rate.record(window(), 5_000.0, 0);
        assert_eq!(rate.excess_ms(window(), 500.0, 0), 0);
        rate.record(window(), 5_000.0, 0);
        // 10,000 in 10 s instead of 5,000: they are allowed in 20 s.
        assert_eq!(rate.excess_ms(window(), 500.0, 0), 10_000);
        assert_eq!(rate.excess_ms(window(), 500.0, 4_000), 10_000);
        rate.record(window(), -5_000.0, 4_000);
        assert_eq!(rate.excess_ms(window(), 500.0, 4_000), 0);
        assert_eq!(rate.room(window(), 500.0, 4_000), 0.0);
        assert_eq!(SampledRate::default().room(window(), 500.0, 0), 5_000.0);
    }

    #[test]
    fn values_older_than_the_window_do_not_count() {
        let mut rate = SampledRate::default();
        rate.record(window(), 100.0, 0);
        rate.record(window(), 10.0, 10_500);
        assert_eq!(rate.sum(window(), 10_999), 110.0);
        assert_eq!(rate.sum(window(), 11_000), 10.0);
        assert_eq!((rate.sum(window(), 21_500), rate.samples.len()), (0.0, 0));
    }

    #[test]
    fn average_counts_each_value() {
        let mut rate = SampledRate::default();
        assert_eq!(rate.average(window(), 0), 0.0);
        for (value, at) in [(10.0, 0), (20.0, 1), (60.0, 5_000)] {
            rate.record(window(), value, at);
        }
        assert_eq!(rate.average(window(), 5_000), 30.0);
    }

    #[test]
    fn bucket_allows_a_burst_and_then_waits_for_its_debt() {
        let mut bucket = TokenBucket::default();
        bucket.take(window(), 5.0, 55.0, 1_000);
        assert_eq!(bucket.excess_ms(window(), 5.0, 1_000), 0);
        bucket.take(window(), 5.0, 60.0, 1_000);
        assert_eq!(bucket.excess_ms(window(), 5.0, 1_000), 12_000);
        assert_eq!(bucket.excess_ms(window(), 5.0, 12_000), 1_000);
        assert_eq!(bucket.excess_ms(window(), 5.0, 13_000), 0);
        // Never more than a whole window, however long the pause.
        bucket.take(window(), 5.0, 60.0, 10_000_000);
        assert_eq!(bucket.excess_ms(window(), 5.0, 10_000_000), 1_000);
    }

    /// All values with their times, from which a rate is computed again each time.
    #[derive(Default)]
    struct Model(Vec<(u64, f64)>);

    impl Model {
        fn excess_ms(&self, window: Window, limit: f64, now: u64) -> u64 {
            let mut samples: Vec<Vec<(u64, f64)>> = Vec::new();
            for value in &self.0 {
                match samples.last_mut() {
                    Some(sample) if value.0 - sample[0].0 < window.sample_ms => sample.push(*value),
                    _ => samples.push(vec![*value]),
                }
            }
            samples.retain(|sample| now - sample[sample.len() - 1].0 < window.ms());
            let sum: f64 = samples.iter().flatten().map(|(_, value)| value).sum();
            let mut elapsed = samples.first().map_or(0, |sample| now - sample[0].0);
            while elapsed / window.sample_ms < window.samples - 1 {
                elapsed += window.sample_ms;
            }
            let allowed_ms = sum / limit * 1000.0;
            (allowed_ms - elapsed.max(1) as f64).max(0.0).round() as u64
        }
    }

    proptest! {
        #[test]
        fn rate_agrees_with_a_model_that_keeps_all_values(
            samples in 1..20i32,
            seconds in 1..4i32,
            values in prop::collection::vec((0..5_000u64, 1..1_000u32), 1..60),
        ) {
            let window = Window::new(samples, seconds);
            let (mut rate, mut model, mut now) = (SampledRate::default(), Model::default(), 0);
            for (pause, value) in values {
                now += pause;
                rate.record(window, value.into(), now);
                model.0.push((now, value.into()));
                let (found, expected) = (rate.excess_ms(window, 50.0, now), model.excess_ms(window, 50.0, now));
                // The order of the calculation may move a result across .5.
                prop_assert!(found.abs_diff(expected) <= 1, "{found} instead of {expected} at {now}");
                prop_assert!(rate.samples.len() as i32 <= samples + 1);
            }
        }

        #[test]
        fn client_that_pauses_as_told_keeps_its_limit(
            limit in 1..1_000u32,
            values in prop::collection::vec(1..5_000u32, 10..60),
        ) {
            let (window, limit) = (window(), f64::from(limit));
            let mut bucket = TokenBucket::default();
            let (mut now, mut total, mut last) = (0, 0.0, 0.0);
            for value in values {
                last = f64::from(value);
                total += last;
                bucket.take(window, limit, last, now);
                now += bucket.excess_ms(window, limit, now);
            }
            // The first burst of a whole window, and the refill since. Each pause is rounded to 1
            // ms.
            let allowed = limit * (window.ms() + now + 60) as f64 / 1000.0;
            prop_assert!(total - last <= allowed, "{total} in {now} ms with {limit}");
        }
    }
}
