//! AddRaftVoter and RemoveRaftVoter on a single node. `cluster/voters.rs` has successful changes.

use kafka_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use uuid::Uuid;

use crate::every_api::told::code;
use crate::support::TestNode;
use crate::support::everyday::text;

#[test]
fn impossible_changes_of_voters_are_refused() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    let controller = &node.node().broker().controller;
    let own = controller.quorum().key().dir;
    // Kafka's tool reads this one from meta.properties.
    let log_dir = controller.image().broker(1).unwrap().log_dirs[0];
    let other = Uuid::from_u128(777);
    for (cluster_id, id, dir, expected) in [
        (None, 1, own, ["DuplicateVoter", "InvalidRequest"]),
        (None, 1, log_dir, ["DuplicateVoter", "InvalidRequest"]),
        (None, 1, other, ["InvalidRequest", "VoterNotFound"]),
        (None, 2, other, ["InvalidRequest", "VoterNotFound"]),
        (None, 1, Uuid::nil(), ["InvalidRequest"; 2]),
        (None, -1, own, ["InvalidRequest"; 2]),
        (Some("other"), 1, own, ["InconsistentClusterId"; 2]),
    ] {
        let add = AddRaftVoterRequest::default()
            .with_cluster_id(cluster_id.map(text))
            .with_timeout_ms(30_000)
            .with_voter_id(id)
            .with_voter_directory_id(dir);
        let remove = RemoveRaftVoterRequest::default()
            .with_cluster_id(cluster_id.map(text))
            .with_voter_id(id)
            .with_voter_directory_id(dir);
        let codes = [
            client.call(0, &add).error_code,
            client.call(0, &remove).error_code,
        ];
        assert_eq!(codes.map(code), expected, "{cluster_id:?} {id} {dir}");
    }
}
