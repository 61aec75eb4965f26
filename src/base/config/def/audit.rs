//! The audit log.

use super::keys;
use crate::config::check::matches_name;

pub const AUDIT_ENABLE: &str = "audit.enable";
pub const AUDIT_RETENTION: &str = "audit.retention.ms";

keys! {
    /// The [audit log](audit.md). All its configs need a restart, so that no client can turn it off.
    pub struct AuditConfig "Audit log" {
        /// Record authentications, changes and denied operations in the topic `__audit`.
        "audit.enable" = "false" => is_enabled: bool

        /// Topics whose reads and writes are recorded, too: names, prefixes that end in `*` or `.*`, or `*`.
        "audit.access.topics" = "" => access_topics: Vec<String> { form("names and prefixes such as salaries,hr-*", check_topics) }

        /// How long `__audit` keeps its records. If the nodes differ, the longest time applies.
        "audit.retention.ms" = "7776000000" => retention_ms: i64 { millis, at_least(3_600_000) }

        /// Disk space that each node reserves for records that are not in `__audit` yet.
        "audit.buffer.bytes" = "67108864" => buffer_bytes: i64 { bytes, at_least(1_048_576) }

        /// Reject a change that cannot be recorded in the audit log. This config never blocks authentication,
        /// producers or consumers.
        "audit.required" = "false" => is_required: bool
    }
}

impl AuditConfig {
    /// The configs without which a cluster of such nodes admits no other one.
    pub fn for_new_nodes(&self) -> impl Iterator<Item = String> + use<> {
        let topics = self.access_topics.join(",");
        let configs = [
            Some(format!("{AUDIT_ENABLE}=true")),
            self.is_required.then(|| "audit.required=true".into()),
            (!topics.is_empty()).then(|| format!("audit.access.topics={topics}")),
        ];
        self.is_enabled
            .then_some(configs)
            .into_iter()
            .flatten()
            .flatten()
    }

    pub fn records_access_to(&self, topic: &str) -> bool {
        // `hr-.*` is probably meant as a regular expression. The shorter prefix covers both readings.
        let matches = |pattern: &String| match pattern.strip_suffix(".*") {
            Some(prefix) => topic.starts_with(prefix),
            None => matches_name(pattern, topic),
        };
        self.access_topics.iter().any(matches)
    }
}

/// A pattern that matches no topic would record nothing, and say nothing.
fn check_topics(plain: &str) -> Result<(), String> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_wrong = |it: &&str| !it.strip_suffix('*').unwrap_or(it).chars().all(is_legal);
    match plain.split(',').find(is_wrong) {
        Some(wrong) => Err(format!(
            "`{wrong}` is neither the name of a topic, nor a prefix that ends in *"
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::config::BrokerConfig;

    #[test]
    fn pattern_in_the_style_of_a_regular_expression_records_its_topics() {
        let mut config = BrokerConfig::default().audit;
        config.access_topics = vec!["hr-.*".into(), "pay*".into(), "keys".into()];
        for topic in ["hr-salaries", "payments", "keys"] {
            assert!(config.records_access_to(topic), "{topic}");
        }
        assert!(!config.records_access_to("hr") && !config.records_access_to("keys2"));
    }
}
