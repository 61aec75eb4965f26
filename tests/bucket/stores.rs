//! Stores that pause, have further demands, or lack a request. Judged by docs/stores.md.

use std::process::Command;
use std::sync::Arc;

use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, PKCS_RSA_SHA256};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use serde_json::json;

use super::mock::{ACCESS_KEY, Fault, Ranges, Request, SECRET_KEY};
use super::points::backup_now;
use super::restore::DEFAULT_INTERVAL;
use super::*;

const NO_BACKUP: &str = "there is no backup at this URL";

fn answer(status: u16, body: &str) -> Fault {
    Fault::ResponseFuture(status, String::new(), body.into())
}

fn refusal(status: u16, code: &str) -> Fault {
    answer(status, &format!("<Error><Code>{code}</Code></Error>"))
}

fn is_for_part(request: &Request, method: &str) -> bool {
    request.line.starts_with(method) && request.line.ends_with(".log")
}

fn parts(mock: &Mock) -> usize {
    mock.state()
        .objects
        .keys()
        .filter(|it| it.ends_with(".log"))
        .count()
}

/// The first of `settings` is the URL.
fn recover(settings: &[String]) -> String {
    let (_, url) = settings[0].split_once('=').unwrap();
    format!(
        "backup restore --from-bucket {url} --set {}",
        settings.join(" --set ")
    )
}

/// Creates a compacted topic, and waits until a restore would have it.
fn back_up_table(site: &mut Site, settings: &[String]) {
    site.at
        .ok("topic create table --config cleanup.policy=compact");
    write(&mut site.client, "table", 0..1);
    eventually("the backup", || {
        let ran = site
            .at
            .run(&format!("{} --dry-run --output json", recover(settings)));
        let report: Value = serde_json::from_str(&ran.stdout).ok()?;
        let mut topics = report["topics"].as_array()?.iter();
        topics
            .any(|it| it["name"] == "table" && it["bytes"] != 0)
            .then_some(())
    });
}

fn start_restored(at: &Terminal, settings: &[String]) -> Site {
    Site::of(
        Site::launch(settings, &[])
            .data(at.dir().join("restored"))
            .start(),
    )
}

#[test]
fn an_upload_repeats_its_part_and_does_not_start_over() {
    let (mut site, mock) = Site::with_mock(&[]);
    let mut faults = vec![
        refusal(503, "SlowDown"),
        answer(404, "no route"),
        answer(502, ""),
    ];
    mock.set_rule(move |it| is_for_part(it, "PUT").then(|| faults.pop())?);
    site.tiered("t", &[3]);
    let requests = mock.state().requests.clone();
    let puts: Vec<_> = requests
        .iter()
        .filter(|it| it.starts_with("PUT") && it.ends_with(".log"))
        .collect();
    assert_eq!(puts, [puts[0]; 4]);
}

#[test]
fn a_restore_outlasts_a_proxy_without_its_store_and_continues_a_download() {
    let (mut site, mock) = Site::with_mock(&[]);
    mock.state().page = Some(1);
    back_up_table(&mut site, &mock.settings());
    site.node.kill();
    let ranges = Arc::new(Mutex::new(Vec::new()));
    let seen = ranges.clone();
    let mut listings = vec![answer(200, "<html>maintenance</html>"), Fault::Cut];
    let mut downloads = vec![Fault::Cut, answer(404, "page not found")];
    mock.set_rule(move |request| {
        if request.line.contains("prefix=") {
            return listings.pop();
        }
        is_for_part(request, "GET").then(|| {
            seen.lock().push(request.header("range").map(String::from));
            downloads.pop()
        })?
    });
    site.at.ok(&format!(
        "{} --data restored --accept-missing",
        recover(&mock.settings())
    ));
    let size = mock
        .state()
        .objects
        .iter()
        .find(|it| it.0.ends_with(".log"))
        .unwrap()
        .1
        .len();
    let rest = format!("bytes={}-{}", size / 2, size - 1);
    let all = format!("bytes=0-{}", size - 1);
    assert_eq!(*ranges.lock(), [all.clone(), all, rest].map(Some));
    assert_reads(
        &mut start_restored(&site.at, &mock.settings()).client,
        "table",
        0..1,
    );
}

