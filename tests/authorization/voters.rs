//! Changes of voters need ALTER on the cluster.

use kafka_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use klamm_base::ErrorCode;
use klamm_protocol::voters::AlterVoterRequest;

use crate::authorization::rights::{self, ALLOW, acl};

#[test]
fn only_users_who_may_alter_the_cluster_change_voters() {
    let node = rights::start(["reader", "operator"].map(String::from), &[]);
    let acls = vec![
        acl("reader", ALLOW, "DESCRIBE cluster kafka-cluster"),
        acl("operator", ALLOW, "ALTER cluster kafka-cluster"),
    ];
    rights::create(&mut rights::connect(&node, "admin"), acls);
    for (user, is_denied) in [("reader", true), ("operator", false)] {
        let mut client = rights::connect(&node, user);
        let codes = [
            client.call(0, &AddRaftVoterRequest::default()).error_code,
            client
                .call(0, &RemoveRaftVoterRequest::default())
                .error_code,
            client.call(0, &AlterVoterRequest::default()).error_code,
        ];
        let denied = codes.map(|code| code == ErrorCode::ClusterAuthorizationFailed.code());
        assert_eq!(denied, [is_denied; 3], "{user}");
    }
}
