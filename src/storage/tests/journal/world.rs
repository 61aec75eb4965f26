//! Several logs that share a journal, and a model of them.

use std::collections::BTreeMap;

use super::super::manager::config;
use super::super::*;
use crate::{LogManager, LogManagerConfig, Opened};
use klamm_base::disk::simulated::Crash;

pub const LOGS: i32 = 4;
const JOURNAL_BYTES: u64 = 64 << 10;

#[derive(Clone, Copy, Debug)]
pub enum Step {
    Append {
        log: i32,
        size: usize,
    },
    /// Makes everything durable for waiting producers.
    Flush,
    /// Syncs the segments of a log.
    Background {
        log: i32,
    },
    Truncate {
        log: i32,
        by: Offset,
    },
    TruncateFully {
        log: i32,
        to: Offset,
    },
    DeleteRecords {
        log: i32,
        by: Offset,
    },
    Retention {
        log: i32,
    },
    Roll {
        log: i32,
    },
    /// Deletes a log and creates it again, with the same topic ID or another one.
    Recreate {
        log: i32,
        same_topic: bool,
    },
    Checkpoint,
    /// Wipes the records that the previous sweep has found in the journal.
    Sweep,
    /// Wipes all records of the journal.
    Wipe,
    CleanStop,
    Crash {
        power: Option<u64>,
    },
}

/// The records of a log by offset. Each value is written only once.
#[derive(Clone, Debug, Default)]
struct Model {
    records: BTreeMap<Offset, String>,
    start: Offset,
    topic: u128,
}

pub struct World {
    pub disk: SimulatedDisk,
    manager: Option<LogManager>,
    pub logs: BTreeMap<i32, Log>,
    models: BTreeMap<i32, Model>,
    epoch: LeaderEpoch,
    pub values: u64,
    boot: u32,
    topics: u128,
    pub trace: Vec<String>,
    /// After how many changes each following recovery is interrupted.
    pub interruptions: Vec<u64>,
    topic_config: Arc<TopicConfig>,
}

impl World {
    pub fn new() -> Self {
        Self::with_segments_of(600)
    }

    pub fn with_segments_of(segment_bytes: i32) -> Self {
        let mut world = Self {
            disk: SimulatedDisk::default(),
            manager: None,
            logs: BTreeMap::new(),
            models: BTreeMap::new(),
            epoch: 0,
            values: 0,
            boot: 0,
            topics: 0,
            trace: Vec::new(),
            interruptions: Vec::new(),
            topic_config: Arc::new(TopicConfig {
                segment_bytes,
                index_interval_bytes: 256,
                retention_bytes: 3 * i64::from(segment_bytes),
                ..TopicConfig::default()
            }),
        };
        world.open();
        world.create_missing();
        world
    }

    fn try_open(&self) -> Option<Opened> {
        let config = LogManagerConfig {
            boot_id: self.boot.to_string(),
            threads_per_dir: 1,
            ..config(&["/a"])
        };
        let disk = Arc::new(self.disk.clone());
        let opened =
            LogManager::open_without_flushers(disk, config, &|_| self.topic_config.clone(), NOW)
                .ok()?;
        opened.manager.create_journals(JOURNAL_BYTES)?;
        Some(opened)
    }

    fn open(&mut self) {
        let Opened { manager, logs } = self.try_open().expect("the directory can be opened");
        assert!(manager.unopened_logs().is_empty(), "{}", self.story());
        self.logs = logs
            .into_iter()
            .map(|opened| (opened.log.partition().partition, opened.log))
            .collect();
        self.manager = Some(manager);
        for log in self.logs.values_mut() {
            log.set_flush_on_ack(true);
        }
    }

    pub fn manager(&self) -> &LogManager {
        self.manager.as_ref().expect("the manager is open")
    }

    fn story(&self) -> String {
        self.trace.join("\n")
    }

    fn create_missing(&mut self) {
        for n in 0..LOGS {
            if !self.logs.contains_key(&n) {
                let topic = self.models.get(&n).map(|model| model.topic);
                let topic = topic.unwrap_or_else(|| self.new_topic());
                self.create(n, topic);
            }
        }
    }

    fn new_topic(&mut self) -> u128 {
        self.topics += 1;
        self.topics
    }

