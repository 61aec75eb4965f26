//! APIs for data: produce, fetch, and requests about offsets and logs.

pub mod delete_records;
mod denied_fetch;
pub mod describe_producers;
pub mod fetch;
mod fetch_messages;
mod fetch_route;
pub mod list_offsets;
pub mod offset_for_leader_epoch;
pub mod produce;
mod produce_response;
mod verification;

use super::session::Session;
use crate::cluster_view::endpoints::Reachable;
use klamm_base::ids::{BrokerId, NO_LEADER};
use klamm_base::metadata::MetadataImage;

/// The endpoints of these leaders for the client's listener, without duplicates (KIP-951).
pub(super) fn leaders(
    session: &Session,
    image: &MetadataImage,
    mut leaders: Vec<BrokerId>,
) -> impl Iterator<Item = Reachable> {
    leaders.sort();
    leaders.dedup();
    let known = leaders.into_iter().filter(|id| *id != NO_LEADER);
    known.filter_map(|id| {
        session
            .broker
            .endpoints
            .of(image, id, &session.listener, session.local)
    })
}
