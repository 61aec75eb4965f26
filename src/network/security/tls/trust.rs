//! Decides whether the certificate of the other side is trusted.
//!
//! Only the authorities of a trust store can sign. Every certificate in it is also trusted itself,
//! as in Java. AWS-LC validates the paths.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use aws_lc_sys as sys;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::aws_lc::{self, PathError};
use super::certificate::{self, Role, comparable};
use super::reason::rejected;
use super::{name, store};
use klamm_base::config::def::tls::TlsConfig;

/// Most certificates that the other side may send, as in Java.
const LONGEST_CHAIN: usize = 10;

/// The certificates of a trust store, or the authorities of the system.
#[derive(Default)]
pub(super) struct Trusted {
    /// By [`comparable`] subject. An authority keeps its name when its key changes.
    entries: HashMap<String, Vec<Entry>>,
    /// The issuers that a client chooses its certificate by.
    pub issuers: Vec<DistinguishedName>,
}

struct Entry {
    der: CertificateDer<'static>,
    is_authority: bool,
}

impl Trusted {
    pub(super) fn of(config: &TlsConfig) -> Result<Arc<Self>, String> {
        let certificates = match store::trusted(config)? {
            Some(certificates) => certificates,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let (mut entries, mut issuers) = (HashMap::<_, Vec<_>>::new(), BTreeSet::new());
        for der in &certificates {
            let Some(parsed) = certificate::parse(der) else {
                continue;
            };
            // Version 1 has no extensions that could mark a root.
            let is_authority = match parsed.version() {
                X509Version::V1 => aws_lc::is_self_signed(der),
                _ => certificate::may_sign_certificates(&parsed),
            };
            let issuer = match is_authority {
                true => parsed.subject(),
                false => parsed.issuer(),
            };
            issuers.insert(issuer.as_raw().to_vec());
            let der = der.clone();
            let namesakes = entries.entry(comparable(parsed.subject())).or_default();
            namesakes.push(Entry { der, is_authority });
        }
        if entries.is_empty() {
            return Err(
                "this system has no CA certificates; specify a file with ssl.truststore.location"
                    .into(),
            );
        }
        let issuers = issuers.into_iter().map(DistinguishedName::from).collect();
        Ok(Arc::new(Self { entries, issuers }))
    }

    /// Authorities that the operator may not mean to trust.
    pub(super) fn warnings(&self, now_s: i64) -> Vec<String> {
        let entries = self.entries.values().flatten();
        let warnings = entries.filter(|one| one.is_authority).filter_map(|one| {
            let parsed = certificate::parse(&one.der)?;
            let name = name::text(parsed.subject());
            if *certificate::validity(&parsed).end() < now_s {
                return Some(format!("the CA {name} has expired, but is trusted until it is removed from the trust store"));
            }
            (parsed.version() == X509Version::V1).then(|| format!("{name} in the trust store is self-signed and has version 1, so it counts as a CA; its key can sign certificates for any user"))
        });
        warnings.collect()
    }

    fn named(&self, name: &str) -> &[Entry] {
        self.entries.get(name).map_or(&[], Vec::as_slice)
    }

    /// Checks a certificate, except for its host names. `others` may be in any order.
    pub(super) fn verify(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
        algorithms: &WebPkiSupportedAlgorithms,
        now: UnixTime,
    ) -> Result<(), Error> {
        if others.len() >= LONGEST_CHAIN {
            return Err(rejected(format!(
                "has a chain of more than {LONGEST_CHAIN} certificates"
            )));
        }
        let chain: Vec<_> = [own].into_iter().chain(others).collect();
        let parsed: Option<Vec<_>> = chain.iter().map(|der| certificate::parse(der)).collect();
        let parsed = parsed.ok_or(CertificateError::BadEncoding)?;
        let now_s = now.as_secs() as i64;
        let validity = certificate::validity(&parsed[0]);
        if now_s < *validity.start() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now_s > *validity.end() {
            return Err(CertificateError::Expired.into());
        }
        certificate::check_key(&parsed[0]).map_err(rejected)?;
        let namesakes = self.named(&comparable(parsed[0].subject()));
        if namesakes.iter().any(|entry| entry.der == *own) {
            return Ok(());
        }
        certificate::check_purpose(&parsed[0], role).map_err(rejected)?;
        certificate::check_signature_algorithm(&parsed[0]).map_err(rejected)?;

        // AWS-LC tries only one of several authorities with the same name, so each gets a call.
        let issuers: BTreeSet<_> = parsed.iter().map(|one| comparable(one.issuer())).collect();
        let candidates = issuers.iter().flat_map(|issuer| self.named(issuer));
        let mut error = None;
        for Entry { der, .. } in candidates.filter(|entry| entry.is_authority) {
            let path = match aws_lc::verify_path(&chain, der, now_s) {
                Err(PathError(sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT))
                    if is_signed_by_namesake(own, der, algorithms, now) =>
                {
                    Ok(vec![0])
                }
                path => path,
            };
            match path.map(|path| check_issuers(&parsed, &path, der)) {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(weak)) => error = Some(weak),
                Err(invalid) => error = error.or_else(|| explained(invalid)),
            }
        }
        Err(error.unwrap_or_else(|| self.why_no_path(&parsed)))
    }

