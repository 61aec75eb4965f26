//! A node with three log directories and one busy log, and the records that the log must have.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use parking_lot::Mutex;

use super::super::compaction::{cleaner_config, compacted_config};
use super::super::manager::config;
use super::super::*;
use crate::cleaner::{LogCleaner, LogOwner, OffsetMap};
use crate::{LogManager, LogManagerConfig, Opened};
use klamm_base::disk::simulated::Crash;
use klamm_base::time::Clock;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

/// The first directory must always exist, so the log moves between the others.
pub const DIRS: [&str; 3] = ["/first", "/a", "/b"];
const PRODUCER: ProducerId = 7;

/// What clients know about the log.
#[derive(Clone, Default)]
pub struct Promised {
    written: BTreeMap<Offset, String>,
    /// Records below it were acknowledged.
    end: Offset,
    log_start: Offset,
    truncated: Vec<String>,
    /// The first offset of the aborted transaction.
    aborted: Offset,
    count: usize,
    /// The cleaner's checkpoint then does not explain all gaps.
    is_compaction_interrupted: bool,
}

/// The owner of the log. While it is busy, a record arrives before each visit.
#[derive(Default)]
pub struct Partition {
    pub log: Mutex<Option<Log>>,
    pub promised: Mutex<Promised>,
    pub is_busy: Mutex<bool>,
}

impl LogOwner for Partition {
    fn visit_log(&self, visit: &mut dyn FnMut(&mut Log)) -> bool {
        if *self.is_busy.lock() {
            self.write();
        }
        self.log.lock().as_mut().map(visit).is_some()
    }
}

impl Partition {
    fn append(&self, batch: &Bytes) -> Option<Offset> {
        let origin = AppendOrigin::Coordinator {
            transaction_version: 0,
        };
        let mut log = self.log.lock();
        let appended = log.as_mut()?.append_built(batch, 3, origin, None, NOW);
        Some(appended.ok()?.first_offset)
    }

    /// Appends a record that stays, and one that compaction removes.
    pub fn write(&self) {
        let mut promised = self.promised.lock();
        promised.count += 1;
        let value = format!("record {}", promised.count);
        for (key, stays) in [("same", false), (&*value, true)] {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push_plain(NOW, Some(key.as_bytes()), Some(value.as_bytes()));
            let offset = self.append(&builder.build()).filter(|_| stays);
            promised
                .written
                .extend(offset.map(|at| (at, value.clone())));
        }
    }
}

pub struct World {
    pub disk: SimulatedDisk,
    pub manager: LogManager,
    pub partition: Arc<Partition>,
}

impl World {
    /// The log is in `/a`. It is replicated, compacted, and waits for the journal.
    pub fn new() -> Self {
        let world = Self::start(SimulatedDisk::default(), Promised::default());
        let manager = &world.manager;
        manager.set_broker_epoch(3);
        manager.create_journals(64 << 10).unwrap();
        manager.prefer_directory(partition(), world.id("/a"));
        let (id, config) = (Some(Uuid::from_u128(1000)), Arc::new(compacted_config()));
        let mut log = manager.create_log(&partition(), id, &config, NOW).unwrap();
        log.set_replicated(true);
        log.set_flush_on_ack(true);
        *world.partition.log.lock() = Some(log);
        world.write(10);
        world.compact();
        world.write(6);
        world
    }

    pub fn start(disk: SimulatedDisk, promised: Promised) -> Self {
        let config = LogManagerConfig {
            threads_per_dir: 1,
            settings: Arc::new(LogSettings {
                transaction_verification: false.into(),
                ..LogSettings::default()
            }),
            ..config(&DIRS)
        };
        let topic = |_: &str| Arc::new(compacted_config());
        let opened = LogManager::open_without_flushers(Arc::new(disk.clone()), config, &topic, NOW);
        let Opened { manager, mut logs } = opened.unwrap();
        let partition = Partition {
            log: Mutex::new(logs.pop().map(|opened| opened.log)),
            promised: Mutex::new(promised),
            is_busy: Mutex::default(),
        };
        Self {
            disk,
            manager,
            partition: Arc::new(partition),
        }
    }

    /// Ends the process. Returns its disk and what it has promised.
    pub fn crash(self, crash: Crash) -> (SimulatedDisk, Promised) {
        let (disk, promised) = (self.disk.clone(), self.partition.promised.lock().clone());
        drop(self);
        disk.crash(crash);
        (disk, promised)
    }

    pub fn restart(self, crash: Crash) -> Self {
        let (disk, promised) = self.crash(crash);
        Self::start(disk, promised)
    }

    pub fn start_without(disk: SimulatedDisk, promised: Promised, missing: &'static str) -> Self {
        disk.fail_when(move |_, path| path.starts_with(missing).then_some(ErrorKind::Other));
        Self::start(disk, promised)
    }

    pub fn id(&self, path: &str) -> Uuid {
        let mut all = self.manager.directories();
        all.find(|it| it.path() == Path::new(path)).unwrap().id()
    }

    pub fn log<T>(&self, work: impl FnOnce(&mut Log) -> T) -> Option<T> {
        self.partition.log.lock().as_mut().map(work)
    }

    pub fn is_in(&self, path: &str) -> bool {
        self.log(|log| log.dir()) == Some(Path::new(path).join("t-0"))
    }

