//! Explains why a TLS connection failed.

use std::io;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};

/// The end of a sentence that begins with "the certificate of the other side".
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

/// The error for a certificate that is not accepted. `why` continues "the certificate".
pub(super) fn rejected(why: impl Into<String>) -> Error {
    CertificateError::Other(OtherError(Arc::new(Rejection(why.into())))).into()
}

/// The reason in an error of a stream. `None` if TLS is not the cause.
pub fn of_io(error: &io::Error) -> Option<String> {
    let inner = error.get_ref()?.downcast_ref::<Error>()?;
    Some(of(inner))
}

/// Whether the same handshake would fail again: a certificate is rejected, or the other side has no TLS.
pub fn is_lasting(error: &io::Error) -> bool {
    use AlertDescription::*;
    match error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<Error>())
    {
        Some(Error::AlertReceived(alert)) => matches!(
            alert,
            BadCertificate
                | UnsupportedCertificate
                | CertificateRevoked
                | CertificateExpired
                | CertificateUnknown
                | UnknownCA
                | CertificateRequired
        ),
        Some(
            Error::InvalidCertificate(_)
            | Error::NoCertificatesPresented
            | Error::InvalidMessage(_),
        ) => true,
        _ => false,
    }
}

/// rustls's own texts contain names of Rust types, so they are not used.
fn of(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => certificate(error),
        Error::NoCertificatesPresented => {
            "the client has no certificate, but this listener requires one (ssl.client.auth)".into()
        }
        Error::InvalidMessage(_) => "the other side does not use TLS".into(),
        Error::PeerIncompatible(why) => incompatible(why).into(),
        Error::AlertReceived(alert) => self::alert(*alert),
        Error::DecryptError => "a message of the other side cannot be decrypted".into(),
        Error::PeerMisbehaved(_)
        | Error::InappropriateMessage { .. }
        | Error::InappropriateHandshakeMessage { .. } => {
            "the other side sent a message that TLS does not allow at this point".into()
        }
        error => error.to_string(),
    }
}

fn incompatible(why: &PeerIncompatible) -> &'static str {
    match why {
        PeerIncompatible::NoCipherSuitesInCommon => {
            "the two sides have no cipher suite in common; klamm supports AES-GCM and ChaCha20, with ECDHE"
        }
        PeerIncompatible::NoKxGroupsInCommon => "the two sides have no curve in common",
        PeerIncompatible::NoSignatureSchemesInCommon
        | PeerIncompatible::NoCertificateRequestSignatureSchemesInCommon => {
            "the two sides have no signature algorithm in common"
        }
        _ => {
            "the two sides have no version of TLS in common, or the other side lacks a required extension; see ssl.enabled.protocols"
        }
    }
}

fn certificate(error: &CertificateError) -> String {
    let why = match error {
        CertificateError::UnknownIssuer => "comes from an unknown CA",
        CertificateError::BadEncoding => "is damaged",
        CertificateError::Expired => "has expired",
        CertificateError::NotValidYet => "is not valid yet; check the clocks",
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => {
            return format!(
                "the certificate of the server is not for {}, but for {}",
                expected.to_str(),
                match presented.is_empty() {
                    true => "no name (it needs a subjectAltName)".to_owned(),
                    false => presented.join(", "),
                }
            );
        }
        CertificateError::Other(OtherError(other)) => match other.downcast_ref::<Rejection>() {
            Some(Rejection(why)) => why,
            None => "is not valid",
        },
        // The remaining errors come from the signature of the handshake.
        _ => "does not belong to the key that signed the handshake",
    };
    format!("the certificate of the other side {why}")
}

fn alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::UnknownCA
        | AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown => {
            "the other side does not trust the presented certificate".into()
        }
        AlertDescription::UnsupportedCertificate => {
            "the other side does not support the presented certificate, or the certificate is for another purpose".into()
        }
        AlertDescription::CertificateExpired => {
            "the other side reports that the presented certificate has expired".into()
        }
        AlertDescription::CertificateRequired => "the other side requires a certificate".into(),
        AlertDescription::DecryptError => {
            "the other side cannot verify a signature; it may trust another CA with the same name".into()
        }
        AlertDescription::HandshakeFailure => {
            "the other side has no cipher suite in common with this one, or requires a certificate".into()
        }
        AlertDescription::ProtocolVersion => {
            "the other side supports no common version of TLS".into()
        }
        alert => format!(
            "the other side ended the connection with the TLS alert {}",
            u8::from(alert)
        ),
    }
}
