//! Which certificates are trusted, by listeners and by clients.

use std::time::Duration;

use rustls::pki_types::UnixTime;

use super::*;
use crate::security::tls::certificate::Role;
use crate::security::tls::trust::Trusted;

/// Checks the certificates `chain` against the trust store `store`, some days from now. Both are
/// names without `.crt`, separated by blanks.
fn verify(files: &Files, store: &str, chain: &str, role: Role, days: i64) -> Result<(), String> {
    let of = |names: &str| -> String {
        let names = names.split(' ');
        names
            .map(|name| files.read(&format!("{name}.crt")))
            .collect()
    };
    files.write("trust.pem", &of(store));
    let trusted = Trusted::of(&files.config(&[(TRUST_STORE, "trust.pem")])).unwrap();
    let text = of(chain);
    let sections = pem::sections(&text).unwrap().into_iter();
    let chain: Vec<_> = sections.map(|section| section.der.into()).collect();
    let now = UnixTime::since_unix_epoch(Duration::from_secs((now_s() + days * DAY_S) as u64));
    let algorithms = provider().signature_verification_algorithms;
    let outcome = trusted.verify(&chain[0], &chain[1..], role, &algorithms, now);
    outcome.map_err(|error| reason::of_io(&std::io::Error::other(error)).unwrap())
}

/// `why` is empty if the certificate must be accepted.
#[track_caller]
fn assert_outcome<T: std::fmt::Debug>(outcome: Result<T, String>, why: &str, case: &str) {
    match &outcome {
        Ok(_) => assert_eq!(why, "", "accepted: {case}"),
        Err(error) => assert!(!why.is_empty() && error.contains(why), "{case}: {error}"),
    }
}

/// A listener that requires certificates.
fn listener(files: &Files, own: &str, trusted: &str, version: &str) -> ServerTls {
    let config = files.config(&[
        (KEY_STORE, own),
        (TRUST_STORE, trusted),
        (KEY_STORE_PASSWORD, "secret"),
        ("ssl.truststore.password", "secret"),
        ("ssl.client.auth", "required"),
        ("ssl.enabled.protocols", version),
    ]);
    ServerTls::open(&config).unwrap()
}

fn client(files: &Files, name: &str, trusted: &str) -> TlsClient {
    files.join("client.pem", &format!("{name}.key {name}.crt"));
    let config = files.config(&[(KEY_STORE, "client.pem"), (TRUST_STORE, trusted)]);
    TlsClient::new(&config, true).unwrap()
}

#[test]
fn only_authorities_of_a_trust_store_can_sign() {
    let files = Files::new();
    files.sign("root", "root", AUTHORITY);
    for (issuer, extensions, why) in [
        ("alice", LEAF, "not a CA"),
        ("alice", "subjectKeyIdentifier=hash", "not a CA"),
        ("alice", "keyUsage=digitalSignature,keyCertSign", "not a CA"),
        (
            "alice",
            "basicConstraints=CA:TRUE\nkeyUsage=digitalSignature",
            "not a CA",
        ),
        ("root", LEAF, "not a CA"),
        ("root", "", "not a CA"),
        ("root", AUTHORITY, ""),
        ("alice", "", ""),
    ] {
        files.sign("alice", issuer, extensions);
        files.sign("admin", "alice", LEAF);
        let case = format!("{issuer} {extensions}");
        for role in [Role::Client, Role::Server] {
            assert_outcome(verify(&files, "alice", "alice", role, 0), "", &case);
            assert_outcome(verify(&files, "alice", "alice", role, 11), "expired", &case);
            for chain in ["admin", "admin alice"] {
                assert_outcome(verify(&files, "alice", chain, role, 0), why, &case);
            }
            let through_root = verify(&files, "root", "admin alice", role, 0);
            let is_intermediate = issuer == "root" && why.is_empty();
            assert_eq!(through_root.is_ok(), is_intermediate, "{case}");
        }
    }
}

