//! The server side of SCRAM (RFC 5802) without channel binding, as Kafka uses it. Pure.
//!
//! client-first → server-first ([`Challenge::new`]) → client-final → server-final
//! ([`Challenge::answer`]). The signatures cover the texts of all messages exactly as they were
//! sent.

use std::sync::Arc;

use super::credential::{hash, hmac, is_same};
use super::failure::{Failure, OTHER_USER};
use super::source::Source;
use klamm_base::base64;
use klamm_base::metadata::access::{ScramCredential, ScramMechanism};

/// The first message of the client.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientFirst {
    /// The name of a user, or the id of a delegation token.
    pub user: String,
    /// Whether the client uses a delegation token (`tokenauth=true`, KIP-48).
    pub is_token: bool,
    nonce: String,
    /// The message without its header.
    signed: String,
}

/// The broker has sent its challenge, and waits for the proof.
pub struct Challenge {
    mechanism: ScramMechanism,
    credential: Arc<ScramCredential>,
    /// Random numbers of both sides.
    nonce: String,
    /// The texts of the previous messages that are signed.
    signed: String,
    /// The client, if its proof is right.
    pub first: ClientFirst,
}

impl ClientFirst {
    /// Parses `n,[a=USER],n=USER,r=NONCE[,extensions]`.
    pub fn parse(message: &[u8]) -> Result<Self, Failure> {
        let text = std::str::from_utf8(message).map_err(|_| Failure::Credentials)?;
        let rest = text.strip_prefix("n,").ok_or(Failure::Credentials)?;
        let (wanted, signed) = rest.split_once(',').ok_or(Failure::Credentials)?;
        let mut fields = signed.split(',');
        let mut field = |name| fields.next()?.strip_prefix(name);
        let user = field("n=")
            .and_then(unescaped)
            .ok_or(Failure::Credentials)?;
        let nonce = field("r=").ok_or(Failure::Credentials)?;
        let is_printable = |byte| (0x21..=0x7e).contains(&byte);
        if user.is_empty() || nonce.is_empty() || !nonce.bytes().all(is_printable) {
            return Err(Failure::Credentials);
        }
        let is_token = fields.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true"));
        if !wanted.is_empty()
            && wanted.strip_prefix("a=").and_then(unescaped).as_ref() != Some(&user)
        {
            return Err(Failure::told(OTHER_USER));
        }
        Ok(Self {
            user,
            is_token,
            nonce: nonce.to_owned(),
            signed: signed.to_owned(),
        })
    }
}

