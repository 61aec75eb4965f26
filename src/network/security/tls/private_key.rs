//! Private keys in PEM sections, with the ciphers that OpenSSL and Java write.

use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::asn1_rs::{FromDer, Oid, Sequence};

use super::aws_lc;
use super::certificate::USABLE_KEYS;
use super::pem::Section;
use klamm_base::config::def::tls::Password;

const PBES2: &str = "1.2.840.113549.1.5.13";
/// SHA-1 with RC4, 3DES and RC2, the schemes of PKCS#12 that AWS-LC has.
const OF_PKCS12: [&str; 3] = [
    "1.2.840.113549.1.12.1.1",
    "1.2.840.113549.1.12.1.3",
    "1.2.840.113549.1.12.1.6",
];
const TRADITIONAL: [&str; 5] = [
    "AES-128-CBC",
    "AES-192-CBC",
    "AES-256-CBC",
    "DES-EDE3-CBC",
    "DES-CBC",
];

/// The key in a section; `None` if the section contains something else.
pub(super) fn of(
    section: &Section<'_>,
    password: Option<&Password>,
) -> Result<Option<PrivateKeyDer<'static>>, String> {
    let der = section.der.clone();
    let is_plain = section.cipher.is_none();
    Ok(Some(match section.label {
        "PRIVATE KEY" if is_plain => PrivateKeyDer::Pkcs8(der.into()),
        "RSA PRIVATE KEY" if is_plain => PrivateKeyDer::Pkcs1(der.into()),
        "EC PRIVATE KEY" if is_plain => PrivateKeyDer::Sec1(der.into()),
        "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" | "ENCRYPTED PRIVATE KEY" => {
            let password = password.ok_or("the private key is encrypted; set ssl.key.password")?;
            PrivateKeyDer::Pkcs8(decrypted(section, password.reveal())?.into())
        }
        "DSA PRIVATE KEY" => return Err(format!("the private key is a DSA key; {USABLE_KEYS}")),
        "OPENSSH PRIVATE KEY" => {
            return Err("the private key has the format of OpenSSH; convert it with `ssh-keygen -p -m PKCS8 -f KEY`".into());
        }
        _ => return Ok(None),
    }))
}

fn decrypted(section: &Section<'_>, password: &str) -> Result<Vec<u8>, String> {
    let scheme = match &section.cipher {
        Some(header) => header.split(',').next().map(str::to_owned),
        None => scheme_of(&section.der),
    };
    let key = match &*scheme.ok_or("the encrypted private key is damaged")? {
        PBES2 => {
            let info = EncryptedPrivateKeyInfoRef::try_from(&*section.der);
            let info = info.map_err(|_| unsupported("an unusual cipher or hash of PBES2"))?;
            let key = info.decrypt(password).ok();
            key.map(|key| key.as_bytes().to_vec())
        }
        scheme if OF_PKCS12.contains(&scheme) || TRADITIONAL.contains(&scheme) => {
            aws_lc::decrypt_key(&section.text(), password)
        }
        "1.2.840.113549.1.5.3" => return Err(unsupported("PBE-MD5-DES")),
        scheme => return Err(unsupported(scheme)),
    };
    key.ok_or_else(|| "ssl.key.password does not decrypt the private key".into())
}

fn unsupported(scheme: &str) -> String {
    format!(
        "the private key is encrypted with {scheme}, which klamm does not read. Convert it with `openssl pkcs8 -topk8 -v2 aes-256-cbc -provider legacy -provider default -in OLD.pem -out NEW.key`"
    )
}

/// The identifier of the encryption scheme of a PKCS#8 key.
fn scheme_of(der: &[u8]) -> Option<String> {
    let (_, key) = Sequence::from_der(der).ok()?;
    let (_, algorithm) = Sequence::from_der(&key.content).ok()?;
    let (_, id) = Oid::from_der(&algorithm.content).ok()?;
    Some(id.to_id_string())
}
