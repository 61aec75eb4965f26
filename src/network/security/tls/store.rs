//! Reads key stores and trust stores: PEM and PKCS12, recognized by their contents.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::{CertificateBag, Pkcs12Archive};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{Any, Class, FromDer, Sequence};

use super::identity::Identity;
use super::pem::{self, Section};
use super::{certificate, private_key};
use klamm_base::config::def::tls::{Password, TlsConfig};
use klamm_base::words::quoted;

/// Largest file. The authorities of a whole system have about 200 KiB.
const LARGEST: u64 = 16 << 20;

enum Store {
    Pem(String),
    Pkcs12(Pkcs12Archive),
}

/// The key and the certificates that a configuration names, if any.
pub(super) fn identity(
    config: &TlsConfig,
    provider: &CryptoProvider,
) -> Result<Option<Identity>, String> {
    let password = config.ssl_keystore_password.as_ref();
    let (what, store) = match (
        &config.ssl_keystore_location,
        &config.ssl_keystore_key,
        &config.ssl_keystore_certificate_chain,
    ) {
        (None, None, None) => return Ok(None),
        (Some(path), None, None) => open(path, password, "ssl.keystore")?,
        (None, Some(key), Some(chain)) => {
            let text = format!("{}\n{}", key.reveal(), chain.reveal());
            ("ssl.keystore.key".to_owned(), Store::Pem(text))
        }
        (Some(_), _, _) => {
            return Err(
                "set either ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain"
                    .into(),
            );
        }
        (None, ..) => {
            return Err(
                "ssl.keystore.key and ssl.keystore.certificate.chain need each other".into(),
            );
        }
    };
    let identity = store.identity(config.ssl_key_password.as_ref().or(password), provider);
    identity.map(Some).map_err(|why| format!("{what}: {why}"))
}

/// The trusted certificates that a configuration names, if any.
pub(super) fn trusted(config: &TlsConfig) -> Result<Option<Vec<CertificateDer<'static>>>, String> {
    let (what, store) = match (
        &config.ssl_truststore_location,
        &config.ssl_truststore_certificates,
    ) {
        (None, None) => return Ok(None),
        // The certificates of a key store's directory are not those to trust.
        (Some(path), None) if Path::new(path).is_dir() => {
            return Err(format!(
                "ssl.truststore.location={path} is a directory; specify the file with the trusted certificates, such as ca.crt"
            ));
        }
        (Some(path), None) => {
            let password = config.ssl_truststore_password.as_ref();
            open(path, password, "ssl.truststore")?
        }
        (None, Some(text)) => {
            let store = Store::Pem(text.reveal().to_owned());
            ("ssl.truststore.certificates".to_owned(), store)
        }
        (Some(_), Some(_)) => {
            return Err(
                "set either ssl.truststore.location or ssl.truststore.certificates, not both"
                    .into(),
            );
        }
    };
    let trusted = store.trusted();
    trusted.map(Some).map_err(|why| format!("{what}: {why}"))
}

/// The bytes of a store. A directory is a TLS secret of Kubernetes, which has the key and the
/// certificates in two files.
pub(super) fn read(path: &str) -> io::Result<Vec<u8>> {
    let path = Path::new(path);
    if !path.is_dir() {
        return read_file(path);
    }
    let part = |name: &str| {
        let named = |error| io::Error::other(format!("{name} in this directory: {error}"));
        read_file(&path.join(name)).map_err(named)
    };
    Ok([part("tls.key")?, part("tls.crt")?].join(&b'\n'))
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(LARGEST + 1)
        .read_to_end(&mut bytes)?;
    match bytes.len() as u64 > LARGEST {
        true => Err(io::Error::other("it is larger than 16 MiB")),
        false => Ok(bytes),
    }
}

/// Reads a file, and returns its name for errors. `keys` is the beginning of the names of its keys.
fn open(path: &str, password: Option<&Password>, keys: &str) -> Result<(String, Store), String> {
    if path.contains(pem::BEGIN) {
        return Err(format!(
            "{keys}.location must be the path of a file, but is a PEM text"
        ));
    }
    let what = format!("{keys}.location={path}");
    let bytes = read(path).map_err(|error| format!("{what}: cannot read it: {error}"))?;
    let store = match &bytes[..] {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => Err(format!(
            "klamm does not read JKS files. Convert it with `keytool -importkeystore -srckeystore {0} -destkeystore {0}.p12 -deststoretype PKCS12`, and set {keys}.location={path}.p12",
            quoted(path)
        )),
        // A single certificate, as Windows exports it.
        der if certificate::parse(der).is_some() => {
            let (label, cipher, der) = ("CERTIFICATE", None, der.to_vec());
            Ok(Store::Pem(Section { label, cipher, der }.text()))
        }
        // The beginning of every PKCS12 file. No text begins like this.
        [0x30, 0x80..=0x84, ..] => of_pkcs12(&bytes, path, password, keys).map(Store::Pkcs12),
        _ => Ok(Store::Pem(pem::text_of(&bytes))),
    };
    match store {
        Ok(store) => Ok((what, store)),
        Err(why) => Err(format!("{what}: {why}")),
    }
}

