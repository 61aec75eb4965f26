//! The semantics of Kafka's `StandardAuthorizer`, by example and against a plain model.

use std::net::{IpAddr, Ipv4Addr};

use proptest::prelude::*;

use super::*;
use crate::security::{Groups, Principal};
use klamm_base::metadata::access::principals::from_typed;
use klamm_base::metadata::access::{AclResource, PatternType};

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 1, 2, 3));

/// An ACL for topics: `allow alice WRITE orders from *`. A name that ends with `…` is a prefix.
fn acl(text: &str) -> Arc<Acl> {
    let words: Vec<&str> = text.split(' ').collect();
    let [permission, user, operation, name, "from", host] = words[..] else {
        panic!("{text}")
    };
    let (name, pattern) = match name.strip_suffix('…') {
        Some(prefix) => (prefix, PatternType::Prefixed),
        None => (name, PatternType::Literal),
    };
    let operations = AclOperation::ALL.iter();
    Arc::new(Acl {
        resource: AclResource {
            kind: AclResourceType::Topic,
            name: name.into(),
            pattern,
        },
        principal: from_typed(user).into(),
        host: host.into(),
        operation: *operations
            .clone()
            .find(|one| one.name() == operation)
            .unwrap(),
        permission: match permission {
            "allow" => AclPermission::Allow,
            _ => AclPermission::Deny,
        },
    })
}

fn authorizer(acls: &[&str]) -> Authorizer {
    with_default(false, acls.iter().map(|text| acl(text)))
}

fn with_default(allow: bool, acls: impl IntoIterator<Item = Arc<Acl>>) -> Authorizer {
    let config = AuthorizerConfig {
        authorizer_class_name: String::new(),
        super_users: "User:admin; User:root; Group:admins".into(),
        allow_everyone_if_no_acl_found: allow,
    };
    Authorizer::new(&config, acls)
}

fn may(authorizer: &Authorizer, user: &str, operation: AclOperation, topic: &str) -> bool {
    let who = Principal::user(user);
    authorizer
        .decide(
            Requester::new(&who, &Groups::none()),
            HERE,
            operation,
            AclResourceType::Topic,
            topic,
        )
        .allowed
}

use AclOperation::{Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write};

#[test]
fn patterns_match_names() {
    let authorizer = authorizer(&[
        "allow alice READ orders from *",
        "allow alice READ pay… from *",
        "allow bob READ * from *",
        "allow * READ public from *",
    ]);
    let readable = |user| {
        let names = [
            "orders",
            "orders-eu",
            "pay",
            "payments",
            "pa",
            "public",
            "ünder",
        ];
        names
            .into_iter()
            .filter(|name| may(&authorizer, user, Read, name))
            .collect::<Vec<_>>()
    };
    assert_eq!(readable("alice"), ["orders", "pay", "payments", "public"]);
    assert_eq!(readable("bob").len(), 7);
    assert_eq!(readable("carol"), ["public"]);
}

#[test]
fn denials_outweigh_permissions_of_any_pattern() {
    let authorizer = authorizer(&[
        "allow alice ALL orders from *",
        "deny alice WRITE ord… from *",
        "deny * DELETE * from *",
    ]);
    assert!(may(&authorizer, "alice", Read, "orders"));
    assert!(!may(&authorizer, "alice", Write, "orders"));
    assert!(!may(&authorizer, "alice", Delete, "orders"));
    assert!(
        may(&authorizer, "admin", Delete, "orders"),
        "super users may do everything"
    );
}

#[test]
fn permissions_imply_describe_and_denials_do_not() {
    let allowed_by = |operation: &str| {
        let authorizer = authorizer(&[&format!("allow alice {operation} t from *")]);
        let all = AclOperation::ALL.iter().copied();
        all.filter(|wanted| may(&authorizer, "alice", *wanted, "t"))
            .collect::<Vec<_>>()
    };
    assert_eq!(allowed_by("READ"), [Read, Describe]);
    assert_eq!(allowed_by("WRITE"), [Write, Describe]);
    assert_eq!(allowed_by("DELETE"), [Delete, Describe]);
    assert_eq!(allowed_by("ALTER"), [Alter, Describe]);
    assert_eq!(allowed_by("CREATE"), [Create]);
    assert_eq!(allowed_by("ALTER_CONFIGS"), [DescribeConfigs, AlterConfigs]);
    assert_eq!(allowed_by("ALL"), AclOperation::ALL);
    let authorizer = authorizer(&["allow alice ALL t from *", "deny alice READ t from *"]);
    assert!(may(&authorizer, "alice", Describe, "t"));
}

