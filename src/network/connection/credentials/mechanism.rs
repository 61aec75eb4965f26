//! The SASL mechanisms of clients, and which of them is tried next. Pure.

use std::str::FromStr;

use klamm_base::metadata::access::ScramMechanism;

/// A mechanism, with Kafka's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Scram(ScramMechanism),
    Plain,
    OauthBearer,
}

impl Mechanism {
    pub const BEST: Self = Self::Scram(ScramMechanism::Sha512);

    /// The mechanisms for passwords, best first.
    const FOR_PASSWORDS: [Self; 3] = [Self::BEST, Self::Scram(ScramMechanism::Sha256), Self::Plain];

    pub fn name(self) -> &'static str {
        match self {
            Self::Scram(hash) => hash.name(),
            Self::Plain => "PLAIN",
            Self::OauthBearer => "OAUTHBEARER",
        }
    }

    /// The hash function of SCRAM.
    pub(super) fn scram(self) -> Option<ScramMechanism> {
        match self {
            Self::Scram(hash) => Some(hash),
            _ => None,
        }
    }

    /// The next mechanism to try if this one has failed. Without TLS, this is never PLAIN: anybody
    /// on the network could claim that the broker has nothing better, and read the password.
    pub(super) fn next(self, offered: &[&str], is_encrypted: bool) -> Option<Self> {
        let mut weaker = Self::FOR_PASSWORDS
            .into_iter()
            .skip_while(|one| *one != self)
            .skip(1);
        weaker.find(|one| offered.contains(&one.name()) && (is_encrypted || *one != Self::Plain))
    }
}

impl FromStr for Mechanism {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = [
            Self::BEST,
            Self::Scram(ScramMechanism::Sha256),
            Self::Plain,
            Self::OauthBearer,
        ];
        let found = known
            .into_iter()
            .find(|one| one.name().eq_ignore_ascii_case(name.trim()));
        found.ok_or_else(|| {
            let names = known.map(Self::name).join(", ");
            format!("klamm does not support the SASL mechanism {name:?}; use one of {names}")
        })
    }
}

/// The message for a mechanism that the broker does not have.
pub(super) fn unsupported(mechanism: Mechanism, offered: &[&str], is_encrypted: bool) -> String {
    let names = match offered {
        [] => "no SASL mechanism".to_owned(),
        _ => offered.join(", "),
    };
    let advice = match offered.contains(&Mechanism::Plain.name()) && !is_encrypted {
        true => {
            "; PLAIN sends the password in clear text, so it needs TLS (--tls), or --mechanism PLAIN to use it anyway"
        }
        false => "",
    };
    format!(
        "the broker does not accept {}, only {names}{advice}",
        mechanism.name()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHA_256: Mechanism = Mechanism::Scram(ScramMechanism::Sha256);

    #[test]
    fn password_is_never_sent_readable_by_default() {
        let all = ["PLAIN", "GSSAPI", "SCRAM-SHA-256"];
        assert_eq!(Mechanism::BEST.next(&all, false), Some(SHA_256));
        assert_eq!(SHA_256.next(&all, false), None);
        assert_eq!(SHA_256.next(&all, true), Some(Mechanism::Plain));
        assert_eq!(
            Mechanism::BEST.next(&["PLAIN"], true),
            Some(Mechanism::Plain)
        );
        assert_eq!(Mechanism::Plain.next(&all, true), None);
        assert_eq!(Mechanism::OauthBearer.next(&all, true), None);
    }

    #[test]
    fn mechanisms_are_known_by_kafkas_names() {
        for name in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"] {
            assert_eq!(name.parse::<Mechanism>().map(Mechanism::name), Ok(name));
        }
        let error = "GSSAPI".parse::<Mechanism>().unwrap_err();
        assert!(error.contains("\"GSSAPI\"; use one of SCRAM"), "{error}");
    }

    #[test]
    fn errors_list_the_mechanisms_of_the_broker() {
        let message = unsupported(Mechanism::BEST, &["PLAIN"], false);
        assert!(
            message.contains("only PLAIN; ") && message.contains("--tls"),
            "{message}"
        );
        let message = unsupported(Mechanism::Plain, &["GSSAPI"], true);
        assert_eq!(message, "the broker does not accept PLAIN, only GSSAPI");
    }
}