fn of_pkcs12(
    bytes: &[u8],
    path: &str,
    password: Option<&Password>,
    keys: &str,
) -> Result<Pkcs12Archive, String> {
    let text = password.map_or("", Password::reveal);
    Pkcs12Archive::from_pkcs12(bytes, text).map_err(|error| {
        let why = match error {
            Pkcs12Error::MacError(_) if password.is_none() => {
                return format!("it needs a password; set {keys}.password");
            }
            Pkcs12Error::MacError(_) => return format!("{keys}.password is wrong"),
            Pkcs12Error::UnsupportedEncryptionScheme | Pkcs12Error::UnsupportedMacAlgorithm => {
                "this PKCS12 file uses a cipher that klamm does not read"
            }
            Pkcs12Error::UnpadError | Pkcs12Error::Pkcs5Error(_) => {
                "a part of this PKCS12 file has another password than the file"
            }
            _ => "it is damaged, or not a PKCS12 file in DER encoding",
        };
        format!(
            "{why}. Convert a PKCS12 file with `openssl pkcs12 -legacy -nodes -in {0} -out NEW.pem`, and a PKCS7 file with `openssl pkcs7 -print_certs -inform DER -in {0} -out NEW.pem`",
            quoted(path)
        )
    })
}

impl Store {
    fn identity(
        &self,
        password: Option<&Password>,
        provider: &CryptoProvider,
    ) -> Result<Identity, String> {
        let (mut keys, certificates) = match self {
            Self::Pem(text) => {
                let sections = pem::sections(text)?;
                let mut keys = Vec::new();
                for section in &sections {
                    keys.extend(private_key::of(section, password)?);
                }
                // The key's file and the chain can be the same file.
                keys.dedup();
                (keys, certificates_in(&sections)?)
            }
            Self::Pkcs12(archive) => {
                let keys = archive.keys.iter().map(|one| one.key.as_der().to_vec());
                let keys = keys.map(|der| PrivateKeyDer::Pkcs8(der.into())).collect();
                // The same key can also have an older certificate among the trusted ones.
                let mut bags: Vec<_> = archive.certs.iter().collect();
                bags.sort_by_key(|bag| bag.local_key_id.is_none());
                (keys, bags.into_iter().map(der_of).collect())
            }
        };
        let is_pem = matches!(self, Self::Pem(_));
        match (keys.len(), certificates.is_empty()) {
            (1, false) => Identity::new(keys.remove(0), &certificates, is_pem, provider),
            (_, true) => Err("it contains no certificate".into()),
            (0, _) => Err("it contains no private key".into()),
            (n, _) if is_pem => Err(format!("it contains {n} private keys, but must have one")),
            (n, _) => Err(format!(
                "it contains {n} private keys, but must have one. Copy one with `keytool -importkeystore -srckeystore OLD.p12 -srcalias ALIAS -destkeystore NEW.p12`"
            )),
        }
    }

    fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let certificates = match self {
            Self::Pem(text) => certificates_in(&pem::sections(text)?)?,
            Self::Pkcs12(Pkcs12Archive { keys, certs, .. }) => {
                // Java trusts the marked certificates, and the own one of each key, but not its
                // issuers. OpenSSL marks none.
                let is_plain_list = keys.is_empty() && !certs.iter().any(|bag| bag.trusted);
                let is_of_key = |bag: &CertificateBag| {
                    let mut ids = keys.iter().filter_map(|key| key.local_key_id.as_ref());
                    ids.any(|id| bag.local_key_id.as_deref() == Some(id.as_ref()))
                };
                let bags = certs.iter();
                let bags = bags.filter(|bag| is_plain_list || bag.trusted || is_of_key(bag));
                bags.map(der_of).collect()
            }
        };
        match certificates
            .iter()
            .any(|der| certificate::parse(der).is_some())
        {
            true => Ok(certificates),
            false => Err("it contains no certificate".into()),
        }
    }
}

fn der_of(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}

fn certificates_in(sections: &[Section<'_>]) -> Result<Vec<CertificateDer<'static>>, String> {
    let mut certificates = Vec::new();
    for Section { label, der, .. } in sections {
        match *label {
            "CERTIFICATE" | "X509 CERTIFICATE" => certificates.push(der.clone().into()),
            "TRUSTED CERTIFICATE" => certificates.extend(unless_distrusted(der)),
            "PKCS7" => {
                return Err("it has certificates in PKCS7 form; convert them with `openssl pkcs7 -print_certs -in OLD.p7b -out NEW.pem`".into());
            }
            _ => {}
        }
    }
    Ok(certificates)
}

/// OpenSSL appends the trusted and the rejected purposes to a `TRUSTED CERTIFICATE`. Systems list
/// distrusted authorities in this form.
fn unless_distrusted(der: &[u8]) -> Option<CertificateDer<'static>> {
    let (settings, _) = Sequence::from_der(der).ok()?;
    if let Ok((_, settings)) = Sequence::from_der(settings) {
        let mut rest = &*settings.content;
        while let Ok((after, field)) = Any::from_der(rest) {
            if field.class() == Class::ContextSpecific && field.tag().0 == 0 {
                return None;
            }
            rest = after;
        }
    }
    Some(der[..der.len() - settings.len()].to_vec().into())
}
