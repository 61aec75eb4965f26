//! The markers after each kind of stop.

use super::*;
use klamm_base::disk::simulated::{Crash, SimulatedDisk};

fn epochs(epoch: i64) -> Epochs {
    Epochs {
        proven: Some(epoch),
        last: Some(epoch),
    }
}

fn disk() -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    disk.replace(Path::new("/meta.properties"), b"").unwrap();
    disk
}

fn start(disk: &SimulatedDisk, boot_id: &str) -> (LastStop, Option<i64>) {
    let last_run = begin(disk, Path::new("/"), boot_id).unwrap();
    (last_run.stop, last_run.broker_epoch)
}

#[test]
fn clean_shutdown_kill_and_machine_crash_are_distinguished() {
    let (disk, dir) = (disk(), Path::new("/"));
    for _ in 0..2 {
        assert_eq!(start(&disk, "a"), (LastStop::Foreign, None));
    }
    running(&disk, dir, "a", epochs(7)).unwrap();
    assert_eq!(start(&disk, "a"), (LastStop::Killed, Some(7)));
    for _ in 0..2 {
        assert_eq!(start(&disk, "b"), (LastStop::Lost, Some(7)));
    }
    end(&disk, dir, "b", epochs(8)).unwrap();
    assert_eq!(start(&disk, "b"), (LastStop::Clean, Some(8)));
    assert_eq!(
        start(&disk, "b").0,
        LastStop::Killed,
        "the clean shutdown marker is valid for one start"
    );
}

#[test]
fn boot_id_alone_does_not_prove_the_page_cache() {
    let (disk, dir) = (disk(), Path::new("/"));
    let of_an_older_release = br#"{"version":0,"brokerEpoch":7,"bootId":"a","journal":true}"#;
    disk.replace(&dir.join(RUNNING), of_an_older_release)
        .unwrap();
    assert_eq!(start(&disk, "a"), (LastStop::Lost, Some(7)));
    running(&disk, dir, "a", epochs(7)).unwrap();
    disk.replace(&dir.join(WRITE_FAILED), b"").unwrap();
    assert_eq!(start(&disk, "a"), (LastStop::Lost, Some(7)));
}

#[test]
fn copy_of_a_running_node_over_a_stopped_one_is_no_clean_stop() {
    let (disk, dir) = (disk(), Path::new("/"));
    running(&disk, dir, "a", epochs(7)).unwrap();
    let copy = disk.read(&dir.join(RUNNING)).unwrap();
    end(&disk, dir, "b", epochs(8)).unwrap();
    disk.replace(&dir.join(RUNNING), &copy).unwrap();
    for _ in 0..2 {
        assert_eq!(start(&disk, "b"), (LastStop::Lost, Some(7)));
    }
}

#[test]
fn kill_while_removing_the_marker_never_counts_as_machine_crash() {
    for changes in 0.. {
        let (disk, dir) = (disk(), Path::new("/"));
        end(&disk, dir, "a", epochs(8)).unwrap();
        disk.stop_after(changes);
        let begun = begin(&disk, dir, "b");
        disk.crash(Crash::Process);
        let (stop, broker_epoch) = start(&disk, "b");
        assert!(
            matches!(stop, LastStop::Clean | LastStop::Killed),
            "{stop:?} after {changes} changes"
        );
        assert_eq!(broker_epoch, Some(8));
        if begun.is_ok() {
            assert!(changes > 3 && stop == LastStop::Killed);
            return;
        }
    }
}

#[test]
fn marker_is_compatible_with_kafka() {
    let (disk, dir) = (disk(), Path::new("/"));
    let path = dir.join(CLEAN_SHUTDOWN);
    disk.replace(&path, br#"{"version":0,"brokerEpoch":42}"#)
        .unwrap();
    assert_eq!(start(&disk, "a"), (LastStop::Clean, Some(42)));
    disk.replace(&path, b"").unwrap();
    assert_eq!(
        start(&disk, "a").0,
        LastStop::Clean,
        "Kafka before 3.8 wrote nothing into it"
    );
    end(&disk, dir, "a", epochs(42)).unwrap();
    assert_eq!(
        String::from_utf8(disk.read(&path).unwrap()).unwrap(),
        r#"{"version":0,"brokerEpoch":42,"bootId":"a","proofs":true,"lastEpoch":42}"#
    );
}
