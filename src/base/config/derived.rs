//! The defaults of `default.replication.factor` and `min.insync.replicas`, which follow from the size
//! of the cluster and from the replicas of a partition (decision 0006).
//!
//! They are never stored. A tool that deletes undeclared keys therefore cannot remove them.

use super::agreed::{Difference, NodeValues};
use super::def::BROKER;
use super::replicas::{MIN_INSYNC_REPLICAS, MinIsr, SAFE_REPLICAS};
use super::settings::{Agreed, Settings, Source};

const REPLICATION_FACTOR: &str = "default.replication.factor";

impl Settings {
    /// These settings with the number of replicas for new topics in a cluster of `brokers`, of which
    /// `staying` are not leaving. From three brokers on it is 3, unless fewer stay, all nodes are
    /// configured with fewer, or one with more. Call it after [`Settings::agree`].
    pub fn with_replication_factor(mut self, brokers: usize, staying: usize) -> Settings {
        let mut factor = self.replication_factor();
        if brokers >= SAFE_REPLICAS && !self.has_chosen_replication_factor() {
            factor = factor.max(SAFE_REPLICAS.min(staying));
        }
        let (value, source) = (factor.to_string(), Source::Default);
        if factor != self.replication_factor() {
            let value = value.clone();
            self.agreed
                .insert(REPLICATION_FACTOR, Agreed { value, source });
        }
        self.derived.insert(REPLICATION_FACTOR, value);
        self
    }

    /// Whether `default.replication.factor` is the operator's choice, and does not depend on the number of nodes.
    pub fn has_chosen_replication_factor(&self) -> bool {
        self.is_set_by_all(REPLICATION_FACTOR)
    }

    /// The number of replicas to which an existing topic grows if nobody has chosen its factor. A default above
    /// [`SAFE_REPLICAS`] applies only to new topics.
    pub fn grown_replication_factor(&self) -> usize {
        match self.has_chosen_replication_factor() {
            true => self.replication_factor().min(SAFE_REPLICAS),
            false => SAFE_REPLICAS,
        }
    }

    /// These settings with the cluster's `min.insync.replicas`, which is derived unless a user has
    /// chosen it. Call it after [`Settings::with_replication_factor`].
    ///
    /// `nodes` must have the published values, also for this node. A leader that applied a lower
    /// value before the controller would commit records that an eligible leader replica lacks.
    pub fn with_min_isr(mut self, nodes: &[NodeValues]) -> Settings {
        self.agreed.remove(MIN_INSYNC_REPLICAS);
        let key = BROKER.find(MIN_INSYNC_REPLICAS).expect("a broker key");
        match self.chosen(MIN_INSYNC_REPLICAS, nodes) {
            Some(chosen) if self.own_text(key) == Some(&chosen.value) => {}
            Some(chosen) => {
                self.agreed.insert(MIN_INSYNC_REPLICAS, chosen);
            }
            None => {
                let of_new_topics = MinIsr::Derived.value(self.replication_factor());
                self.derived
                    .insert(MIN_INSYNC_REPLICAS, of_new_topics.to_string());
            }
        }
        self
    }

    /// Whether the derived number of replicas applies in place of the value that the nodes agree on.
    pub fn overrides(&self, difference: &Difference) -> bool {
        difference.key == REPLICATION_FACTOR
            && difference.agreed != self.replication_factor().to_string()
    }

    pub(super) fn derives_min_isr(&self) -> bool {
        self.derived.contains_key(MIN_INSYNC_REPLICAS)
    }

    fn replication_factor(&self) -> usize {
        let text = BROKER
            .find(REPLICATION_FACTOR)
            .and_then(|key| self.text(key));
        text.and_then(|text| text.parse().ok()).unwrap_or(1)
    }
}
