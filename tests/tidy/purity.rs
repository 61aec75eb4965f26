//! Files that decide take time and input as arguments: they use no clock, socket or file.

use super::paths::paths;
use super::sources;

/// Files that decide, by the beginning of their path below `src/`.
const PURE: &[&str] = &[
    "base/coordinator_topics.rs",
    "base/events/event.rs",
    "base/events/store.rs",
    "base/events/topics.rs",
    "base/metadata",
    "base/pattern",
    "base/planner",
    "base/topic_name.rs",
    "broker/api/login.rs",
    "broker/client_metrics",
    "broker/delivery/acknowledgements.rs",
    "broker/delivery/deliveries.rs",
    "broker/delivery/demand.rs",
    "broker/delivery/letters.rs",
    "broker/delivery/rewind.rs",
    "broker/delivery/sessions.rs",
    "broker/membership/agreement/panel.rs",
    "cli/acl/mistakes.rs",
    "cli/acl/rules.rs",
    "cli/cluster/elect/plan.rs",
    "cli/config_import",
    "cli/schema/format.rs",
    "cli/schema/imports.rs",
    "cli/schema/layout.rs",
    "cli/schema/reasons.rs",
    "cli/startup/given.rs",
    "client/input/encoder.rs",
    "client/log_moves/plan.rs",
    "client/moves/facts.rs",
    "client/moves/planned.rs",
    "client/moves/racks.rs",
    "client/moves/rebalance.rs",
    "client/moves/required.rs",
    "client/redrive/progress.rs",
    "client/registry/login.rs",
    "console/messages/decoder.rs",
    "console/messages/filter.rs",
    "console/messages/hex.rs",
    "console/messages/page.rs",
    "console/messages/scan.rs",
    "http/front/guard.rs",
    "node/catching_up.rs",
    "web/media.rs",
    "client/registry/server.rs",
    "client/registry/stored.rs",
    "client/status/judgement.rs",
    "client/status/tolerance.rs",
    "client/status/warnings.rs",
    "controller/access",
    "controller/balance",
    "controller/balance_notes.rs",
    "controller/brokers",
    "controller/cluster",
    "controller/events",
    "controller/decision.rs",
    "controller/lib.rs",
    "controller/partitions",
    "controller/quorum/choice",
    "controller/quorum/elections.rs",
    "controller/quorum/health.rs",
    "controller/quorum/history.rs",
    "controller/quorum/lead.rs",
    "controller/quorum/members.rs",
    "controller/quorum/message.rs",
    "controller/quorum/reachability.rs",
    "controller/quorum/recovery/plan.rs",
    "controller/quorum/recovery/report.rs",
    "controller/quorum/timeouts.rs",
    "controller/random.rs",
    "controller/request.rs",
    "controller/runtime",
    "controller/topics",
    "coordinator/group/classic",
    "coordinator/group/client.rs",
    "coordinator/group/consumer",
    "coordinator/group/offsets.rs",
    "coordinator/group/reconcile.rs",
    "coordinator/group/record",
    "coordinator/group/shard",
    "coordinator/group/share",
    "coordinator/group/stored.rs",
    "coordinator/group/streams",
    "coordinator/group/timer.rs",
    "coordinator/parked.rs",
    "coordinator/shard.rs",
    "coordinator/share_state",
    "coordinator/timers.rs",
    "coordinator/transaction/add_partitions.rs",
    "coordinator/transaction/compare.rs",
    "coordinator/transaction/config.rs",
    "coordinator/transaction/describe.rs",
    "coordinator/transaction/end_transaction.rs",
    "coordinator/transaction/expiry.rs",
    "coordinator/transaction/init_producer_id.rs",
    "coordinator/transaction/metadata.rs",
    "coordinator/transaction/record.rs",
    "coordinator/transaction/request.rs",
    "coordinator/transaction/shard.rs",
    "coordinator/transaction/state.rs",
    "coordinator/transaction/work.rs",
    "coordinator/wire.rs",
    "node/contacts.rs",
    "network/connection/credentials/mechanism.rs",
    "network/connection/credentials/scram.rs",
    "network/peer/occupant.rs",
    "network/quota",
    "network/security/authorizer",
    "network/security/sasl/accounts.rs",
    "network/security/sasl/bearer.rs",
    "network/security/sasl/credential.rs",
    "network/security/sasl/delegation.rs",
    "network/security/sasl/exchange.rs",
    "network/security/sasl/failure.rs",
    "network/security/sasl/failures.rs",
    "network/security/sasl/jwt",
    "network/security/sasl/plain.rs",
    "network/security/sasl/scram.rs",
    "network/security/tls/certificate.rs",
    "network/security/tls/identity.rs",
    "network/security/tls/mapping.rs",
    "network/security/tls/name.rs",
    "network/security/tls/pem.rs",
    "protocol",
    "registry/api",
    "registry/decide",
    "registry/model",
    "replica/fetch_follower",
    "replica/fetch_route.rs",
    "replica/fetch_session.rs",
    "replica/fetch_subscription.rs",
    "replica/fetcher",
    "replica/isr_changes.rs",
    "replica/isr_tracker.rs",
    "replica/partition",
    "replica/throttle",
    "replica/waiters.rs",
    "rest/produce/encoding.rs",
    "rest/produce/identities.rs",
    "rest/produce/queues.rs",
    "rest/produce/records.rs",
    "rest/produce/splitter.rs",
    "rest/v2/instance/progress.rs",
    "rest/v2/instance/settings.rs",
    "rest/v2/records/format.rs",
    "rest/v2/records/page.rs",
    "rest/v3/resource.rs",
    "schema/avro",
    "schema/fault.rs",
    "schema/json",
    "schema/protobuf",
    "schema/time.rs",
    "schema/value.rs",
    "schema/varint.rs",
    "schema/work.rs",
    "storage/cleaner/candidate.rs",
    "storage/cleaner/filter.rs",
    "storage/cleaner/grouping.rs",
    "storage/cleaner/offset_map.rs",
    "storage/cleaner/throttle.rs",
    "storage/cleaner/transactions.rs",
    "storage/journal/format.rs",
    "storage/journal/ring.rs",
];

