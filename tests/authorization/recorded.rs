//! Compares the answers of all rows with those of Apache Kafka.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{FindCoordinatorRequest, InitProducerIdRequest, MetadataRequest};
use klamm_broker::api::table::{Class, for_clients};

use crate::audit::records::{ON, summary, wait_for};
use crate::authorization::rights::{self, ALLOW, DENY, acl, log_in};
use crate::authorization::row::{Row, World};
use crate::authorization::{
    cluster_requests, data_requests, group_requests, share_requests, tokens, topic_requests,
};
use crate::cli::terminal::Terminal;
use crate::support::Client;
use crate::support::everyday::text;
use crate::support::process::BrokerProcess;
use crate::support::waiting::eventually;

const RECORDED: &str = include_str!("kafka-4.4.0.tsv");
/// The errors for missing rights.
const DENIED: [&str; 5] = ["29", "30", "31", "53", "65"];

/// APIs that need no rights, or whose rights other tests check.
const EXEMPT: [&str; 11] = [
    "AddRaftVoter",
    "RemoveRaftVoter",
    "GetTelemetrySubscriptions",
    "PushTelemetry",
    "SaslHandshake",
    "SaslAuthenticate",
    "ApiVersions",
    "CreateDelegationToken",
    "RenewDelegationToken",
    "ExpireDelegationToken",
    "DescribeDelegationToken",
];

fn rows() -> Vec<Row> {
    let rows = [
        data_requests::rows(),
        topic_requests::rows(),
        group_requests::rows(),
        share_requests::rows(),
        cluster_requests::rows(),
    ];
    rows.into_iter().flatten().collect()
}

/// A row's request, sent by a user who has the first few of its rights.
struct Stage<'a> {
    row: &'a Row,
    rights: &'a [&'static str],
    /// The last right is also denied.
    is_denied: bool,
}

/// For each row: no rights, some rights, all with one denied, and all. That stage comes last
/// because it may change the broker's state.
fn stages(rows: &[Row]) -> Vec<Stage<'_>> {
    let mut stages = Vec::new();
    for row in rows {
        let all = row.rights.len();
        let partial = (0..all).map(|count| (count, false));
        for (count, is_denied) in partial.chain([(all, true), (all, false)]) {
            let rights = &row.rights[..count];
            stages.push(Stage {
                row,
                rights,
                is_denied,
            });
        }
    }
    stages
}

impl Stage<'_> {
    fn title(&self) -> String {
        let rights = match self.rights {
            [] => "no rights".to_owned(),
            rights => rights.join(", "),
        };
        let denied = if self.is_denied { ", last denied" } else { "" };
        format!("{rights}{denied}")
    }

    fn acls(&self, user: &str, rules_for: RulesFor) -> Vec<AclCreation> {
        let acl =
            |permission, right| acl(&rules_for.principal(user, permission), permission, right);
        let allowed = self.rights.iter().map(|right| acl(ALLOW, right));
        let denied = self.rights.last().filter(|_| self.is_denied);
        allowed
            .chain(denied.map(|right| acl(DENY, right)))
            .collect()
    }

    fn is_complete(&self) -> bool {
        self.rights.len() == self.row.rights.len() && !self.is_denied
    }
}

/// To whom the rules are given.
#[derive(Clone, Copy)]
enum RulesFor {
    Users,
    /// Each user is in 200 groups. One of them has its rights, and another one its denial.
    Groups,
}

impl RulesFor {
    fn principal(self, user: &str, permission: i8) -> String {
        match self {
            Self::Users => user.to_owned(),
            Self::Groups => format!("Group:{user}-{permission}"),
        }
    }

    fn log_in(self, client: &mut Client, user: &str) {
        match self {
            Self::Users => log_in(client, user),
            Self::Groups => {
                let groups = Vec::from_iter((0..200).map(|number| format!("{user}-{number}")));
                tokens::log_in(client, &tokens::token(user, &groups));
            }
        }
    }
}

