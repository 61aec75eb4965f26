//! Metrics of the log directories: flush times, sizes and failures.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::def::metrics;
use super::histogram::{Counts, Histogram};
use super::recent::Recent;
use super::samples::{Label, Samples};
use crate::disk::Space;
use crate::time::Mono;

metrics! {
    /// Flushes and log directories. [Partitions](#partitions) describes their contents.
    area "Log directories";

    /// Milliseconds per flush.
    pub FLUSH_TIME = quantiles "kafka_log_logflushstats_logflushrateandtimems" [];

    /// Seconds per flush. The buckets of several brokers can be added.
    pub FLUSH_DURATION = histogram "klamm_log_flush_duration_seconds" ["logDirectory"];

    /// Logs that were flushed for waiting requests. `path` is `journal` if the log shared one write with
    /// others, or `segment` if its own files were synced.
    pub FLUSHED_LOGS = counter "klamm_log_flushed_logs" ["logDirectory", "path"];

    /// Log directories that have failed, or whose disk could not read a block.
    pub OFFLINE_DIRECTORIES = gauge "kafka_log_logmanager_offlinelogdirectorycount" [];

    /// 1 if the log directory has failed or its disk could not read a block, otherwise 0.
    pub DIRECTORY_OFFLINE = gauge "kafka_log_logmanager_logdirectoryoffline" ["logDirectory"];

    /// Bytes of logs in the directory.
    pub DIRECTORY_BYTES = gauge "klamm_log_directory_bytes" ["logDirectory"];

    /// Free bytes that klamm can use in the directory's file system.
    pub DIRECTORY_FREE = gauge "klamm_log_directory_free_bytes" ["logDirectory"];

    /// Size of the directory's file system in bytes.
    pub DIRECTORY_TOTAL = gauge "klamm_log_directory_total_bytes" ["logDirectory"];

    /// Size of the directory's journal in bytes; 0 without a journal.
    pub JOURNAL_BYTES = gauge "klamm_log_journal_bytes" ["logDirectory"];

    /// Bytes of the journal with records that the segments may lack after a power failure.
    pub JOURNAL_USED = gauge "klamm_log_journal_used_bytes" ["logDirectory"];
}

/// Flush times of one log directory.
#[derive(Debug)]
pub struct FlushMetrics {
    times: Histogram,
    recent: Mutex<Recent<1>>,
    through_journal: AtomicU64,
    in_segments: AtomicU64,
}

impl Default for FlushMetrics {
    fn default() -> Self {
        FlushMetrics {
            times: Histogram::new(),
            recent: Mutex::new(Recent::new(Mono::ZERO)),
            through_journal: AtomicU64::new(0),
            in_segments: AtomicU64::new(0),
        }
    }
}

impl FlushMetrics {
    /// Records the duration of a flush.
    pub fn record(&self, took: Duration) {
        self.times.record_ns(took.as_nanos() as u64);
    }

    /// Counts logs that a write to the journal has made durable.
    pub fn journaled(&self, logs: usize) {
        self.through_journal.fetch_add(logs as u64, Relaxed);
    }

    /// Counts logs whose segments the group commit syncs.
    pub fn synced(&self, logs: usize) {
        self.in_segments.fetch_add(logs as u64, Relaxed);
    }
}

/// The current state of a log directory.
#[derive(Clone, Copy, Debug)]
pub struct LogDirectoryGauges<'a> {
    pub path: &'a Path,
    pub online: bool,
    /// Size of its logs in bytes.
    pub bytes: u64,
    /// Space in its file system; `None` if unknown.
    pub space: Option<Space>,
    pub flushes: &'a FlushMetrics,
}

