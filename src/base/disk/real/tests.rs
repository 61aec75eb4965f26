//! The real disk, on temporary files.

use super::super::{is_lost, touch};
use super::*;

#[test]
fn map_beyond_the_file_end_sees_later_writes() {
    let dir = tempfile::tempdir().unwrap();
    let file = RealDisk
        .open(&dir.path().join("f"), OpenMode::ReadWrite)
        .unwrap();
    let map = file.map(1 << 20).unwrap();
    file.write_all_at(&[IoSlice::new(b"hello "), IoSlice::new(b"world")], 0)
        .unwrap();
    assert_eq!(&map.slice(0, 11)[..], b"hello world");
    file.write_all_at(&[IoSlice::new(&[7; 5000])], 11).unwrap();
    let late = map.slice(11, 5011);
    drop(map);
    assert!(late.iter().all(|b| *b == 7), "a slice keeps the map alive");
    assert_eq!(file.len().unwrap(), 5011);
}

/// A file of three pages, each filled with its number, and its map.
fn three_pages(dir: &Path) -> (std::path::PathBuf, Arc<dyn DiskMap>, u64) {
    let (path, page) = (dir.join("f"), rustix::param::page_size());
    let contents: Vec<u8> = (1..=3).flat_map(|n| vec![n; page]).collect();
    fs::write(&path, contents).unwrap();
    let file = RealDisk.open(&path, OpenMode::Read).unwrap();
    let map = file.map(3 * page as u64).unwrap();
    (path, map, page as u64)
}

#[test]
fn unreadable_page_fails_the_map_and_not_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let (path, map, page) = three_pages(dir.path());
    let (_other, other) = {
        let dir = tempfile::tempdir().unwrap();
        let (_, map, _) = three_pages(dir.path());
        (dir, map)
    };
    let whole = map.slice(0, 3 * page);
    File::options()
        .write(true)
        .open(&path)
        .unwrap()
        .set_len(page)
        .unwrap();
    assert_eq!(map.read(0, page, |bytes| bytes[7]).unwrap(), 1);
    assert!(!is_lost(&whole));
    let error = map
        .read(page, 3 * page, |bytes| bytes.to_vec())
        .unwrap_err();
    assert_eq!(error.raw_os_error(), Some(libc::EIO));
    assert!(is_lost(&whole) && map.check().is_err());
    assert_eq!(other.read(page, page + 1, |bytes| bytes[0]).unwrap(), 2);
    let error = map.load(page, 3 * page).unwrap_err();
    assert!(error.to_string().contains("shorter"), "{error}");
}

#[test]
fn touch_detects_unreadable_pages() {
    let dir = tempfile::tempdir().unwrap();
    let (path, map, page) = three_pages(dir.path());
    let last = map.slice(page - 1, 2 * page + 1);
    touch(&last);
    map.check().unwrap();
    fs::write(&path, "cut").unwrap();
    touch(&last);
    assert!(map.check().is_err());
}

#[test]
fn many_maps_at_once_fail_one_by_one() {
    let dir = tempfile::tempdir().unwrap();
    let (_, _, page) = three_pages(dir.path());
    let maps: Vec<_> = (0..1500)
        .map(|n| {
            let path = dir.path().join(n.to_string());
            fs::write(&path, vec![1; page as usize]).unwrap();
            let map = RealDisk
                .open(&path, OpenMode::Read)
                .unwrap()
                .map(page)
                .unwrap();
            (path, map)
        })
        .collect();
    let is_cut = |n: usize| n.is_multiple_of(97);
    std::thread::scope(|scope| {
        for part in 0..3 {
            let maps = &maps;
            scope.spawn(move || {
                for (n, (path, map)) in maps.iter().enumerate().skip(part).step_by(3) {
                    if is_cut(n) {
                        fs::write(path, "").unwrap();
                    }
                    let read = map.read(0, page, |bytes| bytes[5]);
                    assert_eq!(read.ok(), (!is_cut(n)).then_some(1), "{n}");
                }
            });
        }
    });
}

