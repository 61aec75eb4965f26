//! Compares the protection of this node with what the nodes have published (decision 0028).

use tracing::warn;

use crate::Broker;
use klamm_base::concerns::Concern;
use klamm_base::config::protection::{DOWNGRADE, PUBLISHED_AS, Protection, Standard, listed};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;

const LESS_SECURE: &str = "less-secure-node";

/// `None` if the node has published nothing yet. An open node publishes no protection.
fn published(image: &MetadataImage, id: BrokerId) -> Option<Protection> {
    let (_, defaults) = image.defaults_of(id)?;
    let text = defaults.values.get(PUBLISHED_AS);
    Some(
        text.and_then(|text| Protection::parse(text))
            .unwrap_or_default(),
    )
}

fn of_others(image: &MetadataImage, own: BrokerId) -> impl Iterator<Item = (BrokerId, Protection)> {
    let ids = image.brokers().keys().filter(move |id| **id != own);
    ids.filter_map(|id| Some((*id, published(image, *id)?)))
}

/// Why a node with this protection must not be a member beside `others`.
fn objection(node: &Protection, others: &[Protection]) -> Result<(), String> {
    match &node.losses_against_all(others)[..] {
        [] => Ok(()),
        losses => Err(format!(
            "this node would be less secure than the other nodes, and would weaken the security of the whole cluster: {}\n \
             = help: give it the security configs of the other nodes with --config FILE or --set KEY=VALUE, and --secure if they were created with it\n \
             = help: to lower the cluster's security on purpose, start this node once with --set {DOWNGRADE}=true",
            listed(losses)
        )),
    }
}

impl Broker {
    /// The protection of this node's startup configuration.
    pub fn protection(&self) -> &Protection {
        &self.membership.agreement.protection
    }

    /// Fails if this node is more open than at its last start, or than all other nodes.
    pub(crate) fn check_own_protection(&self) -> Result<(), String> {
        if self.config().cluster.security_downgrade_enable {
            return Ok(());
        }
        let (own, image) = (self.protection(), self.controller.image());
        let others: Vec<_> = of_others(&image, self.id).map(|(_, it)| it).collect();
        objection(own, &others)?;
        // The file with the last start may be missing, for example in a backup.
        own.check_against_last_start(&published(&image, self.id).unwrap_or_default())
    }

    /// Fails if a joining node is more open than all members.
    pub fn check_protection_of(&self, joining: &Protection) -> Result<(), String> {
        let image = self.controller.image();
        let mut members = vec![self.protection().clone()];
        members.extend(of_others(&image, self.id).map(|(_, it)| it));
        objection(joining, &members)
    }
}

/// Raises a concern while another node is better protected than this one.
pub(super) fn report(broker: &Broker, image: &MetadataImage) {
    let found = of_others(image, broker.id).find_map(|(id, other)| {
        let losses = broker.protection().losses(&other, Standard::OtherNode);
        (!losses.is_empty()).then_some((id, losses))
    });
    let Some((other, losses)) = found else {
        broker.concerns().clear(LESS_SECURE, "");
        return;
    };
    let id = broker.id;
    let concern = Concern {
        problem: format!(
            "Node {id} is less secure than node {other}: {}.",
            listed(&losses)
        ),
        advice: format!(
            "A cluster is only as secure as its least secure node. Give node {id} the security configs of node {other}, and restart it."
        ),
    };
    if broker.concerns().raise(LESS_SECURE, "", concern.clone()) {
        warn!("{} {}", concern.problem, concern.advice);
    }
}
