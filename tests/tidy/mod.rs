//! Rules that the compiler does not check: which folder and which file may import which, which files
//! decide and therefore use no clock, socket or file, and that every file has a header.

#[path = "tidy/cycles.rs"]
mod cycles;
#[path = "tidy/paths.rs"]
mod paths;

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

use paths::{identifiers, paths};

/// Files that decide, by the beginning of their path.
const PURE: &[&str] = &[
    "base/pattern",
    "record",
    "metadata",
    "storage/cleaner/candidate.rs",
    "storage/cleaner/filter.rs",
    "storage/cleaner/grouping.rs",
    "storage/cleaner/offset_map.rs",
    "storage/cleaner/throttle.rs",
    "storage/cleaner/transactions.rs",
    "storage/journal/format.rs",
    "storage/journal/ring.rs",
    "replica/fetch_follower.rs",
    "replica/fetch_session.rs",
    "replica/fetch_subscription.rs",
    "replica/isr_changes.rs",
    "replica/fetcher",
    "replica/isr_tracker.rs",
    "replica/partition",
    "replica/waiters.rs",
    "coordinator/shard.rs",
    "coordinator/timers.rs",
    "coordinator/parked.rs",
    "coordinator/group/classic",
    "coordinator/group/commit.rs",
    "coordinator/group/consumer",
    "coordinator/group/delete.rs",
    "coordinator/group/describe.rs",
    "coordinator/group/expiry.rs",
    "coordinator/group/fetch.rs",
    "coordinator/group/membership.rs",
    "coordinator/group/offsets.rs",
    "coordinator/group/record.rs",
    "coordinator/group/sessions.rs",
    "coordinator/group/shard.rs",
    "coordinator/group/share",
    "coordinator/group/stored.rs",
    "coordinator/group/streams",
    "coordinator/share",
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
    "broker/client_metrics",
    "broker/share/acknowledgements.rs",
    "broker/share/deliveries.rs",
    "broker/share/demand.rs",
    "broker/share/letters.rs",
    "broker/share/rewind.rs",
    "broker/share/sessions.rs",
    "peer/occupant.rs",
    "protocol",
    "quorum/elections.rs",
    "quorum/health.rs",
    "quorum/history.rs",
    "quorum/lead.rs",
    "quorum/members.rs",
    "quorum/message.rs",
    "quorum/recovery/plan.rs",
    "quorum/recovery/report.rs",
    "quota",
    "security/authorizer",
    "security/sasl/accounts.rs",
    "security/sasl/bearer.rs",
    "security/sasl/credential.rs",
    "security/sasl/delegation.rs",
    "security/sasl/exchange.rs",
    "security/sasl/failures.rs",
    "security/sasl/jwt",
    "security/sasl/plain.rs",
    "security/sasl/scram.rs",
    "security/tls/certificate.rs",
    "security/tls/identity.rs",
    "security/tls/mapping.rs",
    "security/tls/name.rs",
    "security/tls/pem.rs",
    "remote/credentials/mechanism.rs",
    "remote/credentials/scram.rs",
    "api/authentication/login.rs",
    "cli/acl/mistakes.rs",
    "cli/acl/rules.rs",
    "cli/cluster/elect/plan.rs",
    "cli/cluster/status/judgement.rs",
    "cli/config_import",
    "cli/serve/given.rs",
    "cli/share/progress.rs",
    "controller",
    "mishaps/generator.rs",
    "mishaps/judge",
    "mishaps/plan.rs",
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

/// Folders with files that import each other in a circle. Do not add any.
const CIRCULAR: &[&str] = &[
    "api",
    "api/data",
    "cli",
    "cli/bench",
    "cli/dump",
    "coordinator/group",
    "coordinator/transaction",
    "security/sasl",
];

/// The folders of `src`, bottom to top, as `src/lib.rs` lists them.
fn layers() -> Vec<String> {
    let lib = fs::read_to_string(root().join("src/lib.rs")).unwrap();
    lib.lines()
        .filter_map(|line| line.strip_prefix("pub mod ")?.strip_suffix(';'))
        .map(str::to_owned)
        .collect()
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn sources() -> Vec<(PathBuf, String)> {
    fn walk(dir: &Path, into: &mut Vec<(PathBuf, String)>) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                walk(&path, into);
            } else if path.extension().is_some_and(|e| e == "rs") {
                into.push((path.clone(), fs::read_to_string(&path).unwrap()));
            }
        }
    }
    let mut all = Vec::new();
    walk(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut all);
    assert!(all.len() > 10, "the sources were found");
    all
}