    /// Appends records, and acknowledges those that are durable.
    pub fn write(&self, count: usize) {
        (0..count).for_each(|_| self.partition.write());
        self.manager.flush_pending();
        let end = self.log(|log| log.set_high_watermark(log.durable_end()));
        let mut promised = self.partition.promised.lock();
        promised.end = promised.end.max(end.unwrap_or(0));
    }

    pub fn abort_transaction(&self) {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.transactional = true;
        builder.producer = Producer {
            id: PRODUCER,
            epoch: 0,
            base_sequence: 0,
        };
        builder.push_plain(NOW, Some(b"aborted"), Some(b"aborted"));
        let marker = EndTransactionMarker {
            result: TransactionResult::Abort,
            coordinator_epoch: 0,
        };
        let first = self.partition.append(&builder.build());
        let marked = self.partition.append(&marker.batch(NOW, PRODUCER, 0));
        self.write(0);
        let mut promised = self.partition.promised.lock();
        if let Some((first, marked)) = first.zip(marked)
            && marked < promised.end
        {
            promised.aborted = first;
        }
    }

    pub fn compact(&self) {
        let cleaner = LogCleaner::new(Clock::manual(NOW).0, cleaner_config());
        let owner: Arc<dyn LogOwner> = self.partition.clone();
        cleaner.clean_filthiest(0, &mut OffsetMap::new(1), &[owner]);
        self.partition.promised.lock().is_compaction_interrupted = self.disk.has_stopped();
    }

    /// Removes the records that are not acknowledged, as a follower does for a new leader.
    pub fn truncate(&self) {
        let mut promised = self.partition.promised.lock();
        let end = promised.end;
        let removed = promised.written.split_off(&end);
        if let Some(Ok(_)) = self.log(|log| log.truncate_to(end, NOW)) {
            promised.truncated.extend(removed.into_values());
        }
    }

    /// As DeleteRecords.
    pub fn delete_before(&self, offset: Offset) {
        self.partition
            .promised
            .lock()
            .written
            .retain(|at, _| *at >= offset);
        let raised = self.log(|log| {
            let raised = log.maybe_increment_log_start_offset(offset);
            raised.and_then(|_| self.manager.sync_log_start_offsets(log.directory()))
        });
        if let Some(Ok(())) = raised {
            self.partition.promised.lock().log_start = offset;
        }
    }

    pub fn request(&self, to: &str) -> bool {
        let asked = [(partition(), self.id(to))].into();
        self.manager.request_moves(&asked).is_empty()
    }

    /// Runs a round, and returns the copied bytes.
    pub fn round(&self, budget: u64, is_confirmed: bool) -> u64 {
        let owner_of = |_: &_| Some(self.partition.clone() as Arc<dyn LogOwner>);
        (self.manager).advance_moves(budget, &owner_of, &|_| is_confirmed, NOW)
    }

    /// The directories of the log and of its moves, without the IDs in their names.
    pub fn names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for dir in DIRS {
            let listing = self.disk.list(Path::new(dir)).unwrap().into_iter();
            for entry in listing.filter(|entry| entry.name.starts_with("t-0")) {
                let state = entry.name.rsplit_once('-').unwrap().1;
                names.push(format!("{dir} {}", state.replace('0', "log")));
            }
        }
        names.sort();
        names
    }

    /// Asserts that the log has all that was promised.
    #[track_caller]
    pub fn check(&self, case: &str) {
        let promised = self.partition.promised.lock();
        let mut log = self.partition.log.lock();
        let log = log.as_mut().unwrap_or_else(|| panic!("{case}: no log"));
        if promised.is_compaction_interrupted {
            log.accept_gaps();
        }
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        assert!(start >= promised.log_start, "{case}: starts at {start}");
        assert!(!log.is_damaged(), "{case}");
        let mut found = BTreeMap::new();
        let mut aborted = Vec::new();
        let mut offset = start;
        while offset < end {
            let mut plan = log.read(offset, 1 << 20, true, end).unwrap();
            let read = plan.finish().expect(case).records;
            aborted.extend(plan.aborted_transactions().unwrap());
            assert!(!read.is_empty(), "{case}: nothing at {offset}");
            for batch in batches(&read).map(Result::unwrap) {
                batch.verify_checksum().unwrap();
                for record in records(&batch.header, batch.body()).map(Result::unwrap) {
                    let value = String::from_utf8_lossy(record.value.unwrap());
                    found.insert(record.offset, value.into_owned());
                }
                offset = batch.header.next_offset();
            }
        }
        for (offset, value) in promised.written.range(..promised.end) {
            assert_eq!(found.get(offset), Some(value), "{case}: at {offset}");
        }
        let revived = found.values().find(|it| promised.truncated.contains(it));
        assert_eq!(revived, None, "{case}");
        assert_eq!(log.epoch_for_offset(promised.end - 1), Some(3), "{case}");
        if promised.aborted > 0 {
            let is_named = aborted.iter().any(|it| it.first_offset == promised.aborted);
            assert!(is_named, "{case}: the aborted transaction");
            assert!(log.producers().entry(PRODUCER).is_some(), "{case}");
        }
    }

    /// After a start, records that were not acknowledged may be gone.
    pub fn forget_unacknowledged(&self) {
        let mut promised = self.partition.promised.lock();
        let end = promised.end;
        promised.written.retain(|offset, _| *offset < end);
    }
}