#[test]
fn no_record_leaves_the_disk_while_the_node_cannot_read_its_uploads() {
    let (mut site, mock) = Site::with_mock(&[]);
    mock.set_rule(|request| {
        let is_listing = request.line.contains("list-type");
        (request.line.starts_with("GET") && !is_listing).then(|| refusal(403, "AccessDenied"))
    });
    site.at.ok(&format!("topic create t {TIERED}"));
    write(&mut site.client, "t", 0..3);
    site.at
        .fails(1, "backup now", &["no new complete restore point"]);
    site.await_status("Node 1 cannot");
    assert_eq!(site.offset("t", EARLIEST_LOCAL), 0);
    mock.set_rule(|_| None);
    site.await_offset("t", EARLIEST_LOCAL, 3);
    assert_reads(&mut site.client, "t", 0..3);
}

#[test]
fn deleted_records_make_room_in_a_full_bucket() {
    let (mut site, mock) = Site::with_mock(&[ONE_POINT]);
    site.at.ok("topic create t");
    write(&mut site.client, "t", 0..1);
    site.at.ok("backup now");
    mock.set_rule(|request| is_for_part(request, "PUT").then(|| refusal(403, "QuotaExceeded")));
    write(&mut site.client, "t", 1..2);
    site.at.fails(1, "backup now", &["QuotaExceeded"]);
    site.await_status("No complete restore point is known");
    assert_eq!(site.client.delete_records("t", 1), Ok(1));
    eventually("the deletion", || (parts(&mock) == 0).then_some(()));
}

#[test]
fn errors_inside_a_bulk_delete_are_repeated() {
    let (mut site, mock) = Site::with_mock(&[ONE_POINT]);
    site.tiered("t", &[1]);
    let mut has_failed = false;
    mock.set_rule(move |request| {
        let body = String::from_utf8_lossy(&request.body);
        let names = body
            .split("<Key>")
            .skip(1)
            .filter_map(|it| Some(it.split_once('<')?.0));
        if !body.contains(".log<") || std::mem::replace(&mut has_failed, true) {
            return None;
        }
        let errors = names.map(|it| {
            format!("<Error><Key>{it}</Key><Code>InternalError</Code><Message/></Error>")
        });
        Some(answer(
            200,
            &format!(
                "<DeleteResult>{}</DeleteResult>",
                errors.collect::<String>()
            ),
        ))
    });
    assert_eq!(site.client.delete_records("t", 1), Ok(1));
    eventually("the deletion", || (parts(&mock) == 0).then_some(()));
}

#[test]
fn a_bucket_without_bulk_delete_can_be_taken_over() {
    let (mut site, mock) = Site::with_mock(&[]);
    mock.set_rule(|it| {
        it.line
            .starts_with("POST")
            .then(|| refusal(501, "NotImplemented"))
    });
    back_up_table(&mut site, &mock.settings());
    site.node.kill();
    site.at
        .ok(&format!("{} --data restored", recover(&mock.settings())));
    let restored = start_restored(&site.at, &mock.settings());
    restored.at.ok("backup take-over --yes");
    restored.node.wait_until_it_says("uploading to the bucket");
}

#[test]
fn a_range_may_come_with_the_status_200() {
    let (mut site, mock) = Site::with_mock(&[]);
    mock.state().ranges = Ranges::WithStatus200;
    site.tiered("t", &[2]);
    assert_reads(&mut site.client, "t", 0..2);
    backup_now(&site.at);
    site.at.ok("backup verify");
}

#[test]
fn a_store_with_wrong_ranges_fails_every_check_and_keeps_the_records_on_disk() {
    const SAYS: &str = "does not return the requested range";
    for ranges in [Ranges::Ignored, Ranges::FromStart] {
        let (mut site, mock) = Site::with_mock(&[DEFAULT_INTERVAL, "log.segment.bytes=4194304"]);
        mock.state().ranges = ranges;
        site.at.ok(&format!("topic create t {PAUSED}"));
        // They become one part with more than one chunk.
        write(&mut site.client, "t", 0..40);
        site.at.ok(&format!("topic alter t {RESUMED}"));
        site.at.fails(1, "backup now", &[SAYS]);
        site.await_offset("t", LAST_UPLOADED, 39);
        site.node.wait_until_it_says("cannot read back");
        site.at.fails(1, "backup verify", &[SAYS]);
        site.await_status(SAYS);
        assert_eq!(site.offset("t", EARLIEST_LOCAL), 0, "{ranges:?}");
        assert_eq!(parts(&mock), 1, "an intact part is not uploaded again");
        site.node.kill();
    }
}