#[test]
fn extensions_are_checked_as_in_java() {
    let files = Files::new();
    files.sign("root", "root", AUTHORITY);
    for (extensions, of_client, of_server) in [
        ("", "", ""),
        ("basicConstraints=CA:TRUE", "", ""),
        ("certificatePolicies=critical,1.2.3.4", "", ""),
        ("extendedKeyUsage=anyExtendedKeyUsage", "", ""),
        ("extendedKeyUsage=serverAuth", "lacks clientAuth", ""),
        ("extendedKeyUsage=clientAuth", "", "lacks serverAuth"),
        ("nsCertType=server", "nsCertType", ""),
        (
            "keyUsage=keyAgreement",
            "lacks digitalSignature",
            "lacks digitalSignature",
        ),
        (
            "1.2.3.4=critical,DER:0500",
            "critical extension",
            "critical extension",
        ),
    ] {
        files.sign("bob", "root", extensions);
        for (role, why) in [(Role::Client, of_client), (Role::Server, of_server)] {
            assert_outcome(verify(&files, "root", "bob", role, 0), why, extensions);
        }
    }
}

#[test]
fn paths_follow_the_times_and_constraints_of_their_authorities() {
    let files = Files::new();
    files.sign("root", "root", AUTHORITY);
    files.request("short", &format!("{EC} -subj /CN=short"));
    files.sign_request("short", "root", AUTHORITY, "-days 1");
    files.sign("team", "short", AUTHORITY);
    files.sign("bob", "team", LEAF);
    files.sign("last", "root", "basicConstraints=CA:TRUE,pathlen:0");
    files.sign("beyond", "last", AUTHORITY);
    files.sign("eve", "beyond", LEAF);
    let constraint = "nameConstraints=critical,permitted;dirName:d\n[d]\nCN=carol";
    files.sign("sales", "root", &format!("{AUTHORITY}\n{constraint}"));
    files.sign("carol", "sales", LEAF);
    files.sign("dave", "sales", LEAF);
    for (store, chain, days, why) in [
        ("root", "bob team short", 0, ""),
        ("root", "bob root eve short team", 0, ""),
        ("root", "bob team", 0, "unknown CA"),
        ("root team", "bob", 0, ""),
        ("team", "bob team short root", 0, ""),
        ("team", "carol sales root", 0, "unknown CA"),
        ("root", "bob team short", 2, "CA that has expired"),
        ("short", "bob team", 2, ""),
        ("root", "bob team short", -1, "not valid yet"),
        ("root", "bob team short", 11, "other side has expired"),
        ("root", "eve beyond last", 0, "path length"),
        ("root", "carol sales", 0, ""),
        ("root", "dave sales", 0, "nameConstraints"),
        ("sales", "dave", 0, "nameConstraints"),
        ("root", &["root"; 11].join(" "), 0, "more than 10"),
    ] {
        let outcome = verify(&files, store, chain, Role::Client, days);
        assert_outcome(outcome, why, &format!("{store}: {chain}"));
    }
}

#[test]
fn authorities_with_the_same_name_are_distinguished_by_their_keys() {
    let files = Files::new();
    let no_ids = "basicConstraints=CA:FALSE\nauthorityKeyIdentifier=none";
    for name in ["old", "new", "forged"] {
        files.request(name, &format!("{EC} -subj /CN=company"));
        files.sign_request(name, name, AUTHORITY, "");
        files.sign(&format!("of-{name}"), name, "");
        let namesake = format!("namesake-of-{name}");
        files.request(&namesake, &format!("{EC} -subj /CN=company"));
        files.sign_request(&namesake, name, no_ids, "");
    }
    for (chain, why) in [
        ("of-old", ""),
        ("of-new", ""),
        ("namesake-of-new", ""),
        ("forged", "purpose"),
        ("of-forged", "name of a trusted one"),
        ("of-forged forged", "name of a trusted one"),
        ("namesake-of-forged", "unknown CA"),
    ] {
        assert_outcome(
            verify(&files, "old new", chain, Role::Client, 0),
            why,
            chain,
        );
    }
}

#[test]
fn weak_keys_and_signatures_are_rejected_with_a_command() {
    let files = Files::new();
    files.sign("root", "root", AUTHORITY);
    files.sign("old", "root", AUTHORITY);
    files.sign_request("old", "root", AUTHORITY, "-sha1");
    files.request("small", "-newkey rsa:1024 -subj /CN=small");
    files.sign_request("small", "root", AUTHORITY, "");
    files.sign("of-old", "old", LEAF);
    files.sign("of-small", "small", LEAF);
    files.sign("bob", "root", LEAF);
    files.sign_request("bob", "root", LEAF, "-sha1");
    for (store, chain, why) in [
        (
            "root",
            "bob",
            "SHA-1, which klamm does not accept. Sign it again: `openssl",
        ),
        ("root", "of-old old", "SHA-1"),
        ("old", "of-old", ""),
        ("root", "of-small small", "1024 bits"),
        ("small", "of-small", "1024 bits"),
        ("small", "small", "`openssl req"),
    ] {
        assert_outcome(verify(&files, store, chain, Role::Client, 0), why, chain);
    }
}

