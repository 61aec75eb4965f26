//! A node with logins and rights, and the check of every route against it.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{AlterClientQuotasRequest, CreateAclsRequest};
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::metrics::http::Part;
use klamm_server::limits::{Bounds, ConnectionLimits};
use klamm_server::overflow_queue::OverflowQueue;
use klamm_server::shared::Shared;
use klamm_web::{Class, Node, Routes};

use super::client::Http;
use crate::audit::records;
use crate::authorization::rights::{ALLOW, DENY, acl};
use crate::authorization::tokens;
use crate::cli::terminal::Terminal;
use crate::support::TestNode;
use crate::support::everyday::text;
use crate::support::waiting::eventually;

/// `admin` may do everything. `alice` and `bob` have no rights.
pub const SETTINGS: [&str; 6] = [
    "listeners=SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
    r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret" user_alice="secret" user_bob="secret";"#,
    "authorizer.class.name=StandardAuthorizer",
    "super.users=User:admin",
    "connection.failed.authentication.delay.ms=0",
];

pub fn node(more: &[&str]) -> TestNode {
    TestNode::start(&[&SETTINGS, more].concat())
}

/// For [`Rights`].
pub fn node_with_tokens(more: &[&str]) -> TestNode {
    node(
        &[
            &tokens::settings()[..],
            &records::ON,
            &["audit.access.topics=*"],
            more,
        ]
        .concat(),
    )
}

pub fn user(node: &TestNode, name: &str) -> Http {
    Http::to(node.address()).as_user(name, "secret")
}

/// The name of the cluster is `kafka-cluster`.
pub fn allow(
    node: &TestNode,
    user: &str,
    operation: AclOperation,
    kind: AclResourceType,
    name: &str,
) {
    let acl = AclCreation::default()
        .with_resource_type(kind as i8)
        .with_resource_name(text(name))
        .with_resource_pattern_type(3)
        .with_principal(text(&format!("User:{user}")))
        .with_host(text("*"))
        .with_operation(operation as i8)
        .with_permission_type(3);
    create(node, acl);
}

fn create(node: &TestNode, acl: AclCreation) {
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    let created =
        node.block_on(async { web_node(node).privileged_client().send_any(&request).await });
    assert_eq!(created.unwrap().results[0].error_code, 0);
}