fn relative(path: &Path) -> String {
    path.strip_prefix(Path::new(env!("CARGO_MANIFEST_DIR")).join("src"))
        .unwrap()
        .to_string_lossy()
        .into_owned()
}

/// Whether `path` is `prefix` or lies below it.
fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[test]
fn folders_import_only_folders_below_them() {
    let layers = layers();
    let rank = |name: &str| layers.iter().position(|layer| layer == name);
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        let relative = relative(&path);
        let layer = relative.split(['/', '.']).next().unwrap();
        let Some(own) = rank(layer) else { continue };
        for import in paths(&text) {
            let target = import.strip_prefix("crate::").unwrap_or_default();
            let target = target.split("::").next().unwrap();
            if rank(target).is_some_and(|other| other > own) {
                wrong.push(format!("{relative} uses {import}"));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "imports against the order of src/lib.rs:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn files_of_a_folder_import_each_other_in_one_direction() {
    let sources = sources().into_iter();
    let sources: Vec<_> = sources
        .map(|(path, text)| (relative(&path), text))
        .collect();
    let mut found = cycles::circles(&sources);
    found.retain(|folder, _| !CIRCULAR.contains(&&**folder));
    assert!(found.is_empty(), "files that import each other: {found:#?}");
}

#[test]
fn the_code_map_lists_every_folder_in_order() {
    let page = fs::read_to_string(root().join("docs/ARCHITECTURE.md")).unwrap();
    let listed: Vec<&str> = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once("/` |"))
        .map(|(folder, _)| folder)
        .collect();
    assert_eq!(listed, layers());
}

#[test]
fn deciding_files_use_no_clock_socket_or_file() {
    let is_pure = |file: &str| PURE.iter().any(|prefix| file.starts_with(prefix));
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        let relative = relative(&path);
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
    let files: Vec<String> = sources().iter().map(|(path, _)| relative(path)).collect();
    for listed in PURE.iter().chain(IMPURE_FILES) {
        let exists = files.iter().any(|file| file.starts_with(listed));
        assert!(
            exists,
            "{listed} is listed in tests/tidy.rs and does not exist"
        );
    }
}

#[test]
fn every_file_says_what_it_is() {
    let silent: Vec<String> = sources()
        .iter()
        .filter(|(_, text)| !text.starts_with("//! "))
        .map(|(path, _)| relative(path))
        .collect();
    assert!(
        silent.is_empty(),
        "files without a //! header:\n{}",
        silent.join("\n")
    );
}

#[test]
fn every_key_of_the_configuration_is_read() {
    let all = sources();
    let (declarations, readers): (Vec<_>, Vec<_>) = all
        .iter()
        .partition(|(path, _)| relative(path).starts_with("config/def/"));
    let topic = &declarations
        .iter()
        .find(|(path, _)| path.ends_with("topic.rs"))
        .expect("topics have keys")
        .1;
    let read: Vec<HashSet<String>> = readers.iter().map(|(_, text)| identifiers(text)).collect();
    let mut decorative = Vec::new();
    for (path, text) in &declarations {
        let keys = text
            .split("\n        \"")
            .skip(1)
            .filter_map(|declaration| declaration.split_once("\" = "));
        for (key, rest) in keys {
            // A default of a key of topics is read by its name; `process.roles` has one value,
            // which says what a node is.
            if topic.contains(&format!("\"{key}\"")) || key == "process.roles" {
                continue;
            }
            // A key without a field is documented as having no effect.
            let Some((_, field)) = rest.split_once("=> ") else {
                continue;
            };
            let field = field.split(':').next().unwrap_or_default();
            if !read.iter().any(|names| names.contains(field)) {
                decorative.push(format!("{}: {key}", relative(path)));
            }
        }
    }
    assert!(
        decorative.is_empty(),
        "keys that change nothing:\n{}",
        decorative.join("\n")
    );
}

#[test]
fn nothing_is_left_unfinished() {
    // Written so that this list is not one of them.
    let marks = [
        ("to", "do!("),
        ("unimple", "mented!("),
        ("db", "g!("),
        ("TO", "DO"),
        ("FIX", "ME"),
        ("allow(", "dead_code"),
    ];
    let marks = marks.map(|(begin, end)| [begin, end].concat());
    let mut found = Vec::new();
    for (path, text) in sources() {
        found.extend(
            marks
                .iter()
                .filter(|m| text.contains(m.as_str()))
                .map(|m| format!("{}: {m}", relative(&path))),
        );
    }
    assert!(
        found.is_empty(),
        "marks of unfinished work:\n{}",
        found.join("\n")
    );
}
