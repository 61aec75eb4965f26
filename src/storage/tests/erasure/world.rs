//! A node with a journal and one log, whose erased values begin with [`SECRET`].

use parking_lot::Mutex;

use super::super::compaction::{Owner, cleaner_config, compacted_config};
use super::super::manager::config;
use super::super::*;
use crate::cleaner::LogCleaner;
use crate::cleaner::audit::audit;
use crate::cleaner::filter::{BadBatch, with_body};
use crate::erasure::{Cause, EraseError, Scope, erase_before, erase_key};
use crate::scrub::{self, Place};
use crate::transaction_ledger::Ledger;
use crate::{LogManager, LogManagerConfig, Opened};
use klamm_base::disk::simulated::Crash;
use klamm_base::time::Clock;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

pub const SECRET: &str = "secret";
pub const ID: TopicId = Uuid::from_u128(1000);

pub struct World {
    pub disk: SimulatedDisk,
    pub manager: LogManager,
    pub cleaner: LogCleaner,
    pub owner: Arc<Owner>,
    config: Arc<TopicConfig>,
}

impl World {
    pub fn new(is_compacted: bool) -> Self {
        let config = TopicConfig {
            segment_bytes: 400,
            cleanup_compact: is_compacted,
            cleanup_delete: !is_compacted,
            min_compaction_lag_ms: i64::MAX / 2,
            ..compacted_config()
        };
        let world = Self::start(SimulatedDisk::default(), Arc::new(config));
        world.manager.create_journals(64 << 10).unwrap();
        *world.owner.0.lock() = Some(world.create("t", ID));
        world
    }

    fn start(disk: SimulatedDisk, topic: Arc<TopicConfig>) -> Self {
        let config = LogManagerConfig {
            threads_per_dir: 1,
            settings: Arc::new(LogSettings {
                transaction_verification: false.into(),
                ..LogSettings::default()
            }),
            ..config(&["/a", "/b"])
        };
        let shared = Arc::new(disk.clone());
        let opened = LogManager::open_without_flushers(shared, config, &|_| topic.clone(), NOW);
        let Opened { manager, mut logs } = opened.unwrap();
        let mut log = logs.pop().map(|opened| opened.log);
        if let Some(log) = &mut log {
            log.set_replicated(true);
            log.set_high_watermark(log.log_end_offset());
        }
        Self {
            disk,
            manager,
            cleaner: LogCleaner::new(Clock::manual(NOW).0, cleaner_config()),
            owner: Arc::new(Owner(Mutex::new(log))),
            config: topic,
        }
    }

    pub fn restart(self, crash: Crash) -> Self {
        let (disk, config) = (self.disk.clone(), self.config.clone());
        drop(self);
        disk.crash(crash);
        Self::start(disk, config)
    }

    pub fn directory_id(&self, n: usize) -> Uuid {
        self.manager.directories().nth(n).unwrap().id()
    }

    /// A log in `/a`.
    pub fn create(&self, topic: &str, id: TopicId) -> Log {
        let partition = TopicPartition::new(topic, 0);
        (self.manager).prefer_directory(partition.clone(), self.directory_id(0));
        let created = (self.manager).create_log(&partition, Some(id), &self.config, NOW);
        let mut log = created.unwrap();
        log.set_replicated(true);
        log.set_flush_on_ack(true);
        log
    }

    pub fn log<T>(&self, work: impl FnOnce(&mut Log) -> T) -> T {
        work(self.owner.0.lock().as_mut().unwrap())
    }

    /// Appends a batch of `key=value` records; one without `=` is a tombstone.
    pub fn put(&self, records: &[&str]) -> Offset {
        self.put_with(BatchBuilder::new(Codec::None), records)
    }

    pub fn put_in_transaction(&self, id: ProducerId, records: &[&str]) -> Offset {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.transactional = true;
        builder.producer = Producer {
            id,
            epoch: 0,
            base_sequence: 0,
        };
        self.put_with(builder, records)
    }

    pub fn put_with(&self, mut builder: BatchBuilder, records: &[&str]) -> Offset {
        for record in records {
            let mut parts = record.split('=').map(str::as_bytes);
            builder.push_plain(NOW, parts.next(), parts.next());
        }
        self.append(&builder.build())
    }

