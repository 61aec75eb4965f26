//! Objects that are missing or damaged.

use super::*;

const STORAGE: Result<Vec<(i64, Vec<u8>)>, ErrorCode> = Err(ErrorCode::KafkaStorageError);

fn flip_last_byte(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_bad_object_is_an_error_and_a_concern_until_it_is_back() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[1, 1, 1]);
    for (ending, is_missing) in [
        (".log", true),
        (".log", false),
        (".index", true),
        (".index", false),
    ] {
        let object = directory.objects(ending).remove(1);
        let intact = fs::read(&object).unwrap();
        if is_missing {
            fs::remove_file(&object).unwrap();
        } else {
            flip_last_byte(&object);
        }
        site.restart();
        assert_eq!(fetch(&mut site.client, "t", 0).unwrap().len(), 1);
        assert_eq!(fetch(&mut site.client, "t", 1), STORAGE);
        assert_reads(&mut site.client, "t", 2..3);
        let status = site.await_status("cannot read t-0 from offset 1 to 2");
        assert!(
            status.contains(object.file_name().unwrap().to_str().unwrap()),
            "{status}"
        );
        fs::write(&object, intact).unwrap();
        eventually("the record", || fetch(&mut site.client, "t", 1).ok());
        site.await_status("everything works");
    }
}

#[test]
fn the_advised_command_gives_up_lost_records() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[1, 1]);
    fs::remove_file(&directory.objects(".log")[0]).unwrap();
    site.restart();
    let advice = "topic delete-records t:0 --offset 1";
    site.await_status(advice);
    site.at.ok(advice);
    site.await_status("everything works");
    assert_reads(&mut site.client, "t", 1..2);
}

#[test]
fn records_on_the_disk_are_uploaded_again_if_their_objects_are_lost() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..40);
    site.await_offset("t", LAST_UPLOADED, 39);
    site.node.kill();
    directory
        .objects(".log")
        .iter()
        .for_each(|it| fs::remove_file(it).unwrap());
    site.node.start_again();
    site.client = Client::connect(site.node.address());
    site.at.ok(&format!("topic alter t {TIERED}"));
    site.await_offset("t", EARLIEST_LOCAL, 40);
    assert_reads(&mut site.client, "t", 0..40);
}

#[test]
fn a_lost_manifest_is_made_again() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[1, 2, 3]);
    site.node.kill();
    directory
        .objects(".manifest")
        .iter()
        .for_each(|it| flip_last_byte(it));
    site.node.start_again();
    site.client = Client::connect(site.node.address());
    eventually("the records", || fetch(&mut site.client, "t", 0).ok());
    assert_reads(&mut site.client, "t", 0..6);
}

#[test]
fn the_dump_reads_a_part() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[1, 1]);
    let part = directory.objects(".log").remove(1);
    assert!(
        site.at
            .ok(&format!("dump {} --print-data-log", part.display()))
            .contains("record 1 ")
    );
}
