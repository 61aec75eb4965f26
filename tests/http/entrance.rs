//! What all HTTP calls have in common.

use super::client::Http;
use super::secured::*;
use crate::support::TestNode;

#[test]
fn smoke() {
    let node = TestNode::start(&[]);
    assert_eq!(
        Http::to(node.address()).get("/console/api/topics").ok(),
        serde_json::json!([])
    );
    let node = super::secured::node(&[]);
    allow(
        &node,
        "alice",
        klamm_base::metadata::access::AclOperation::Read,
        klamm_base::metadata::access::AclResourceType::Subject,
        "x",
    );
    let mut rights = Rights::new(&node);
    rights.check("GET", "/console/api/topics", "", Denied::Open);
}