#[test]
fn a_store_with_late_listings_is_a_problem_until_it_lists_a_new_object() {
    const SAYS: &str = "consistent listings";
    let (site, mock) = Site::with_mock(&[DEFAULT_INTERVAL]);
    backup_now(&site.at);
    mock.state().unlisted = Some(BTreeSet::new());
    site.at.fails(1, "backup now", &[SAYS]);
    site.await_status(SAYS);
    mock.state().unlisted = None;
    backup_now(&site.at);
    eventually("a healthy status", || {
        (site.at.run("cluster status").code == Some(0)).then_some(())
    });
}

#[test]
fn objects_get_a_checksum_for_object_lock_and_the_configured_kms_key() {
    let mock = Mock::start();
    mock.set_rule(|request| {
        if !request.line.starts_with("PUT") {
            return None;
        }
        if request.header("x-amz-server-side-encryption-aws-kms-key-id") != Some("alias/k") {
            return Some(refusal(403, "AccessDenied"));
        }
        request
            .header("x-amz-checksum-sha256")
            .is_none()
            .then(|| refusal(400, "InvalidRequest"))
    });
    let mut site = Site::start(&mock.settings(), &["rsm.config.sse.kms.key.id=alias/k"]);
    site.tiered("t", &[1]);
    let requests = mock.state().requests.clone();
    let is_upload = |it: &&String| it.starts_with("PUT") && it.ends_with(".log");
    assert_eq!(requests.iter().filter(is_upload).count(), 1);
}

#[test]
fn redirects_and_wrong_addresses_are_explained() {
    let mock = Mock::start();
    let other = Mock::start();
    let at = Terminal::without_broker();
    let to = |scheme| format!("location: {scheme}://{}/bucket\r\n", other.address());
    for (status, more, body, words) in [
        (307, to("http"), "", "redirects to another address"),
        (
            301,
            to("https"),
            "",
            "redirects to an address with https://",
        ),
        (
            200,
            String::new(),
            "<ListAllMyBucketsResult/>",
            "virtual.hosted.style",
        ),
    ] {
        mock.set_rule(move |_| Some(Fault::ResponseFuture(status, more.clone(), body.into())));
        at.fails(
            1,
            &format!("{} --dry-run", recover(&mock.settings())),
            &[words],
        );
    }
    assert!(other.state().requests.is_empty());
}

/// The certificate in `SSL_CERT_FILE`.
enum Trusted {
    Own,
    Other,
    None,
}

/// Returns what a dry run says about an empty store with a self-signed certificate that is marked as an authority.
fn with_own_certificate(host: &str, has_expired: bool, trusted: Trusted) -> String {
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, "store");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    if has_expired {
        params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    }
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    let tls = ServerConfig::builder_with_provider(Arc::new(default_provider()));
    let tls = tls
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let tls = tls.with_single_cert(
        vec![certificate.der().clone()],
        key.serialize_der().try_into().unwrap(),
    );
    let mock = Mock::with_tls(Some(Arc::new(tls.unwrap())));
    let at = Terminal::without_broker();
    let other = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
    let pem = match trusted {
        Trusted::Own => certificate.pem(),
        Trusted::Other => other.cert.pem(),
        Trusted::None => String::new(),
    };
    at.file("trusted.pem", pem);
    let output = Command::new(env!("CARGO_BIN_EXE_klamm"))
        .args("backup restore --from-bucket s3://bucket/klamm --dry-run".split(' '))
        .env_clear()
        .env("SSL_CERT_FILE", at.dir().join("trusted.pem"))
        .env("AWS_ENDPOINT_URL", format!("https://{}", mock.address()))
        .env("AWS_ACCESS_KEY_ID", ACCESS_KEY)
        .env("AWS_SECRET_ACCESS_KEY", SECRET_KEY)
        .output();
    String::from_utf8(output.unwrap().stderr).unwrap()
}

#[test]
fn a_self_signed_certificate_is_trusted_if_it_is_named_and_valid() {
    for (host, has_expired, trusted, words) in [
        ("127.0.0.1", false, Trusted::Own, NO_BACKUP),
        ("127.0.0.1", false, Trusted::Other, "SSL_CERT_FILE"),
        ("127.0.0.1", false, Trusted::None, "SSL_CERT_FILE"),
        ("127.0.0.1", true, Trusted::Own, "has expired"),
        (
            "other.example.com",
            false,
            Trusted::Own,
            "is not for 127.0.0.1",
        ),
    ] {
        let said = with_own_certificate(host, has_expired, trusted);
        assert!(said.contains(words), "{said}");
    }
}

