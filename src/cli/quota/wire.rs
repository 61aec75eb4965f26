//! Quotas in JSON output, and the change of one quota.

use serde::Serialize;

use super::whose::argument;
use klamm_base::metadata::access::QuotaEntity;
use klamm_client::Client;
pub use klamm_client::quotas::all;
use klamm_client::quotas::{self, Limits};
use klamm_network::connection::ClientError;

/// An entity with its limits. `*` is the default.
#[derive(Serialize)]
pub struct Row {
    pub user: Option<String>,
    pub client_id: Option<String>,
    pub ip: Option<String>,
    pub limits: Limits,
}

impl Row {
    pub fn new(entity: &QuotaEntity, limits: Limits) -> Self {
        let [user, client_id, ip] = entity.parts().map(|part| argument(part).map(str::to_owned));
        Self {
            user,
            client_id,
            ip,
            limits,
        }
    }
}

/// Sets limits of an entity, or removes them if the value is `None`.
pub async fn alter<'a>(
    client: &Client,
    entity: &QuotaEntity,
    limits: impl Iterator<Item = (&'a str, Option<f64>)>,
) -> Result<(), ClientError> {
    let changes = Vec::from_iter(limits.map(|(key, value)| (key.to_owned(), value)));
    quotas::alter(client, &[(entity, &changes)], false)
        .await?
        .remove(0)
}
