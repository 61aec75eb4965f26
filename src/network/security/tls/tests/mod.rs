//! Key stores and trust stores as users have them, and handshakes between clients and listeners.

mod forms;
mod renewal;
mod trust;

use std::fs;
use std::process::{Command, Output};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::security::Principal;

/// A directory with a certificate authority and certificates.
struct Files {
    dir: tempfile::TempDir,
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl Files {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, "authority");
        let key = KeyPair::generate().unwrap();
        let authority = CertifiedIssuer::self_signed(params, key).unwrap();
        let files = Self {
            dir: tempfile::tempdir().unwrap(),
            authority,
        };
        files.write("ca.pem", &files.authority.pem());
        files
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    /// Writes a key with its certificate.
    fn issue(&self, name: &str, host: &str) {
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.authority).unwrap();
        let text = key.serialize_pem() + &certificate.pem();
        self.write(&format!("{name}.pem"), &text);
    }

    fn run(&self, program: &str, arguments: &str) -> Output {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace());
        command.current_dir(self.dir.path()).output().unwrap()
    }

    fn openssl(&self, arguments: &str) {
        let output = self.run("openssl", arguments);
        assert!(output.status.success(), "{arguments}: {output:?}");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Writes a file with the contents of others, whose names are separated by blanks.
    fn join(&self, name: &str, parts: &str) {
        let parts = parts.split_whitespace().map(|part| self.read(part));
        self.write(name, &parts.collect::<String>());
    }

    /// Writes `NAME.key` and `NAME.crt` for `CN=NAME`, valid for ten days.
    fn sign(&self, name: &str, issuer: &str, extensions: &str) {
        self.request(name, &format!("{EC} -subj /CN={name}"));
        self.sign_request(name, issuer, extensions, "-days 10");
    }

    fn request(&self, name: &str, options: &str) {
        self.openssl(&format!(
            "req -new -nodes {options} -keyout {name}.key -out {name}.csr"
        ));
    }

    /// Without extensions, the certificate has version 1.
    fn sign_request(&self, name: &str, issuer: &str, extensions: &str, options: &str) {
        let signer = match issuer == name {
            true => format!("-key {name}.key"),
            false => format!("-CA {issuer}.crt -CAkey {issuer}.key"),
        };
        let common = format!("-in {name}.csr {signer} {options} -out {name}.crt");
        if !extensions.is_empty() {
            self.write("extensions", extensions);
            self.openssl(&format!("x509 -req {common} -extfile extensions"));
            return;
        }
        // OpenSSL 3.2 and later need this option, and earlier versions lack it.
        let explicit = self.run(
            "openssl",
            &format!("req -x509v1 -config /dev/null {common}"),
        );
        if !explicit.status.success() {
            self.openssl(&format!("x509 -req {common}"));
        }
        let text = self.run("openssl", &format!("x509 -text -in {name}.crt"));
        assert!(String::from_utf8_lossy(&text.stdout).contains("Version: 1"));
    }

    /// The configuration with these keys. Locations are names of files in the directory.
    fn config(&self, pairs: &[(&str, &str)]) -> TlsConfig {
        let values: Vec<(&str, String)> = pairs
            .iter()
            .map(|(key, value)| {
                let value = match key.ends_with(".location") {
                    true => self.path(value),
                    false => (*value).to_owned(),
                };
                (*key, value)
            })
            .collect();
        let of = |key: &str| Some(&*values.iter().find(|(own, _)| *own == key)?.1);
        TlsConfig::of_client(of).unwrap()
    }
}

const EC: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256";
const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign";
const LEAF: &str = "basicConstraints=CA:FALSE";
const DAY_S: i64 = 24 * 3600;

fn now_s() -> i64 {
    rustls::pki_types::UnixTime::now().as_secs() as i64
}

const KEY_STORE: &str = "ssl.keystore.location";
const KEY_STORE_PASSWORD: &str = "ssl.keystore.password";
const TRUST_STORE: &str = "ssl.truststore.location";

