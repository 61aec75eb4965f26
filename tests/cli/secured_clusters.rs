//! What a secured cluster enforces for all its nodes, and how its secret is changed.

use std::fs;
use std::time::{Duration, Instant};

use crate::cli::served::Served;
use crate::cli::terminal::Terminal;
use crate::support::process::own_port;
use crate::support::waiting::within_limit;

const MORE_OPEN: &str = "less secure than the other nodes";
const AUTHORIZER: &str =
    "--set authorizer.class.name=StandardAuthorizer --set super.users=User:admin";

/// Repeats a command until it has succeeded or printed `words`.
fn wait_for(at: &Terminal, command: &str, words: Option<&str>) {
    let mut last = None;
    let passed = within_limit(|| {
        let ran = last.insert(at.run(command));
        let is_so = words.map_or(ran.code == Some(0), |words| ran.stdout.contains(words));
        is_so.then_some(())
    });
    assert!(passed.is_some(), "klamm {command}: {last:?}");
}

/// The address and the directory of each node.
fn places<const N: usize>() -> [(String, String); N] {
    std::array::from_fn(|node| {
        let address = format!("127.0.0.1:{}", own_port());
        (format!("--data data{node} --listen {address}"), address)
    })
}

#[test]
fn node_with_less_security_neither_joins_nor_returns() {
    let at = Terminal::without_broker();
    let [(one, first), (two, _)] = places();
    at.file("pw", "secret");
    at.file("klamm.toml", "listeners = 'SASL_PLAINTEXT://:9092'");
    let login = format!("-b {first} --user admin --password-file pw");
    let secured = format!("--config klamm.toml {AUTHORIZER}");
    let _first = Served::start(
        &at,
        &format!("{one} {secured} --add-scram [name=admin,password=secret]"),
    );

    let token = at.run(&format!("cluster token {login}"));
    token.failed(
        0,
        "cluster token",
        &["--secret-file", "rejects nodes with weaker security"],
    );
    let command = at.ok(&format!("cluster token --to secret {login}"));
    let secret = fs::read_to_string(at.dir().join("secret")).unwrap();
    assert!(command.contains("--config klamm.toml") && !command.contains(secret.trim()));

    let two = format!("{two} --join {first} --secret-file secret");
    for (less, key) in [
        ("--config klamm.toml", "authorizer.class.name"),
        (AUTHORIZER, "without a login"),
        (
            &format!("{secured} --set allow.everyone.if.no.acl.found=true"),
            "allow.everyone",
        ),
    ] {
        Served::refused(&at, &format!("{two} {less}"), &[MORE_OPEN, key]);
    }
    assert_eq!(
        at.json(&format!("cluster brokers {login}"))
            .as_array()
            .unwrap()
            .len(),
        1
    );
    Served::start(&at, &format!("{two} {secured}")).stop();

    Served::refused(&at, &format!("{two} --config klamm.toml"), &["less secure"]);
    let explicit = format!("{two} --config klamm.toml --set authorizer.class.name=");
    Served::refused(&at, &explicit, &[MORE_OPEN, "security.downgrade.enable"]);
    let _second = Served::start(
        &at,
        &format!("{explicit} --set security.downgrade.enable=true"),
    );
    wait_for(
        &at,
        &format!("cluster status {login}"),
        Some("Node 2 is less secure than node 1"),
    );
}

/// Three nodes of `--secure`, and the options of their administrator.
fn secure_cluster(at: &Terminal, places: &[(String, String); 3]) -> (Vec<Served>, String) {
    let mut nodes = vec![Served::start(at, &format!("--secure {}", places[0].0))];
    let all = places.each_ref().map(|(_, address)| &**address).join(",");
    let login = format!("--profile ./.config/klamm/secure.toml -b {all}");
    at.ok(&format!("cluster token --to first {login}"));
    for (place, _) in &places[1..] {
        let join = format!("--join {} --secret-file first", places[0].1);
        nodes.push(Served::start(at, &format!("--secure {place} {join}")));
    }
    wait_for(at, &format!("cluster status --can-stop 3 {login}"), None);
    (nodes, login)
}

#[test]
fn locked_out_administrator_sets_a_password_through_one_node() {
    let (at, places) = (Terminal::without_broker(), places());
    let (mut nodes, _) = secure_cluster(&at, &places);
    nodes.pop().unwrap().stop();
    let local = format!("127.0.0.1:{}", own_port());
    let listeners = format!("listeners=SASL_SSL://{},PLAINTEXT://{local}", places[2].1);
    let users = "super.users=User:admin;User:ANONYMOUS";
    let _rescue = Served::start(
        &at,
        &format!("--data data2 --set {users} --set {listeners}"),
    );
    at.file("pw", "new-password");
    at.ok(&format!(
        "user set-password admin --new-password-file pw -b {local}"
    ));
    let login = "--user admin --password-file pw --ca data0/security/ca.pem";
    wait_for(&at, &format!("user list -b {} {login}", places[0].1), None);
}

