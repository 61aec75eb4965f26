//! Asks the coordinators of many groups at once.
//!
//! Invariant: the number of round trips does not depend on the number of groups.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;

use crate::Client;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_network::connection::{ClientError, Connection};

/// A small node limits the elements of a request.
const GROUPS_PER_REQUEST: usize = 500;

/// One result for each group, in their order.
pub type PerGroup<T> = Vec<Result<T, ClientError>>;

/// Sends a request for some groups of one coordinator, and returns the rows of the response by their group.
pub(crate) type Ask<'a, T> = dyn Fn(Arc<Connection>, Vec<&'a str>) -> BoxFuture<'a, Result<Rows<T>, ClientError>>
    + Sync
    + 'a;

pub(crate) type Rows<T> = HashMap<String, Result<T, ClientError>>;

/// For one operation. It remembers the coordinators that it has found.
pub struct Groups<'c> {
    pub(crate) client: &'c Client,
    coordinators: Mutex<HashMap<String, BrokerId>>,
}

impl Client {
    pub fn groups(&self) -> Groups<'_> {
        Groups {
            client: self,
            coordinators: Mutex::default(),
        }
    }
}

impl Groups<'_> {
    /// The broker that has last answered for a group.
    pub fn coordinator_of(&self, group: &str) -> Option<BrokerId> {
        self.coordinators.lock().get(group).copied()
    }

    /// Retriable errors, including a moved coordinator, are retried until the operation times out.
    pub(crate) async fn ask<'a, T: Send>(
        &self,
        groups: &[&'a str],
        ask: &Ask<'a, T>,
    ) -> PerGroup<T> {
        let mut results = Vec::from_iter(groups.iter().map(|_| None));
        let mut open = Vec::from_iter(0..groups.len());
        let mut retry = self.client.retry();
        while !open.is_empty() {
            let names = Vec::from_iter(open.iter().map(|at| groups[*at]));
            let mut passing = None;
            for (at, result) in std::mem::take(&mut open)
                .into_iter()
                .zip(self.attempt(&names, ask).await)
            {
                if let Err(error) = &result
                    && error.is_retriable()
                {
                    self.coordinators.lock().remove(groups[at]);
                    passing = Some(error.clone());
                    open.push(at);
                }
                results[at] = Some(result);
            }
            if let Some(error) = passing
                && retry.after(error).await.is_err()
            {
                break;
            }
        }
        Vec::from_iter(
            results
                .into_iter()
                .map(|it| it.expect("each group was asked for")),
        )
    }

    async fn attempt<'a, T: Send>(&self, groups: &[&'a str], ask: &Ask<'a, T>) -> PerGroup<T> {
        let mut results = Vec::from_iter(groups.iter().map(|_| None));
        let mut by_broker = BTreeMap::<BrokerId, Vec<usize>>::new();
        for (at, found) in self.find(groups).await.into_iter().enumerate() {
            match found {
                Ok(broker) => by_broker.entry(broker).or_default().push(at),
                Err(error) => results[at] = Some(Err(error)),
            }
        }
        let mut asking = Vec::new();
        for (broker, places) in &by_broker {
            for places in places.chunks(GROUPS_PER_REQUEST) {
                asking.push(async move {
                    let names = places.iter().map(|at| groups[*at]).collect();
                    match self.client.joined_broker(*broker).await {
                        Ok(connection) => (places, ask(connection, names).await),
                        Err(error) => (places, Err(error)),
                    }
                });
            }
        }
        for (places, mut rows) in join_all(asking).await {
            for at in places {
                results[*at] = Some(match &mut rows {
                    Ok(rows) => rows.remove(groups[*at]).unwrap_or_else(|| {
                        let missing = format!("group {}", groups[*at]);
                        Err(ClientError::Incomplete {
                            api: "the coordinator",
                            missing,
                        })
                    }),
                    Err(error) => Err(error.clone()),
                });
            }
        }
        Vec::from_iter(
            results
                .into_iter()
                .map(|it| it.expect("each group has a coordinator or an error")),
        )
    }

    async fn find(&self, groups: &[&str]) -> PerGroup<BrokerId> {
        let mut unknown = groups.to_vec();
        unknown.retain(|it| self.coordinator_of(it).is_none());
        let finding = unknown
            .chunks(GROUPS_PER_REQUEST)
            .map(|it| self.client.coordinator_ids(it));
        let found = join_all(Vec::from_iter(finding))
            .await
            .into_iter()
            .flatten();
        let found: HashMap<&str, _> = unknown.iter().copied().zip(found).collect();
        let mut known = self.coordinators.lock();
        let of_group = |group: &&str| match found.get(group) {
            Some(found) => found
                .clone()
                .inspect(|id| _ = known.insert((*group).to_owned(), *id)),
            // Another call has just found that it has moved.
            None => (known.get(*group).copied()).ok_or_else(|| {
                ClientError::refused(format!("group {group}"), ErrorCode::NotCoordinator)
            }),
        };
        groups.iter().map(of_group).collect()
    }
}

/// The result for a single group.
pub(crate) fn only<T>(mut results: PerGroup<T>) -> Result<T, ClientError> {
    results.pop().expect("there is a result for each group")
}
