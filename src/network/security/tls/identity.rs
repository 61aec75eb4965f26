//! The own key of a listener or client, with its certificates in the order that TLS requires. Pure.

use std::ops::RangeInclusive;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::certificate::{self, Role, USABLE_KEYS, comparable};
use super::pem;

#[derive(Clone)]
pub(super) struct Identity {
    certified: Arc<CertifiedKey>,
    /// The private key, not encrypted.
    pub key_pem: Arc<str>,
    /// Of the key's own certificate, in seconds since 1970.
    validity: RangeInclusive<i64>,
    /// The time in which its intermediate authorities are valid, too.
    path_validity: RangeInclusive<i64>,
    /// When the first of all certificates expires.
    pub expires_s: i64,
}

/// How much of a chain is valid at some time, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Validity {
    Expired,
    NotYet,
    /// The key's own certificate is valid, but an intermediate authority is not.
    OwnOnly,
    Valid,
}

impl Identity {
    /// `certificates` may be in any order. Those that do not lead from the key to its root are sent
    /// last if `keeps_others`.
    pub(super) fn new(
        key: PrivateKeyDer<'static>,
        certificates: &[CertificateDer<'static>],
        keeps_others: bool,
        provider: &CryptoProvider,
    ) -> Result<Self, String> {
        let parsed = certificates.iter().map(|der| certificate::parse(der));
        let parsed: Option<Vec<_>> = parsed.collect();
        let parsed = parsed.ok_or("a certificate is damaged")?;
        // The libraries do not say which form they lack, but the certificate shows it.
        let explained = |otherwise: String| match parsed.first().map(certificate::check_key) {
            Some(Err(why)) => format!("the certificate {why}"),
            _ => otherwise,
        };
        let label = match key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        let key_pem = pem::encode(label, key.secret_der()).into();
        let key = provider.key_provider.load_private_key(key).map_err(|_| {
            explained(format!(
                "the private key is damaged or of an unsupported type; {USABLE_KEYS}"
            ))
        })?;
        let public = key.public_key().map(|public| public.to_vec());
        let is_own = |at: &usize| Some(parsed[*at].public_key().raw) == public.as_deref();
        let own = (0..parsed.len()).find(is_own);
        let own = own.ok_or_else(|| {
            explained("the private key does not belong to any of the certificates".into())
        })?;

        let subjects: Vec<_> = parsed.iter().map(|one| comparable(one.subject())).collect();
        let (mut order, mut last) = (vec![own], own);
        let validity = certificate::validity(&parsed[own]);
        let (mut from, mut until) = validity.clone().into_inner();
        while !certificate::names_itself_as_issuer(&parsed[last]) {
            let issuer = comparable(parsed[last].issuer());
            let issuers = (0..parsed.len()).filter(|at| subjects[*at] == issuer);
            // A store can still have the previous certificate of a renewed authority.
            let end = |at: &usize| *certificate::validity(&parsed[*at]).end();
            let Some(next) = issuers.filter(|at| !order.contains(at)).max_by_key(end) else {
                break;
            };
            // The other side uses its own copy of a root.
            if !certificate::names_itself_as_issuer(&parsed[next]) {
                let times = certificate::validity(&parsed[next]);
                (from, until) = (from.max(*times.start()), until.min(*times.end()));
            }
            order.push(next);
            last = next;
        }
        for at in (0..parsed.len()).filter(|_| keeps_others) {
            if order
                .iter()
                .all(|sent| certificates[*sent] != certificates[at])
            {
                order.push(at);
            }
        }
        let ends = order.iter().map(|at| certificate::validity(&parsed[*at]));
        let expires_s = ends.fold(until, |first, times| first.min(*times.end()));
        let chain = order.iter().map(|at| certificates[*at].clone()).collect();
        Ok(Self {
            certified: Arc::new(CertifiedKey::new(chain, key)),
            key_pem,
            validity,
            path_validity: from..=until,
            expires_s,
        })
    }

    pub(super) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.certified.cert
    }

    pub(super) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(self.certified.clone().into())
    }

    pub(super) fn validity_at(&self, now_s: i64) -> Validity {
        if now_s > *self.validity.end() {
            Validity::Expired
        } else if now_s < *self.validity.start() {
            Validity::NotYet
        } else if self.path_validity.contains(&now_s) {
            Validity::Valid
        } else {
            Validity::OwnOnly
        }
    }

    /// Why the other side will reject the certificate in this role, whatever it trusts.
    pub(super) fn check(&self, role: Role) -> Result<(), String> {
        let own = certificate::parse(&self.certified.cert[0]).expect("`new` has parsed it");
        certificate::check_purpose(&own, role)
    }
}

impl Validity {
    /// The end of a sentence that begins with "the certificate".
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Expired => "has expired",
            Self::NotYet => "is not valid yet",
            Self::OwnOnly => "has an intermediate CA that is not valid now",
            Self::Valid => "is valid",
        }
    }
}