/// A name in which `=2C` stands for a comma and `=3D` for an equals sign.
fn unescaped(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (escaped, rest) = part.split_at_checked(2)?;
        text.push(match escaped {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        text.push_str(rest);
    }
    Some(text)
}

impl Challenge {
    /// `nonce` must be random. Returns the challenge and its message.
    pub fn new(
        mechanism: ScramMechanism,
        credential: Arc<ScramCredential>,
        first: ClientFirst,
        nonce: &str,
    ) -> (Self, Vec<u8>) {
        let nonce = format!("{}{nonce}", first.nonce);
        let salt = base64::encode(&credential.salt);
        let message = format!("r={nonce},s={salt},i={}", credential.iterations);
        let challenge = Self {
            mechanism,
            credential,
            nonce,
            signed: format!("{},{message}", first.signed),
            first,
        };
        (challenge, message.into_bytes())
    }

    /// The credential that the proof is checked against.
    pub fn source(&self) -> Source {
        Source::Stored(self.mechanism, self.credential.clone())
    }

    /// Checks the proof in `c=…,r=NONCE[,extensions],p=PROOF`. Returns the last message, with which
    /// the broker proves that it knows the password, too.
    pub fn answer(&self, message: &[u8]) -> Result<Vec<u8>, Failure> {
        self.checked(message).ok_or(Failure::Credentials)
    }

    fn checked(&self, message: &[u8]) -> Option<Vec<u8>> {
        let (end, proof) = std::str::from_utf8(message).ok()?.rsplit_once(",p=")?;
        let mut fields = end.split(',');
        fields.next()?.strip_prefix("c=")?;
        // librdkafka before 2.6.1 repeats its own nonce before the combined one. That is harmless:
        // the proof covers the broker's challenge in any case.
        let nonce = fields.next()?.strip_prefix("r=")?;
        let repeated = nonce.strip_suffix(&self.nonce)?;
        if !repeated.is_empty() && repeated != self.first.nonce {
            return None;
        }
        let ScramCredential {
            stored_key,
            server_key,
            ..
        } = &*self.credential;
        let proof = base64::decode(proof).filter(|proof| proof.len() == stored_key.len())?;
        let signed: [&[u8]; 3] = [self.signed.as_bytes(), b",", end.as_bytes()];
        let signature = hmac(self.mechanism, stored_key, &signed);
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let is_right = is_same(&hash(self.mechanism, &client_key), stored_key);
        let own = hmac(self.mechanism, server_key, &signed);
        is_right.then(|| format!("v={}", base64::encode(&own)).into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::security::sasl::credential::{credential_from, salt_password};

    const SHA_256: ScramMechanism = ScramMechanism::Sha256;

    /// The user of RFC 7677.
    fn pencil() -> Arc<ScramCredential> {
        let salt = base64::decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = salt_password(SHA_256, b"pencil", &salt, 4096);
        Arc::new(credential_from(SHA_256, &salted, salt, 4096))
    }

    fn challenge() -> (Challenge, Vec<u8>) {
        let first = ClientFirst::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
        Challenge::new(SHA_256, pencil(), first, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")
    }

    const FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    #[test]
    fn the_login_of_rfc_7677_succeeds() {
        let (challenge, message) = challenge();
        assert_eq!(
            String::from_utf8(message).unwrap(),
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
        );
        let end = challenge.answer(FINAL.as_bytes()).unwrap();
        assert_eq!(end, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    #[test]
    fn wrong_proofs_are_rejected() {
        let (challenge, _) = challenge();
        for message in [
            FINAL.replace("p=dH", "p=eH"),
            FINAL.replace("p=dH", "p="),
            FINAL.replace("k0,", "k1,"),
            FINAL.replace("c=biws", "c=biwa"),
            FINAL.replace(",p=", ",x=y,p="),
            FINAL.replace(",p=", ",q="),
            String::new(),
        ] {
            assert_eq!(
                challenge.answer(message.as_bytes()),
                Err(Failure::Credentials),
                "{message}"
            );
        }
    }

    #[test]
    fn only_the_nonce_of_old_librdkafka_may_precede_the_combined_one() {
        let (challenge, _) = challenge();
        let salted = salt_password(SHA_256, b"pencil", &pencil().salt, 4096);
        let client_key = hmac(SHA_256, &salted, &[b"Client Key"]);
        let is_accepted = |nonce: String| {
            let end = format!("c=biws,r={nonce}");
            let signed = format!("{},{end}", challenge.signed);
            let signature = hmac(SHA_256, &pencil().stored_key, &[signed.as_bytes()]);
            let proof: Vec<u8> = client_key
                .iter()
                .zip(&signature)
                .map(|(a, b)| a ^ b)
                .collect();
            let message = format!("{end},p={}", base64::encode(&proof));
            challenge.answer(message.as_bytes()).is_ok()
        };
        let (own, combined) = (&challenge.first.nonce, &challenge.nonce);
        assert!(is_accepted(combined.clone()) && is_accepted(format!("{own}{combined}")));
        for wrong in [
            own.clone(),
            format!("x{combined}"),
            format!("{combined}{own}"),
        ] {
            assert!(!is_accepted(wrong.clone()), "{wrong}");
        }
    }

    #[test]
    fn names_and_extensions_are_read() {
        let first = ClientFirst::parse(b"n,a=a=2Cb=3D,n=a=2Cb=3D,r=x,tokenauth=true").unwrap();
        assert_eq!((&*first.user, first.is_token), ("a,b=", true));
        assert_eq!(first.signed, "n=a=2Cb=3D,r=x,tokenauth=true");
        for message in [
            "",
            "n,,n=,r=x",
            "n,,n=a",
            "n,,n=a,r=",
            "n,,n=a=2,r=x",
            "n,,n=a=2D,r=x",
            "n,,m=1,n=a,r=x",
            "n,a=b,n=a,r=x",
            "p=tls-unique,,n=a,r=x",
        ] {
            assert!(ClientFirst::parse(message.as_bytes()).is_err(), "{message}");
        }
    }

    proptest! {
        #[test]
        fn any_message_is_read_or_rejected(message in "(n,)?(a=[a-z=]{0,4})?,?n=[a-z=23CD,ü]{0,12},r=[a-z,=]{0,8}") {
            if let Ok(first) = ClientFirst::parse(message.as_bytes()) {
                prop_assert!(message.ends_with(&first.signed));
            }
        }

        #[test]
        fn any_bytes_are_no_proof(message in prop::collection::vec(any::<u8>(), 0..120), cut in 0..FINAL.len() - 1) {
            let (challenge, _) = challenge();
            prop_assert!(challenge.answer(&message).is_err());
            prop_assert!(challenge.answer(&FINAL.as_bytes()[..cut]).is_err());
            prop_assert!(ClientFirst::parse(&message).is_err() || message.starts_with(b"n,"));
        }
    }
}
