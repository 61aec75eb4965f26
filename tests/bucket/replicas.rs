//! The bucket beside the replicas: new ones, damaged ones, and those that went back.

use super::*;
use crate::support::cluster::Cluster;

#[test]
fn a_new_replica_copies_only_the_local_records_and_serves_all() {
    let directory = Directory::new();
    let cluster = Cluster::start(2, &[&QUICK[..], &[&directory.setting()]].concat());
    let (at, mut client) = (Terminal::of(cluster.bootstrap()), cluster.connect(0));
    at.ok("topic create t --replica-assignment 1 --config local.retention.ms=1h");
    write(&mut client, "t", 0..100);
    await_offset(&mut client, "t", LAST_UPLOADED, 99);
    at.ok("topic reassign t --replicas 1,2");
    cluster.wait_until_in_sync("t", 2);
    let copied = files(&cluster.nodes[1].log_of("t", 0));
    let copied: u64 = copied
        .iter()
        .filter(|it| it.extension() == Some("log".as_ref()))
        .map(|it| it.metadata().unwrap().len())
        .sum();
    assert!(copied < 1 << 20, "{copied}");
    at.ok("topic reassign t --replicas 2");
    assert_eq!(cluster.leader_besides("t", 0, Some(0)), 1);
    let mut client = cluster.connect(1);
    await_offset(&mut client, "t", EARLIEST, 0);
    write(&mut client, "t", 100..110);
    assert_reads(&mut client, "t", 0..110);
}

#[test]
fn a_single_node_repairs_a_segment_from_the_bucket() {
    let (mut site, _directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..100);
    site.await_offset("t", LAST_UPLOADED, 99);
    site.node.stop();
    let segment = site.node.log_of("t", 0).join("00000000000000000000.log");
    let intact = fs::read(&segment).unwrap();
    let mut damaged = intact.clone();
    damaged[100_000..200_000].fill(0);
    fs::write(&segment, damaged).unwrap();
    site.node
        .start_with(&["log.scrub.bytes.per.second=67108864"]);
    site.client = Client::connect(site.node.address());
    eventually("the repair", || {
        let _ = site.client.try_fetch("t", 0, 5, 1 << 20);
        (fs::read(&segment).ok()? == intact).then_some(())
    });
    assert_reads(&mut site.client, "t", 0..100);
}

#[test]
fn a_replaced_disk_loses_only_the_records_after_the_uploads() {
    let directory = Directory::new();
    let disks = TempDir::new().unwrap();
    let dirs = ["a", "b"].map(|name| disks.path().join(name));
    let launch = Site::launch(&[directory.setting()], &[]);
    let mut site = Site::of(launch.data(&dirs[0]).data(&dirs[1]).start());
    // The first disk has the metadata, and gets one of the topics.
    for topic in ["s", "t"] {
        site.at.ok(&format!("topic create {topic}"));
        write(&mut site.client, topic, 0..5);
        site.await_offset(topic, LAST_UPLOADED, 4);
    }
    site.node.stop();
    assert!(dirs[1].join("t-0").exists());
    fs::remove_dir_all(&dirs[1]).unwrap();
    site.node.start_again();
    site.client = Client::connect(site.node.address());
    let status = site.await_status("may be lost: t-0");
    assert!(status.contains("t-0 from offset 5"), "{status}");
    site.await_offset("t", LATEST, 5);
    write(&mut site.client, "t", 5..7);
    assert_reads(&mut site.client, "t", 0..7);
}

#[test]
fn a_disk_that_went_back_deletes_no_later_upload() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[2]);
    site.node.stop();
    let earlier = site.node.back_up();
    site.node.start_again();
    site.client = Client::connect(site.node.address());
    write(&mut site.client, "t", 2..5);
    site.await_offset("t", EARLIEST_LOCAL, 5);
    site.node.stop();
    let uploaded = directory.objects(".log");
    let compared = site.at.ok(&format!(
        "cluster recover --new-cluster --dry-run --data {}",
        earlier.path().display()
    ));
    assert!(compared.contains("--from-bucket"), "{compared}");
    let mut site = Site::of(
        Site::launch(&[directory.setting()], &[])
            .data(earlier.path())
            .start(),
    );
    site.await_status("copied or rolled back");
    site.at.ok("backup take-over --yes --accept-loss");
    site.node.wait_until_it_says("stay for seven days");
    assert!(site.at.ok("cluster events").contains("from offset 2 to 5"));
    for offset in 2..5 {
        write(&mut site.client, "t", offset..offset + 1);
        site.await_offset("t", EARLIEST_LOCAL, offset + 1);
    }
    site.restart();
    assert_reads(&mut site.client, "t", 0..5);
    assert!(uploaded.iter().all(|it| it.exists()));
}