#[test]
fn commands_do_not_overlook_topics_that_the_user_may_not_describe() {
    let (at, places) = (Terminal::without_broker(), places());
    let (_nodes, admin) = secure_cluster(&at, &places);
    at.file("pw", "password-of-bob");
    at.ok(&format!(
        "topic create hidden --replica-assignment 2 {admin}"
    ));
    at.ok(&format!("user create bob --new-password-file pw {admin}"));
    let login = "--user bob --password-file pw --ca data0/security/ca.pem";
    let bob = |command: &str| format!("{command} -b {} {login}", places[0].1);
    let allow = |right: &str| at.ok(&format!("acl allow bob {right} {admin}"));
    let refuses = |command: &str, words: &str| {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let ran = at.run(&bob(command));
            if ran.code == Some(1) && ran.stderr.contains(words) {
                return;
            }
            assert!(Instant::now() < deadline, "klamm {command}: {ran:?}");
        }
    };
    refuses("cluster move-logs 1 --even", "allow bob alter --cluster");
    allow("alter --cluster");
    for command in ["cluster remove 2", "cluster rebalance --raise 3"] {
        refuses(command, "allow bob describe '*'");
    }
    assert_eq!(
        at.json(&bob("cluster drain 2 --dry-run"))["hides_topics"],
        true
    );
    allow("describe '*'");
    wait_for(&at, &bob("cluster rebalance --raise 3"), None);
}

#[test]
fn secret_changes_node_by_node_while_clients_write() {
    let (at, places) = (Terminal::without_broker(), places());
    let (mut nodes, login) = secure_cluster(&at, &places);
    let authority = at.dir().join("data0/security/ca.pem");
    let copy_authority = |name: &str| fs::copy(&authority, at.dir().join(name)).unwrap();
    copy_authority("old.pem");
    at.ok(&format!("topic create t {login}"));
    at.ok(&format!("cluster token --rotate --to secret {login}"));

    let mut restart_all = |options: &str, trusted: &str| {
        for (id, (place, _)) in (1..).zip(&places) {
            // The profile has the authorities of the first node.
            wait_for(
                &at,
                &format!("cluster status --can-stop {id} {login}"),
                None,
            );
            nodes.remove(0).stop();
            at.ok_with("x\n", &format!("produce t {login} --ca {trusted}"));
            nodes.push(Served::start(&at, &format!("{place} {options}")));
        }
    };
    restart_all("--secret-file secret", "old.pem");
    copy_authority("both.pem");
    let secrets = fs::read_to_string(at.dir().join("secret")).unwrap();
    at.file("secret", secrets.lines().next().unwrap());
    restart_all("--secret-file secret", "both.pem");
    // The directories have the new secret, and no longer trust the old authority.
    restart_all("", "both.pem");
    assert_eq!(
        at.ok(&format!("consume t --from-beginning -e {login}")),
        "x\n".repeat(9)
    );
    assert_eq!(
        fs::read_to_string(&authority)
            .unwrap()
            .matches("BEGIN")
            .count(),
        1
    );
    at.fails(
        1,
        &format!("topic list {login} --ca old.pem"),
        &["unknown CA"],
    );
    let stranger = format!(
        "--secure --data old --listen 127.0.0.1:0 --join {}",
        places[0].1
    );
    Served::refused(
        &at,
        &format!("{stranger} --secret-file first"),
        &["another cluster secret"],
    );
}

#[test]
fn first_node_with_a_new_disk_keeps_the_profile() {
    let (at, places) = (Terminal::without_broker(), places());
    let (mut nodes, login) = secure_cluster(&at, &places);
    let profile = at.dir().join(".config/klamm/secure.toml");
    let edited = fs::read_to_string(&profile).unwrap() + "# edited\n";
    fs::write(&profile, &edited).unwrap();
    drop(nodes.remove(0));
    fs::remove_dir_all(at.dir().join("data0")).unwrap();
    let _first = Served::start(
        &at,
        &format!("--secure --secret-file first {}", places[0].0),
    );
    wait_for(&at, &format!("cluster status --can-stop 2 {login}"), None);
    let kept = [profile.clone(), profile.with_extension("toml.old")].map(fs::read_to_string);
    assert!(kept.into_iter().flatten().any(|text| text == edited));
}