/// One user for each combination of rights.
fn users(
    stages: &[Stage<'_>],
    rules_for: RulesFor,
) -> BTreeMap<String, (String, Vec<AclCreation>)> {
    let mut users = BTreeMap::new();
    for stage in stages {
        let user = format!("u{}", users.len());
        let acls = stage.acls(&user, rules_for);
        users.entry(stage.title()).or_insert((user, acls));
    }
    users
}

/// Creates what the requests use.
fn prepare(admin: &mut Client) -> World {
    for name in ["t", "named", "identified", "hidden"] {
        admin.create_topic(name, &[]);
    }
    eventually("an offset", || {
        admin.commit("g", "t", 0).is_none().then_some(())
    });
    eventually("a transactional id", || {
        let find = FindCoordinatorRequest::default()
            .with_key_type(1)
            .with_coordinator_keys(vec![text("x")]);
        admin.call(4, &find);
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text("x").into()))
            .with_transaction_timeout_ms(1000)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        (admin.call(4, &request).error_code == 0).then_some(())
    });
    let ids = admin
        .call(12, &MetadataRequest::default().with_topics(None))
        .topics;
    let id = |topic: MetadataResponseTopic| Some((topic.name?.to_string(), topic.topic_id));
    World(ids.into_iter().filter_map(id).collect())
}

/// The answers of a broker, by stage.
fn answers(
    connect: impl Fn() -> Client,
    stages: &[Stage<'_>],
    rules_for: RulesFor,
) -> BTreeMap<String, String> {
    let mut admin = connect();
    log_in(&mut admin, "admin");
    let world = prepare(&mut admin);
    let users = users(stages, rules_for);
    let acls: Vec<_> = users.values().flat_map(|(_, acls)| acls.clone()).collect();
    let count = acls.len();
    rights::create(&mut admin, acls);
    // Kafka's brokers apply ACLs some time after the response.
    eventually("the ACLs", || {
        let response = admin.call(3, &rights::all());
        let known = response.resources.iter().map(|one| one.acls.len());
        (known.sum::<usize>() == count).then_some(())
    });
    let mut clients: BTreeMap<String, Client> = BTreeMap::new();
    let answer = |stage: &Stage<'_>| {
        let title = stage.title();
        let client = clients.entry(title.clone()).or_insert_with(|| {
            let mut client = connect();
            rules_for.log_in(&mut client, &users[&title].0);
            client
        });
        let mut shown = (stage.row.ask)(client, &world);
        if stage.is_complete() && shown.split(' ').all(|code| code.parse::<i16>().is_ok()) {
            // The other error codes are unrelated to authorization.
            let denied = shown.split(' ').filter(|code| DENIED.contains(code));
            shown = denied.collect::<Vec<_>>().join(" ");
        }
        (
            format!("{}\t{title}", stage.row.name),
            if shown.is_empty() { "-".into() } else { shown },
        )
    };
    stages.iter().map(answer).collect()
}

#[test]
fn every_api_answers_like_kafka() {
    let rows = rows();
    let stages = stages(&rows);
    if let Ok(kafka) = std::env::var("KLAMM_RECORD") {
        let kafka = kafka.parse().expect("an address");
        let answers = answers(|| Client::connect(kafka), &stages, RulesFor::Users);
        let lines = answers
            .iter()
            .fold(String::new(), |mut lines, (title, shown)| {
                writeln!(lines, "{title}\t{shown}").expect("a string can be written");
                lines
            });
        let file =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/authorization/kafka-4.4.0.tsv");
        return std::fs::write(file, lines).expect("the file can be written");
    }
    let names = users(&stages, RulesFor::Users)
        .into_values()
        .map(|(user, _)| user);
    let node = rights::start(names, &[]);
    assert_recorded(&answers(|| node.connect(), &stages, RulesFor::Users));
}

#[test]
fn rules_for_groups_give_the_same_answers() {
    let node = rights::start([], &tokens::settings());
    assert_recorded(&answers(
        || node.connect(),
        &stages(&rows()),
        RulesFor::Groups,
    ));
}

/// These rows have `validate_only`. `tests/audit/recording.rs` sends such requests without it.
fn only_validates(row: &Row) -> bool {
    let apis = [
        "CreateTopics ",
        "CreatePartitions ",
        "AlterConfigs ",
        "IncrementalAlterConfigs ",
        "UpdateFeatures ",
        "AlterClientQuotas ",
    ];
    apis.iter().any(|api| row.name.starts_with(api))
}