/// The library signs its own token with the key of a service account, so it asks no other host.
#[test]
fn google_gets_uploads_reads_deletions_and_a_restore() {
    let mock = Mock::start();
    mock.set_rule(|request| {
        let has_token = request
            .header("authorization")
            .is_some_and(|it| it.starts_with("Bearer ey"));
        (!has_token || request.line.starts_with("POST")).then(|| refusal(403, "AccessDenied"))
    });
    let files = Terminal::without_broker();
    let key = KeyPair::generate_for(&PKCS_RSA_SHA256)
        .unwrap()
        .serialize_pem();
    let account =
        json!({"private_key": key, "private_key_id": "1", "client_email": "klamm@example.com"});
    files.file("key.json", account.to_string());
    let settings = [
        "remote.log.storage.url=gs://bucket/klamm".into(),
        format!("rsm.config.endpoint=http://{}", mock.address()),
        format!(
            "rsm.config.gcs.credentials.path={}/key.json",
            files.dir().display()
        ),
    ];
    let mut site = Site::start(&settings, &[ONE_POINT]);
    site.tiered("t", &[3]);
    assert_reads(&mut site.client, "t", 0..3);
    assert_eq!(site.client.delete_records("t", 3), Ok(3));
    eventually("the deletion", || (parts(&mock) == 0).then_some(()));
    back_up_table(&mut site, &settings);
    site.node.kill();
    site.at
        .ok(&format!("{} --data restored", recover(&settings)));
    assert_reads(
        &mut start_restored(&site.at, &settings).client,
        "table",
        0..1,
    );
}

#[test]
fn wrong_credentials_of_azure_and_google_are_explained_without_showing_them() {
    let mock = Mock::start();
    mock.set_rule(|it| {
        Some(answer(
            403,
            &format!(
                "<Error><Code>AuthenticationFailed</Code>{}</Error>",
                it.line
            ),
        ))
    });
    let at = Terminal::without_broker();
    for (url, credential, words) in [
        ("az://bucket", "azure.account.key=hunter2!", "is not base64"),
        (
            "az://bucket",
            "azure.sas.token=sig=hunter2",
            "does not accept the credentials",
        ),
        (
            "gs://bucket",
            "gcs.credentials.json=hunter2",
            "not the key of a service account",
        ),
        (
            "gs://bucket",
            "gcs.credentials.path=absent.json",
            "cannot be read",
        ),
    ] {
        let settings = [
            format!("remote.log.storage.url={url}"),
            format!("rsm.config.endpoint=http://{}", mock.address()),
            "rsm.config.azure.account.name=account".into(),
            format!("rsm.config.{credential}"),
        ];
        let ran = at.run(&format!("{} --dry-run", recover(&settings)));
        ran.failed(1, credential, &[words]);
        assert!(!format!("{ran:?}").contains("hunter2"), "{ran:?}");
    }
}

#[test]
fn a_purge_fails_until_a_compacted_topic_is_uploaded_again() {
    let mock = Mock::start();
    let keys = mock.settings();
    let settings = QUICK.into_iter().chain(keys.iter().map(String::as_str));
    let cluster = crate::support::cluster::Cluster::start(2, &Vec::from_iter(settings));
    let at = Terminal::of(cluster.bootstrap());
    at.ok("topic create t --replica-assignment 1:2 -c cleanup.policy=compact -c max.compaction.lag.ms=1");
    for record in ["key:erased\n", "key:kept\n"] {
        at.ok_with(record, "produce t --key-separator :");
        eventually("a restore point", || {
            (at.run("backup now").code == Some(0)).then_some(())
        });
    }
    eventually("the compaction", || {
        (at.ok("consume t --from-beginning -e") == "kept\n").then_some(())
    });
    let (denied, denials) = std::sync::mpsc::channel();
    mock.set_rule(move |request| {
        is_for_part(request, "PUT").then(|| {
            denied.send(()).unwrap();
            refusal(403, "AccessDenied")
        })
    });
    std::thread::scope(|scope| {
        scope.spawn(|| at.fails(1, "backup purge --yes", &["incomplete"]));
        denials
            .recv_timeout(crate::support::node::DEADLINE)
            .unwrap();
        at.ok("topic reassign t --replicas 2");
    });
    at.fails(1, "backup purge --yes", &["incomplete"]);
    mock.set_rule(|_| None);
    at.ok("backup purge --yes");
    let has_it = |object: &Vec<u8>| String::from_utf8_lossy(object).contains("erased");
    assert!(!mock.state().objects.values().any(has_it));
}
