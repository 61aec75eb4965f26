//! Identity, data directories, start and stop of a node.

use super::keys;
use crate::config::listeners;

keys! {
    /// Identity, data directories, start and stop of the node.
    pub struct NodeConfig "Node" {
        /// Id of this node, unique in the cluster. By default, the first node gets 1, and a joining
        /// node gets the next free id. It cannot be changed later.
        "node.id" = "1" => node_id: i32 { at_least(0) }

        /// Roles of the node. A node with only `controller` holds no partitions, and is preferred as a voter of
        /// the metadata quorum. A node with only `broker` is never a voter.
        "process.roles" = "broker,controller" => process_roles: Vec<String> { form("broker, controller, or both", check_roles) }

        /// Rack or zone of the node. Replicas are spread across racks, and clients see it in the
        /// metadata.
        "broker.rack" = null => broker_rack: Option<String> { example("eu-central-1a") }

        /// Data directories if `log.dirs` is not set. Relative to the working directory.
        "log.dir" = "klamm-data" => log_dir: Vec<String> { form("paths", some_element), paths, shown }

        /// Data directories. klamm spreads partitions over them. Takes precedence over `log.dir`.
        /// Paths can begin with `~/` or `$HOME/`.
        "log.dirs" = null => log_dirs: Option<Vec<String>>
            { form("paths", some_element), paths, example("/mnt/disk1/klamm,/mnt/disk2/klamm") }

        /// Longest time that a controlled shutdown waits for pending requests. A leader waits up to half of
        /// this time for a follower to catch up. Records written with `acks=1` may be lost if no follower has
        /// copied them by then.
        "shutdown.timeout.ms" = "30000" => shutdown_timeout_ms: i64 { millis, at_least(0) }

        /// Address for metrics and health checks, as `host:port`. Not served by default.
        "http.listener" = null => http_listener: Option<String> { form("host:port", listeners::check_host_and_port), example("127.0.0.1:8080") }

        /// Export metrics for each partition instead of each topic. The response becomes large with
        /// thousands of partitions.
        "http.metrics.per.partition" = "false" => http_metrics_per_partition: bool
    }
}

fn check_roles(plain: &str) -> Result<(), String> {
    match plain {
        "broker,controller" | "controller,broker" | "broker" | "controller" => Ok(()),
        _ => Err("the roles must be broker, controller, or both".into()),
    }
}

fn some_element(plain: &str) -> Result<(), String> {
    if plain.is_empty() {
        Err("at least one directory is needed".into())
    } else {
        Ok(())
    }
}
