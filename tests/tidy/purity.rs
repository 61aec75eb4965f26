//! Files that decide take time and input as arguments: they use no clock, socket or file.

use super::paths::paths;
use super::sources;

/// Folders below `src/` whose files decide. Any other such file says "Pure." in its header.
const PURE_FOLDERS: &[&str] = &[
    "base/metadata",
    "base/pattern",
    "base/planner",
    "broker/client_metrics",
    "cli/config_import",
    "controller/access",
    "controller/balance",
    "controller/brokers",
    "controller/cluster",
    "controller/events",
    "controller/links",
    "controller/partitions",
    "controller/quorum/choice",
    "controller/runtime",
    "controller/topics",
    "coordinator/group/classic",
    "coordinator/group/consumer",
    "coordinator/group/record",
    "coordinator/group/shard",
    "coordinator/group/share",
    "coordinator/group/streams",
    "coordinator/share_state",
    "network/quota",
    "network/security/authorizer",
    "network/security/sasl/jwt",
    "protocol",
    "registry/api",
    "registry/decide",
    "registry/model",
    "replica/fetcher",
    "replica/partition",
    "replica/sender",
    "replica/throttle",
    "schema/avro",
    "schema/json",
    "schema/protobuf",
];

/// Files below `PURE_FOLDERS` that run what the others decide.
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

fn is_pure(file: &str, text: &str) -> bool {
    let mut header = text.lines().take_while(|line| line.starts_with("//!"));
    header.any(|line| line.contains("Pure."))
        || PURE_FOLDERS.iter().any(|folder| file.starts_with(folder))
}

#[test]
fn deciding_files_use_no_clock_socket_or_file() {
    let mut wrong = Vec::new();
    for (relative, text) in sources() {
        // The files of tests are free to run what they test.
        let is_test = relative.contains("/tests/") || relative.ends_with("/tests.rs");
        if is_test || !is_pure(&relative, &text) || IMPURE_FILES.contains(&relative.as_str()) {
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
    for listed in PURE_FOLDERS.iter().chain(IMPURE_FILES) {
        let exists = files.iter().any(|file| file.starts_with(listed));
        assert!(
            exists,
            "{listed} is listed in tests/tidy/purity.rs and does not exist"
        );
    }
}
