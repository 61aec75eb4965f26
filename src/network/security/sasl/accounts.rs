//! Finds the credential that a login is checked against. Pure.
//!
//! Unknown users have a credential, too, which no password fits. Its salt depends on the name only,
//! and its number of iterations is that of other users. So a client that does not know the password
//! sees no difference between existing and other users, neither in answers nor in their times.

use std::sync::Arc;

use super::credential::{hash, hmac, is_password, is_same};
use super::source::Source;
use klamm_base::metadata::access::{AccessImage, ScramCredential, ScramMechanism};

/// Iterations of unknown users while there are no users at all.
const ITERATIONS: i32 = 4096;

/// The credential of a user, or one that no password fits.
pub fn credential_of(
    access: &AccessImage,
    user: &str,
    mechanism: ScramMechanism,
) -> Arc<ScramCredential> {
    match access.credential(user, mechanism) {
        Some(credential) => credential.clone(),
        None => Arc::new(decoy(access, user, mechanism)),
    }
}

fn decoy(access: &AccessImage, user: &str, mechanism: ScramMechanism) -> ScramCredential {
    // The first user is the pattern. Its key is secret, and the same on all brokers.
    let pattern = access
        .credentials()
        .next()
        .map(|(_, _, credential)| credential);
    let secret = pattern.map_or(&[][..], |pattern| &pattern.server_key);
    let derived = |what: &[u8]| hmac(mechanism, secret, &[what, user.as_bytes()]);
    let mut salt = derived(b"salt");
    salt.truncate(pattern.map_or(salt.len(), |pattern| pattern.salt.len()));
    ScramCredential {
        salt,
        stored_key: derived(b"stored key"),
        server_key: derived(b"server key"),
        iterations: pattern.map_or(ITERATIONS, |pattern| pattern.iterations),
    }
}

/// A password that must still be checked, which takes milliseconds.
pub struct PasswordCheck {
    password: String,
    mechanism: ScramMechanism,
    credential: Arc<ScramCredential>,
    /// The password in `sasl.jaas.config`.
    configured: Option<String>,
}

impl PasswordCheck {
    /// Users with credentials for both mechanisms are checked with SCRAM-SHA-512.
    pub fn new(
        access: &AccessImage,
        user: &str,
        password: &str,
        configured: Option<String>,
    ) -> Self {
        let strongest = [ScramMechanism::Sha512, ScramMechanism::Sha256];
        let known = |mechanism: &ScramMechanism| access.credential(user, *mechanism).is_some();
        let mechanism = strongest.into_iter().find(known);
        // The kind that other users have.
        let usual = || {
            access
                .credentials()
                .next()
                .map(|(_, mechanism, _)| mechanism)
        };
        let mechanism = mechanism.or_else(usual).unwrap_or(ScramMechanism::Sha512);
        Self {
            password: password.to_owned(),
            mechanism,
            credential: credential_of(access, user, mechanism),
            configured,
        }
    }

    /// `None` if the password is wrong. Takes the same time whether the user exists or not.
    pub fn run(&self) -> Option<Source> {
        let hashed = |password: &str| hash(ScramMechanism::Sha256, password.as_bytes());
        let is_stored = is_password(self.mechanism, &self.credential, &self.password);
        let given = hashed(&self.password);
        let is_configured = self
            .configured
            .as_deref()
            .is_some_and(|configured| is_same(&hashed(configured), &given));
        let stored = is_stored.then(|| Source::Stored(self.mechanism, self.credential.clone()));
        stored.or_else(|| is_configured.then(|| Source::configured(&self.password)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::sasl::credential::{credential_from, salt_password};
    use klamm_base::metadata::{MetadataDelta, MetadataImage, MetadataRecord};

    const SHA_256: ScramMechanism = ScramMechanism::Sha256;

    fn with_alice() -> MetadataImage {
        let salt = vec![7; 26];
        let salted = salt_password(SHA_256, b"secret", &salt, 5000);
        let credential = credential_from(SHA_256, &salted, salt, 5000);
        let record = MetadataRecord::UserScramCredential {
            user: "alice".into(),
            mechanism: SHA_256,
            credential: Some(Arc::new(credential)),
        };
        let mut image = MetadataImage::default();
        image
            .replay(&record, &mut MetadataDelta::default())
            .unwrap();
        image
    }

    #[test]
    fn unknown_users_look_like_known_ones() {
        let image = with_alice();
        let of = |user| credential_of(image.access(), user, SHA_256);
        let (bob, carol) = (of("bob"), of("carol"));
        assert_eq!((bob.iterations, bob.salt.len()), (5000, 26));
        assert_eq!(bob, of("bob"), "the salt of a user never changes");
        assert_ne!(bob.salt, carol.salt);
        assert_ne!(bob.stored_key, of("alice").stored_key);
    }

    #[test]
    fn passwords_are_those_of_the_cluster_or_of_the_configuration() {
        let image = with_alice();
        let is_right = |user, password, configured: Option<&str>| {
            let configured = configured.map(str::to_owned);
            PasswordCheck::new(image.access(), user, password, configured)
                .run()
                .is_some()
        };
        assert!(is_right("alice", "secret", None));
        assert!(!is_right("alice", "Secret", None));
        assert!(!is_right("bob", "secret", None));
        assert!(is_right("bob", "other", Some("other")));
        assert!(!is_right("bob", "secret", Some("other")));
        assert!(is_right("alice", "secret", Some("other")));
    }
}
