//! The broker writes dead letters with the rights of the user who has set them up.

use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterConfigsRequest, FindCoordinatorRequest, ShareGroupHeartbeatRequest,
};
use klamm_base::ErrorCode::{InvalidConfig, TopicAuthorizationFailed};

use crate::authorization::rights::{ALLOW, DENY, acl, create, log_in, secured};
use crate::authorization::tokens;
use crate::support::Client;
use crate::support::everyday::{error, text, topic_name};
use crate::support::process::BrokerProcess;
use crate::support::share::{GROUP, REJECT, Session, configure, try_configure};
use crate::support::waiting::eventually;

const GROUP_TYPE: i8 = 32;
const TOPIC: &str = "errors.deadletterqueue.topic.name=dlq.jobs";
const COPY: &str = "errors.deadletterqueue.copy.record.enable=true";

/// A queue with one job. The user `worker` may read it, and `tuner` may configure its group.
struct Queue(BrokerProcess);

impl Queue {
    fn start() -> Self {
        let settings = secured(["worker".into(), "tuner".into()]);
        let mut settings = Vec::from_iter(settings.iter().map(String::as_str));
        settings.extend(tokens::settings());
        settings.push("super.users=User:admin;Group:admins");
        settings.push("errors.deadletterqueue.auto.create.topics.enable=true");
        let queue = Self(BrokerProcess::start(&settings));
        let mut admin = queue.connect("admin");
        admin.create_topic("jobs", &[]);
        admin.produce("jobs", &[b"secret"]);
        configure(
            &mut admin,
            GROUP_TYPE,
            GROUP,
            &["share.auto.offset.reset=earliest"],
        );
        queue.rule("worker", ALLOW, "READ topic jobs");
        queue.rule("worker", ALLOW, "READ group workers");
        queue.rule("tuner", ALLOW, "ALTER_CONFIGS group workers");
        let join = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(GROUP).into())
            .with_member_id(text("first"))
            .with_subscribed_topic_names(Some(vec![topic_name("jobs")]));
        eventually("an assignment", || {
            admin.call(3, &FindCoordinatorRequest::default().with_key(text(GROUP)));
            admin.call(1, &join).assignment?.topic_partitions.pop()
        });
        queue
    }

    fn connect(&self, user: &str) -> Client {
        let mut client = Client::connect(self.0.address());
        log_in(&mut client, user);
        client
    }

    fn rule(&self, user: &str, permission: i8, right: &str) {
        create(
            &mut self.connect("admin"),
            vec![acl(user, permission, right)],
        );
    }

    fn reject(&self) {
        let mut worker = Session::on(self.connect("worker"), "jobs");
        worker.take(1);
        worker.acknowledge(&[(0, REJECT)]).unwrap();
    }

    fn wait_for_letter(&self) {
        self.letter_in("dlq.jobs");
    }

    /// The batch with the only letter.
    fn letter_in(&self, topic: &str) -> String {
        let mut admin = self.connect("admin");
        let fetched = eventually("a dead letter", || {
            let fetched = admin.try_fetch(topic, 0, 0, 1000).ok();
            fetched.filter(|it| it.high_watermark == 1)
        });
        String::from_utf8_lossy(&fetched.records).into_owned()
    }
}

