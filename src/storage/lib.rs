//! Partition logs on disk, in Kafka's file formats. Files are written with `pwrite` and read
//! through memory maps. The module is synchronous: it reaches files through `klamm_base::disk::Disk` and
//! receives the time as an argument. Methods that may block on the disk say so.
//!
//! ```text
//! LogManager::open(disk, config, topic_config, now)? → Opened { manager, logs: [{ log, loss }] }
//!     manager.create_log(partition, topic_id, config, now)? → Log        manager.delete_logs(logs, now) → failures   .put_aside(log, now)?
//!     manager.unopened(partition) → UnopenedLog   .unopened_logs()   .delete_unopened(…)?  .put_unopened_aside(…)?   .unusable_directories()
//!     manager.request_moves(partition → directory)  .advance_moves(budget, …)  .future_logs()
//!     manager.set_aside_records() → [SetAsideRecords]   .erase_remains(topic, scope, now) → [Remainder]   
//!     manager.tick(now)  .expire_set_aside(now)  .checkpoint_{recovery_points, high_watermarks, log_start_offsets}()  .shutdown(owners, close, broker_epoch)
//!     manager.logs() → [Arc<LogShared>]   .directories() → Arc<LogDirectory>   .previous_run()   .last_epoch()   .set_offline_listener(…)
//!
//! Log, owned by its partition behind a lock:
//!     append_as_leader(&Validated, epoch, origin, guard, now)?    append_built(&Bytes, epoch, origin, guard, now)?
//!     append_as_follower(&Bytes, leader_epoch, now)?              → LogAppendInfo { first_offset, last_offset, duplicate, … }
//!     read(offset, max_bytes, min_one_message, bound)? → ReadPlan     { plan.is_resident() or plan.load()?; plan.finish()? → FetchDataInfo }
//!     search_timestamps()? → TimestampSearch   position_of(o)   latest_offset(end)
//!     log_start_offset()  log_end_offset()  high_watermark()  last_stable_offset()  durable_end()  size()
//!     set_high_watermark(o)  maybe_increment_high_watermark(o)  maybe_increment_log_start_offset(o)?
//!     assign_epoch(epoch, start)    last_offset_for_leader_epoch(epoch)   producers()   start_verification(…)
//!     truncate_to(o, now)?  truncate_fully_and_start_at(o, now)?  delete_oldest_segment(before, now)?  roll(now)?
//!     is_complete()  is_damaged()  incomplete()  set_replicated(bool)
//!     set_flush_on_ack(bool)  set_flush_listener(…)  set_config(…)  close()?  shared() → Arc<LogShared>
//! ```
//!
//! A read is a plan. The caller creates it under the log's lock, which takes a microsecond, and
//! executes it outside: `is_resident` never blocks; if it returns false, call `load` where blocking
//! is allowed; then `finish` verifies the batches and returns a slice of the map. A [`TimestampSearch`]
//! works the same way but may always block.
//!
//! With `flush_on_ack`, every append joins the group commit, and the flush listener is called when
//! `durable_end` advances. Acknowledgements and the high watermark wait for it. [`journal`] explains
//! how records become durable before their segments are. After
//! [`AppendError::Refused`] the log is unchanged and readable, and accepts appends again once there
//! is space. Any other failed write or sync takes the whole [`LogDirectory`] offline.

pub mod checkpoint;
pub mod cleaner;
mod cursor;
mod directory;
pub mod erasure;
mod error;
mod file_cache;
pub mod file_error;
mod flush_mark;
mod flush_queue;
mod flusher;
mod free_space;
pub mod index_entries;
mod index_tail;
pub mod journal;
pub mod leader_epochs;
mod loader;
mod log;
mod log_manager;
pub mod names;
pub mod offset_index;
mod page_tables;
mod producer_replay;
pub mod producer_state;
mod recovery;
pub mod refill;
pub mod scan;
pub mod scrub;
mod segment;
mod set_aside;
mod shared;
pub mod snapshots;
pub mod time_index;
mod together;
pub mod transaction_index;
pub mod transaction_ledger;
pub mod transaction_marker;
mod unsynced;
pub mod verify;
mod write_back;

pub use directory::{DirectoryOffline, LogDirectory, OfflineListener, SlowRounds};
pub use error::{AppendError, LogError, ReadError};
pub use file_cache::FileCache;
pub use free_space::{NoRoom, background_room};
pub use loader::LastStop;
pub use log::{
    Clearance, Cut, ExpiredSegment, FetchDataInfo, Log, LogAppendInfo, LogSettings, ProducerLimit,
    ReadPlan, TimestampAndOffset, TimestampSearch, first_in_batch, is_too_large,
};
pub use log_manager::{
    FailedMove, FutureLog, LogManager, LogManagerConfig, OpenError, Opened, OpenedLog, PreviousRun,
    UnopenedLog, UnusableDirectory, boot_id_of_machine,
};
pub use recovery::Loss;
pub use segment::Segment;
pub use set_aside::SetAsideRecords;
pub use shared::{FlushListener, LogShared};
pub use together::AppendsTogether;

#[cfg(test)]
mod tests;
