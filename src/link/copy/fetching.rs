//! Fetches from the brokers of the source, and appends the records.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::cursor::{Circumstances, PartitionResponse, Step};
use super::expected::Expected;
use super::session::{Member, Session};
use super::trouble::Stop;
use super::{Copier, Key, Led, LedLog};
use crate::Links;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset, TimestampMs};
use klamm_base::tasks::workers::step_aside;
use klamm_base::time::{Mono, millis};
use klamm_client::consumer::{PATIENT_WAIT, no_records_from};
use klamm_network::connection::{Address, ClientError, Connection, kafka_name};
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::legacy;
use klamm_replica::partition::MirrorError;

/// The first version with leader epochs (Kafka 2.1). Without them, a deposed leader could answer.
pub(crate) const OLDEST_FETCH: i16 = 9;
/// Later versions add only what followers need.
const NEWEST_FETCH: i16 = 16;
/// While the mirrors have all records. A partition that joins the session waits for the end of a fetch.
const IDLE_POLL: Duration = Duration::from_millis(500);
/// How often a partition that waits for its followers is looked at.
const HELD_POLL: Duration = Duration::from_millis(5);
/// Records in tiered storage take time.
const SLOWEST_FETCH: Duration = Duration::from_secs(50);
/// A connection is replaced if a fetch gets no byte for this much longer than the last one took. So a
/// source that is only slow gets more time with each attempt.
const FETCH_SILENCE: Duration = Duration::from_secs(8);
/// After a fetch has taken this long, the partitions may have another leader.
const SUSPICIOUS_FETCH: Duration = Duration::from_secs(2);

/// A broker of the source that leads partitions of this node.
pub(super) struct SourceBroker {
    /// Tells it from an earlier one with the same id.
    key: Key,
    address: Address,
    connection: Option<Arc<Connection>>,
    session: Session<Key>,
    /// Partitions that wait for their followers.
    held: HashMap<Key, Member<Key>>,
    /// Of the partitions in the session.
    expected: Expected<Key>,
    /// When the request that is under way was sent, or was last found slow.
    busy_since: Option<Mono>,
    /// When the last response arrived.
    heard_at: Option<Mono>,
    /// When its request was sent. A response can be delayed, so it proves nothing about a later time.
    asked_ms: Option<TimestampMs>,
    /// Since then, a quota has emptied all responses.
    throttled_since: Option<Mono>,
    links: Arc<Links>,
}

impl Drop for SourceBroker {
    fn drop(&mut self) {
        self.links.fetched_brokers.fetch_sub(1, Relaxed);
    }
}

impl SourceBroker {
    fn keys(&self) -> Vec<Key> {
        self.session
            .keys()
            .chain(self.held.keys().copied())
            .collect()
    }
}

impl Copier {
    /// When the source has last answered a fetch of this partition's session.
    pub(super) fn heard_at(&self, led: &Led) -> Option<Mono> {
        self.brokers.get(&led.source?)?.heard_at
    }

    pub(super) fn throttled_since(&self, led: &Led) -> Option<Mono> {
        self.brokers.get(&led.source?)?.throttled_since
    }

    /// The problem of a partition whose fetches stay empty although the source ends later.
    pub(super) fn overdue(&self, key: Key) -> Option<String> {
        let led = self.led.get(&key)?;
        if !self.brokers.get(&led.source?)?.expected.is_overdue(&key) {
            return None;
        }
        let cursor = &led.log.as_ref()?.cursor;
        Some(no_records_from(cursor.fetch_offset(), cursor.source_end?))
    }

    /// For an end of the source from ListOffsets.
    pub(super) fn take_listed(&mut self, key: Key, end: Offset, asked_ms: TimestampMs) {
        let Some(led) = self.led.get_mut(&key) else {
            return;
        };
        led.listed_end = Some(end);
        let Some(log) = &mut led.log else { return };
        let broker = led
            .source
            .and_then(|id| self.brokers.get(&id))
            .filter(|it| !it.held.contains_key(&key));
        if let Some(heard) = broker.and_then(|it| it.asked_ms) {
            log.cursor.heard(heard);
        }
        log.cursor.source_end = log.cursor.source_end.max(Some(end));
        log.cursor.heard(asked_ms);
    }

