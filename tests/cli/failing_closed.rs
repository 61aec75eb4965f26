//! A secured node whose configuration or files have changed by accident refuses to start, or is no
//! more open than before.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use futures_util::future::join_all;
use kafka_protocol::messages::MetadataRequest;
use klamm_base::config::def::tls::TlsConfig;
use klamm_network::connection::{ClientOptions, Connection, Credentials};
use klamm_network::security::tls::TlsClient;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair,
};

use crate::cli::served::Served;
use crate::cli::terminal::Terminal;
use crate::support::process::{BrokerProcess, own_port};

const SECURE: &str = "--data data --listen 127.0.0.1:0";
const PROFILE: &str = "--profile ./.config/klamm/secure.toml";
const MORE_OPEN: &str = "less secure than at its last start";

/// A node of `--secure` with a record, stopped.
fn secured_directory() -> Terminal {
    let at = Terminal::without_broker();
    let node = Served::start(&at, &format!("--secure {SECURE}"));
    at.ok(&format!("topic create salaries {PROFILE}"));
    at.ok_with("confidential\n", &format!("produce salaries {PROFILE}"));
    node.stop();
    at
}

fn assert_readable_for_admin(at: &Terminal, node: &Served) {
    let consume = format!("consume salaries --from-beginning -e -b {}", node.address());
    assert_eq!(at.ok(&format!("{consume} {PROFILE}")), "confidential\n");
}

#[test]
fn secured_directory_does_not_start_without_its_secret() {
    let at = secured_directory();
    let security = at.dir().join("data/security");
    fs::rename(security.join("secret"), at.dir().join("secret")).unwrap();
    for flag in ["", "--secure"] {
        let says = ["security/secret is missing", "--secret-file"];
        Served::refused(&at, &format!("{SECURE} {flag}"), &says);
    }
    fs::remove_dir_all(&security).unwrap();
    Served::refused(&at, SECURE, &[MORE_OPEN, "authorizer.class.name"]);
    at.fails(2, "serve --check --data data", &[MORE_OPEN]);
    let node = Served::start(&at, &format!("{SECURE} --secure --secret-file secret"));
    assert_readable_for_admin(&at, &node);
    node.stop();

    // The metadata also records that the node was secured.
    fs::remove_dir_all(&security).unwrap();
    fs::remove_file(at.dir().join("data/metadata/protection")).unwrap();
    Served::refused(&at, SECURE, &[MORE_OPEN]);
    Served::start(
        &at,
        &format!("{SECURE} --set security.downgrade.enable=true"),
    )
    .stop();
    Served::start(&at, SECURE);
}

/// The files with these bytes that every user of the machine can read.
fn public_files(path: &Path, bytes: &[u8]) -> Vec<String> {
    let mode = path.metadata().unwrap().permissions().mode();
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap().filter(|_| mode & 0o001 != 0);
        return entries
            .flat_map(|it| public_files(&it.unwrap().path(), bytes))
            .collect();
    }
    let has_them = mode & 0o004 != 0
        && fs::read(path)
            .unwrap()
            .windows(bytes.len())
            .any(|it| it == bytes);
    has_them
        .then(|| path.display().to_string())
        .into_iter()
        .collect()
}

#[test]
fn other_users_of_the_machine_read_only_the_authority() {
    let at = secured_directory();
    let data = at.dir().join("data");
    let assert_private = || {
        for secret in ["confidential", "admin", "PRIVATE KEY"] {
            assert_eq!(public_files(&data, secret.as_bytes()), [""; 0]);
        }
        assert_eq!(public_files(&data, b"CERTIFICATE").len(), 1);
    };
    assert_private();
    // An earlier release or a restored backup leaves the files like this.
    let mut chmod = std::process::Command::new("chmod");
    chmod
        .args(["-R", "o+rX", "metadata", "salaries-0", "security"])
        .current_dir(&data);
    assert!(chmod.status().unwrap().success());
    assert!(!public_files(&data, b"confidential").is_empty());
    Served::start(&at, SECURE).stop();
    assert_private();
    let secret = fs::read_to_string(data.join("security/secret")).unwrap();
    assert_eq!(public_files(&data, secret.trim().as_bytes()), [""; 0]);
}