pub fn set_quota(node: &TestNode, user: &str, key: &str, value: f64) {
    let entity = EntityData::default().with_entity_type(text("user"));
    let entry = EntryData::default()
        .with_entity(vec![entity.with_entity_name(Some(text(user)))])
        .with_ops(vec![
            OpData::default().with_key(text(key)).with_value(value),
        ]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let set = node.block_on(async { web_node(node).privileged_client().send_any(&request).await });
    assert_eq!(set.unwrap().entries[0].error_code, 0);
}

fn web_node(node: &TestNode) -> Arc<Node> {
    let broker = node.node().broker().clone();
    let bounds = Bounds::of(&broker.config().network);
    Node::new(Shared {
        broker,
        limits: ConnectionLimits::new(bounds, 100),
        node_listener: node.node().listening()[0].0.as_str().into(),
        overflow_queue: OverflowQueue::new(1),
        frame_limit: 1 << 20,
        idle_after: crate::support::node::DEADLINE,
        connections: Default::default(),
        fences: Default::default(),
        stop: Default::default(),
    })
}

pub fn routes(node: &TestNode) -> Routes {
    node.block_on(async { klamm_http::front::routes(&web_node(node)) })
}

/// What a user without rights gets.
#[derive(Clone, Copy, Debug)]
pub enum Denied {
    /// 401 or 403, in the status or, for records, in the `error_code` of the body.
    Refused,
    /// Any answer without this word, which the answer for `admin` has.
    Hidden(&'static str),
    /// The same status as `admin`.
    Open,
}

/// Calls routes without a login, without rights, with all rights denied to a group of the user, and with all
/// rights, in this order.
pub struct Rights<'a> {
    node: &'a TestNode,
    routes: Routes,
    called: BTreeSet<(String, &'static str)>,
    /// The calls whose changes in the audit log contradict the class of their route.
    misclassed: Vec<String>,
    /// Further headers of the next calls.
    pub headers: Vec<(&'static str, &'static str)>,
}

impl<'a> Rights<'a> {
    pub fn new(node: &'a TestNode) -> Self {
        for resource in ["cluster kafka-cluster", "topic *", "group *", "subject *"] {
            create(node, acl("sso:ann", ALLOW, &format!("ALL {resource}")));
            create(node, acl("Group:interns", DENY, &format!("ALL {resource}")));
        }
        Self {
            node,
            routes: routes(node),
            called: BTreeSet::new(),
            misclassed: Vec::new(),
            headers: Vec::new(),
        }
    }

    #[track_caller]
    pub fn check(&mut self, method: &str, path: &str, body: impl ToString, denied: Denied) {
        let bare = path.split('?').next().unwrap();
        let found = self.routes.find(&method.parse().unwrap(), bare);
        let route = found
            .unwrap_or_else(|_| panic!("no route for {method} {path}"))
            .route;
        self.called.insert((method.into(), route.path));
        let call = |http: Http| {
            let http = self
                .headers
                .iter()
                .fold(http, |http, it| http.with(it.0, it.1));
            http.call(method, path, body.to_string())
        };
        let anonymous = call(Http::to(self.node.address()));
        assert_eq!(
            anonymous.status,
            if route.is_public { 200 } else { 401 },
            "{method} {path}"
        );
        let bob = call(user(self.node, "bob"));
        let bearer = format!("Bearer {}", tokens::token("ann", &["interns"]));
        let intern = call(Http::to(self.node.address()).with("authorization", &bearer));
        let before = self.changes_of_admin();
        let admin = call(user(self.node, "admin"));
        let is_recorded = self.changes_of_admin() > before;
        // The commit of a consumer can be a reset.
        if is_recorded != (route.class == Class::Change) && route.class != Class::Routine {
            self.misclassed.push(format!("{method} {path}"));
        }
        assert_eq!(intern.status, bob.status, "{method} {path}: {intern:?}");
        let is_refusal = |body: &str| body.contains(r#""error_code":403"#);
        assert!(
            admin.status < 300 && !is_refusal(&admin.body),
            "{method} {path}: {admin:?}"
        );
        for other in [bob, intern] {
            let is_right = match denied {
                Denied::Refused => other.status == 403 || is_refusal(&other.body),
                Denied::Hidden(word) => admin.body.contains(word) && !other.body.contains(word),
                Denied::Open => other.status == admin.status,
            };
            assert!(
                is_right,
                "{method} {path} must be {denied:?}: {other:?}, and for admin {admin:?}"
            );
        }
    }

    fn changes_of_admin(&self) -> usize {
        let log = self.node.node().broker().audit.as_ref().unwrap();
        log.urgent.notify_one();
        eventually("the copy", || log.is_copied().then_some(()));
        let at = Terminal::at(self.node);
        at.file("password", "secret");
        let login = "--user admin --mechanism PLAIN --password-file password";
        let all = records::read(&at, login).unwrap();
        all.iter()
            .filter(|it| records::summary(it).starts_with("User:admin change"))
            .count()
    }

    /// Fails unless all routes of a part were checked whose path is selected.
    #[track_caller]
    pub fn assert_complete(&self, part: Part, is_selected: impl Fn(&str, &str) -> bool) {
        let all = self.routes.iter().filter(|route| route.part == part);
        let all = all.map(|route| (route.method.to_string(), route.path));
        let missing: Vec<_> = all
            .filter(|it| is_selected(&it.0, it.1) && !self.called.contains(it))
            .collect();
        assert!(missing.is_empty(), "not checked: {missing:?}");
        assert!(
            self.misclassed.is_empty(),
            "the audit log contradicts the class of {:?}",
            self.misclassed
        );
    }
}
