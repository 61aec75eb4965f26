//! Passwords and keys appear in nothing that the broker and its commands print.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use klamm_base::base64;

use crate::sasl::delegation_tokens;
use crate::sasl::login::{alice, launch, plain};
use crate::support::Client;
use crate::support::process::own_port;

const SETTINGS: [&str; 4] = [
    r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="hush-of-bob";"#,
    "delegation.token.secret.key=hush-of-tokens",
    "cluster.secret=hush-of-the-whole-cluster",
    "ssl.key.password=hush-of-the-key",
];

fn klamm(line: &str, more: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_klamm"));
    command.args(line.split(' ')).args(more).env_clear();
    let output = command
        .env("KLAMM_PASSWORD", "alice-secret")
        .output()
        .unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "klamm {line}: {printed}");
    printed
}

fn metrics(address: &str) -> String {
    let (mut stream, mut text) = (TcpStream::connect(address).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn secrets_are_never_printed() {
    let http = format!("127.0.0.1:{}", own_port());
    let listener = format!("http.listener={http}");
    let broker = launch(&[&SETTINGS[..], &[&listener]].concat())
        .arguments(&["--log-level", "trace"])
        .start();
    for (password, code) in [("hush-of-bob", 0), ("hush-mistyped", 58)] {
        let answer = plain(&mut Client::connect(broker.address()), "bob", password);
        assert_eq!(answer.error_code, code);
    }
    let token = delegation_tokens::create(&mut alice(&broker), "bob");
    assert_eq!(delegation_tokens::log_in(&broker, &token), 0);

    let settings = SETTINGS.map(|setting| ["--set", setting]).concat();
    let files = std::fs::read_dir(broker.data().join("metadata")).unwrap();
    let mut files = files.map(|file| file.unwrap().path().display().to_string());
    let metadata_log = files.find(|path| path.ends_with(".log")).unwrap();
    let describe = "config describe --broker 1 --all --user alice -b";
    // Each with a word that proves that the output is about the secrets.
    for (printed, word) in [
        (klamm("serve --check", &settings), "ssl.key.password"),
        (klamm(describe, &[&broker.bootstrap()]), "ssl.key.password"),
        (klamm("dump --print-data-log", &[&metadata_log]), "alice"),
        (metrics(&http), "failed_authentication"),
        (broker.said(), "authentication failed"),
    ] {
        assert!(printed.contains(word), "{word} is missing in {printed}");
        for secret in ["hush", "alice-secret", &base64::encode(&token.hmac)] {
            assert_eq!(printed.lines().find(|line| line.contains(secret)), None);
        }
    }
}

#[test]
fn mistakes_in_a_login_do_not_show_the_password() {
    let profile = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(profile.path(), "user = 'alice'\npassword = 8675309\n").unwrap();
    for (arguments, why) in [
        (
            ["--profile", profile.path().to_str().unwrap()],
            "must be a string",
        ),
        (["-b", "kafka://alice:8675309@localhost:1"], "use --user"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_klamm"));
        let output = command
            .args(["topic", "list"])
            .args(arguments)
            .env_clear()
            .output();
        let error = String::from_utf8(output.unwrap().stderr).unwrap();
        assert!(error.contains(why) && !error.contains("8675309"), "{error}");
    }
}
