//! Reads the audit log as `klamm audit` shows it.

use std::io::Write;

use serde_json::Value;

use crate::cli::terminal::Terminal;
use crate::support::waiting::eventually;

pub const ON: [&str; 2] = ["audit.enable=true", "audit.buffer.bytes=4MiB"];

/// `login` has the options of a user who may read the log. With the variable AUDIT_RECORDS, the records are also added to
/// that file, for `tests/audit/validate`.
pub fn read(at: &Terminal, login: &str) -> Option<Vec<Value>> {
    let ran = at.run(&format!("audit --output json {login}"));
    if let Some(path) = std::env::var_os("AUDIT_RECORDS") {
        let mut file = std::fs::File::options()
            .create(true)
            .append(true)
            .open(path)
            .unwrap();
        file.write_all(ran.stdout.as_bytes()).unwrap();
    }
    (ran.code == Some(0)).then(|| {
        ran.stdout
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    })
}

/// A record in short: `User:ann change Success DeleteTopics topic:orders`.
pub fn summary(record: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or("").to_owned();
    let mut words = vec![
        text(&record["actor"]["user"]["name"]),
        text(&record["metadata"]["event_code"]),
        text(&record["status"]),
        text(&record["api"]["operation"]) + &text(&record["auth_protocol"]),
    ];
    for resource in record["resources"].as_array().into_iter().flatten() {
        words.push(format!(
            "{}:{}",
            text(&resource["type"]),
            text(&resource["name"])
        ));
    }
    words.join(" ").trim().to_owned()
}

/// Waits until the log has records with these summaries, and returns all records.
#[track_caller]
pub fn wait_for(at: &Terminal, login: &str, expected: &[&str]) -> Vec<Value> {
    eventually(&format!("the records {expected:#?}"), || {
        let records = read(at, login)?;
        let found = Vec::from_iter(records.iter().map(summary));
        expected
            .iter()
            .all(|it| found.iter().any(|one| one == it))
            .then_some(records)
    })
}