    fn create(&mut self, n: i32, topic: u128) -> bool {
        let id = Some(Uuid::from_u128(topic));
        let partition = TopicPartition::new("t", n);
        let created = self
            .manager()
            .create_log(&partition, id, &self.topic_config, NOW);
        if let Ok(mut log) = created {
            log.set_flush_on_ack(true);
            self.logs.insert(n, log);
        }
        let model = Model {
            topic,
            ..Model::default()
        };
        self.models.insert(n, model);
        self.logs.contains_key(&n)
    }

    pub fn step(&mut self, step: Step) {
        let before = self.models.clone();
        self.trace.push(format!("{step:?}"));
        self.epoch += 1;
        match step {
            Step::Append { log, size } => self.append(log, size),
            Step::Flush => {
                self.manager().flush_pending();
                if !self.disk.has_stopped() {
                    let is_durable = |log: &Log| log.durable_end() == log.log_end_offset();
                    assert!(self.logs.values().all(is_durable), "{}", self.story());
                }
            }
            Step::Background { log } => {
                let _ = flusher::sync(self.logs[&log].shared());
            }
            Step::Truncate { log, by } => {
                let model = self.models.get_mut(&log).unwrap();
                let log = self.logs.get_mut(&log).unwrap();
                let to = (log.log_end_offset() - by).max(log.log_start_offset());
                model.records.split_off(&to);
                let _ = log.truncate_to(to, NOW);
            }
            Step::TruncateFully { log, to } => {
                let model = self.models.get_mut(&log).unwrap();
                (model.records, model.start) = (BTreeMap::new(), 0);
                let log = self.logs.get_mut(&log).unwrap();
                let _ = log.truncate_fully_and_start_at(to, NOW);
            }
            Step::DeleteRecords { log, by } => {
                let model = self.models.get_mut(&log).unwrap();
                let log = self.logs.get_mut(&log).unwrap();
                log.set_high_watermark(log.durable_end());
                let to = (log.log_start_offset() + by).min(log.high_watermark());
                let _ = log.maybe_increment_log_start_offset(to);
                let directory = log.directory().clone();
                if self
                    .manager
                    .as_ref()
                    .unwrap()
                    .sync_log_start_offsets(&directory)
                    .is_ok()
                {
                    model.start = model.start.max(to);
                }
            }
            Step::Retention { log } => {
                let log = self.logs.get_mut(&log).unwrap();
                log.set_high_watermark(log.durable_end());
                let _ = delete_old_segments(log, NOW);
            }
            Step::Roll { log } => drop(self.logs.get_mut(&log).unwrap().roll(NOW)),
            Step::Recreate { log, same_topic } => {
                let deleted = self.logs.remove(&log).unwrap();
                let topic = match same_topic {
                    true => self.models[&log].topic,
                    false => self.new_topic(),
                };
                let _ = self.manager().delete_logs(vec![deleted], NOW);
                self.create(log, topic);
            }
            Step::Checkpoint => {
                self.manager().checkpoint_recovery_points();
                self.manager().checkpoint_high_watermarks();
                self.manager().checkpoint_log_start_offsets();
                self.manager().flush_pending();
            }
            Step::Sweep => {
                self.manager().flushers().for_each(flusher::request_sweep);
                self.manager().flush_pending();
            }
            Step::Wipe => {
                let flusher = self.manager().flushers().next().unwrap();
                let wiped = flusher::wipe_journal(flusher);
                if !self.disk.has_stopped() {
                    assert!(wiped.unwrap(), "{}", self.story());
                    self.assert_no_record_in_journal();
                }
            }
            Step::CleanStop => {
                let logs = std::mem::take(&mut self.logs).into_values();
                let owners: Vec<_> = logs.map(parking_lot::Mutex::new).collect();
                let is_clean = self
                    .manager()
                    .shutdown(&owners, |log| log.lock().close(), Some(1));
                let logs = owners.into_iter().map(parking_lot::Mutex::into_inner);
                self.logs = logs.map(|log| (log.partition().partition, log)).collect();
                if is_clean {
                    self.assert_no_record_in_journal();
                    self.crash(None, &before);
                }
            }
            Step::Crash { power } => self.crash(power, &before),
        }
        if self.disk.has_stopped() {
            // An interrupted step may be done partly.
            self.crash(Some(self.values * 31 + 7), &before);
        }
        self.check();
    }

    fn assert_no_record_in_journal(&self) {
        let bytes = self.disk.durable_contents(Path::new("/a/journal")).unwrap();
        let has_value = String::from_utf8_lossy(&bytes).contains("xxxxxxxx");
        assert!(!has_value, "{}", self.story());
    }

