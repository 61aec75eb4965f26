//! What an operator learns about a bucket that does not work.

use std::time::Instant;

use super::mock::{ACCESS_KEY, SECRET_KEY};
use super::*;
use crate::http::client::Http;
use crate::support::process::own_port;

#[test]
fn errors_of_the_store_are_explained_without_credentials() {
    let mock = Mock::start();
    let answer = |status: u16, code: &str| {
        let body = format!(
            "<Error><Code>{code}</Code><AWSAccessKeyId>{ACCESS_KEY}</AWSAccessKeyId><Region>eu-west-3</Region></Error>"
        );
        mock.state().error = Some((status, body));
    };
    answer(404, "NoSuchBucket");
    let mut site = Site::of(Site::launch(&mock.settings(), &[]).start());
    site.node.wait_until_it_says("the bucket does not exist");
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..1);
    let mut outputs = String::new();
    for (status, code, words) in [
        (403, "InvalidAccessKeyId", "does not accept the access key"),
        (
            403,
            "SignatureDoesNotMatch",
            "secret of the access key is wrong",
        ),
        (301, "PermanentRedirect", "set rsm.config.region"),
        (403, "RequestTimeTooSkewed", "the clock of this machine"),
        (
            400,
            "AuthorizationHeaderMalformed",
            "set rsm.config.region=eu-west-3",
        ),
        (403, "AccessDenied", "s3:ListBucket"),
    ] {
        answer(status, code);
        outputs += &site.await_status(words);
        site.node.wait_until_it_says(words);
    }
    let options: Vec<String> = mock
        .settings()
        .iter()
        .map(|it| format!("--set {it}"))
        .collect();
    let recover = format!(
        "backup restore --from-bucket s3://bucket/klamm --dry-run {}",
        options.join(" ")
    );
    site.at.fails(1, &recover, &["s3:ListBucket"]);
    for command in [
        &recover,
        "backup status",
        "config describe --broker 1 --all",
        "cluster events",
    ] {
        outputs += &format!("{:?}", site.at.run(command));
    }
    outputs += &site.node.said();
    assert!(outputs.contains("rsm.config.secret.access.key"));
    assert!(
        !outputs.contains(ACCESS_KEY) && !outputs.contains(SECRET_KEY),
        "{outputs}"
    );
    mock.state().error = None;
    site.await_offset("t", LAST_UPLOADED, 0);
    site.await_status("everything works");
}

#[test]
fn a_wrong_url_is_refused_without_showing_its_password() {
    let at = Terminal::without_broker();
    let endpoint = "--set rsm.config.endpoint=http://127.0.0.1:1";
    for (line, words) in [
        (
            "serve --check --set remote.log.storage.url=s3://key:hunter2@bucket",
            "no user",
        ),
        (
            "serve --check --set rsm.config.endpoint=http://key:hunter2@127.0.0.1",
            "no user",
        ),
        (
            "serve --check --set remote.log.storage.url=file://backup",
            "absolute",
        ),
        (
            &format!("backup restore --dry-run --from-bucket s3://key:hunter2@bucket {endpoint}"),
            "no user",
        ),
    ] {
        let ran = at.run(line);
        assert!(ran.code != Some(0) && ran.stderr.contains(words), "{ran:?}");
        assert!(!format!("{ran:?}").contains("hunter2"), "{ran:?}");
    }
}

#[test]
fn two_clusters_do_not_share_a_prefix() {
    let (_first, directory) = Site::with_directory(&[]);
    let mut second = Site::of(Site::launch(&[directory.setting()], &[]).start());
    second.at.ok("topic create t");
    write(&mut second.client, "t", 0..1);
    second.await_status("a prefix of its own");
    second.at.fails(1, "backup take-over", &["--yes"]);
    assert_eq!(directory.objects(""), [""; 0].map(PathBuf::from));
}

#[test]
fn the_age_of_the_backup_is_shown_everywhere() {
    let port = own_port();
    let (mut site, directory) = Site::with_directory(&[&format!("http.listener=127.0.0.1:{port}")]);
    site.at.ok("topic create t");
    let age = || {
        let metrics = Http::to(([127, 0, 0, 1], port).into()).get("/metrics").body;
        let line = metrics
            .lines()
            .find_map(|it| it.strip_prefix("klamm_backup_age_seconds "));
        line.unwrap().parse::<f64>().unwrap()
    };
    directory.unmounted(|| {
        write(&mut site.client, "t", 0..1);
        eventually("an age", || (age() > 0.5).then_some(()));
        assert!(site.bucket()["age_seconds"].as_f64() > Some(0.5));
        let overview = Http::to(site.node.address())
            .get("/console/api/status")
            .ok();
        assert!(
            overview["status"]["backup"]["age_seconds"].as_f64() > Some(0.5),
            "{overview}"
        );
        site.await_status("mount");
    });
    eventually("the backup", || (age() == 0.0).then_some(()));
}

#[test]
fn failed_reads_leave_the_status_without_another_consumer() {
    let (mut site, directory) = Site::with_directory(&[]);
    site.tiered("t", &[1]);
    directory.unmounted(|| {
        site.restart();
        let began = Instant::now();
        eventually(
            "more than the ten seconds that an object store may fail",
            || {
                assert!(fetch(&mut site.client, "t", 0).is_err());
                (began.elapsed().as_secs() > 10).then_some(())
            },
        );
        site.await_status("mount");
    });
    site.await_status("everything works");
}

#[test]
fn a_node_without_the_key_has_no_thread_for_it_and_no_tiered_topics() {
    let site = Site::of(Site::launch(&[], &[]).start());
    let threads = fs::read_dir(format!("/proc/{}/task", site.node.pid())).unwrap();
    let mut names = threads.filter_map(|it| fs::read_to_string(it.ok()?.path().join("comm")).ok());
    assert!(!names.any(|name| name.contains("bucket")));
    site.at.fails(
        1,
        "topic create t --config remote.storage.enable=true",
        &["remote.log.storage.url"],
    );
    site.at.fails(1, "backup status", &["has no bucket"]);
}