    /// Keeps a partition that is in this session already.
    pub(super) fn join_session(
        &mut self,
        id: BrokerId,
        address: &Address,
        mut member: Member<Key>,
    ) {
        if self
            .brokers
            .get(&id)
            .is_some_and(|known| known.address != *address)
        {
            let moved = self.brokers[&id]
                .keys()
                .into_iter()
                .filter(|key| *key != member.key);
            for key in moved.collect::<Vec<Key>>() {
                self.wait(key, "its leader at the source has a new address");
            }
            self.leave_session(member.key);
            self.brokers.remove(&id);
        }
        if self.led[&member.key].source == Some(id) {
            return;
        }
        self.leave_session(member.key);
        let key = self.new_key();
        let led = self
            .led
            .get_mut(&member.key)
            .expect("the caller has found it");
        let log = led
            .log
            .as_ref()
            .expect("a partition is routed after its log was read");
        (member.offset, led.source) = (log.cursor.fetch_offset(), Some(id));
        let broker = self.brokers.entry(id).or_insert_with(|| {
            self.links.fetched_brokers.fetch_add(1, Relaxed);
            SourceBroker {
                key,
                address: address.clone(),
                connection: None,
                session: Session::new(),
                held: HashMap::new(),
                expected: Expected::new(),
                busy_since: None,
                heard_at: None,
                throttled_since: None,
                asked_ms: None,
                links: self.links.clone(),
            }
        });
        broker.session.add(led.name.clone(), member);
    }

    /// The partition's next fetch compares its last batch.
    pub(super) fn leave_session(&mut self, key: Key) {
        let Some(led) = self.led.get_mut(&key) else {
            return;
        };
        let Some(broker) = led.source.take().and_then(|id| self.brokers.get_mut(&id)) else {
            return;
        };
        broker.expected.remove(&key);
        let was_fetched =
            broker.held.remove(&key).is_none() && broker.session.remove(&led.name).is_some();
        if let Some(log) = &mut led.log {
            if let Some(heard) = broker.asked_ms.filter(|_| was_fetched) {
                log.cursor.heard(heard);
            }
            log.cursor.doubt();
        }
    }

    /// Closes unused connections, and looks for new leaders where a broker does not answer.
    pub(super) fn check_brokers(&mut self, now: Mono) {
        self.brokers
            .retain(|_, it| !it.session.is_empty() || !it.held.is_empty());
        if self.lookups.is_finding_leaders() {
            return;
        }
        for broker in self.brokers.values_mut() {
            if broker
                .busy_since
                .is_some_and(|since| now.since(since) > SUSPICIOUS_FETCH)
            {
                broker.busy_since = Some(now);
                self.lookups.check_leaders(broker.keys());
            }
        }
    }

    /// Returns when it must be called again.
    pub(super) fn start_fetches(&mut self, now: Mono) -> Mono {
        let mut wake_at = Mono::MAX;
        let urgent = self.urgent_brokers(now);
        let idle = self
            .brokers
            .iter()
            .filter(|(_, it)| it.busy_since.is_none());
        for id in idle.map(|(id, _)| *id).collect::<Vec<BrokerId>>() {
            self.release_held(id);
            let broker = &self.brokers[&id];
            if broker.session.is_empty() {
                wake_at = wake_at.min(if broker.held.is_empty() {
                    Mono::MAX
                } else {
                    now + HELD_POLL
                });
            } else if self.pace.next_fetch > now && !urgent.contains(&id) {
                wake_at = wake_at.min(self.pace.next_fetch);
            } else {
                self.fetch(id, now);
            }
        }
        wake_at
    }

    fn release_held(&mut self, id: BrokerId) {
        let broker = self.brokers.get_mut(&id).expect("the caller has found it");
        broker.held.retain(|key, member| {
            let led = self
                .led
                .get_mut(key)
                .expect("a dropped partition leaves its session");
            let log = led.log.as_mut().expect("it has appended");
            let is_open = log
                .partition
                .mirror_offsets()
                .is_none_or(|it| log.window.is_open(&it));
            if is_open {
                broker.session.add(led.name.clone(), *member);
            }
            !is_open
        });
    }