    pub fn append(&mut self, n: i32, size: usize) {
        self.values += 1;
        let value = format!("{}:{}", self.values, "x".repeat(size));
        let log = self.logs.get_mut(&n).unwrap();
        let offset = log.log_end_offset();
        let appended = append_at(log, &[(&value, NOW)], self.epoch);
        assert!(appended.is_ok() || self.disk.has_stopped(), "{appended:?}");
        let records = &mut self.models.get_mut(&n).unwrap().records;
        records.insert(offset, value);
    }

    /// Crashes and recovers. Each log must match the model before or after the last step.
    fn crash(&mut self, power: Option<u64>, before: &BTreeMap<i32, Model>) {
        let durable: BTreeMap<i32, Offset> = self
            .logs
            .iter()
            .map(|(n, log)| (*n, log.durable_end()))
            .collect();
        self.logs.clear();
        self.manager = None;
        let crash =
            |seed| power.map_or(Crash::Process, |power| Crash::Power { seed: power + seed });
        self.disk.crash(crash(0));
        self.boot += u32::from(power.is_some());
        let replay = Replay::read(&self.disk, Path::new("/a")).unwrap();
        assert!(!replay.is_damaged(), "{}", self.story());
        for seed in 1.. {
            let Some(changes) = self.interruptions.pop() else {
                break;
            };
            self.disk.stop_after(changes);
            drop(self.try_open());
            self.disk.do_not_stop();
            self.disk.crash(crash(seed));
            self.boot += u32::from(power.is_some());
        }
        self.open();
        for (n, after) in std::mem::take(&mut self.models) {
            let before = before.get(&n).unwrap_or(&after);
            // An interrupted truncation may have removed what the step was to remove.
            let durable = durable.get(&n).copied().unwrap_or(0);
            let kept = after.records.range(..durable).rev();
            let last = kept
                .map(|(offset, _)| *offset)
                .find(|offset| before.records.contains_key(offset));
            let promised = last.map_or(0, |last| last + 1);
            let Some(log) = self.logs.get_mut(&n) else {
                assert!(
                    promised <= after.start,
                    "log {n} is gone\n{}",
                    self.trace.join("\n")
                );
                self.models.insert(n, after);
                continue;
            };
            let (start, end) = (log.log_start_offset(), log.log_end_offset());
            let found = read_all(log, start, end, 1000);
            let fits = |model: &&Model| {
                let expected: Vec<(Offset, String)> = model
                    .records
                    .range(start..end.max(start))
                    .map(|(offset, value)| (*offset, value.clone()))
                    .collect();
                // The topic ID becomes durable with the first record.
                let is_its_topic = log
                    .topic_id()
                    .map_or(promised == 0, |id| id.as_u128() == model.topic);
                is_its_topic && found == expected
            };
            let fitting = [&after, before].into_iter().find(fits);
            let short: Vec<String> = found
                .iter()
                .map(|(offset, value)| format!("{offset}={:.5}", value))
                .collect();
            let Some(fitting) = fitting else {
                let story = self.trace.join("\n");
                panic!(
                    "log {n} has {start}..{end} {short:?}, not {after:?} or {before:?}\n{story}"
                );
            };
            let first = fitting.start.min(after.start);
            assert!(
                end >= promised && start >= first,
                "log {n} has {start}..{end}, promised {promised} from {first}\n{}",
                self.trace.join("\n")
            );
            let mut model = fitting.clone();
            model.start = model.start.min(start);
            model.records.split_off(&end);
            if log.topic_id().is_none() {
                log.assign_topic_id(Uuid::from_u128(model.topic)).unwrap();
                flusher::sync(log.shared()).unwrap();
            }
            self.models.insert(n, model);
        }
        self.create_missing();
    }

    fn check(&self) {
        for (n, log) in &self.logs {
            let (start, end) = (log.log_start_offset(), log.log_end_offset());
            let records = self.models[n].records.range(start..end);
            let expected: Vec<_> = records.map(|(offset, v)| (*offset, v.clone())).collect();
            assert_eq!(
                read_all(log, start, end, 1000),
                expected,
                "{}",
                self.story()
            );
            let (recovery_point, durable_end) = (log.recovery_point(), log.durable_end());
            assert!(recovery_point <= durable_end && durable_end <= end);
        }
    }
}