#[tokio::test]
async fn version_1_works_for_brokers_clients_and_nodes() {
    let files = Files::new();
    files.sign("root", "root", "");
    files.sign("localhost", "root", "");
    files.sign("elsewhere", "root", "");
    files.request("alice", "-newkey rsa:2048 -subj /CN=alice");
    files.sign_request("alice", "root", "", "");
    files.join("broker.pem", "localhost.key localhost.crt");
    files.join("elsewhere.pem", "elsewhere.key elsewhere.crt");
    let alice = client(&files, "alice", "root.crt");
    for version in ["TLSv1.2", "TLSv1.3"] {
        let server = listener(&files, "broker.pem", "root.crt", version);
        let user = |name| Ok(Some(Principal::user(name)));
        assert_eq!(meet(&server, &alice).await, user("CN=alice"));
        assert_eq!(meet(&server, &server.client()).await, user("CN=localhost"));
        assert!(server.warnings(now_s())[0].contains("CN=root in the trust store"));
        let server = listener(&files, "elsewhere.pem", "root.crt", version);
        assert_outcome(meet(&server, &alice).await, "not for localhost", version);
    }
}

#[tokio::test]
async fn certificate_without_its_private_key_is_rejected() {
    use rustls::sign::{CertifiedKey, SingleCertAndKey};

    let files = Files::new();
    files.issue("broker", "localhost");
    files.sign("alice", "alice", "");
    let der = pem::sections(&files.read("alice.crt"))
        .unwrap()
        .remove(0)
        .der;
    let key = KeyPair::generate().unwrap().serialize_der();
    let key = provider()
        .key_provider
        .load_private_key(key.try_into().unwrap());
    let stolen = SingleCertAndKey::from(CertifiedKey::new(vec![der.into()], key.unwrap()));
    let mut roots = rustls::RootCertStore::empty();
    roots.add(files.authority.der().clone()).unwrap();
    let config = rustls::ClientConfig::builder_with_provider(provider());
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots);
    let config = Arc::new(config.with_client_cert_resolver(Arc::new(stolen)));
    for version in ["TLSv1.2", "TLSv1.3"] {
        let server = listener(&files, "broker.pem", "alice.crt", version);
        let (near, far) = tokio::io::duplex(1 << 16);
        let connector = tokio_rustls::TlsConnector::from(config.clone());
        let connecting = connector.connect("localhost".try_into().unwrap(), near);
        let (accepted, _) = tokio::join!(server.acceptor().accept(far), connecting);
        let outcome = accepted.map_err(|error| reason::of_io(&error).unwrap());
        assert_outcome(outcome, "the key that signed the handshake", version);
    }
}

#[tokio::test]
async fn issuers_of_a_key_in_a_pkcs12_trust_store_are_not_trusted() {
    use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};

    let files = Files::new();
    for (name, issuer, extensions) in [
        ("company", "company", AUTHORITY),
        ("clients", "clients", AUTHORITY),
        ("localhost", "company", LEAF),
        ("printer", "company", LEAF),
        ("alice", "clients", LEAF),
    ] {
        files.sign(name, issuer, extensions);
    }
    let der = |name: &str| pem::sections(&files.read(name)).unwrap().remove(0).der;
    let of = |name: &str| Certificate::from_der(&der(name)).unwrap();
    let key = PrivateKey::from_der(&der("localhost.key")).unwrap();
    let chain = PrivateKeyChain::new("id", key, [of("localhost.crt"), of("company.crt")]);
    let mut store = KeyStore::new();
    store.add_entry("broker", KeyStoreEntry::PrivateKeyChain(chain));
    for has_trusted_entry in [false, true] {
        if has_trusted_entry {
            store.add_entry("clients", KeyStoreEntry::Certificate(of("clients.crt")));
        }
        fs::write(
            files.path("store.p12"),
            store.writer("secret").write().unwrap(),
        )
        .unwrap();
        let server = listener(&files, "store.p12", "store.p12", "TLSv1.3");
        for (name, expected) in [
            ("alice", has_trusted_entry),
            ("printer", false),
            ("localhost", true),
        ] {
            let met = meet(&server, &client(&files, name, "company.crt")).await;
            assert_eq!(met.is_ok(), expected, "{name}: {met:?}");
        }
    }
}