    pub fn end_transaction(&self, id: ProducerId, result: TransactionResult) {
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        };
        self.append(&marker.batch(NOW, id, 0));
    }

    fn append(&self, batch: &Bytes) -> Offset {
        let origin = AppendOrigin::Coordinator {
            transaction_version: 0,
        };
        let appended = self.log(|log| log.append_built(batch, 3, origin, None, NOW).unwrap());
        self.manager.flush_pending();
        self.log(|log| log.set_high_watermark(log.durable_end()));
        appended.first_offset
    }

    pub fn erase_before(&self, offset: Offset) -> Result<(), EraseError> {
        erase_before(&self.cleaner, &*self.owner, offset, NOW)
    }

    pub fn erase_key(&self, below: Offset) -> Result<(), EraseError> {
        erase_key(&self.cleaner, &*self.owner, b"ann", below, NOW)
    }

    pub fn erase_remains(&self, scope: Scope<'_>) -> Vec<Cause> {
        let left = self.manager.erase_remains("t", scope, NOW);
        left.into_iter().map(|it| it.cause).collect()
    }

    /// The files with an erased value, also in a compressed batch.
    pub fn files_with_secret(&self) -> Vec<PathBuf> {
        let has = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(SECRET);
        let mut found = files_in(&self.disk, Path::new("/"));
        found.retain(|path| {
            let bytes = self.disk.read(path).unwrap();
            let mut all = batches(&bytes).map_while(Result::ok);
            has(&bytes)
                || all.any(|it| {
                    with_body(&it, |body| Ok::<_, BadBatch>(has(body))).is_ok_and(|has| has)
                })
        });
        found
    }

    /// What a reader gets from `from` on: offsets and values, and the first offsets of aborted transactions.
    pub fn read(&self, from: Offset) -> (Vec<(Offset, String)>, Vec<Offset>) {
        let (mut all, mut aborted, mut offset) = (Vec::new(), Vec::new(), from);
        let end = self.log(|log| log.log_end_offset());
        while offset < end {
            let mut plan = self.log(|log| log.read(offset, 1 << 20, true, end).unwrap());
            plan.load().unwrap();
            let read = plan.finish().unwrap().records;
            let transactions = plan.aborted_transactions().unwrap();
            aborted.extend(transactions.iter().map(|it| it.first_offset));
            assert!(!read.is_empty(), "nothing at {offset}");
            for batch in batches(&read).map(Result::unwrap) {
                let collect = |body: &[u8]| {
                    for record in records(&batch.header, body).map(Result::unwrap) {
                        let value = String::from_utf8_lossy(record.value.unwrap_or_default());
                        all.extend((record.offset >= from).then(|| (record.offset, value.into())));
                    }
                    Ok::<_, BadBatch>(())
                };
                with_body(&batch, collect).unwrap();
                offset = batch.header.next_offset();
            }
        }
        aborted.dedup();
        (all, aborted)
    }

    /// Asserts that neither the scrub nor the cleaner's audit finds a fault.
    #[track_caller]
    pub fn assert_intact(&self, case: &str) {
        assert!(!self.log(|log| log.is_damaged()), "{case}");
        assert!(self.log(|log| log.incomplete()).is_none(), "{case}");
        let (mut next, mut ledger) = (Some(Place::at(0)), Some(Ledger::default()));
        while let Some(place) = next {
            let checked = scrub::check_with(&*self.owner, &place, u64::MAX, &mut ledger);
            let is_intact = checked.damage.is_none() && !checked.doubts_index;
            assert!(is_intact, "{case}: {checked:?}");
            next = checked.next;
        }
        audit(&*self.owner, &|_| Ok(())).expect(case);
    }
}

fn files_in(disk: &SimulatedDisk, dir: &Path) -> Vec<PathBuf> {
    let listing = disk.list(dir).unwrap().into_iter();
    let files = listing.flat_map(|entry| match entry.is_dir {
        true => files_in(disk, &dir.join(entry.name)),
        false => vec![dir.join(entry.name)],
    });
    files.collect()
}