/// Files below `PURE` that run what the others decide.
const IMPURE_FILES: &[&str] = &[
    "controller/runtime/driver.rs",
    "controller/runtime/handle.rs",
    "controller/runtime/mailbox.rs",
    "controller/runtime/routing.rs",
    "controller/runtime/start.rs",
];

/// What a deciding file must not use.
const IMPURE: &[&str] = &[
    "tokio",
    "std::fs",
    "std::net::TcpListener",
    "std::net::TcpStream",
    "std::net::UdpSocket",
    "std::thread",
    "std::time::Instant::now",
    "std::time::SystemTime::now",
    "Instant::now",
    "SystemTime::now",
];

/// Whether `path` is `prefix` or lies below it.
fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[test]
fn deciding_files_use_no_clock_socket_or_file() {
    let is_pure = |file: &str| PURE.iter().any(|prefix| file.starts_with(prefix));
    let mut wrong = Vec::new();
    for (relative, text) in sources() {
        // The files of tests are free to run what they test.
        let is_test = relative.contains("/tests/") || relative.ends_with("/tests.rs");
        if is_test || !is_pure(&relative) || IMPURE_FILES.contains(&relative.as_str()) {
            continue;
        }
        let found = paths(&text);
        let impure = found
            .iter()
            .filter(|path| IMPURE.iter().any(|impure| is_below(path, impure)));
        wrong.extend(impure.map(|path| format!("{relative} uses {path}")));
    }
    assert!(
        wrong.is_empty(),
        "deciding files that do I/O or read the clock:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn the_lists_of_deciding_files_name_existing_files() {
    let files: Vec<String> = sources().into_iter().map(|(file, _)| file).collect();
    for listed in PURE.iter().chain(IMPURE_FILES) {
        let exists = files.iter().any(|file| file.starts_with(listed));
        assert!(
            exists,
            "{listed} is listed in tests/tidy/purity.rs and does not exist"
        );
    }
}