    fn why_no_path(&self, chain: &[X509Certificate<'_>]) -> Error {
        let issuer = comparable(chain[0].issuer());
        let mut sent = chain[1..].iter();
        let is_no_authority = self.named(&issuer).iter().any(|one| !one.is_authority)
            || sent.any(|one| {
                one.version() != X509Version::V1
                    && comparable(one.subject()) == issuer
                    && !certificate::may_sign_certificates(one)
            });
        let mut namesakes = self.named(&issuer).iter();
        if chain[0].version() == X509Version::V1
            && certificate::names_itself_as_issuer(&chain[0])
            && namesakes.any(|one| one.is_authority)
        {
            rejected(
                "has version 1 and the same name as its CA. Create it again with another subject, or with extensions: `openssl x509 -req -extfile FILE`",
            )
        } else if is_no_authority {
            rejected(
                "comes from an issuer that is not a CA; a CA needs basicConstraints CA:TRUE, and keyCertSign in its keyUsage",
            )
        } else {
            CertificateError::UnknownIssuer.into()
        }
    }
}

/// Rejects a path with a weak key or signature. The authority's own signature has no meaning.
fn check_issuers(
    chain: &[X509Certificate<'_>],
    path: &[usize],
    authority: &[u8],
) -> Result<(), Error> {
    let weak = |why| rejected(format!("comes from a CA whose certificate {why}"));
    for at in path.iter().filter(|at| **at > 0) {
        certificate::check_key(&chain[*at]).map_err(weak)?;
        certificate::check_signature_algorithm(&chain[*at]).map_err(weak)?;
    }
    let authority = certificate::parse(authority).ok_or(CertificateError::BadEncoding)?;
    certificate::check_key(&authority).map_err(weak)
}

/// `None` if the chain does not lead to the authority.
fn explained(error: PathError) -> Option<Error> {
    Some(match error.0 {
        sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
        | sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | sys::X509_V_ERR_INVALID_CA
        | sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
        | sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => return None,
        sys::X509_V_ERR_CERT_SIGNATURE_FAILURE => {
            rejected("comes from an unknown CA, which has the name of a trusted one")
        }
        sys::X509_V_ERR_CERT_HAS_EXPIRED => {
            rejected("comes from an intermediate CA that has expired")
        }
        sys::X509_V_ERR_CERT_NOT_YET_VALID => {
            rejected("comes from an intermediate CA that is not valid yet")
        }
        sys::X509_V_ERR_PERMITTED_VIOLATION | sys::X509_V_ERR_EXCLUDED_VIOLATION => {
            rejected("has a name that its CA may not sign (nameConstraints)")
        }
        _ => rejected(format!("is not valid: {}", error.text())),
    })
}

/// AWS-LC mistakes a certificate with the name of its authority for a self-signed one. webpki, the
/// verifier of rustls, does not.
fn is_signed_by_namesake(
    own: &CertificateDer<'_>,
    authority: &CertificateDer<'_>,
    algorithms: &WebPkiSupportedAlgorithms,
    now: UnixTime,
) -> bool {
    struct CheckedBefore;
    impl ExtendedKeyUsageValidator for CheckedBefore {
        fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
            // webpki requires that the whole extension is read.
            purposes.into_iter().try_for_each(|one| one.map(drop))
        }
    }
    let anchor = webpki::anchor_from_trusted_cert(authority);
    let (Ok(own), Ok(anchor)) = (EndEntityCert::try_from(own), anchor) else {
        return false;
    };
    let anchors = [anchor];
    own.verify_for_usage(
        algorithms.all,
        &anchors,
        &[],
        now,
        CheckedBefore,
        None,
        None,
    )
    .is_ok()
}
