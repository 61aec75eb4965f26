//! A purge looks at the bucket afterwards, and `verify` notices a backup that has stopped.

use serde_json::json;

use super::points::backup_now;
use super::restore::{DEFAULT_INTERVAL, restored};
use super::*;
use crate::transactions::by_hand::patiently;

fn has_text(directory: &Directory, text: &str) -> bool {
    let mut objects = files(&directory.root()).into_iter().flat_map(fs::read);
    objects.any(|it| String::from_utf8_lossy(&it).contains(text))
}

#[test]
fn a_purge_names_the_records_that_it_cannot_erase_and_its_advice_erases_them() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create shared paused");
    site.client
        .produce("shared", &[b"secret", b"in the same batch"]);
    site.client.produce("shared", &[b"kept"]);
    site.at
        .ok("topic alter paused --config remote.log.copy.disable=true");
    site.client.produce("paused", &[b"secret"]);
    site.client.produce("paused", &[b"kept"]);
    site.at
        .ok("topic alter paused --config remote.log.copy.disable=false");
    backup_now(&site.at);
    site.at
        .ok("topic alter paused --config remote.log.copy.disable=true");
    for topic in ["shared", "paused"] {
        assert_eq!(site.client.delete_records(topic, 1), Ok(1));
    }
    let advice = [
        "topic delete-records shared:0 --offset 2",
        "remote.log.copy.disable=false",
    ];
    site.at.fails(
        1,
        "backup purge --yes",
        &["shared-0", "paused-0", advice[0], advice[1]],
    );
    site.at.ok(advice[0]);
    site.at
        .ok(&format!("topic alter paused --config {}", advice[1]));
    site.at.ok("backup purge --yes");
    assert!(!has_text(&directory, "secret") && has_text(&directory, "kept"));
}

#[test]
fn a_topic_that_was_left_out_keeps_its_groups_until_it_is_restored_and_deleted() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL, LONG_RETENTION]);
    site.at.ok("topic create orders clicks");
    site.client.produce("clicks", &[b"secret", b"secret"]);
    assert_eq!(site.client.commit("billing", "clicks", 1), None);
    backup_now(&site.at);
    site.node.kill();
    let (mut new, _) = restored(&site.at, &directory, "--topics orders");
    new.at.ok("backup take-over --yes");
    assert_eq!(
        new.at.json("backup purge --yes")["kept_topics"],
        json!(["clicks"])
    );
    new.at.ok("topic restore clicks");
    assert_eq!(
        patiently(|| new.client.committed("billing", "clicks")),
        Ok(1)
    );
    new.client.delete_topic("clicks");
    new.at.ok("backup purge --yes");
    assert!(!has_text(&directory, "secret"));
    assert_eq!(new.at.json("backup list")["deleted_topics"], json!([]));
}

#[test]
fn verify_without_a_cluster_fails_if_the_backup_is_late() {
    let (mut site, directory) = Site::with_directory(&[DEFAULT_INTERVAL]);
    site.at.ok("topic create t");
    backup_now(&site.at);
    site.node.kill();
    let verify = format!("backup verify --from-bucket {}", directory.url());
    site.at.ok(&verify);
    // As if an hour had passed: the names of the objects have the times.
    for folder in ["checked", "cluster"] {
        for path in files(&directory.root().join(folder)) {
            let name = path.file_name().unwrap().to_str().unwrap();
            let time = name.split(['-', '.']).find(|it| it.len() == 13).unwrap();
            let earlier = (time.parse::<i64>().unwrap() - 3_600_000).to_string();
            fs::rename(&path, path.with_file_name(name.replacen(time, &earlier, 1))).unwrap();
        }
    }
    site.at.fails(1, &verify, &["late"]);
}