/// AlterConfigs for the group.
fn replace(client: &mut Client, settings: &[&str]) -> Option<klamm_base::ErrorCode> {
    let configs = settings.iter().map(|setting| {
        let (key, value) = setting.split_once('=').unwrap();
        AlterableConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_TYPE)
        .with_resource_name(text(GROUP))
        .with_configs(configs.collect());
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    error(client.call(2, &request).responses[0].error_code)
}

#[test]
fn only_a_user_who_may_write_to_the_topic_sets_up_dead_letters() {
    let queue = Queue::start();
    let mut tuner = queue.connect("tuner");
    let denied = Some(TopicAuthorizationFailed);
    assert_eq!(
        try_configure(&mut tuner, GROUP_TYPE, GROUP, &[TOPIC]).err(),
        denied
    );
    assert_eq!(replace(&mut tuner, &[TOPIC]), denied);
    configure(&mut queue.connect("admin"), GROUP_TYPE, GROUP, &[TOPIC]);
    assert_eq!(
        try_configure(&mut tuner, GROUP_TYPE, GROUP, &[COPY]).err(),
        denied
    );
    assert_eq!(replace(&mut tuner, &[TOPIC, COPY]), denied);
    assert_eq!(
        replace(&mut tuner, &[TOPIC, "share.auto.offset.reset=earliest"]),
        None
    );
    // The worker needs no right on the dead-letter topic.
    queue.reject();
    queue.wait_for_letter();
}

#[test]
fn default_dead_letter_needs_no_right_and_never_shows_its_job() {
    let queue = Queue::start();
    configure(&mut queue.connect("admin"), GROUP_TYPE, GROUP, &[COPY]);
    queue.reject();
    let topic = "__dead-letters-workers";
    let letter = queue.letter_in(topic);
    assert!(letter.contains("rejected") && !letter.contains("secret"));
    let by_worker = queue.connect("worker").try_fetch(topic, 0, 0, 0);
    assert_eq!(by_worker.err(), Some(TopicAuthorizationFailed));
}

#[test]
fn dead_letters_wait_until_their_owner_has_the_rights() {
    let mut queue = Queue::start();
    queue.rule("tuner", ALLOW, "WRITE topic dlq.jobs");
    let mut tuner = queue.connect("tuner");
    configure(&mut tuner, GROUP_TYPE, GROUP, &[TOPIC, COPY]);
    let no_owner = "errors.deadletterqueue.owner=";
    assert_eq!(
        try_configure(&mut tuner, GROUP_TYPE, GROUP, &[no_owner]),
        Err(InvalidConfig)
    );
    assert_eq!(
        replace(
            &mut tuner,
            &[TOPIC, COPY, no_owner, "share.auto.offset.reset=earliest"]
        ),
        None
    );
    queue.reject();
    queue
        .0
        .wait_until_it_says("lacks the permission READ on jobs");
    queue.rule("tuner", ALLOW, "READ topic jobs");
    queue.0.kill();
    queue.0.start_again();
    let mut worker = Session::on(queue.connect("worker"), "jobs");
    eventually("a fetch", || worker.fetch(1, 100).ok());
    queue
        .0
        .wait_until_it_says("lacks the permission CREATE on dlq.jobs");
    // A super user takes over.
    configure(&mut queue.connect("admin"), GROUP_TYPE, GROUP, &[TOPIC]);
    queue.wait_for_letter();
}

#[test]
fn a_worker_that_is_denied_the_dead_letter_topic_gets_no_records() {
    let queue = Queue::start();
    configure(
        &mut queue.connect("admin"),
        GROUP_TYPE,
        GROUP,
        &[TOPIC, COPY],
    );
    queue.rule("worker", DENY, "WRITE topic dlq.jobs");
    let mut worker = Session::on(queue.connect("worker"), "jobs");
    assert_eq!(worker.fetch(1, 100), Err(TopicAuthorizationFailed));
}

#[test]
fn groups_of_the_owner_only_deny() {
    let queue = Queue::start();
    let enabled = [("errors.deadletterqueue.group.enable", "true")];
    queue.connect("admin").create_topic("dlq.jobs", &enabled);
    for right in [
        "ALTER_CONFIGS group workers",
        "WRITE topic dlq.jobs",
        "READ topic jobs",
    ] {
        queue.rule("Group:ops", ALLOW, right);
    }
    let mut boss = Client::connect(queue.0.address());
    tokens::log_in(&mut boss, &tokens::token("boss", &["admins"]));
    assert_eq!(
        try_configure(&mut boss, GROUP_TYPE, GROUP, &[TOPIC]),
        Err(TopicAuthorizationFailed)
    );
    let mut ann = Client::connect(queue.0.address());
    tokens::log_in(&mut ann, &tokens::token("ann", &["ops", "CN=interns,O=x"]));
    assert_eq!(
        try_configure(&mut ann, GROUP_TYPE, GROUP, &[TOPIC, COPY]),
        Err(TopicAuthorizationFailed)
    );
    queue.rule("sso:ann", ALLOW, "WRITE topic dlq.jobs");
    configure(&mut ann, GROUP_TYPE, GROUP, &[TOPIC, COPY]);
    queue.rule("Group:CN=interns,O=x", DENY, "WRITE topic dlq.jobs");
    queue.reject();
    queue
        .0
        .wait_until_it_says("lacks the permission WRITE on dlq.jobs");
}
