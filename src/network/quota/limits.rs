//! Finds the quota that applies to a client or an address. Pure.
//!
//! The most specific quota applies, in Kafka's order: user with client id, user with the default
//! client id, user; then the same for the default user; then client id, and default client id.
//! Requests without a client id have only quotas of users.

use std::net::IpAddr;
use std::sync::Arc;

use super::key::{CONNECTION_CREATION_RATE, QuotaKind};
use klamm_base::metadata::access::{QuotaEntity, QuotaName, QuotasByEntity};
use klamm_base::metadata::sorted_map::SortedMap;

/// The client of a request.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    pub user: &'a str,
    /// Empty if the request has none.
    pub id: &'a str,
}

/// The quotas of one kind.
#[derive(Clone, Debug, Default)]
pub struct ClientLimits {
    users: SortedMap<Arc<str>, UserLimits>,
    default_user: UserLimits,
    ids: ById,
}

#[derive(Clone, Debug, Default)]
struct UserLimits {
    /// Quotas of the user with a client id.
    ids: ById,
    all_ids: Option<f64>,
}

#[derive(Clone, Debug, Default)]
struct ById {
    named: SortedMap<Arc<str>, f64>,
    default: Option<f64>,
}

impl ById {
    fn set(&mut self, name: &QuotaName, limit: Option<f64>) {
        match (name, limit) {
            (QuotaName::Default, _) => self.default = limit,
            (QuotaName::Named(name), Some(limit)) => _ = self.named.insert(name.clone(), limit),
            (QuotaName::Named(name), None) => _ = self.named.remove(name),
        }
    }

    fn is_empty(&self) -> bool {
        self.default.is_none() && self.named.is_empty()
    }

    fn of(&self, id: &str) -> Option<f64> {
        if id.is_empty() {
            return None;
        }
        self.named.get(id).copied().or(self.default)
    }
}

impl UserLimits {
    fn set(&mut self, id: Option<&QuotaName>, limit: Option<f64>) {
        match id {
            Some(id) => self.ids.set(id, limit),
            None => self.all_ids = limit,
        }
    }

    fn is_empty(&self) -> bool {
        self.all_ids.is_none() && self.ids.is_empty()
    }

    fn of<'a>(&self, client: Client<'a>) -> Option<(Client<'a>, f64)> {
        let with_id = self.ids.of(client.id).map(|limit| (client, limit));
        let all_ids = Client { id: "", ..client };
        with_id.or_else(|| self.all_ids.map(|limit| (all_ids, limit)))
    }
}

impl ClientLimits {
    /// Sets a quota, or removes it.
    fn set(&mut self, entity: &QuotaEntity, limit: Option<f64>) {
        match (&entity.user, entity.client_id.as_ref()) {
            (Some(QuotaName::Default), id) => self.default_user.set(id, limit),
            (Some(QuotaName::Named(name)), id) => {
                let mut user = self.users.remove(name).unwrap_or_default();
                user.set(id, limit);
                if !user.is_empty() {
                    self.users.insert(name.clone(), user);
                }
            }
            (None, Some(id)) => self.ids.set(id, limit),
            (None, None) => {}
        }
    }

    fn is_empty(&self) -> bool {
        self.users.is_empty() && self.default_user.is_empty() && self.ids.is_empty()
    }

    /// The quota of a client, and the clients that share it: those of a user if the client id is
    /// empty, and those with a client id if the user is empty.
    pub fn of<'a>(&self, client: Client<'a>) -> Option<(Client<'a>, f64)> {
        let user = self.users.get(client.user);
        user.and_then(|limits| limits.of(client))
            .or_else(|| self.default_user.of(client))
            .or_else(|| {
                let all_users = Client { user: "", ..client };
                self.ids.of(client.id).map(|limit| (all_users, limit))
            })
    }
}

/// All quotas of a cluster. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    /// The quotas from which the other fields are derived.
    source: QuotasByEntity,
    clients: [ClientLimits; QuotaKind::ALL.len()],
    /// By the canonical form and the spelling: several entities may name the same address.
    addresses: SortedMap<(IpAddr, Arc<str>), f64>,
    default_address: Option<f64>,
}

impl Limits {
    /// Applies the quotas that have changed.
    pub fn follow(&mut self, quotas: &QuotasByEntity) {
        let old = std::mem::replace(&mut self.source, quotas.clone());
        for (entity, _, limits) in quotas.changes_since(&old) {
            let limit = |key: &str| Some(limits?.get(key)?.0);
            match &entity.ip {
                Some(address) => self.set_address(address, limit(CONNECTION_CREATION_RATE)),
                None => {
                    for kind in QuotaKind::ALL {
                        self.clients[kind as usize].set(entity, limit(kind.key()));
                    }
                }
            }
        }
    }