/// Connects and returns the principal, or the reasons of both sides.
async fn meet(server: &ServerTls, client: &TlsClient) -> Result<Option<Principal>, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    let accepting = async {
        let (socket, _) = listener.accept().await.unwrap();
        server.acceptor().accept(socket).await
    };
    let (accepted, connected) = tokio::join!(accepting, client.connect("localhost", socket));
    let reason = |error| reason::of_io(&error).unwrap_or_else(|| error.to_string());
    match (accepted, connected) {
        (Ok(accepted), Ok(connected)) => {
            let (one, other) = (accepted.get_ref().1, connected.get_ref().1);
            assert!(binding(one).is_some());
            assert_eq!(binding(one), binding(other));
            server.principal(one)
        }
        (accepted, connected) => {
            let accepted = accepted.err().map(reason);
            Err(format!("{accepted:?} {:?}", connected.err()))
        }
    }
}

#[tokio::test]
async fn stores_of_all_formats_are_read() {
    let files = Files::new();
    files.issue("broker", "localhost");
    files.openssl("pkcs8 -topk8 -in broker.pem -out encrypted.pem -passout pass:hunter2");
    let chain = fs::read_to_string(files.path("broker.pem")).unwrap();
    let certificate = &chain[chain.find("-----BEGIN CERT").unwrap()..];
    let encrypted = fs::read_to_string(files.path("encrypted.pem")).unwrap();
    files.write("encrypted.pem", &(encrypted + certificate));
    files.openssl(
        "pkcs12 -export -in broker.pem -certfile ca.pem -out broker.p12 -passout pass:hunter2",
    );
    files.openssl("pkcs12 -export -nokeys -in ca.pem -out ca.p12 -passout pass:hunter2");
    let (key, _) = chain.split_at(chain.len() - certificate.len());
    let client = files.config(&[
        (TRUST_STORE, "ca.p12"),
        ("ssl.truststore.password", "hunter2"),
    ]);
    let client = TlsClient::new(&client, true).unwrap();
    for config in [
        &[(KEY_STORE, "broker.pem")][..],
        &[
            (KEY_STORE, "encrypted.pem"),
            ("ssl.key.password", "hunter2"),
        ],
        &[(KEY_STORE, "broker.p12"), (KEY_STORE_PASSWORD, "hunter2")],
        &[
            ("ssl.keystore.key", &key.replace('\n', " ")),
            (
                "ssl.keystore.certificate.chain",
                &certificate.replace('\n', " "),
            ),
        ],
        &[
            (KEY_STORE, "broker.pem"),
            ("ssl.enabled.protocols", "TLSv1.2"),
        ],
    ] {
        let server = ServerTls::open(&files.config(config)).unwrap();
        assert_eq!(meet(&server, &client).await, Ok(None), "{config:?}");
    }
}

#[test]
fn unusable_stores_are_rejected_with_a_solution() {
    let files = Files::new();
    files.issue("broker", "localhost");
    files.issue("other", "localhost");
    files.openssl("pkcs8 -topk8 -in broker.pem -out encrypted.pem -passout pass:hunter2");
    files.openssl("pkcs12 -export -in broker.pem -out broker.p12 -passout pass:hunter2");
    fs::write(files.path("old.jks"), [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2]).unwrap();
    files.write("empty.pem", "");
    let read = |name: &str| fs::read_to_string(files.path(name)).unwrap();
    let (broker, other) = (read("broker.pem"), read("other.pem"));
    let key = &broker[..broker.find("-----BEGIN CERT").unwrap()];
    let certificate = &other[other.find("-----BEGIN CERT").unwrap()..];
    files.write("mixed.pem", &(key.to_owned() + certificate));
    files.write("encrypted.pem", &(read("encrypted.pem") + certificate));
    for (config, why) in [
        (&[][..], "set ssl.keystore.location"),
        (&[(KEY_STORE, "missing.pem")], "cannot read it"),
        (&[(KEY_STORE, "old.jks")], "keytool -importkeystore"),
        (&[(KEY_STORE, "empty.pem")], "no certificate"),
        (&[(KEY_STORE, "ca.pem")], "no private key"),
        (&[(KEY_STORE, "encrypted.pem")], "set ssl.key.password"),
        (
            &[(KEY_STORE, "encrypted.pem"), ("ssl.key.password", "x")],
            "does not decrypt",
        ),
        (&[(KEY_STORE, "broker.p12")], "set ssl.keystore.password"),
        (
            &[(KEY_STORE, "broker.p12"), (KEY_STORE_PASSWORD, "x")],
            "password is wrong",
        ),
        (&[(KEY_STORE, "mixed.pem")], "does not belong to"),
        (
            &[
                (KEY_STORE, "broker.pem"),
                ("ssl.principal.mapping.rules", "RULE:x"),
            ],
            "ssl.principal.mapping.rules",
        ),
        (
            &[
                (KEY_STORE, "broker.pem"),
                (TRUST_STORE, "empty.pem"),
                ("ssl.client.auth", "required"),
            ],
            "ssl.truststore.location",
        ),
        (
            &[
                (KEY_STORE, "broker.pem"),
                (TRUST_STORE, "."),
                ("ssl.client.auth", "required"),
            ],
            "is a directory",
        ),
    ] {
        let error = ServerTls::open(&files.config(config)).err().unwrap();
        assert!(error.contains(why), "{config:?}: {error}");
    }
}