#[test]
fn hosts_are_addresses_and_networks() {
    let is_allowed = |host: &str, from: &str| {
        let authorizer = authorizer(&[&format!("allow alice READ t from {host}")]);
        let alice = Principal::user("alice");
        let from = from.parse().unwrap();
        authorizer
            .decide(
                Requester::new(&alice, &Groups::none()),
                from,
                Read,
                AclResourceType::Topic,
                "t",
            )
            .allowed
    };
    for (host, from, expected) in [
        ("10.1.2.3", "10.1.2.3", true),
        ("10.1.2.3", "::ffff:10.1.2.3", true),
        ("10.1.2.3", "10.1.2.4", false),
        ("10.1.0.0/16", "10.1.255.1", true),
        ("10.1.2.3/16", "10.1.255.1", true),
        ("10.1.0.0/16", "10.2.0.1", false),
        ("fd00::/8", "fd12::1", true),
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("example.org", "10.1.2.3", false),
    ] {
        assert_eq!(is_allowed(host, from), expected, "{host} {from}");
    }
}

#[test]
fn the_default_applies_only_to_resources_without_acls() {
    let authorizer = with_default(true, [acl("allow alice READ t from *")]);
    assert!(may(&authorizer, "bob", Write, "other"));
    assert!(!may(&authorizer, "bob", Read, "t"));
}

#[test]
fn a_verdict_names_its_rule() {
    let authorizer = authorizer(&[
        "allow alice READ t from *",
        "deny bob READ t… from 10.0.0.0/8",
    ]);
    let rule = |user: &str, topic| {
        let who = Principal::user(user);
        let verdict = authorizer.decide(
            Requester::new(&who, &Groups::none()),
            HERE,
            Read,
            AclResourceType::Topic,
            topic,
        );
        verdict.by.to_string()
    };
    assert_eq!(rule("root", "t"), "super.users");
    assert_eq!(
        rule("alice", "t"),
        "ACL: allow User:alice READ on topic t from any host"
    );
    assert_eq!(
        rule("bob", "t"),
        "ACL: deny User:bob READ on topics t* from 10.0.0.0/8"
    );
    assert_eq!(rule("carol", "t"), "no ACL of the resource allows it");
    assert_eq!(rule("carol", "x"), "no ACL for the resource");
}

#[test]
fn a_right_on_any_resource_is_found() {
    let may_write = |user: &str, acls: &[&str]| {
        let who = Principal::user(user);
        authorizer(acls).may_somewhere(
            Requester::new(&who, &Groups::none()),
            HERE,
            Write,
            AclResourceType::Topic,
        )
    };
    assert!(may_write("admin", &["deny * ALL * from *"]));
    assert!(!may_write("alice", &[]));
    assert!(may_write("alice", &["allow alice WRITE t from *"]));
    assert!(may_write("alice", &["allow * ALL t… from *"]));
    assert!(!may_write(
        "alice",
        &["allow alice READ t from *", "allow bob WRITE t from *"]
    ));
    assert!(!may_write(
        "alice",
        &["allow alice WRITE t from *", "deny alice WRITE * from *"]
    ));
    assert!(!may_write(
        "alice",
        &["allow alice WRITE t from *", "deny alice ALL t from *"]
    ));
    assert!(!may_write(
        "alice",
        &["allow alice WRITE to… from *", "deny * WRITE t… from *"]
    ));
    assert!(may_write(
        "alice",
        &["allow alice WRITE t… from *", "deny * WRITE to… from *"]
    ));
}

/// Looks at every ACL, like a reader of the documentation.
fn model(acls: &[Arc<Acl>], principals: &[String], operation: AclOperation, topic: &str) -> bool {
    let matches = |acl: &Acl| match (acl.resource.pattern, &*acl.resource.name) {
        (PatternType::Literal, "*") => true,
        (PatternType::Literal, name) => name == topic,
        (PatternType::Prefixed, prefix) => topic.starts_with(prefix),
    };
    let is_user = |acl: &Acl| principals.contains(&acl.principal.to_string());
    let applies = |acl: &&Arc<Acl>, permission| {
        let implied =
            permission == AclPermission::Allow && operation == Describe && acl.operation == Read;
        let same = acl.operation == operation || acl.operation == AclOperation::All;
        acl.permission == permission && matches(acl) && is_user(acl) && (same || implied)
    };
    acls.iter().any(|acl| applies(&acl, AclPermission::Allow))
        && !acls.iter().any(|acl| applies(&acl, AclPermission::Deny))
}

