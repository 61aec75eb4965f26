//! The same files against klamm and Apache Kafka, also for users who lack permissions.

use tempfile::TempDir;

use super::{DRIFT, MATCHES};
use crate::cli::terminal::Terminal;
use crate::storage_interop::kafka::{KafkaHome, jars};
use crate::support::process::Launch;

const SECURED: [&str; 5] = [
    "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    // Kafka's controller listener has no login.
    "super.users=User:admin;User:ANONYMOUS",
    "sasl.enabled.mechanisms=PLAIN",
    r#"listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret" user_admin="secret" user_deployer="secret" user_team="secret";"#,
];

const CLUSTER: &str = r#"
[topics.orders]
partitions = 3
config."cleanup.policy" = ["compact", "delete"]
config."min.cleanable.dirty.ratio" = 0.25
config."retention.ms" = "30d"

[groups.billing]
config."consumer.session.timeout.ms" = "50s"

[[quotas]]
user = "*"
fetch = "10MiB"

[[acls]]
allow = "team"
operations = ["create", "describe-configs", "alter-configs"]
topics = ["team.*"]

[[acls]]
deny = "team"
operations = ["delete"]
topics = ["orders"]
hosts = ["10.0.0.7"]
"#;

const DEPLOYER: &str = r#"
[[acls]]
allow = "deployer"
operations = ["alter"]
cluster = true
"#;

#[test]
fn klamm_follows_the_files() {
    let broker = Launch::with(&SECURED).in_memory().start();
    follow_files(&Terminal::of(broker.bootstrap()));
}

#[test]
fn apache_kafka_follows_the_files() {
    let Some(jars) = jars() else { return };
    let dir = TempDir::new().unwrap();
    let home = KafkaHome::format(&jars, dir.path());
    home.configure(&SECURED);
    home.configure(&[
        "inter.broker.listener.name=PLAINTEXT",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
    ]);
    let kafka = home.start();
    follow_files(&Terminal::of(kafka.bootstrap().into()));
}

fn follow_files(at: &Terminal) {
    let by = |user: &str, line: &str| {
        format!("{line} --user {user} --password-file password --mechanism PLAIN")
    };
    at.file("password", "secret");
    at.file("cluster.toml", CLUSTER);
    at.file("deployer.toml", DEPLOYER);
    let all = by("admin", "apply cluster.toml deployer.toml");

    // As after an interrupted run.
    at.ok(&by("admin", "topic create orders -p 2 --timeout 120"));
    assert_eq!(at.run(&format!("{all} --dry-run")).code, Some(DRIFT));
    at.ok(&all);
    assert_eq!(at.ok(&all), MATCHES);
    let exported = at.ok(&by("admin", "export"));
    for line in [
        "[topics.orders]",
        "[groups.billing]",
        "fetch = \"10 MiB\"",
        "topics = [\"team.*\"]",
    ] {
        assert!(exported.contains(line), "{exported}");
    }
    assert_eq!(
        at.ok_with(&exported, &by("admin", "apply - --prune")),
        MATCHES
    );

    // A team manages its own topics. With one that it may not have, it changes none.
    at.file(
        "team.toml",
        "[topics.'team.a']\nconfig.retention.ms = '9d'\n[topics.foreign]",
    );
    at.fails(
        1,
        &by("team", "apply team.toml"),
        &[
            "team.toml:3: ",
            "AUTHORIZATION_FAILED",
            "nothing was changed",
        ],
    );
    assert_eq!(at.ok(&by("admin", "topic list --names")), "orders\n");
    at.ok(&by("admin", "acl allow team describe 'team.*'"));
    at.file("team.toml", "[topics.'team.a']\nconfig.retention.ms = '9d'");
    at.ok(&by("team", "apply team.toml"));
    assert_eq!(at.ok(&by("team", "apply team.toml")), MATCHES);
    let partial = at.run(&by("team", "export --only topics"));
    assert_eq!(partial.code, Some(3), "{partial:?}");
    assert!(
        partial.stdout.starts_with("# Incomplete: ") && partial.stdout.contains("team.a"),
        "{partial:?}"
    );

    at.file("nobody.toml", "acls = []");
    at.fails(
        1,
        &by("deployer", "apply nobody.toml --prune --yes"),
        &["could no longer change ACLs", "nothing was changed"],
    );
    at.ok(&by("deployer", "apply deployer.toml --prune --yes"));
    assert_eq!(
        at.ok(&by("admin", "export --only acls")),
        DEPLOYER.trim_start()
    );
}
