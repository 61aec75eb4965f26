//! Log directories that are missing, full, closed, or have logs of other topics.

use super::*;
use klamm_base::disk::simulated::Operation;
use klamm_storage::LastStop;

#[test]
fn log_in_a_missing_directory_is_not_created_elsewhere() {
    let disk = SimulatedDisk::default();
    let replicas = start(&disk, &["/a", "/b"]);
    let here = replicas.logs.directories().next().unwrap().id();
    let mut image = topic(7, &[DIRECTORY_UNASSIGNED; 4]);
    apply(&replicas, &image, true);
    (0..4).for_each(|number| write(&replicas, number));
    assert_eq!((names(&disk, "/a").len(), names(&disk, "/b").len()), (2, 2));
    let in_b: Vec<i32> = (0..4)
        .filter(|number| disk.exists(&Path::new("/b").join(format!("t-{number}"))))
        .collect();
    assert!(replicas.close(5));
    drop(replicas);

    disk.fail_when(|_, path| path.starts_with("/b").then_some(std::io::ErrorKind::Other));
    let replicas = start(&disk, &["/a", "/b"]);
    // Partition 4 was assigned, but not created, when the broker stopped. Partition 5 is assigned
    // to the available directory.
    image
        .partitions
        .extend(topic(7, &[DIRECTORY_UNASSIGNED, here]).partitions);
    apply(&replicas, &image, false);
    for number in in_b.iter().copied().chain([4]) {
        assert_offline(&replicas, number);
    }
    assert_eq!(ends(&replicas).iter().flatten().count(), 3);
    assert_eq!(ends(&replicas)[5], Some(0));
    // New partitions cannot be in the missing directory, and do not affect the others.
    image
        .partitions
        .extend(topic(7, &[DIRECTORY_UNASSIGNED]).partitions);
    assert_eq!(apply(&replicas, &image, true), [6]);
    assert_eq!(ends(&replicas).iter().flatten().count(), 4);
    in_b.iter()
        .for_each(|number| assert_offline(&replicas, *number));
    replicas.close(6);
    drop(replicas);

    disk.fail_no_more();
    let replicas = start(&disk, &["/a", "/b"]);
    apply(&replicas, &image, false);
    assert_eq!(
        ends(&replicas),
        [
            Some(1),
            Some(1),
            Some(1),
            Some(1),
            Some(0),
            Some(0),
            Some(0)
        ]
    );
}

#[test]
fn no_new_log_is_created_beside_a_set_aside_one() {
    let disk = SimulatedDisk::default();
    let replicas = start(&disk, &["/a"]);
    apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), true);
    (0..2).for_each(|number| write(&replicas, number));
    assert!(replicas.close(5));
    drop(replicas);
    // A start with other metadata, where the topic has a different id.
    let replicas = start(&disk, &["/a"]);
    apply(&replicas, &topic(8, &[DIRECTORY_UNASSIGNED]), true);
    assert_eq!(replicas.delete(&[Uuid::from_u128(8)], NOW), 1);
    replicas.logs.tick(NOW + 60_000);
    assert!(replicas.close(6));
    drop(replicas);
    let before = names(&disk, "/a");
    let [stray, other] = &before[..] else {
        panic!("{before:?}")
    };
    assert!(
        stray.starts_with("t-0.") && stray.ends_with("-stray") && other == "t-1",
        "{before:?}"
    );

    let replicas = start(&disk, &["/a"]);
    assert_eq!(
        apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), false),
        [1]
    );
    assert_offline(&replicas, 0);
    assert_eq!(ends(&replicas), [None, Some(1)]);
    replicas.warn_about_strays();
    assert!(replicas.close(7));
    drop(replicas);
    assert_eq!(names(&disk, "/a"), before);
    disk.rename(&Path::new("/a").join(stray), Path::new("/a/t-0"))
        .unwrap();
    let replicas = start(&disk, &["/a"]);
    assert_eq!(
        apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), false),
        [0, 1]
    );
    assert_eq!(ends(&replicas), [Some(1), Some(1)]);
}

#[test]
fn log_of_another_topic_is_never_overwritten() {
    let disk = SimulatedDisk::default();
    let replicas = start(&disk, &["/a"]);
    apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED]), true);
    write(&replicas, 0);
    assert!(replicas.close(5));
    drop(replicas);
    let replicas = start(&disk, &["/a"]);
    disk.fail_when(|operation, _| {
        (operation == Operation::Rename).then_some(std::io::ErrorKind::StorageFull)
    });
    for _ in 0..2 {
        assert!(apply(&replicas, &topic(8, &[DIRECTORY_UNASSIGNED]), true).is_empty());
        assert_eq!(names(&disk, "/a"), ["t-0"]);
    }
    assert!(
        !disk
            .read(Path::new("/a/t-0/00000000000000000000.log"))
            .unwrap()
            .is_empty()
    );
    disk.fail_no_more();
    assert_eq!(
        apply(&replicas, &topic(8, &[DIRECTORY_UNASSIGNED]), true),
        [0]
    );
    assert_eq!(ends(&replicas), [Some(0)]);
    assert!(
        names(&disk, "/a")
            .iter()
            .any(|name| name.ends_with("-stray"))
    );
}

#[test]
fn no_log_is_created_or_deleted_after_close() {
    let disk = SimulatedDisk::default();
    let replicas = start(&disk, &["/a"]);
    apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED]), true);
    write(&replicas, 0);
    assert!(replicas.close(5));
    let changes = disk.changes();
    assert!(apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED; 2]), true).is_empty());
    assert_eq!(replicas.delete(&[Uuid::from_u128(7)], NOW), 0);
    assert!(apply(&replicas, &topic(8, &[DIRECTORY_UNASSIGNED]), true).is_empty());
    assert_eq!(disk.changes(), changes);
    drop(replicas);
    let replicas = start(&disk, &["/a"]);
    assert_eq!(replicas.logs.previous_run().stop, LastStop::Clean);
    apply(&replicas, &topic(7, &[DIRECTORY_UNASSIGNED]), false);
    assert_eq!(ends(&replicas), [Some(1)]);
}

#[test]
fn unhosted_topics_are_kept_until_hosted_or_deleted() {
    for descriptors in [false, true] {
        let disk = SimulatedDisk::default();
        let replicas = start(&disk, &["/a"]);
        let (first, second) = (
            topic(7, &[DIRECTORY_UNASSIGNED; 2]),
            TopicImage {
                name: "u".into(),
                ..topic(8, &[DIRECTORY_UNASSIGNED])
            },
        );
        match descriptors {
            false => disk.set_capacity(Some(disk.used())),
            true => disk.fail_when(|operation, path| {
                let strikes = operation == Operation::Create && path.starts_with("/a");
                strikes.then(|| {
                    std::io::Error::from_raw_os_error(rustix::io::Errno::MFILE.raw_os_error())
                })
            }),
        }
        for _ in 0..2 {
            assert!(
                apply(&replicas, &first, true).is_empty()
                    && apply(&replicas, &second, true).is_empty()
            );
            assert_eq!(replicas.unhosted(), [first.id, second.id]);
        }
        assert_eq!(replicas.delete(&[second.id], NOW), 1);
        assert_eq!(replicas.unhosted(), [first.id]);
        disk.set_capacity(None);
        disk.fail_no_more();
        assert_eq!(apply(&replicas, &first, true), [0, 1]);
        assert!(replicas.unhosted().is_empty());
        write(&replicas, 1);
        assert_eq!(ends(&replicas), [Some(0), Some(1)]);
    }
}