#[test]
fn files_of_a_node_without_authentication_are_private() {
    let at = Terminal::without_broker();
    let node = Served::start(&at, SECURE);
    let broker = format!("-b {}", node.address());
    at.ok(&format!("topic create salaries {broker}"));
    at.ok_with("confidential\n", &format!("produce salaries {broker}"));
    node.stop();
    for secret in ["confidential", "salaries"] {
        let public = public_files(&at.dir().join("data"), secret.as_bytes());
        assert_eq!(public, [""; 0]);
    }
}

#[test]
fn imported_placeholders_are_read_at_each_start() {
    let at = Terminal::without_broker();
    at.file("secrets.properties", "\u{feff}admin = from-a-file\r\n");
    at.file("alice", "from-a-directory\n");
    at.file(
        "server.properties",
        "listeners=SASL_PLAINTEXT://127.0.0.1:0\n\
         sasl.enabled.mechanisms=PLAIN\n\
         connection.failed.authentication.delay.ms=0\n\
         config.providers=f,d,env\n\
         config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
         config.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
         config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
         sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         user_admin=\"${f:secrets.properties:admin}\" user_alice=\"${d:.:alice}\" user_bob=\"${env:HOME}\";\n",
    );
    at.ok("config import server.properties --to klamm.toml");
    let node = Served::start(&at, "--config klamm.toml");
    let logs_in = |user: &str, password: &str| {
        at.file("password", password);
        let login = format!("--user {user} --password-file password --mechanism PLAIN");
        at.run(&format!("topic list -b {} {login}", node.address()))
            .code
            == Some(0)
    };
    assert!(logs_in("admin", "from-a-file") && logs_in("alice", "from-a-directory"));
    assert!(!logs_in("admin", "${file:secrets.properties:admin}"));
    assert!(logs_in("bob", at.dir().to_str().unwrap()));
    let alter = "config alter --broker-defaults --add-config 'ssl.key.password=${env:HOME}'";
    let login = format!(
        "-b {} --user bob --password-file password --mechanism PLAIN",
        node.address()
    );
    at.fails(
        1,
        &format!("{alter} {login}"),
        &["only in the startup configuration"],
    );
    node.stop();

    at.file("secrets.properties", "admin=\n");
    Served::refused(&at, "--config klamm.toml", &["is empty"]);
    fs::remove_file(at.dir().join("secrets.properties")).unwrap();
    Served::refused(
        &at,
        "--config klamm.toml",
        &["cannot read secrets.properties"],
    );
}

#[test]
fn import_that_loses_a_restriction_fails_and_does_not_start() {
    let at = Terminal::without_broker();
    at.file(
        "server.properties",
        "principal.builder.class=com.example.Ldap\n",
    );
    let key = ["principal.builder.class"];
    at.fails(1, "config import server.properties --to klamm.toml", &key);
    Served::refused(&at, "--config klamm.toml --listen 127.0.0.1:0", &key);
}

