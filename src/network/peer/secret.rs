//! The secret of the cluster, and the proofs that a node knows it.
//!
//! Neither side sends the secret. Each proves that it knows it with an HMAC over the random numbers
//! of both sides, their ids and the direction, so that a proof cannot be used again, for another
//! node or by the other side. With TLS, the proofs also include what identifies the connection, so
//! a proof is invalid on any other connection. Nodes therefore need no certificates to recognize
//! each other.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use uuid::Uuid;

use klamm_base::config::def::cluster::{ClusterConfig, check_secret};
use klamm_base::config::def::tls::Password;
use klamm_base::ids::BrokerId;

/// The secret of the cluster: printable ASCII without spaces and slashes, so that it fits into an
/// address (`host:port/secret`).
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

/// Logs must not contain the secret.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// The side of a connection that proves something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The node that opened the connection.
    Caller,
    /// The node that accepted it.
    Called,
}

/// What both sides told each other before the proofs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Greeting {
    /// −1 for a node that is joining the cluster.
    pub caller: BrokerId,
    pub called: BrokerId,
    pub caller_nonce: Uuid,
    pub called_nonce: Uuid,
    /// Identifies the TLS connection; `None` without TLS.
    pub tls_binding: Option<[u8; 32]>,
}

impl Secret {
    pub fn random() -> Self {
        Self(Uuid::new_v4().simple().to_string() + &Uuid::new_v4().simple().to_string())
    }

    /// Checks a secret that a user has chosen or copied.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        check_secret(text)?;
        Ok(Self(text.to_owned()))
    }

    /// The secret itself, for files and for the user.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    pub fn prove(&self, side: Side, greeting: &Greeting) -> [u8; 32] {
        self.mac(side, greeting).finalize().into_bytes().into()
    }

    /// Checks a proof of the other side, in constant time.
    fn is_proven(&self, side: Side, greeting: &Greeting, proof: &[u8]) -> bool {
        self.mac(side, greeting).verify_slice(proof).is_ok()
    }

    fn mac(&self, side: Side, greeting: &Greeting) -> Hmac<Sha256> {
        let mut mac = Hmac::<Sha256>::new_from_slice(self.0.as_bytes())
            .expect("HMAC takes keys of any length");
        mac.update(match side {
            Side::Caller => b"klamm caller",
            Side::Called => b"klamm called",
        });
        mac.update(&greeting.caller.to_be_bytes());
        mac.update(&greeting.called.to_be_bytes());
        mac.update(greeting.caller_nonce.as_bytes());
        mac.update(greeting.called_nonce.as_bytes());
        if let Some(binding) = &greeting.tls_binding {
            mac.update(binding);
        }
        mac
    }
}

/// The secrets that a node accepts: two while the cluster changes its secret node by node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secrets {
    pub current: Secret,
    pub previous: Option<Secret>,
}

impl From<Secret> for Secrets {
    fn from(current: Secret) -> Self {
        Self {
            current,
            previous: None,
        }
    }
}

impl Secrets {
    /// The secrets of a configuration, if it has any.
    pub fn configured(config: &ClusterConfig) -> Option<Self> {
        let secret = |text: &Password| Secret(text.reveal().to_owned());
        Some(Self {
            current: secret(config.cluster_secret.as_ref()?),
            previous: config.cluster_previous_secret.as_ref().map(secret),
        })
    }

    /// Reads a file with the current secret, and the previous one in a second line.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut lines = text.split(['\n', '\r']).filter(|it| !it.trim().is_empty());
        let secrets = Self {
            current: Secret::parse(lines.next().unwrap_or_default())?,
            previous: lines.next().map(Secret::parse).transpose()?,
        };
        match lines.next() {
            None => Ok(secrets),
            Some(_) => Err(
                "expected the cluster secret, optionally followed by the previous secret on a second line".into(),
            ),
        }
    }

    /// The text that [`Self::parse`] reads.
    pub fn to_text(&self) -> String {
        self.iter().map(|it| format!("{}\n", it.0)).collect()
    }

    /// The current one first.
    pub fn iter(&self) -> impl Iterator<Item = &Secret> {
        std::iter::once(&self.current).chain(&self.previous)
    }

    /// The one that every node knows until the change is complete.
    pub fn oldest(&self) -> &Secret {
        self.previous.as_ref().unwrap_or(&self.current)
    }

    /// The secret that one of the proofs of the other side is valid for.
    pub fn proven(&self, side: Side, greeting: &Greeting, proofs: &[&[u8]]) -> Option<&Secret> {
        let is_proven = |it: &&Secret| proofs.iter().any(|one| it.is_proven(side, greeting, one));
        self.iter().find(is_proven)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn greeting() -> Greeting {
        Greeting {
            caller: 2,
            called: 1,
            caller_nonce: Uuid::from_u128(5),
            called_nonce: Uuid::from_u128(6),
            tls_binding: None,
        }
    }

    #[test]
    fn proof_is_valid_only_for_its_secret_side_and_greeting() {
        let secret = Secret::random();
        let proof = secret.prove(Side::Caller, &greeting());
        assert!(secret.is_proven(Side::Caller, &greeting(), &proof));
        assert!(!secret.is_proven(Side::Called, &greeting(), &proof));
        assert!(!Secret::random().is_proven(Side::Caller, &greeting(), &proof));
        assert!(!secret.is_proven(Side::Caller, &greeting(), &proof[..31]));
        let others = [
            Greeting {
                caller: 3,
                ..greeting()
            },
            Greeting {
                called: 3,
                ..greeting()
            },
            Greeting {
                caller_nonce: Uuid::nil(),
                ..greeting()
            },
            Greeting {
                called_nonce: Uuid::nil(),
                ..greeting()
            },
            Greeting {
                tls_binding: Some([7; 32]),
                ..greeting()
            },
        ];
        for other in others {
            assert!(!secret.is_proven(Side::Caller, &other, &proof), "{other:?}");
        }
    }

    #[test]
    fn file_has_one_secret_or_two() {
        let (new, old) = (Secret::random(), Secret::random());
        let both = Secrets::parse(&format!("{}\r\n\r\n {}", new.0, old.0)).unwrap();
        assert_eq!((&both.current, both.oldest()), (&new, &old));
        assert_eq!(Secrets::parse(&both.to_text()), Ok(both.clone()));
        assert_eq!(Secrets::parse(&new.0), Ok(new.into()));
        assert!(Secrets::parse("\n").is_err());
        assert!(Secrets::parse(&both.to_text().repeat(2)).is_err());
    }

    #[test]
    fn chosen_secrets_are_checked() {
        assert_eq!(
            Secret::parse(" 0123456789abcdef\n").unwrap().reveal(),
            "0123456789abcdef"
        );
        for bad in [
            "",
            "short",
            "0123456789 abcdef",
            "0123456789/abcdef",
            "0123456789äbcdef",
        ] {
            assert!(Secret::parse(bad).is_err(), "{bad:?}");
        }
        assert!(Secret::parse(Secret::random().reveal()).is_ok());
        assert_eq!(format!("{:?}", Secret::random()), "Secret(…)");
    }
}