    fn set_address(&mut self, address: &QuotaName, limit: Option<f64>) {
        let QuotaName::Named(name) = address else {
            self.default_address = limit;
            return;
        };
        let Ok(address) = name.parse::<IpAddr>() else {
            return;
        };
        let key = (address.to_canonical(), name.clone());
        match limit {
            Some(limit) => self.addresses.insert(key, limit),
            None => self.addresses.remove(&key),
        };
    }

    pub fn has_clients(&self) -> bool {
        !self.clients.iter().all(ClientLimits::is_empty)
    }

    pub fn of_client<'a>(&self, kind: QuotaKind, client: Client<'a>) -> Option<(Client<'a>, f64)> {
        self.clients[kind as usize].of(client)
    }

    /// New connections per second from an address in canonical form.
    pub fn of_address(&self, address: IpAddr) -> Option<f64> {
        let last = self.addresses.last_before(|(it, _)| *it <= address);
        let own = last.and_then(|((it, _), limit)| (*it == address).then_some(*limit));
        own.or(self.default_address)
    }

    pub fn has_addresses(&self) -> bool {
        self.default_address.is_some() || !self.addresses.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::metadata::access::{QuotaLimit, QuotaLimits};

    fn name(text: &str) -> Option<QuotaName> {
        match text {
            "" => None,
            "*" => Some(QuotaName::Default),
            name => Some(QuotaName::Named(name.into())),
        }
    }

    fn entity(user: &str, client_id: &str) -> QuotaEntity {
        QuotaEntity {
            user: name(user),
            client_id: name(client_id),
            ip: None,
        }
    }

    #[test]
    fn most_specific_quota_applies() {
        let order = [
            ("alice", "app"),
            ("alice", "*"),
            ("alice", ""),
            ("*", "app"),
            ("*", "*"),
            ("*", ""),
            ("", "app"),
            ("", "*"),
        ];
        let shared = [
            ("alice", "app"),
            ("alice", "app"),
            ("alice", ""),
            ("alice", "app"),
            ("alice", "app"),
            ("alice", ""),
            ("", "app"),
            ("", "app"),
        ];
        let client = Client {
            user: "alice",
            id: "app",
        };
        for (first, (user, id)) in shared.into_iter().enumerate() {
            let mut limits = ClientLimits::default();
            for (limit, (user, id)) in order.iter().enumerate().skip(first) {
                limits.set(&entity(user, id), Some(limit as f64));
            }
            let (who, limit) = limits.of(client).expect("a quota is set");
            assert_eq!((who.user, who.id, limit), (user, id, first as f64));
        }
        assert!(ClientLimits::default().of(client).is_none());
    }

    #[test]
    fn quotas_of_others_do_not_apply() {
        let mut limits = ClientLimits::default();
        for (user, id) in [
            ("bob", ""),
            ("alice", "other"),
            ("", "other"),
            ("bob", "app"),
        ] {
            limits.set(&entity(user, id), Some(1.0));
        }
        let of = |user, id| limits.of(Client { user, id }).map(|(_, limit)| limit);
        assert_eq!(of("alice", "app"), None);
        assert_eq!(of("alice", ""), None);
        assert_eq!(of("bob", ""), Some(1.0));
    }

    #[test]
    fn addresses_have_their_own_quota_or_the_default() {
        let of = |address: &str| QuotaEntity {
            ip: name(address),
            ..QuotaEntity::default()
        };
        let limit = |value| {
            Arc::new(QuotaLimits::from([(
                CONNECTION_CREATION_RATE.into(),
                QuotaLimit(value),
            )]))
        };
        let (mut quotas, mut limits) = (QuotasByEntity::default(), Limits::default());
        quotas.insert(of("10.0.0.1"), limit(5.0));
        quotas.insert(of("*"), limit(50.0));
        limits.follow(&quotas);
        let of = |address: &str| limits.of_address(address.parse().unwrap());
        assert_eq!((of("10.0.0.1"), of("::1")), (Some(5.0), Some(50.0)));
        assert!(limits.has_addresses() && !limits.has_clients());
        assert!(!Limits::default().has_addresses());
    }

    #[test]
    fn removed_quotas_no_longer_apply() {
        let limit = |value| {
            let limits = [(QuotaKind::Produce.key().into(), QuotaLimit(value))];
            Arc::new(QuotaLimits::from(limits))
        };
        let (mut quotas, mut limits) = (QuotasByEntity::default(), Limits::default());
        let order = [("alice", "app"), ("alice", ""), ("*", "*"), ("", "app")];
        for (n, (user, id)) in order.into_iter().enumerate() {
            quotas.insert(entity(user, id), limit(n as f64));
        }
        let client = Client {
            user: "alice",
            id: "app",
        };
        for (n, (user, id)) in order.into_iter().enumerate() {
            limits.follow(&quotas);
            let found = limits.of_client(QuotaKind::Produce, client);
            assert_eq!(found.map(|(_, limit)| limit), Some(n as f64));
            quotas.remove(&entity(user, id));
        }
        limits.follow(&quotas);
        assert!(!limits.has_clients());
    }
}
