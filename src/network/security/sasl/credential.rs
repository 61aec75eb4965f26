//! The functions of SCRAM (RFC 5802), and what the cluster stores of a password. Pure.
//!
//! Passwords are used as UTF-8 without normalization, like in Kafka and its clients.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256, Sha512};
use uuid::Uuid;

use klamm_base::metadata::access::{ScramCredential, ScramMechanism};

/// Iterations of new credentials. Kafka's default is 4096.
const ITERATIONS: i32 = 8192;

/// What the cluster stores of a password, with a random salt.
pub fn credential_of(password: &str, mechanism: ScramMechanism) -> ScramCredential {
    let salt = [Uuid::new_v4(), Uuid::new_v4()]
        .map(Uuid::into_bytes)
        .concat();
    let salted = salt_password(mechanism, password.as_bytes(), &salt, ITERATIONS);
    credential_from(mechanism, &salted, salt, ITERATIONS)
}

/// A credential from a salted password, which is what `kafka-configs` sends.
pub fn credential_from(
    mechanism: ScramMechanism,
    salted_password: &[u8],
    salt: Vec<u8>,
    iterations: i32,
) -> ScramCredential {
    let client_key = hmac(mechanism, salted_password, &[b"Client Key"]);
    ScramCredential {
        salt,
        stored_key: hash(mechanism, &client_key),
        server_key: hmac(mechanism, salted_password, &[b"Server Key"]),
        iterations,
    }
}

/// Whether a password is the one that a credential was made from. Takes milliseconds.
pub fn is_password(
    mechanism: ScramMechanism,
    credential: &ScramCredential,
    password: &str,
) -> bool {
    let ScramCredential {
        salt, iterations, ..
    } = credential;
    let salted = salt_password(mechanism, password.as_bytes(), salt, *iterations);
    let client_key = hmac(mechanism, &salted, &[b"Client Key"]);
    is_same(&hash(mechanism, &client_key), &credential.stored_key)
}

/// Compares secrets. The time does not depend on where they differ.
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    let pairs = one.iter().zip(other);
    let difference = pairs.fold(0, |found, (a, b)| std::hint::black_box(found | (a ^ b)));
    one.len() == other.len() && difference == 0
}

/// `Hi` of RFC 5802, which is PBKDF2.
pub fn salt_password(
    mechanism: ScramMechanism,
    password: &[u8],
    salt: &[u8],
    iterations: i32,
) -> Vec<u8> {
    let (algorithm, len) = match mechanism {
        ScramMechanism::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, Sha256::output_size()),
        ScramMechanism::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, Sha512::output_size()),
    };
    let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new);
    let iterations = iterations.unwrap_or(NonZeroU32::MIN);
    let mut salted = vec![0; len];
    pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
    salted
}

/// The HMAC of the parts, one after the other.
pub fn hmac(mechanism: ScramMechanism, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    match mechanism {
        ScramMechanism::Sha256 => mac(keyed::<Hmac<Sha256>>(key), parts).to_vec(),
        ScramMechanism::Sha512 => mac(keyed::<Hmac<Sha512>>(key), parts).to_vec(),
    }
}

pub fn hash(mechanism: ScramMechanism, data: &[u8]) -> Vec<u8> {
    match mechanism {
        ScramMechanism::Sha256 => Sha256::digest(data).to_vec(),
        ScramMechanism::Sha512 => Sha512::digest(data).to_vec(),
    }
}

fn keyed<M: Mac + KeyInit>(key: &[u8]) -> M {
    <M as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length")
}

fn mac<M: Mac>(mut mac: M, parts: &[&[u8]]) -> hmac::digest::Output<M> {
    parts.iter().for_each(|part| mac.update(part));
    mac.finalize().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn passwords_are_salted_as_in_rfc_7677() {
        let salt = [
            0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36,
            0xfa, 0x81,
        ];
        let salted = salt_password(ScramMechanism::Sha256, b"pencil", &salt, 4096);
        assert_eq!(
            hex(&salted),
            "c4a49510323ab4f952cac1fa99441939e78ea74d6be81ddf7096e87513dc615d"
        );
    }

    #[test]
    fn credentials_have_their_own_salt_and_keys_of_the_mechanism() {
        for (mechanism, length) in [(ScramMechanism::Sha256, 32), (ScramMechanism::Sha512, 64)] {
            let one = credential_of("secret", mechanism);
            let other = credential_of("secret", mechanism);
            assert_eq!(
                (one.stored_key.len(), one.server_key.len()),
                (length, length)
            );
            assert_ne!(one.salt, other.salt);
            assert_ne!(one.stored_key, other.stored_key);
            let salted = salt_password(mechanism, b"secret", &one.salt, one.iterations);
            let again = credential_from(mechanism, &salted, one.salt.clone(), one.iterations);
            assert_eq!(again, one);
        }
    }
}
