//! How client quotas are measured, and the limit on new connections.

use super::keys;

keys! {
    /// How the rates of clients are measured. The quotas themselves are set with `klamm quota`.
    pub struct QuotaConfig "Quotas" {
        /// Number of samples over which a client's rate is measured for its quota.
        "quota.window.num" = "11" => quota_window_num: i32 { at_least(1) }

        /// Length of a sample in seconds.
        "quota.window.size.seconds" = "1" => quota_window_size_seconds: i32 { at_least(1) }

        /// Number of samples for the controller mutation quota, which limits created and deleted
        /// partitions. A client can use the quota of all samples in one burst.
        "controller.quota.window.num" = "11" => controller_quota_window_num: i32 { at_least(1) }

        /// Length of a sample for the controller mutation quota, in seconds.
        "controller.quota.window.size.seconds" = "1" => controller_quota_window_size_seconds: i32 { at_least(1) }

        /// New connections per second of all clients together. Further ones wait. `klamm quota` limits
        /// single addresses.
        "max.connection.creation.rate" = "2147483647" => max_connection_creation_rate: i32 { at_least(1), cluster_wide }
    }
}