#[test]
fn denial_for_one_group_outweighs_all_allowing_rules() {
    let authorizer = authorizer(&[
        "allow ann WRITE t from *",
        "allow Group:payments WRITE t… from *",
        "deny Group:interns WRITE * from *",
        "allow User:Group:ops WRITE t from *",
    ]);
    let may_write = |user: &str, groups: &[&str]| {
        let (user, groups) = (Principal::user(user), Groups::named(groups));
        let (who, kind) = (Requester::new(&user, &groups), AclResourceType::Topic);
        let allowed = authorizer.decide(who, HERE, Write, kind, "t").allowed;
        assert_eq!(authorizer.may_somewhere(who, HERE, Write, kind), allowed);
        allowed
    };
    assert!(may_write("bob", &["payments"]) && may_write("ann", &[]));
    assert!(!may_write(
        "bob",
        &["Payments", "payment", "ops", "*", "ann", "admin"]
    ));
    assert!(!may_write("ann", &["payments", "interns"]));
    assert!(!may_write("Group:payments", &[]) && !may_write("Group:admins", &[]));
    assert!(may_write("bob", &["admins", "interns"]), "a super user");
}

#[test]
fn parents_of_groups_and_unknown_groups_only_deny() {
    let authorizer = authorizer(&[
        "allow ann WRITE t from *",
        "deny Group:/interns WRITE t from *",
        "allow Group:/ops WRITE u from *",
        "allow ann WRITE v from *",
    ]);
    let may_write = |groups: Arc<Groups>, topic: &str| {
        let user = Principal::user("ann");
        authorizer
            .decide(
                Requester::new(&user, &groups),
                HERE,
                Write,
                AclResourceType::Topic,
                topic,
            )
            .allowed
    };
    let named = |name: &str| Groups::named(&[name]);
    assert!(!may_write(named("/interns/eu/2027"), "t") && !may_write(Groups::unknown(), "t"));
    assert!(may_write(named("/interns-alumni"), "t") && may_write(named("/x/interns"), "t"));
    assert!(!may_write(named("/ops/guests"), "u") && !may_write(Groups::unknown(), "u"));
    assert!(
        may_write(Groups::named(&["/ops", "/ops/eu"]), "u") && may_write(Groups::unknown(), "v")
    );
    assert!(!may_write(named("admins/guests"), "u"), "no super user");
}

proptest! {
    #[test]
    fn decisions_match_a_scan_of_all_acls(
        texts in proptest::collection::vec("(allow|deny) (a|b|\\*) (READ|DESCRIBE|ALL) ([xyü]{1,3}…?|\\*) from \\*", 0..12),
        user in "a|b",
        topic in "[xyü]{1,4}",
        operation in prop_oneof![Just(Read), Just(Describe)],
    ) {
        let acls: Vec<_> = texts.iter().map(|text| acl(text)).collect();
        let authorizer = with_default(false, acls.iter().cloned());
        let principals = [format!("User:{user}"), "User:*".into()];
        prop_assert_eq!(may(&authorizer, &user, operation, &topic), model(&acls, &principals, operation, &topic));
    }

    /// Resources have so many ACLs that the search skips some.
    #[test]
    fn all_acls_of_a_user_and_its_groups_are_found(
        principals in proptest::collection::vec("((Group|User|Role|Zone|Alias):[!a-f]{1,2}|Group:[ab]/[ab]|User:\\*)", 0..150),
        user in "[!a-f]{1,2}",
        groups in proptest::collection::vec("[!a-f]{1,2}(/[ab])?", 0..6),
        is_unknown in proptest::bool::weighted(0.2),
        wants_all: bool,
    ) {
        let mut index = AclIndex::default();
        for (id, principal) in (0..).zip(&principals) {
            let on = acl(["allow x READ u from *", "allow x READ t from *", "deny x READ t from *"][id as usize % 3]);
            let rule = Acl { principal: principal.as_str().into(), ..(*on).clone() };
            index.set(Uuid::from_u128(id), Some(Arc::new(rule)));
        }
        let mut own = Vec::from_iter(groups.iter().map(|it| format!("Group:{it}")));
        own.extend(groups.iter().filter_map(|it| Some(format!("Group:{}", it.split_once('/')?.0))));
        own.extend(principals.iter().filter(|it| is_unknown && it.starts_with("Group:")).cloned());
        own.extend([format!("User:{user}"), "User:*".into()]);
        let all = index.iter().map(|(_, acl)| acl);
        let mut expected = Vec::from_iter(all.filter(|acl| &*acl.resource.name == "t" && own.contains(&acl.principal.to_string())));
        let is_wanted = |acl: &Acl| wants_all || acl.permission == AclPermission::Deny;
        expected.retain(|acl| is_wanted(acl));
        expected.sort();
        let (user, groups) = (Principal::user(&user), Groups::of(&groups, is_unknown));
        let resource = (AclResourceType::Topic, PatternType::Literal, "t");
        let naming = |ruled| index.naming(ruled, Requester::new(&user, &groups), is_wanted);
        prop_assert_eq!(Vec::from_iter(index.ruled(resource).into_iter().flat_map(naming)), expected);
    }
}
