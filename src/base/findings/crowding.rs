//! Decides which findings go first when there is no room for all. Pure.

use std::borrow::Borrow;
use std::cmp::Reverse;
use std::collections::HashMap;

use super::finding::{Finding, hash};

/// Sorts so that notes, and otherwise the findings of the noisiest source, come last. Cutting off the end then keeps those of
/// the others, also if the source varies its address, its client id or its subjects.
pub fn sort_quiet_first<T: Borrow<Finding>>(findings: &mut [T]) {
    let mut sizes = HashMap::<u64, u32>::new();
    for source in findings.iter().flat_map(|it| sources(it.borrow())) {
        *sizes.entry(source).or_default() += 1;
    }
    findings.sort_by_cached_key(|finding| {
        let finding: &Finding = finding.borrow();
        let [user, kind, address, id, subject] = sources(finding).map(|it| sizes[&it]);
        let noise = [user, kind, address, id.max(subject)];
        (
            finding.severity,
            noise,
            Reverse(finding.count),
            finding.first_time,
        )
    });
}

/// Each source is a part of the one before it. The last two are both parts of the address.
fn sources(finding: &Finding) -> [u64; 5] {
    let client = finding.client.as_ref();
    let user = hash(client.map(|it| &it.principal));
    let kind = hash((user, finding.kind));
    let address = hash((kind, client.map(|it| &it.address)));
    let id = hash((address, "id", client.map(|it| &it.id)));
    let subject = hash((address, "subject", finding.subject()));
    [user, kind, address, id, subject]
}
