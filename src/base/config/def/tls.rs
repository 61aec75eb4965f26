//! TLS of listeners.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::keys;
pub use crate::config::value::Password;
use crate::config::value::words;

keys! {
    /// Certificates of listeners whose protocol is SSL or SASL_SSL. Each config can be set for one
    /// listener: `listener.name.internal.ssl.keystore.location`. klamm reads the files again when
    /// they change, without closing connections.
    pub struct TlsConfig "TLS" {
        /// PEM or PKCS12 file with the private key and the certificates of this broker, in any
        /// order. It can also be a directory with `tls.key` and `tls.crt`, as Kubernetes mounts a
        /// TLS secret.
        "ssl.keystore.location" = null => ssl_keystore_location: Option<String> { paths, cluster_wide, example("/etc/klamm/broker.pem") }

        /// Format of the key store. klamm recognizes PEM and PKCS12 by their contents, whatever is
        /// set here. It does not read JKS files, and prints the command that converts them.
        "ssl.keystore.type" = "JKS": String { one_of(STORE_TYPES), cluster_wide }

        /// Password of a PKCS12 key store.
        "ssl.keystore.password" = null => ssl_keystore_password: Option<Password> { cluster_wide, example("secret") }

        /// Password of an encrypted private key.
        "ssl.key.password" = null => ssl_key_password: Option<Password> { cluster_wide, example("secret") }

        /// The private key in PEM form, instead of a key store.
        "ssl.keystore.key" = null => ssl_keystore_key: Option<Password> { cluster_wide, example("-----BEGIN PRIVATE KEY-----") }

        /// The certificates in PEM form for `ssl.keystore.key`.
        "ssl.keystore.certificate.chain" = null => ssl_keystore_certificate_chain: Option<Password> { cluster_wide, example("-----BEGIN CERTIFICATE-----") }

        /// PEM or PKCS12 file with the certificate authorities (CAs) for client certificates. A
        /// certificate in it that is not a CA is trusted itself, but cannot sign others.
        /// `ssl.client.auth` needs this config or `ssl.truststore.certificates`.
        "ssl.truststore.location" = null => ssl_truststore_location: Option<String> { paths, cluster_wide, example("/etc/klamm/clients-ca.pem") }

        /// Format of the trust store, recognized like that of the key store.
        "ssl.truststore.type" = "JKS": String { one_of(STORE_TYPES), cluster_wide }

        /// Password of a PKCS12 trust store.
        "ssl.truststore.password" = null => ssl_truststore_password: Option<Password> { cluster_wide, example("secret") }

        /// The certificate authorities in PEM form, instead of a trust store.
        "ssl.truststore.certificates" = null => ssl_truststore_certificates: Option<Password> { cluster_wide, example("-----BEGIN CERTIFICATE-----") }

        /// Whether clients must present a certificate. With `requested`, a client without one is
        /// `User:ANONYMOUS`.
        "ssl.client.auth" = "none" => ssl_client_auth: ClientAuth { one_of(ClientAuth::WORDS), cluster_wide }

        /// Versions of TLS that clients may use.
        "ssl.enabled.protocols" = "TLSv1.2,TLSv1.3" => ssl_enabled_protocols: Vec<String> { each_of(&["TLSv1.2", "TLSv1.3"]), cluster_wide }

        /// Rules that map the distinguished name of a client certificate to a principal, as in
        /// Kafka: `RULE:pattern/replacement/L` separated by commas. `DEFAULT` is the whole name.
        "ssl.principal.mapping.rules" = "DEFAULT" => ssl_principal_mapping_rules: String
    }
}

impl TlsConfig {
    /// Whether clients are asked for certificates, but no trust store says whose count.
    pub fn lacks_trust_store(&self) -> bool {
        self.ssl_client_auth != ClientAuth::None
            && self.ssl_truststore_location.is_none()
            && self.ssl_truststore_certificates.is_none()
    }

    /// The TLS of a client, whose keys have the same names. `value` returns the text of a key.
    pub fn of_client<'a>(value: impl Fn(&'static str) -> Option<&'a str>) -> Result<Self, String> {
        let mut texts = BTreeMap::new();
        for key in Self::AREA.keys {
            let text = match value(key.name) {
                Some(text) => Some(key.check(text).map_err(|error| error.to_string())?),
                None => key.default.map(str::to_owned),
            };
            texts.extend(text.map(|text| (key.name, text)));
        }
        Ok(Self::read(|key| {
            texts.get(key.name).map(|text| Cow::Borrowed(&**text))
        }))
    }
}

const STORE_TYPES: &[&str] = &["PEM", "PKCS12", "JKS"];

words! {
    /// Whether clients show a certificate.
    pub enum ClientAuth {
        None = "none",
        Requested = "requested",
        Required = "required",
    }
}