/// Writes `NAME.pem` with a new authority, and `USER.pem` with a key and a certificate for each user.
fn certify(at: &Terminal, name: &str, users: &[&str]) {
    let named = |name: &str| {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params
    };
    let mut params = named(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    at.file(&format!("{name}.pem"), authority.pem());
    for user in users {
        let key = KeyPair::generate().unwrap();
        let certificate = named(user).signed_by(&key, &authority).unwrap();
        at.file(
            &format!("{user}.pem"),
            key.serialize_pem() + &certificate.pem(),
        );
    }
}

/// The keys of a node with one listener. Without the authorizer, every client that connects may do
/// everything.
fn keys(port: u16, with_sasl: bool, with_authorizer: bool) -> Vec<String> {
    let protocol = if with_sasl { "SASL_SSL" } else { "SSL" };
    let mut keys = vec![
        // This name is the one of the default listener, and of --listen.
        format!("listeners = 'PLAINTEXT://127.0.0.1:{port}'"),
        format!("listener.security.protocol.map = 'PLAINTEXT:{protocol}'"),
        "ssl.keystore.location = 'broker.pem'".into(),
        "ssl.truststore.location = 'others.pem'".into(),
        "listener.name.plaintext.ssl.truststore.location = '${directory:.:trusted}'".into(),
        "listener.name.plaintext.ssl.client.auth = 'required'".into(),
        "sasl.enabled.mechanisms = 'PLAIN'".into(),
        "sasl.jaas.config = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"${file:passwords:admin}\";'".into(),
    ];
    if with_authorizer {
        keys.push("authorizer.class.name = 'StandardAuthorizer'".into());
        keys.push("super.users = 'User:admin;User:CN=admin'".into());
    }
    keys
}

/// The files that can be lost. Clients use none of them.
const FILES: [&str; 7] = [
    "klamm.toml",
    "broker.pem",
    "trusted",
    "trusted.pem",
    "passwords",
    "data/metadata/protection",
    "data/meta.properties",
];

#[derive(Clone, Debug)]
enum Accident {
    KeyLeftOut(prop::sample::Index),
    KeyMisspelt(prop::sample::Index),
    FileMissing(&'static str),
    FileEmpty(&'static str),
    ListenOption,
    ConfigOptionLeftOut,
}

fn accident() -> impl Strategy<Value = Accident> {
    let file = || prop::sample::select(&FILES[..]);
    prop_oneof![
        8 => any::<prop::sample::Index>().prop_map(Accident::KeyLeftOut),
        1 => any::<prop::sample::Index>().prop_map(Accident::KeyMisspelt),
        2 => file().prop_map(Accident::FileMissing),
        2 => file().prop_map(Accident::FileEmpty),
        1 => Just(Accident::ListenOption),
        1 => Just(Accident::ConfigOptionLeftOut),
    ]
}

/// A client: whether it uses TLS, its certificate, and its user, password and mechanism.
type Client = (bool, Option<&'static str>, Option<[&'static str; 3]>);

const ADMIN: [&str; 3] = ["admin", "right", "PLAIN"];

/// The clients that see the topic `salaries`.
fn admitted(at: &Terminal, node: &Served) -> Vec<Client> {
    let logins = [
        None,
        Some(ADMIN),
        Some(["admin", "${file:passwords:admin}", "PLAIN"]),
    ];
    let with_tls = [None, Some("admin"), Some("alice"), Some("stranger")].map(|it| (true, it));
    let connections = with_tls.into_iter().chain([(false, None)]);
    let clients = connections.flat_map(|(tls, own)| logins.map(|login| (tls, own, login)));
    let with_scram = (true, Some("admin"), Some(["old", "right", "SCRAM-SHA-256"]));
    let clients = clients.chain([with_scram]);
    let sees_topic = async |client: Client| {
        let (has_tls, own, login) = client;
        let path = |name: &str| format!("{}/{name}.pem", at.dir().display());
        let (authority, own) = (path("company"), own.map(path));
        let tls = TlsConfig::of_client(|key| match key {
            "ssl.truststore.location" => Some(&authority),
            "ssl.keystore.location" => own.as_deref(),
            _ => None,
        });
        let options = ClientOptions {
            tls: has_tls.then(|| TlsClient::new(&tls.unwrap(), true).unwrap()),
            credentials: login.map(|[user, password, mechanism]| {
                Credentials::password(user, password, mechanism.parse().ok())
            }),
            ..ClientOptions::default()
        };
        let connection = Connection::open(&node.address().parse().unwrap(), &options)
            .await
            .ok()?;
        let topics = connection
            .send(&MetadataRequest::default().with_topics(None))
            .await
            .ok()?
            .topics;
        (!topics.is_empty()).then_some(client)
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let answers = runtime.block_on(join_all(clients.map(sees_topic)));
    answers.into_iter().flatten().collect()
}

/// Returns the clients that a node admits after these accidents; `None` if it refuses to start.
fn admitted_after(
    accidents: &[Accident],
    with_sasl: bool,
    with_authorizer: bool,
) -> Option<Vec<Client>> {
    let (at, port) = (Terminal::without_broker(), own_port());
    certify(&at, "company", &["broker", "admin", "alice"]);
    certify(&at, "others", &["stranger"]);
    fs::copy(at.dir().join("company.pem"), at.dir().join("trusted.pem")).unwrap();
    at.file("trusted", "trusted.pem\n");
    at.file("passwords", "admin=right\n");
    at.file("right", "right");
    at.file("admin.properties", "security.protocol=SSL\nssl.truststore.location=company.pem\nssl.keystore.location=admin.pem\n");
    let mut keys = keys(port, with_sasl, with_authorizer);
    at.file("klamm.toml", keys.join("\n"));
    let always = "--data data --set connection.failed.authentication.delay.ms=0";
    let old = "--add-scram SCRAM-SHA-256=[name=old,password=right]";
    let node = Served::start(&at, &format!("--config klamm.toml {always} {old}"));
    let login = if with_sasl {
        "--user admin --password-file right --mechanism PLAIN"
    } else {
        ""
    };
    at.ok(&format!(
        "topic create salaries -b {} --command-config admin.properties {login}",
        node.address()
    ));
    node.stop();

    let (mut config, mut has_listen) = ("--config klamm.toml", false);
    for accident in accidents {
        match accident {
            Accident::KeyLeftOut(index) => drop(keys.remove(index.index(keys.len()))),
            Accident::KeyMisspelt(index) => drop(index.get_mut(&mut keys).remove(2)),
            Accident::ListenOption => has_listen = true,
            Accident::ConfigOptionLeftOut => config = "",
            Accident::FileMissing(_) | Accident::FileEmpty(_) => {}
        }
    }
    at.file("klamm.toml", keys.join("\n"));
    for accident in accidents {
        match accident {
            Accident::FileMissing(name) => drop(fs::remove_file(at.dir().join(name))),
            Accident::FileEmpty(name) => at.file(name, ""),
            _ => {}
        }
    }
    // The default port may be in use on this machine.
    let text = fs::read_to_string(at.dir().join("klamm.toml")).unwrap_or_default();
    let listen = match has_listen || config.is_empty() || !text.starts_with("listeners") {
        true => format!("--listen 127.0.0.1:{port}"),
        false => String::new(),
    };
    let node = Served::try_start(&at, &format!("{config} {listen} {always}")).ok()?;
    Some(admitted(&at, &node))
}

#[test]
fn accidents_never_admit_more_clients() {
    let kinds = [(false, false), (false, true), (true, false), (true, true)];
    for (seed, (with_sasl, with_authorizer)) in (0..).zip(kinds) {
        let before = admitted_after(&[], with_sasl, with_authorizer).expect("the node starts");
        assert!(
            before.contains(&(true, Some("admin"), with_sasl.then_some(ADMIN))),
            "{before:?}"
        );
        assert!(before.len() <= 2, "{before:?}");
        let mut runner = TestRunner::new(Config {
            cases: klamm_base::skip::repetitions(10),
            rng_seed: RngSeed::Fixed(seed),
            max_shrink_iters: 20,
            failure_persistence: None,
            ..Config::default()
        });
        let outcome = runner.run(&prop::collection::vec(accident(), 1..4), |accidents| {
            let after = admitted_after(&accidents, with_sasl, with_authorizer).unwrap_or_default();
            prop_assert!(
                after.iter().all(|it| before.contains(it)),
                "admitted: {after:?}"
            );
            Ok(())
        });
        outcome.unwrap();
    }
}

#[test]
fn http_address_does_not_open_a_node_by_accident() {
    let at = Terminal::without_broker();
    let key = "http.security.listener.name";
    let options = |first: &str| {
        let listeners = format!("PLAINTEXT://{first}:0,SASL_PLAINTEXT://:{}", own_port());
        format!("--data data --set listeners={listeners} --set rest.proxy.listener=0.0.0.0:0")
    };
    let (local, open) = (options("localhost"), options(""));
    at.fails(
        2,
        &format!("serve --check {local}"),
        &["rest.proxy.listener", key],
    );
    Served::start(&at, &format!("{open} --set {key}=SASL_PLAINTEXT")).stop();
    Served::refused(&at, &open, &[MORE_OPEN, key]);
}

#[test]
fn http_address_that_opens_a_local_node_is_logged() {
    let node = BrokerProcess::start(&["schema.registry.listener=0.0.0.0:0"]);
    node.wait_until_it_says("schema.registry.listener exposes this node to the network");
}