#[test]
fn every_permitted_change_and_every_denial_is_in_the_audit_log() {
    let rows = rows();
    let stages = stages(&rows);
    let users = users(&stages, RulesFor::Users);
    let settings = [ON[0], ON[1], "audit.access.topics=*"];
    let node = rights::start(users.values().map(|(user, _)| user.clone()), &settings);
    let answers = answers(|| node.connect(), &stages, RulesFor::Users);
    rights::connect(&node, "admin").create_topic("last", &[]);
    let at = Terminal::at(&node);
    at.file("password", "x");
    let admin = "--user admin --mechanism PLAIN --password-file password";
    let records = wait_for(
        &at,
        admin,
        &["User:admin change Success CreateTopics topic:last"],
    );
    let records = Vec::from_iter(records.iter().map(summary));
    let mut wrong = Vec::new();
    for stage in &stages {
        let (user, name) = (
            &users[&stage.title()].0,
            stage.row.name.split(' ').next().unwrap(),
        );
        let has = |begin: &str| {
            records
                .iter()
                .any(|it| it.starts_with(&format!("User:{user} {begin}")))
        };
        let class = for_clients().find(|api| api.name == name).unwrap().class;
        let answer = &answers[&format!("{}\t{}", stage.row.name, stage.title())];
        let is_right = match class {
            _ if answer.split(' ').any(|code| DENIED.contains(&code)) => {
                has("denial") && (!stage.rights.is_empty() || !has("change"))
            }
            // Its user may not delete the topic, and learns only that it does not exist.
            _ if stage.row.name == "DeleteTopics 5 of an unknown topic" => !has("change"),
            Class::Change if stage.is_complete() => {
                has(&format!("change Unknown {name} ")) != only_validates(stage.row)
            }
            Class::Data if stage.is_complete() => has("access"),
            _ => true,
        };
        if !is_right {
            wrong.push(format!("{}: {}", stage.row.name, stage.title()));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn every_change_is_refused_while_a_required_audit_log_fails() {
    let mut broker = BrokerProcess::start(&rights::secured([]).each_ref().map(String::as_str));
    let connect = |broker: &BrokerProcess| {
        let mut admin = Client::connect(broker.address());
        log_in(&mut admin, "admin");
        admin
    };
    let world = prepare(&mut connect(&broker));
    broker.stop();
    std::fs::create_dir(broker.data().join("audit-buffer")).unwrap();
    broker.start_with(&[ON[0], "audit.required=true"]);
    let mut admin = connect(&broker);
    let is_change = |row: &Row| {
        let api = for_clients().find(|api| row.name.split(' ').next() == Some(api.name));
        api.unwrap().class == Class::Change && !only_validates(row)
    };
    let answers = rows()
        .into_iter()
        .filter(is_change)
        .map(|row| (row.name, (row.ask)(&mut admin, &world)));
    let policy_violation = |answer: &str| {
        answer
            .split(|it: char| !it.is_ascii_digit())
            .any(|code| code == "44")
    };
    let accepted = Vec::from_iter(answers.filter(|(_, answer)| !policy_violation(answer)));
    assert!(accepted.is_empty(), "{accepted:#?}");
}

fn assert_recorded(answers: &BTreeMap<String, String>) {
    let recorded = RECORDED.lines().filter_map(|line| line.rsplit_once('\t'));
    let recorded: BTreeMap<_, _> = recorded.collect();
    let mut wrong = String::new();
    for (title, shown) in answers {
        let kafka = recorded.get(&**title).copied().unwrap_or("not recorded");
        if kafka != shown {
            writeln!(wrong, "{title}: {shown}, but Kafka: {kafka}")
                .expect("a string can be written");
        }
    }
    assert!(wrong.is_empty(), "\n{wrong}");
}

#[test]
fn every_api_has_a_row() {
    let rows = rows();
    let has_row = |name: &str| {
        rows.iter()
            .any(|row| row.name.split(' ').next() == Some(name))
    };
    let missing = for_clients().filter(|api| !has_row(api.name) && !EXEMPT.contains(&api.name));
    assert_eq!(missing.map(|api| api.name).collect::<Vec<_>>(), [""; 0]);
}

/// With `--nocapture`, prints the login module for a Kafka broker whose answers are to be recorded.
#[test]
fn login_module_knows_every_user() {
    let users = users(&stages(&rows()), RulesFor::Users)
        .into_values()
        .map(|(user, _)| user);
    let users: Vec<String> = std::iter::once("admin".to_owned()).chain(users).collect();
    let jaas = rights::jaas(users.clone());
    println!("{jaas}");
    for user in users {
        assert!(jaas.contains(&format!(" user_{user}=")), "{user}");
    }
}
