//! Blocks that the disk cannot read: only the reads that need them fail.

use super::*;
use crate::ReadError;
use klamm_base::ErrorCode;
use klamm_base::disk::simulated::Operation;
use rustix::io::Errno;

/// A log with at least ten segments, closed and opened again so that nothing is cached.
fn reopened() -> (Bench, Log) {
    let mut bench = Bench::small_segments(1000);
    let mut log = bench.create();
    for n in 0..100 {
        append_at(&mut log, &[(&format!("value {n}"), NOW + n)], 0).unwrap();
    }
    log.set_high_watermark(100);
    let log = bench.reopen(log);
    (bench, log)
}

/// Makes every `operation` fail on files whose names end with `name`, as on a bad sector.
fn fail(bench: &Bench, operation: Operation, name: &str) {
    let name = name.to_owned();
    bench.disk.fail_when(move |now, path| {
        (now == operation && path.to_string_lossy().ends_with(&name)).then_some(Errno::IO)
    });
}

fn read(log: &Log, offset: Offset) -> Result<usize, ReadError> {
    let mut plan = log.read(offset, 200, true, 100)?;
    if !plan.is_resident() {
        plan.load()?;
    }
    Ok(plan.finish()?.records.len())
}

#[test]
fn failed_read_is_a_storage_error_and_other_reads_succeed() {
    // Detected while records are loaded, and when a page was evicted afterwards.
    for operation in [Operation::Load, Operation::Touch] {
        let (bench, mut log) = reopened();
        let bad = log.segments()[3].path();
        let bad = bad.file_name().unwrap().to_string_lossy().into_owned();
        let in_bad = log.segments()[3].base_offset();
        assert!(read(&log, in_bad).is_ok());
        bench.disk.set_cold(operation == Operation::Load);
        fail(&bench, operation, &bad);
        for _ in 0..2 {
            let error = read(&log, in_bad + 2).unwrap_err();
            assert_eq!(error.code(), ErrorCode::KafkaStorageError, "{error}");
            assert!(error.to_string().contains(&bad), "{error}");
        }
        let failure = bench
            .directory
            .failure()
            .expect("the directory is reported");
        assert!(failure.contains(&bad), "{failure}");
        assert!(bench.directory.offline().is_none());
        for segment in log.segments().iter().filter(|s| !s.path().ends_with(&bad)) {
            if segment.size() > 0 {
                read(&log, segment.base_offset()).unwrap();
            }
        }
        append(&mut log, &["goes on"]).unwrap();
        // The disk may recover, for example after a loose cable was fixed.
        bench.disk.fail_no_more();
        read(&log, in_bad + 2).unwrap();
    }
}

#[test]
fn unreadable_index_is_rebuilt_from_the_log() {
    let (bench, log) = reopened();
    let segment = log.segments()[3].clone();
    let index = segment.path().with_extension("index");
    let index = index.file_name().unwrap().to_string_lossy().into_owned();
    bench.disk.set_cold(true);
    let mut failed = false;
    bench.disk.fail_when(move |operation, path| {
        let fails = operation == Operation::Load && path.ends_with(&index) && !failed;
        failed |= fails;
        fails.then_some(Errno::IO)
    });
    for offset in segment.base_offset()..segment.base_offset() + 5 {
        read(&log, offset).unwrap();
    }
    assert!(bench.directory.failure().is_some());
}

#[test]
fn timestamp_search_reports_unreadable_blocks() {
    for name in [".log", ".timeindex"] {
        let (bench, log) = reopened();
        let search = || {
            log.search_timestamps()
                .unwrap()
                .first_at_or_after(NOW + 50, 100)
                .map(|found| found.unwrap().offset)
        };
        fail(&bench, Operation::Touch, name);
        assert_eq!(
            search().unwrap_err().code(),
            ErrorCode::KafkaStorageError,
            "{name}"
        );
        bench.disk.fail_no_more();
        assert_eq!(search().unwrap(), 50, "{name}");
    }
}

#[test]
fn retention_deletes_unreadable_segments() {
    let (bench, mut log) = reopened();
    let old = log.segments().len();
    fail(&bench, Operation::Read, "index");
    let deleted = delete_old_segments(&mut log, NOW + 30 * 86_400_000).unwrap();
    assert_eq!(deleted, old);
    assert!(bench.directory.offline().is_none());
}