#[test]
fn written_or_loaded_bytes_are_resident() {
    let dir = tempfile::tempdir().unwrap();
    let (path, map, page) = three_pages(dir.path());
    assert!(map.is_resident(0, 3 * page) && has_pages(&map.slice(10, 3 * page)));
    let file = File::open(path).unwrap();
    file.sync_all().unwrap();
    system().forget_cache(&file);
    map.load(page, 2 * page).unwrap();
    assert!(map.is_resident(page, 2 * page) && has_pages(&map.slice(page, 2 * page)));
}

#[test]
fn the_watch_of_a_map_ends_with_its_last_slice() {
    let dir = tempfile::tempdir().unwrap();
    let file = RealDisk
        .open(&dir.path().join("f"), OpenMode::ReadWrite)
        .unwrap();
    file.write_all_at(&[IoSlice::new(b"abc")], 0).unwrap();
    let map = file.map(3).unwrap();
    let (watch, slice) = (map.watch(), map.slice(1, 3));
    drop(map);
    assert_eq!(watch.strong_count(), 1);
    assert_eq!(&slice[..], b"bc");
    drop(slice);
    assert_eq!(watch.strong_count(), 0);
}

#[test]
fn lock_excludes_a_second_holder_and_names_the_first() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(".lock");
    let LockAttempt::Held(first) = RealDisk.lock(&path, "process 7").unwrap() else {
        panic!("the lock is free")
    };
    match RealDisk.lock(&path, "process 8").unwrap() {
        LockAttempt::Taken { note } => assert_eq!(note, "process 7"),
        LockAttempt::Held(_) => panic!("two holders"),
    }
    drop(first);
    assert!(matches!(
        RealDisk.lock(&path, "process 8").unwrap(),
        LockAttempt::Held(_)
    ));
}

#[test]
fn files_of_all_depths_are_synced_one_by_one() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("a/b")).unwrap();
    fs::write(dir.path().join("a/b/file"), "x").unwrap();
    std::os::unix::fs::symlink("nowhere", dir.path().join("a/link")).unwrap();
    write_each_file(dir.path()).unwrap();
    assert!(write_each_file(&dir.path().join("none")).is_err());
}

#[test]
fn replace_leaves_no_temporary_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    RealDisk.replace(&path, b"one").unwrap();
    RealDisk.replace(&path, b"two").unwrap();
    assert_eq!(RealDisk.read(&path).unwrap(), b"two");
    assert_eq!(RealDisk.list(dir.path()).unwrap().len(), 1);
}

#[test]
fn whole_blocks_can_be_written_durably() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("f");
    let file = RealDisk.open(&path, OpenMode::Durable).unwrap();
    let memory = vec![7; 3 * BLOCK];
    let start = memory.as_ptr().align_offset(BLOCK);
    let blocks = &memory[start..start + 2 * BLOCK];
    file.write_all_at(&[IoSlice::new(blocks)], BLOCK as u64)
        .unwrap();
    let written = fs::read(&path).unwrap();
    assert_eq!((written.len(), written[0]), (3 * BLOCK, 0));
    assert!(written[BLOCK..].iter().all(|byte| *byte == 7));
}

#[test]
fn durable_write_of_the_portable_path_fails_unless_a_sync_succeeds() {
    // This file takes every write, also with `O_DSYNC`, but cannot be synced.
    let write = |mode| {
        let file = RealFile::open(&crate::system::Portable, Path::new("/dev/null"), mode).unwrap();
        file.write_all_at(&[IoSlice::new(&[7; BLOCK])], 0)
    };
    write(OpenMode::ReadWrite).unwrap();
    write(OpenMode::Durable).unwrap_err();
}

#[test]
fn reserve_keeps_the_size_and_truncation_frees_it() {
    let dir = tempfile::tempdir().unwrap();
    let file = RealDisk
        .open(&dir.path().join("f"), OpenMode::ReadWrite)
        .unwrap();
    file.reserve(0, 1 << 20).unwrap();
    assert_eq!(file.len().unwrap(), 0);
    file.set_len(0).unwrap();
    assert_eq!(file.len().unwrap(), 0);
}
