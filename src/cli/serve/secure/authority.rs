//! The certificate authority of a cluster that `klamm serve --secure` has created.
//!
//! Its key is derived from the cluster secret. Each node that knows the secret can therefore issue
//! its own certificate, and clients need only one file for all nodes. No node sends a private key.

use hmac::{Hmac, KeyInit, Mac};
use jiff::civil::Date;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha2::Sha256;

/// A private key for the curve P-256 in the form PKCS#8, without its last 32 bytes: the number.
const KEY_PREFIX: [u8; 35] = [
    0x30, 0x41, 0x02, 0x01, 0x00, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01,
    0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x04, 0x27, 0x30, 0x25, 0x02, 0x01,
    0x01, 0x04, 0x20,
];

/// The name of every authority begins with this.
const NAME: &str = "klamm cluster";

/// Years after which a certificate expires. Each start of a node creates a new one.
const YEARS: i16 = 10;

/// A value that only those who know the secret can compute. `purpose` makes it independent of
/// others.
pub(super) fn derive(secret: &str, purpose: &str) -> [u8; 32] {
    let mut mac =
        Hmac::<Sha256>::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of any length");
    mac.update(b"klamm secure: ");
    mac.update(purpose.as_bytes());
    mac.finalize().into_bytes().into()
}

pub(super) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    /// The authority of the cluster with this secret. Its key and name are always the same.
    pub(super) fn of(secret: &str) -> Result<Self, rcgen::Error> {
        let id = derive(secret, "name of the authority");
        let id: String = id[..4].iter().map(|byte| format!("{byte:02x}")).collect();
        let mut params = CertificateParams::default();
        params.distinguished_name = name(&format!("{NAME} {id}"));
        params.not_before = date_time_ymd(2024, 1, 1);
        params.not_after = date_time_ymd(2124, 1, 1);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        CertifiedIssuer::self_signed(params, key(secret)?).map(Self)
    }

    /// The certificate of the authority, which clients need.
    pub(super) fn certificate(&self) -> String {
        self.0.pem()
    }

    /// A new private key with its certificate for a node with these names and addresses.
    pub(super) fn issue(&self, names: &[String], today: Date) -> Result<String, rcgen::Error> {
        let mut params = CertificateParams::new(names)?;
        let (year, month) = (today.year(), today.month() as u8);
        params.distinguished_name = name("klamm node");
        // The first day of the month exists in every year, and allows for clocks that are slow.
        let begin = match month {
            1 => (year - 1, 12),
            _ => (year, month - 1),
        };
        params.not_before = date_time_ymd(begin.0.into(), begin.1, 1);
        params.not_after = date_time_ymd((year + YEARS).into(), month, 1);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.0)?;
        Ok(key.serialize_pem() + &certificate.pem())
    }
}

/// Whether the first certificate of a PEM file is that of such an authority.
pub(super) fn is_of_klamm(pem: &[u8]) -> bool {
    let certificate = CertificateDer::from_pem_slice(pem);
    certificate.is_ok_and(|der| memchr::memmem::find(&der, NAME.as_bytes()).is_some())
}

fn name(common: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name
}

/// The key of the authority.
fn key(secret: &str) -> Result<KeyPair, rcgen::Error> {
    let attempt = |number: u8| {
        let number = derive(secret, &format!("key of the authority {number}"));
        let key = [&KEY_PREFIX[..], &number].concat();
        let key = PrivatePkcs8KeyDer::from(key);
        KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ECDSA_P256_SHA256)
    };
    // One of four billion numbers is too large for a key of this curve.
    attempt(0).or_else(|_| attempt(1))
}

#[cfg(test)]
mod tests {
    use rustls::RootCertStore;
    use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
    use rustls::crypto::aws_lc_rs::default_provider;
    use rustls::pki_types::{ServerName, UnixTime};
    use rustls::server::ParsedCertificate;

    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    /// Whether a client that trusts `authority` accepts the certificate for `name`.
    fn is_accepted(issued: &str, authority: &Authority, name: &str) -> bool {
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(der(&authority.certificate())).unwrap();
        let issued = der(issued);
        let issued = ParsedCertificate::try_from(&issued).unwrap();
        let algorithms = default_provider().signature_verification_algorithms.all;
        let now = UnixTime::now();
        verify_server_cert_signed_by_trust_anchor(&issued, &roots, &[], now, algorithms).is_ok()
            && verify_server_name(&issued, &ServerName::try_from(name).unwrap()).is_ok()
    }

    #[test]
    fn all_nodes_have_the_same_authority() {
        let of = |secret| Authority::of(secret).unwrap();
        let names = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let today = jiff::ZonedDateTime::now().date();
        let issued = of(SECRET).issue(&names, today).unwrap();
        assert!(issued.starts_with("-----BEGIN PRIVATE KEY-----"));
        for (name, accepted) in [("localhost", true), ("127.0.0.1", true), ("n1", false)] {
            assert_eq!(is_accepted(&issued, &of(SECRET), name), accepted, "{name}");
        }
        let foreign = of("another secret of this length...");
        assert!(!is_accepted(&issued, &foreign, "localhost"));
    }

    #[test]
    fn certificates_can_be_issued_on_every_day() {
        for today in [(2028, 2, 29), (2029, 1, 31), (2029, 12, 31)] {
            let today = jiff::civil::date(today.0, today.1, today.2);
            let names = ["localhost".to_owned()];
            Authority::of(SECRET).unwrap().issue(&names, today).unwrap();
        }
    }
}