#[tokio::test]
async fn clients_are_known_by_their_certificates() {
    let files = Files::new();
    files.issue("broker", "localhost");
    files.issue("alice", "alice.example.org");
    let foreign = Files::new();
    foreign.issue("mallory", "localhost");
    let client = |files: &Files, name| {
        let own = (KEY_STORE, name);
        let keys = [(TRUST_STORE, "ca.pem"), own];
        let keys = &keys[..1 + usize::from(!name.is_empty())];
        TlsClient::new(&files.config(keys), false).unwrap()
    };
    let server = |auth| {
        let config = files.config(&[
            (KEY_STORE, "broker.pem"),
            (TRUST_STORE, "ca.pem"),
            ("ssl.client.auth", auth),
            ("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/U"),
            // The client would otherwise learn the reason only when it reads.
            ("ssl.enabled.protocols", "TLSv1.2"),
        ]);
        ServerTls::open(&config).unwrap()
    };
    let alice = Ok(Some(Principal::user("ALICE")));
    for auth in ["required", "requested"] {
        assert_eq!(
            meet(&server(auth), &client(&files, "alice.pem")).await,
            alice
        );
    }
    assert_eq!(
        meet(&server("none"), &client(&files, "alice.pem")).await,
        Ok(None)
    );
    assert_eq!(
        meet(&server("requested"), &client(&files, "")).await,
        Ok(None)
    );
    let error = meet(&server("required"), &client(&files, ""))
        .await
        .unwrap_err();
    assert!(error.contains("requires one"), "{error}");
    let mut config = foreign.config(&[(KEY_STORE, "mallory.pem")]);
    config.ssl_truststore_location = Some(files.path("ca.pem"));
    let mallory = TlsClient::new(&config, true).unwrap();
    let error = meet(&server("requested"), &mallory).await.unwrap_err();
    assert!(error.contains("unknown CA"), "{error}");
}

#[tokio::test]
async fn clients_check_the_broker() {
    let files = Files::new();
    files.issue("broker", "localhost");
    files.issue("elsewhere", "k1.example.org");
    files.openssl("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=x -addext subjectAltName=DNS:localhost -keyout key.pem -out own.pem");
    let key = fs::read_to_string(files.path("key.pem")).unwrap();
    let own = fs::read_to_string(files.path("own.pem")).unwrap();
    files.write("self.pem", &(key + &own));
    let server = |name| ServerTls::open(&files.config(&[(KEY_STORE, name)])).unwrap();
    let client = |ca, checks| TlsClient::new(&files.config(&[(TRUST_STORE, ca)]), checks).unwrap();
    for (broker, ca, checks_names, why) in [
        ("broker.pem", "ca.pem", true, None),
        ("elsewhere.pem", "ca.pem", true, Some("k1.example.org")),
        ("elsewhere.pem", "ca.pem", false, None),
        ("broker.pem", "own.pem", true, Some("unknown CA")),
        ("self.pem", "own.pem", true, None),
    ] {
        let met = meet(&server(broker), &client(ca, checks_names)).await;
        match why {
            None => assert_eq!(met, Ok(None), "{broker} {ca}"),
            Some(why) => assert!(met.as_ref().unwrap_err().contains(why), "{met:?}"),
        }
    }
}
