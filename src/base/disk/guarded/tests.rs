//! Tests of what a worker may do with a disk.

use super::*;
use crate::disk::simulated::SimulatedDisk;
use crate::tasks::workers::PartitionLocked;
use crate::tasks::{blocking, catching};

#[tokio::test(flavor = "multi_thread")]
async fn sync_on_a_worker_or_under_the_lock_of_a_partition_must_be_declared() {
    let disk = GuardedDisk::new(Arc::new(SimulatedDisk::default()), &[]).unwrap();
    let file = disk.open(Path::new("/file"), OpenMode::ReadWrite).unwrap();
    for is_declared in [false, true] {
        let file = file.clone();
        let sync = move || {
            if is_declared {
                step_aside(|| file.sync_data())
            } else {
                file.sync_data()
            }
        };
        let on_worker = sync.clone();
        assert_eq!(
            tokio::spawn(async move { on_worker() }).await.is_ok(),
            is_declared
        );
        blocking(sync.clone()).await.unwrap();
        let under_lock = blocking(move || {
            let _locked = PartitionLocked::note();
            sync()
        });
        assert_eq!(catching(under_lock).await.is_ok(), is_declared);
    }
}
