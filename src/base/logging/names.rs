//! The name under which a module logs. Operators set levels and filter lines by these names, so they
//! stay when code moves.

/// Modules whose name does not follow from their crate. The first match counts.
const RENAMED: &[(&str, &str)] = &[
    ("klamm_base::config", "klamm::config"),
    ("klamm_base::metadata", "klamm::metadata"),
    ("klamm_base::metrics", "klamm::metrics"),
    ("klamm_protocol::record", "klamm::record"),
    ("klamm_storage::loader::opening", "klamm::storage::loader"),
    (
        "klamm_network::connection::exchange",
        "klamm::remote::connection",
    ),
    ("klamm_network::connection", "klamm::remote"),
    ("klamm_network", "klamm"),
    (
        "klamm_controller::quorum::heartbeat",
        "klamm::quorum::pulse",
    ),
    ("klamm_controller::quorum", "klamm::quorum"),
    (
        "klamm_coordinator::group::shard",
        "klamm::coordinator::group",
    ),
    (
        "klamm_coordinator::share_state",
        "klamm::coordinator::share",
    ),
    ("klamm_broker::api", "klamm::api"),
    ("klamm_broker::cluster_view", "klamm::broker"),
    ("klamm_broker::delivery", "klamm::broker::share"),
    (
        "klamm_broker::membership::cut_off",
        "klamm::broker::isolation",
    ),
    ("klamm_broker::membership", "klamm::broker"),
    (
        "klamm_broker::replication::following",
        "klamm::broker::replication",
    ),
    ("klamm_broker::replication", "klamm::broker"),
    (
        "klamm_broker::transactions::markers",
        "klamm::broker::markers",
    ),
    (
        "klamm_broker::transactions::node_requests",
        "klamm::broker::node_requests",
    ),
    (
        "klamm_broker::transactions::producer_ids",
        "klamm::broker::producer_ids",
    ),
    (
        "klamm_broker::upkeep::periodic",
        "klamm::broker::background",
    ),
    ("klamm_broker::upkeep", "klamm::broker"),
    ("klamm_client::load", "klamm::load"),
];

/// The `target` in the lines of a module: `klamm::storage::log` for `klamm_storage::log`.
pub fn target(module: &str) -> String {
    let renamed = RENAMED.iter().find_map(|(path, name)| {
        let below = module.strip_prefix(path)?;
        (below.is_empty() || below.starts_with("::")).then(|| format!("{name}{below}"))
    });
    renamed.unwrap_or_else(|| match module.strip_prefix("klamm_") {
        Some(path) => format!("klamm::{path}"),
        None => module.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn modules_keep_their_released_names() {
        for (module, released) in [
            ("klamm_node", "klamm::node"),
            ("klamm_storage::log::append", "klamm::storage::log::append"),
            ("klamm_base::config::load", "klamm::config::load"),
            ("klamm_network::peer", "klamm::peer"),
            (
                "klamm_coordinator::group::shard::expiry",
                "klamm::coordinator::group::expiry",
            ),
            ("klamm_broker::api::data::fetch", "klamm::api::data::fetch"),
            (
                "klamm_broker::membership::lifecycle",
                "klamm::broker::lifecycle",
            ),
            ("klamm_broker::replication::isr", "klamm::broker::isr"),
            ("klamm_broker::apiary", "klamm::broker::apiary"),
            ("openraft::core", "openraft::core"),
        ] {
            assert_eq!(target(module), released);
        }
    }

    #[test]
    fn renamed_modules_exist() {
        for (module, _) in RENAMED {
            let below_src = module.replace("klamm_", "../").replace("::", "/");
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(below_src);
            assert!(
                path.is_dir() || path.with_extension("rs").is_file(),
                "{module}"
            );
        }
    }
}
