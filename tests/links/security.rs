//! Logins at the source, rights on both sides, and `klamm acl copy`.

use klamm_protocol::links::DescribeLinksRequest;

use super::*;
use crate::authorization::rights;
use crate::support::process::{BrokerProcess, Launch};

const PASSWORD: &str = "never-show-this";

/// A node with the users `admin`, `link` and `guest`, and a terminal with their files.
fn secured() -> (BrokerProcess, Terminal) {
    let settings = rights::secured(["guest".to_owned()]).map(|it| {
        it.replace(
            r#"user_guest="x""#,
            &format!(r#"user_guest="x" user_link="{PASSWORD}""#),
        )
    });
    let node = Launch::with(&[&settings.each_ref().map(|it| &**it)[..], &SMALL].concat()).start();
    let at = Terminal::of(node.bootstrap());
    for (user, password) in [("admin", "x"), ("guest", "x"), ("link", PASSWORD)] {
        at.file(user, format!("security.protocol=SASL_PLAINTEXT\r\nsasl.mechanism=PLAIN\r\nsasl.username={user}\r\nsasl.password={password}\r\n"));
    }
    (node, at)
}

fn as_admin(at: &Terminal, line: &str) -> String {
    at.ok(&format!("{line} --command-config admin"))
}

#[test]
fn a_link_needs_rights_on_both_sides_and_never_shows_its_login() {
    let ((source, there), (mut target, here)) = (secured(), secured());
    as_admin(&there, "topic create t");
    there.ok_with("a\n", "produce t --command-config admin");
    as_admin(&there, "acl allow link describe t");
    let create = format!(
        "link create old --from {} --client-config link --topics .*",
        source.bootstrap()
    );
    here.fails(
        1,
        &format!("{create} --command-config admin"),
        &["lacks READ and DESCRIBE_CONFIGS on topic t"],
    );
    as_admin(&there, "acl allow link read,describe-configs t");
    here.fails(
        1,
        &format!("{create} --command-config guest"),
        &["CLUSTER_AUTHORIZATION_FAILED", "guest alter --cluster"],
    );
    as_admin(&there, "acl allow link describe --cluster");
    as_admin(&here, &create);
    as_admin(&here, "link verify old --client-config link");
    here.fails(
        1,
        "link alter old --from 127.0.0.1:1 --command-config admin",
        &["credentials must be given again"],
    );
    here.fails(
        1,
        "link alter old --forward-writes --command-config admin",
        &["lacks WRITE"],
    );

    here.fails(
        1,
        "link list --command-config guest",
        &["CLUSTER_AUTHORIZATION_FAILED"],
    );
    as_admin(&here, "acl allow guest describe --cluster");
    assert_eq!(
        here.json("link status old --command-config guest")["topics"],
        serde_json::json!([])
    );
    here.fails(
        1,
        "link status old --group g --command-config guest",
        &["GROUP_AUTHORIZATION_FAILED"],
    );

    let mut client = Client::connect(target.address());
    rights::log_in(&mut client, "admin");
    assert!(
        client.call(0, &DescribeLinksRequest::default()).links[0]
            .link
            .login
            .0
            .is_empty()
    );
    let mut shown = [
        "link status old --output json",
        "cluster events --output json",
    ]
    .map(|it| as_admin(&here, it))
    .concat();
    shown += &target.said();
    target.stop();
    let files = std::fs::read_dir(target.data().join("metadata"))
        .unwrap()
        .map(|it| it.unwrap().path());
    let dumps: String = files
        .map(|path| here.run(&format!("dump {}", path.display())).stdout)
        .collect();
    assert!(dumps.contains("Link {"), "{dumps}");
    shown += &dumps;
    assert!(!shown.contains(PASSWORD));
}

#[test]
fn a_link_keeps_the_certificates_of_a_source_with_tls() {
    let there = Terminal::without_broker();
    let source =
        crate::cli::served::Served::start(&there, "--secure --data data --listen 127.0.0.1:0");
    let login = there.dir().join("data/security/client.properties");
    let options = format!(
        "-b {} --command-config {}",
        source.address(),
        login.display()
    );
    there.ok(&format!("topic create t {options}"));
    there.ok_with("a\n", &format!("produce t {options}"));
    let mut target = Site::start(&[]);
    target.at.ok(&format!(
        "link create old --from {} --client-config {} --topics t",
        source.address(),
        login.display()
    ));
    target.await_end("t", 1);
}

#[test]
fn acls_are_added_and_with_exact_also_removed() {
    let ((source, there), (_target, here)) = (secured(), secured());
    as_admin(&there, "acl allow guest read t --group g");
    as_admin(&here, "acl allow guest write own");
    as_admin(&here, "acl allow guest describe --cluster");
    let copy = format!(
        "acl copy --from {} --client-config admin",
        source.bootstrap()
    );
    let rules = || {
        here.json("acl list --command-config admin")
            .as_array()
            .unwrap()
            .len()
    };
    let (before, theirs) = (
        rules(),
        there
            .json("acl list --command-config admin")
            .as_array()
            .unwrap()
            .len(),
    );
    assert!(as_admin(&here, &format!("{copy} --dry-run")).contains("Would add"));
    assert_eq!(rules(), before);
    as_admin(&here, &copy);
    assert_eq!(rules(), before + theirs);
    here.fails(
        1,
        &format!("{copy} --exact --command-config admin"),
        &["--yes"],
    );
    as_admin(&here, &format!("{copy} --exact --yes"));
    assert_eq!(rules(), theirs + 1, "the rule about the cluster stays");
}

#[test]
fn what_the_login_cannot_see_is_never_complete() {
    let ((source, there), (_target, here)) = (secured(), secured());
    as_admin(&there, "topic create orders payments");
    there.ok_with("a\n", "produce orders --command-config admin");
    as_admin(&there, "consume orders --group billing --from-beginning -e");
    as_admin(&there, "acl allow link read,describe-configs orders*");
    let says = |code, line: &str, words: &[&str]| {
        here.fails(code, &format!("link {line} --command-config admin"), words)
    };
    let all_refuse = |words: &[&str]| {
        for line in [
            "verify old --client-config link",
            "promote old",
            "promote old --dry-run --quiet-for 0",
        ] {
            says(1, line, words);
        }
    };
    let unknown = ["all topics that match '.*'", "all groups that match '.*'"];
    says(
        0,
        &format!(
            "create old --from {} --client-config link --topics .*",
            source.bootstrap()
        ),
        &unknown,
    );
    all_refuse(&unknown);
    says(0, "promote old --force --dry-run", &unknown);
    let status = as_admin(&here, "link status old");
    assert!(
        status.contains(unknown[1]) && !status.contains("is complete"),
        "{status}"
    );
    says(
        1,
        "verify old --client-config admin",
        &["Topic payments has no mirror", "Group billing has offsets"],
    );

    as_admin(&there, "acl allow link describe --cluster");
    all_refuse(&["topic payments", "group billing"]);
    says(1, "promote old --topics orders", &["group billing"]);
    as_admin(&there, "acl allow link describe --group billing");
    says(0, "alter old --exclude-topics payments", &[]);
    says(0, "promote old --quiet-for 0", &[]);
    says(0, "verify old --client-config admin", &[]);
}

#[test]
fn rules_for_roles_are_refused_and_those_for_subjects_are_derived() {
    use kafka_protocol::messages::CreateAclsRequest;
    use kafka_protocol::messages::create_acls_request::AclCreation;

    let ((source, there), (target, here)) = (secured(), secured());
    as_admin(&there, "acl allow guest read t");
    let copy = format!(
        "acl copy --from {} --client-config admin --command-config admin",
        source.bootstrap()
    );
    let registry = crate::http::client::Http::to(target.address());
    registry
        .as_user("admin", "x")
        .post("/subjects/t-value/versions", r#"{"schema":"\"int\""}"#)
        .ok();
    here.fails(0, &copy, &["--subjects"]);
    here.ok(&format!("{copy} --subjects"));
    registry.as_user("guest", "x").get("/schemas/ids/1").ok();
    as_admin(&there, "acl remove guest read t --yes");
    here.ok(&format!("{copy} --subjects --exact --yes"));
    assert!(!as_admin(&here, "acl list").contains("t-value"));

    let mut client = Client::connect(source.address());
    rights::log_in(&mut client, "admin");
    let denial = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name("t".into())
        .with_principal("RedpandaRole:interns".into())
        .with_host("*".into())
        .with_operation(3)
        .with_permission_type(2);
    assert_eq!(
        client
            .call(
                2,
                &CreateAclsRequest::default().with_creations(vec![denial])
            )
            .results[0]
            .error_code,
        0
    );
    here.fails(
        1,
        &copy,
        &["begins with User: or Group:", "no ACL was added"],
    );
    here.fails(0, &format!("{copy} --dry-run"), &["has no effect"]);
}

#[test]
fn rights_that_are_taken_away_hold_back_deletions_and_the_promotion() {
    let ((source, there), (_target, here)) = (secured(), secured());
    as_admin(&there, "topic create t");
    there.ok_with("a\nb\n", "produce t --command-config admin");
    as_admin(
        &there,
        "consume t --group g --from-beginning --max-messages 1",
    );
    as_admin(&there, "acl allow link read,describe-configs *");
    as_admin(&there, "acl allow link describe --group *");
    as_admin(
        &here,
        &format!(
            "link create old --from {} --client-config link --topics t",
            source.bootstrap()
        ),
    );
    as_admin(&here, "link status old --group g");

    as_admin(&there, "acl deny link describe --group g --yes");
    as_admin(&there, "consume t --group g -e");
    let mut client = Client::connect(source.address());
    rights::log_in(&mut client, "admin");
    client.delete_records("t", 2).unwrap();
    eventually("several rounds", || {
        let status = here.json("link status old --command-config admin");
        (status["offsets_age_seconds"].as_f64() > Some(4.0)).then_some(())
    });
    as_admin(&there, "acl deny link read t --yes");
    here.fails(
        1,
        "link promote old --dry-run --quiet-for 0 --command-config admin",
        &["group g", "lacks READ"],
    );
    as_admin(&here, "link promote old --force");
    assert_eq!(as_admin(&here, "consume t --group g -e"), "b\n");
}