impl Samples {
    /// All log directories of the broker. `unusable` are those that had already failed when the
    /// broker started.
    pub fn log_directories<'a>(
        &mut self,
        directories: impl IntoIterator<Item = LogDirectoryGauges<'a>>,
        unusable: impl IntoIterator<Item = &'a Path>,
    ) {
        let mut offline = 0;
        for path in unusable {
            offline += 1;
            self.add(
                &DIRECTORY_OFFLINE,
                &[Label::from(path.to_string_lossy().into_owned())],
                1,
            );
        }
        let (mut all_recent, mut all_flushes) = (Counts::default(), 0);
        for LogDirectoryGauges {
            path,
            online,
            bytes,
            space,
            flushes,
        } in directories
        {
            let label = [Label::from(path.to_string_lossy().into_owned())];
            offline += i64::from(!online);
            self.add(&DIRECTORY_OFFLINE, &label, i64::from(!online));
            self.add(&DIRECTORY_BYTES, &label, bytes);
            if let Some(Space { total, free }) = space {
                self.add(&DIRECTORY_FREE, &label, free);
                self.add(&DIRECTORY_TOTAL, &label, total);
            }
            for (how, logs) in [
                ("journal", &flushes.through_journal),
                ("segment", &flushes.in_segments),
            ] {
                let labels = [label[0].clone(), how.into()];
                self.add(&FLUSHED_LOGS, &labels, logs.load(Relaxed));
            }
            let counts = [flushes.times.counts()];
            let [recent] = flushes.recent.lock().look(self.now, &counts);
            let [counts] = counts;
            all_recent.add(&recent);
            all_flushes += counts.count();
            self.add_histogram(&FLUSH_DURATION, &label, counts);
        }
        self.add(&OFFLINE_DIRECTORIES, &[], offline);
        self.add_quantiles(&FLUSH_TIME, &[], all_recent, all_flushes);
    }

    /// The journals of the log directories. The total is 0 for a directory without one.
    pub fn journals<'a>(&mut self, journals: impl IntoIterator<Item = (&'a Path, Space)>) {
        for (path, Space { total, free }) in journals {
            let label = [Label::from(path.to_string_lossy().into_owned())];
            self.add(&JOURNAL_BYTES, &label, total);
            self.add(&JOURNAL_USED, &label, total - free);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_directory_is_exported_and_flushes_are_summed() {
        let (fast, slow) = (FlushMetrics::default(), FlushMetrics::default());
        fast.record(Duration::from_millis(4));
        slow.record(Duration::from_millis(900));
        fast.journaled(7);
        fast.synced(2);
        let mut out = Samples::new(Mono::ZERO, false);
        let path = Path::new("/data/1");
        let good = LogDirectoryGauges {
            path,
            online: true,
            bytes: 5,
            space: Some(Space { total: 9, free: 7 }),
            flushes: &fast,
        };
        let path = Path::new("/data/\"2\"\n");
        let bad = LogDirectoryGauges {
            path,
            online: false,
            bytes: 0,
            space: None,
            flushes: &slow,
        };
        out.log_directories([good, bad], [Path::new("/data/3")]);
        out.journals([(Path::new("/data/1"), Space { total: 8, free: 5 })]);
        let text = out.render(crate::metrics::Format::OpenMetrics);
        for line in [
            "kafka_log_logmanager_offlinelogdirectorycount 2\n",
            "kafka_log_logmanager_logdirectoryoffline{logDirectory=\"/data/1\"} 0\n",
            "kafka_log_logmanager_logdirectoryoffline{logDirectory=\"/data/\\\"2\\\"\\n\"} 1\n",
            "kafka_log_logmanager_logdirectoryoffline{logDirectory=\"/data/3\"} 1\n",
            "klamm_log_directory_free_bytes{logDirectory=\"/data/1\"} 7\n",
            "klamm_log_journal_used_bytes{logDirectory=\"/data/1\"} 3\n",
            "kafka_log_logflushstats_logflushrateandtimems_count 2\n",
            "klamm_log_flushed_logs_total{logDirectory=\"/data/1\",path=\"journal\"} 7\n",
            "klamm_log_flushed_logs_total{logDirectory=\"/data/1\",path=\"segment\"} 2\n",
            "klamm_log_flush_duration_seconds_sum{logDirectory=\"/data/1\"} 0.004\n",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
