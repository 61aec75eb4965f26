//! What a certificate says about itself: its purposes, its times and its algorithms. Pure.
//!
//! Errors continue a sentence that begins with "the certificate".

use std::ops::RangeInclusive;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::parse_x509_certificate;
use x509_parser::public_key::PublicKey;
use x509_parser::signature_algorithm::SignatureAlgorithm;
use x509_parser::x509::X509Name;

use super::name;

/// The keys that klamm can use, and the command that creates one.
pub(super) const USABLE_KEYS: &str = "klamm supports RSA with 2048 to 8192 bits, EC on P-256, P-384 or P-521, and Ed25519. Create a new key and a request for its certificate: `openssl req -new -newkey rsa:2048 -nodes -keyout NEW.key -out NEW.csr`";

const RSA: &str = "1.2.840.113549.1.1.1";
const EC: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
const DSA: &str = "1.2.840.10040.4.1";
/// P-256, P-384 and P-521.
const CURVES: [&str; 3] = ["1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.132.0.35"];
/// RSA and ECDSA with SHA-2, the hashes of RSA-PSS, and Ed25519.
const SAFE_SIGNATURES: [&str; 12] = [
    "1.2.840.113549.1.1.11",
    "1.2.840.113549.1.1.12",
    "1.2.840.113549.1.1.13",
    "1.2.840.113549.1.1.14",
    "1.2.840.10045.4.3.1",
    "1.2.840.10045.4.3.2",
    "1.2.840.10045.4.3.3",
    "1.2.840.10045.4.3.4",
    "2.16.840.1.101.3.4.2.1",
    "2.16.840.1.101.3.4.2.2",
    "2.16.840.1.101.3.4.2.3",
    ED25519,
];

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy)]
pub(super) enum Role {
    Client,
    Server,
}

pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, parsed) = parse_x509_certificate(der).ok()?;
    rest.is_empty().then_some(parsed)
}

/// A name as a key for look-ups. Names that differ in case, blanks or ASN.1 types are equal.
pub(super) fn comparable(name: &X509Name<'_>) -> String {
    let text = name::text(name).to_lowercase();
    text.replace(|c: char| c.is_whitespace() || c == '\\', "")
}

pub(super) fn names_itself_as_issuer(certificate: &X509Certificate<'_>) -> bool {
    comparable(certificate.subject()) == comparable(certificate.issuer())
}

/// In seconds since 1970.
pub(super) fn validity(certificate: &X509Certificate<'_>) -> RangeInclusive<i64> {
    let validity = certificate.validity();
    validity.not_before.timestamp()..=validity.not_after.timestamp()
}

/// Whether the extensions allow a certificate to sign others.
pub(super) fn may_sign_certificates(certificate: &X509Certificate<'_>) -> bool {
    let (constraints, usage) = (certificate.basic_constraints(), certificate.key_usage());
    constraints.is_ok_and(|found| found.is_some_and(|found| found.value.ca))
        && usage.is_ok_and(|found| found.is_none_or(|found| found.value.key_cert_sign()))
}

/// Checks the extensions that restrict a key to some purposes, like Java.
pub(super) fn check_purpose(certificate: &X509Certificate<'_>, role: Role) -> Result<(), String> {
    let damaged = |_| "has a damaged extension".to_owned();
    let usage = certificate.key_usage().map_err(damaged)?;
    if usage.is_some_and(|usage| !usage.value.digital_signature()) {
        return Err("is for another purpose: its keyUsage lacks digitalSignature".into());
    }
    if let Some(usage) = certificate.extended_key_usage().map_err(damaged)? {
        let (is_allowed, purpose) = match role {
            Role::Client => (usage.value.client_auth, "clientAuth"),
            Role::Server => (usage.value.server_auth, "serverAuth"),
        };
        if !is_allowed && !usage.value.any {
            return Err(format!(
                "is for another purpose: its extendedKeyUsage lacks {purpose}"
            ));
        }
    }
    for extension in certificate.extensions() {
        if let ParsedExtension::NSCertType(kind) = extension.parsed_extension() {
            match role {
                Role::Client if kind.ssl_client() => {}
                Role::Server if kind.ssl_server() => {}
                _ => return Err("is for another purpose (nsCertType)".into()),
            }
        }
    }
    Ok(())
}

/// Rejects keys that are too weak, or that rustls cannot use.
pub(super) fn check_key(certificate: &X509Certificate<'_>) -> Result<(), String> {
    let key = certificate.public_key();
    let kind = match (&*key.algorithm.algorithm.to_id_string(), key.parsed()) {
        (RSA, Ok(PublicKey::RSA(rsa))) => match rsa.key_size() {
            2048..=8192 => return Ok(()),
            bits => format!("an RSA key with {bits} bits"),
        },
        (EC, _) => {
            let curve = key.algorithm.parameters.as_ref();
            match curve.and_then(|curve| curve.as_oid().ok()) {
                Some(curve) if CURVES.contains(&&*curve.to_id_string()) => return Ok(()),
                Some(curve) => format!("an EC key on the curve {curve}"),
                None => "an EC key without a named curve".into(),
            }
        }
        (ED25519, _) => return Ok(()),
        (DSA, _) => "a DSA key".into(),
        (other, _) => format!("a key of the type {other}"),
    };
    Err(format!("has {kind}; {USABLE_KEYS}"))
}

/// Rejects signatures that can be forged.
pub(super) fn check_signature_algorithm(certificate: &X509Certificate<'_>) -> Result<(), String> {
    let algorithm = &certificate.signature_algorithm;
    let id = match SignatureAlgorithm::try_from(algorithm) {
        Ok(SignatureAlgorithm::RSASSA_PSS(pss)) => pss.hash_algorithm_oid().to_id_string(),
        _ => algorithm.algorithm.to_id_string(),
    };
    let name = match &*id {
        id if SAFE_SIGNATURES.contains(&id) => return Ok(()),
        "1.2.840.113549.1.1.4" => "MD5",
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.26" => "SHA-1",
        id => id,
    };
    Err(format!(
        "is signed with {name}, which klamm does not accept. Sign it again: `openssl x509 -req -in REQUEST.csr -sha256 -days 365 -copy_extensions copy -CA CA.crt -CAkey CA.key -out NEW.crt`"
    ))
}

/// The host names and addresses in `subjectAltName`.
pub(super) fn hosts(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(names)) = certificate.subject_alternative_name() else {
        return Vec::new();
    };
    let text = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some(name.escape_debug().to_string()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(std::net::IpAddr::from);
            let v6 = <[u8; 16]>::try_from(*bytes).map(std::net::IpAddr::from);
            Some(v4.or(v6).ok()?.to_string())
        }
        _ => None,
    };
    names.value.general_names.iter().filter_map(text).collect()
}
