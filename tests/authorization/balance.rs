//! Balance is klamm's own API, so Kafka has no answers to compare with. It needs the rights of
//! ListPartitionReassignments and AlterPartitionReassignments.

use klamm_base::ErrorCode::{ClusterAuthorizationFailed, InvalidRequest};
use klamm_protocol::balance::{Action, BalanceRequest};

use crate::authorization::rights::{self, ALLOW, acl, connect, create};
use crate::support::everyday::error;

#[test]
fn balancing_needs_describe_to_look_and_alter_to_change() {
    let node = rights::start(["alice".into()], &[]);
    let (mut admin, mut alice) = (connect(&node, "admin"), connect(&node, "alice"));
    let mut errors = || {
        use Action::*;
        let actions = [Describe, Rebalance, Reassign, Cancel, Drain, Resume, Share];
        actions.map(|action| error(alice.call(0, &BalanceRequest::of(action)).error_code))
    };
    let (denied, invalid) = (Some(ClusterAuthorizationFailed), Some(InvalidRequest));
    assert_eq!(errors(), [denied; 7]);
    create(
        &mut admin,
        vec![acl("alice", ALLOW, "DESCRIBE cluster kafka-cluster")],
    );
    assert_eq!(
        errors(),
        [None, denied, denied, denied, denied, denied, invalid]
    );
    create(
        &mut admin,
        vec![acl("alice", ALLOW, "ALTER cluster kafka-cluster")],
    );
    assert_eq!(errors(), [None, None, None, None, None, None, invalid]);
}