    fn fetch(&mut self, id: BrokerId, now: Mono) {
        let broker = self.brokers.get_mut(&id).expect("the caller has found it");
        broker.busy_since = Some(now);
        let key = broker.key;
        let Some(connection) = broker.connection.clone().filter(|it| !it.expires_soon()) else {
            let (address, running) = (broker.address.clone(), self.running.clone());
            let opening =
                async move { Connection::open(&address, running.client().options()).await };
            return self.request(opening, move |copier, opened| {
                if let Some((broker, opened)) = copier.finish(id, key, opened) {
                    broker.connection = Some(Arc::new(opened));
                }
            });
        };
        let newest = connection.version_at_most::<FetchRequest>(NEWEST_FETCH);
        let (request, version) = broker
            .session
            .request(newest.unwrap_or(0).max(OLDEST_FETCH));
        let poll = if !broker.held.is_empty() {
            HELD_POLL
        } else if broker.expected.is_empty() {
            IDLE_POLL
        } else {
            PATIENT_WAIT
        };
        let bytes = self
            .pace
            .fetch_bytes(self.links.fetched_brokers.load(Relaxed));
        let request = request
            .with_min_bytes(1)
            .with_max_bytes(bytes as i32)
            .with_max_wait_ms(poll.as_millis() as i32);
        let expected = self.fetch_delays.get(&id).copied().unwrap_or_default();
        connection.limit_silence(Duration::from_secs(expected.as_secs()) + FETCH_SILENCE);
        let fetching = async move {
            connection
                .send_waiting(&request, version, SLOWEST_FETCH)
                .await
        };
        let asked_ms = self.links.broker.record_time();
        self.request(fetching, move |copier, fetched| {
            let took = copier.links.broker.clock.mono().since(now);
            let throttled = millis(fetched.as_ref().map_or(0, |it| it.throttle_time_ms));
            copier.fetch_delays.insert(id, took + throttled);
            if let Some((_, response)) = copier.finish(id, key, fetched) {
                copier.take_response(id, response, bytes, now, asked_ms);
            }
        });
    }

    /// Ends a request to a broker. After an error, its partitions look for their leaders again.
    fn finish<T>(
        &mut self,
        id: BrokerId,
        key: Key,
        result: Result<T, ClientError>,
    ) -> Option<(&mut SourceBroker, T)> {
        let broker = self.brokers.get(&id).filter(|it| it.key == key)?;
        match result {
            Ok(result) => {
                let broker = self.brokers.get_mut(&id)?;
                broker.busy_since = None;
                Some((broker, result))
            }
            Err(error) => {
                for key in broker.keys() {
                    self.wait(key, &error);
                }
                self.brokers.remove(&id);
                None
            }
        }
    }

