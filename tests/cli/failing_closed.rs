//! A secured node whose configuration or files have changed by accident refuses to start, or is no
//! more open than before.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::served::Served;
use crate::support::process::own_port;
use crate::terminal::Terminal;

const SECURE: &str = "--data data --listen 127.0.0.1:0";
const PROFILE: &str = "--profile ./.config/klamm/secure.toml";
const MORE_OPEN: &str = "more open than at its last start";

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

    // The metadata remembers, too.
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
    // As an earlier release, or a restored backup, leaves them.
    let mut chmod = std::process::Command::new("chmod");
    chmod
        .args(["-R", "o+rX", "metadata", "salaries-0"])
        .current_dir(&data);
    assert!(chmod.status().unwrap().success());
    assert!(!public_files(&data, b"confidential").is_empty());
    Served::start(&at, SECURE).stop();
    assert_private();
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
        let client = format!(
            "security.protocol=SSL\nssl.truststore.location=company.pem\nssl.keystore.location={user}.pem\n"
        );
        at.file(&format!("{user}.properties"), client);
    }
}

/// The keys of a node with one listener. The last one decides who logs in. Without the authorizer,
/// every client that connects may do everything.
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

/// The clients that see the topic `salaries`.
fn admitted(at: &Terminal, node: &Served) -> Vec<String> {
    let mut clients = vec![String::new(), "--ca company.pem".to_owned()];
    clients.extend(
        ["admin", "alice", "stranger"].map(|it| format!("--command-config {it}.properties")),
    );
    let logins = [
        "",
        "--user admin --password-file right --mechanism PLAIN",
        "--user admin --password-file placeholder --mechanism PLAIN",
        "--user old --password-file right --mechanism SCRAM-SHA-256",
    ];
    let all = clients
        .iter()
        .flat_map(|client| logins.map(|login| format!("{client} {login}")));
    let all: Vec<String> = all.collect();
    let sees = |client: &String| {
        let ran = at.run(&format!(
            "topic list --names -b {} --timeout 2 {client}",
            node.address()
        ));
        ran.stdout.contains("salaries")
    };
    std::thread::scope(|scope| {
        let asked: Vec<_> = all
            .iter()
            .map(|it| scope.spawn(|| sees(it).then(|| it.clone())))
            .collect();
        asked
            .into_iter()
            .filter_map(|it| it.join().unwrap())
            .collect()
    })
}

proptest! {
    #![proptest_config(Config { cases: 40, rng_seed: RngSeed::Fixed(22), max_shrink_iters: 20, ..Config::default() })]

    #[test]
    fn accidents_never_admit_more_clients(
        with_sasl: bool,
        with_authorizer: bool,
        accidents in prop::collection::vec(accident(), 1..4),
    ) {
        let (at, port) = (Terminal::without_broker(), own_port());
        certify(&at, "company", &["broker", "admin", "alice"]);
        certify(&at, "others", &["stranger"]);
        fs::copy(at.dir().join("company.pem"), at.dir().join("trusted.pem")).unwrap();
        at.file("trusted", "trusted.pem\n");
        at.file("passwords", "admin=right\n");
        at.file("right", "right");
        at.file("placeholder", "${file:passwords:admin}");
        let mut keys = keys(port, with_sasl, with_authorizer);
        at.file("klamm.toml", keys.join("\n"));
        let always = "--data data --set connection.failed.authentication.delay.ms=0 --add-scram [name=old,password=right]";
        let node = Served::start(&at, &format!("--config klamm.toml {always}"));
        let login = if with_sasl { "--user admin --password-file right" } else { "" };
        at.ok(&format!("topic create salaries -b {} --command-config admin.properties {login}", node.address()));
        node.stop();

        let (mut config, mut has_listen) = ("--config klamm.toml", false);
        for accident in &accidents {
            match accident {
                Accident::KeyLeftOut(index) => drop(keys.remove(index.index(keys.len()))),
                Accident::KeyMisspelt(index) => drop(index.get_mut(&mut keys).remove(2)),
                Accident::ListenOption => has_listen = true,
                Accident::ConfigOptionLeftOut => config = "",
                Accident::FileMissing(_) | Accident::FileEmpty(_) => {}
            }
        }
        at.file("klamm.toml", keys.join("\n"));
        for accident in &accidents {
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
        if let Ok(node) = Served::try_start(&at, &format!("{config} {listen} {always}")) {
            for client in admitted(&at, &node) {
                let is_known = client.contains("admin.properties")
                    || client.contains("alice.properties") && (with_sasl || !with_authorizer);
                let has_password = client.contains("admin --password-file right");
                prop_assert!(is_known && has_password == with_sasl, "admitted: {client:?}");
            }
        }
    }
}
