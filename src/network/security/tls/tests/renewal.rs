//! Files that change while a listener runs.

use std::os::unix::fs::symlink;

use super::*;

fn client(files: &Files, keys: &[(&str, &str)]) -> TlsClient {
    let keys = [keys, &[(TRUST_STORE, "ca.pem")]].concat();
    TlsClient::new(&files.config(&keys), true).unwrap()
}

#[track_caller]
fn assert_failed(refreshed: Refreshed, why: &str) {
    let is_expected = matches!(&refreshed, Refreshed::Failed(error) if error.contains(why));
    assert!(is_expected, "{refreshed:?}");
}

#[tokio::test]
async fn changed_files_are_used_if_they_are_valid() {
    let files = Files::new();
    files.issue("broker", "localhost");
    let config = files.config(&[(KEY_STORE, "broker.pem")]);
    let server = ServerTls::open(&config).unwrap();
    let refresh = || server.refresh(&config, now_s());
    assert_eq!(refresh(), Refreshed::Unchanged);
    files.write("broker.pem", "half a file");
    assert_failed(refresh(), "no certificate");
    assert_eq!(refresh(), Refreshed::Unchanged, "reported once");
    let client = client(&files, &[]);
    assert_eq!(
        meet(&server, &client).await,
        Ok(None),
        "the old one applies"
    );
    fs::remove_file(files.path("broker.pem")).unwrap();
    assert_failed(refresh(), "cannot read it");
    files.issue("broker", "k1.example.org");
    assert_eq!(refresh(), Refreshed::Changed);
    let error = meet(&server, &client).await.unwrap_err();
    assert!(error.contains("k1.example.org"), "{error}");
}

/// Kubernetes replaces a link to the directory, and some tools give all files the same time.
#[test]
fn file_with_the_same_size_and_time_is_noticed() {
    let files = Files::new();
    for name in ["first", "second"] {
        fs::create_dir(files.path(name)).unwrap();
        files.issue(&format!("{name}/broker"), "localhost");
        let path = files.path(&format!("{name}/broker.pem"));
        let file = fs::File::options().write(true).open(path).unwrap();
        file.set_len(4096).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    symlink("first", files.path("..data")).unwrap();
    symlink("..data/broker.pem", files.path("broker.pem")).unwrap();
    let config = files.config(&[(KEY_STORE, "broker.pem")]);
    let server = ServerTls::open(&config).unwrap();
    symlink("second", files.path("next")).unwrap();
    fs::rename(files.path("next"), files.path("..data")).unwrap();
    assert_eq!(server.refresh(&config, now_s()), Refreshed::Changed);
}

#[test]
fn certificate_replaces_a_valid_one_only_while_it_is_valid() {
    let files = Files::new();
    files.issue("broker", "localhost");
    let config = files.config(&[(KEY_STORE, "broker.pem")]);
    let server = ServerTls::open(&config).unwrap();
    let before = server.expires_s();
    files.sign("root", "root", AUTHORITY);
    files.request("team", &format!("{EC} -subj /CN=team"));
    files.sign_request("team", "root", AUTHORITY, "-days 1");
    files.sign("new", "team", LEAF);
    files.join("broker.pem", "new.key new.crt team.crt");
    let in_days = |days| server.refresh(&config, now_s() + days * DAY_S);
    assert_failed(in_days(11), "has expired");
    assert_failed(in_days(2), "intermediate CA");
    assert_failed(in_days(-1), "not valid yet");
    assert_eq!(server.expires_s(), before);
    assert_eq!(
        in_days(0),
        Refreshed::Changed,
        "without a change of the file"
    );
    assert!(server.expires_s() < before);
}

#[tokio::test]
async fn trust_ends_although_the_key_store_is_unusable() {
    let files = Files::new();
    files.issue("broker", "localhost");
    files.issue("alice", "alice");
    files.join("trust.pem", "ca.pem");
    let keys = [(KEY_STORE, "broker.pem"), (TRUST_STORE, "trust.pem")];
    let config = files.config(&[&keys[..], &[("ssl.client.auth", "required")]].concat());
    let server = ServerTls::open(&config).unwrap();
    let alice = client(&files, &[(KEY_STORE, "alice.pem")]);
    assert!(meet(&server, &alice).await.is_ok());
    files.write("broker.pem", "half a file");
    files.sign("other", "other", AUTHORITY);
    files.join("trust.pem", "other.crt");
    assert_failed(server.refresh(&config, now_s()), KEY_STORE);
    let error = meet(&server, &alice).await.unwrap_err();
    assert!(error.contains("unknown CA"), "{error}");
}

#[tokio::test]
async fn certificates_are_required_although_the_trust_store_is_unusable() {
    let files = Files::new();
    files.issue("broker", "localhost");
    let keys = [(KEY_STORE, "broker.pem"), (TRUST_STORE, "missing.pem")];
    let server = ServerTls::open(&files.config(&keys)).unwrap();
    let config = files.config(&[&keys[..], &[("ssl.client.auth", "required")]].concat());
    assert_failed(server.refresh(&config, now_s()), TRUST_STORE);
    let error = meet(&server, &client(&files, &[])).await.unwrap_err();
    assert!(error.contains("requires one"), "{error}");
}