    fn take_response(
        &mut self,
        id: BrokerId,
        response: FetchResponse,
        max_bytes: usize,
        asked_at: Mono,
        asked_ms: TimestampMs,
    ) {
        let broker = self.brokers.get_mut(&id).expect("the caller has found it");
        if let Some(code) = response.error_code.err() {
            broker.session.restart();
            for key in broker.keys() {
                self.wait(key, format!("the source answers {}", kafka_name(code)));
            }
            return;
        }
        let now_ms = self.links.broker.record_time();
        let is_throttled = response.throttle_time_ms > 0 && response.responses.is_empty();
        let (rows, heard_before) = (broker.session.rows(response), broker.asked_ms);
        // Such a response looks like that of an idle source.
        broker.throttled_since = is_throttled.then(|| broker.throttled_since.unwrap_or(asked_at));
        if is_throttled {
            return;
        }
        let bytes = rows
            .iter()
            .filter_map(|(_, row)| row.records.as_ref())
            .map(|it| it.len());
        let (bytes, now) = (bytes.sum(), self.links.broker.clock.mono());
        broker.expected.count_response(bytes, max_bytes, now);
        self.pace.count(bytes, asked_at);
        for (key, row) in rows {
            let log = self.led.get_mut(&key).and_then(|led| led.log.as_mut());
            if let Some((log, heard)) = log.zip(heard_before) {
                log.cursor.heard(heard);
            }
            match row.error_code.err() {
                None => self.take_row(id, key, row, asked_ms, (now, now_ms)),
                Some(ErrorCode::OffsetOutOfRange) => {
                    self.leave_session(key);
                    self.lookups.list_offsets(key);
                }
                Some(code) => self.wait(key, format!("the source answers {}", kafka_name(code))),
            }
        }
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.asked_ms = Some(asked_ms);
            broker.heard_at = Some(self.links.broker.clock.mono());
        }
    }

    fn take_row(
        &mut self,
        id: BrokerId,
        key: Key,
        row: PartitionData,
        asked_ms: TimestampMs,
        (now, now_ms): (Mono, TimestampMs),
    ) {
        let led = self
            .led
            .get_mut(&key)
            .expect("a dropped partition leaves its session");
        let log = led
            .log
            .as_mut()
            .expect("a partition is routed after its log was read");
        let Some(topic) = self.links.broker.replicas.topic_by_id(led.topic_id) else {
            return self.reload(key, MirrorError::Outdated);
        };
        let config = topic.config();
        let circumstances = Circumstances {
            tombstone_ms: config.cleanup_compact.then_some(config.delete_retention_ms),
            began_ms: led.mirror.began_ms,
            purged_to_ms: led.mirror.purged_to_ms,
            now_ms,
            is_suspect: led.trouble.is_suspect()
                || (1..=led.earlier_stop.diverged_at).contains(&log.cursor.end),
            missed_tombstones: led.earlier_stop.missed_tombstones,
        };
        let (mut is_open, end_before) = (true, log.cursor.end);
        let mut step = match log.judge(row, circumstances) {
            Ok(step) => step,
            Err(error) => return self.reload(key, format!("its log cannot be read: {error}")),
        };
        let mut skipped = None;
        if let Ok(Step::SkipTo(start)) = step
            && let Some(filling) = log.fill_gap(start, now_ms)
        {
            step = Ok(filling);
            skipped = Some(log.cursor.end..start);
        }
        match step {
            Err(stop) => return self.stop(key, stop),
            Ok(Step::SkipTo(offset)) => {
                self.leave_session(key);
                return self.lookups.skip(key, offset);
            }
            Ok(Step::AskAgain) => {}
            // A stop at the next batch still holds if the response had no room for it.
            Ok(Step::Agree) if log.cursor.is_complete() || !led.trouble.has_stop_ahead() => {
                led.trouble.clear()
            }
            Ok(Step::Agree) => {}
            Ok(Step::Append(records, last)) => {
                let offsets = match log.partition.append_as_mirror(
                    log.led_since,
                    log.cursor.end,
                    &records,
                    now_ms,
                ) {
                    Ok(offsets) => offsets,
                    Err(error) => return self.append_failed(key, error),
                };
                match &skipped {
                    Some(lost) => {
                        self.links
                            .report_skip(&self.running.name, led.topic_id, &led.name, lost)
                    }
                    None => topic.metrics().produced(
                        (last.next_offset() - log.cursor.end) as u64,
                        records.len() as u64,
                    ),
                }
                self.copied_bytes += records.len() as i64;
                led.trouble.clear();
                log.cursor.appended(last);
                log.window.count(records.len());
                is_open = log.window.is_open(&offsets);
            }
        }
        if log.cursor.is_compared() && log.cursor.end >= led.earlier_stop.diverged_at {
            led.earlier_stop.diverged_at = 0;
        }
        log.cursor.heard(asked_ms);
        let broker = self.brokers.get_mut(&id).expect("the caller has found it");
        broker.session.move_to(&led.name, log.cursor.fetch_offset());
        let is_expected = is_open && log.cursor.expects_records();
        if !is_expected || log.cursor.end > end_before {
            broker.expected.remove(&key);
        }
        if is_expected {
            broker.expected.add(key, now);
        }
        if !is_open {
            broker
                .held
                .extend(broker.session.remove(&led.name).map(|member| (key, member)));
        }
    }

    /// A part of the records may be in the log.
    fn append_failed(&mut self, key: Key, error: MirrorError) {
        let MirrorError::Invalid { offset, error } = error else {
            return self.reload(
                key,
                format!("node {} cannot append: {error}", self.links.broker.id),
            );
        };
        self.stop(
            key,
            Stop::Invalid {
                offset,
                reason: error.to_string(),
            },
        );
        self.led.get_mut(&key).expect("the caller has found it").log = None;
    }
}

impl LedLog {
    /// The outer error is about the mirror's own log.
    fn judge(
        &mut self,
        row: PartitionData,
        circumstances: Circumstances,
    ) -> Result<Result<Step, Stop>, MirrorError> {
        let mut records = row.records.unwrap_or_default();
        if legacy::has_messages(&records) {
            records = match step_aside(|| legacy::convert(&records)) {
                Ok(converted) => converted,
                Err(error) => {
                    let (offset, reason) = (self.cursor.fetch_offset(), error.to_string());
                    return Ok(Err(Stop::Invalid { offset, reason }));
                }
            };
        }
        let mut answer = PartitionResponse {
            records,
            high_watermark: row.high_watermark,
            log_start: row.log_start_offset,
            own_last: None,
        };
        if !self.cursor.needs_last_batch(&answer.records) {
            return Ok(self.cursor.judge(&answer, circumstances));
        }
        // This reads the disk, and decompresses two batches.
        step_aside(|| {
            answer.own_last = self.partition.last_mirrored()?.1;
            Ok(self.cursor.judge(&answer, circumstances))
        })
    }

    /// A log that begins again would lose the records whose [deletion waits](super::deletions).
    fn fill_gap(&self, source_start: Offset, now_ms: TimestampMs) -> Option<Step> {
        let filling = self.partition.batches_for_gap(source_start, now_ms)?;
        let last = batches(&filling).last()?.ok()?.header;
        assert_eq!(last.next_offset(), source_start, "the gap is filled");
        Some(Step::Append(filling, last))
    }
}
