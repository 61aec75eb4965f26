//! The client side of SCRAM (RFC 5802) without channel binding, as Kafka uses it. Pure.
//!
//! The broker learns a password only if it already knows it, and must prove that it does.

use std::ops::RangeInclusive;

use crate::security::sasl::{hash, hmac, salt_password};
use klamm_base::base64;
use klamm_base::metadata::access::ScramMechanism;

/// With fewer iterations, an impostor could find the password by trying many; Kafka's clients have
/// the same limit. With more, it could keep the client busy.
const ITERATIONS: RangeInclusive<i32> = 4096..=1_000_000;

/// The channel binding `n,,` in base64: there is none.
const NO_BINDING: &str = "c=biws";

/// A user, or a delegation token.
pub(super) struct Account {
    pub user: String,
    pub password: String,
    pub is_token: bool,
}

/// One login.
pub(super) struct Scram<'a> {
    hash: ScramMechanism,
    password: &'a str,
    nonce: String,
    /// The first message without its header.
    first: String,
    /// What the broker must send to prove that it knows the password.
    expected: Vec<u8>,
}

impl<'a> Scram<'a> {
    /// `nonce` must be random.
    pub(super) fn new(hash: ScramMechanism, account: &'a Account, nonce: String) -> Self {
        let user = account.user.replace('=', "=3D").replace(',', "=2C");
        let extension = if account.is_token {
            ",tokenauth=true"
        } else {
            ""
        };
        Self {
            hash,
            password: &account.password,
            first: format!("n={user},r={nonce}{extension}"),
            nonce,
            expected: Vec::new(),
        }
    }

    /// The first message.
    pub(super) fn first(&self) -> String {
        format!("n,,{}", self.first)
    }

    /// The second message, which answers the broker's challenge.
    pub(super) fn proof(&mut self, challenge: &[u8]) -> Result<String, String> {
        let challenge = std::str::from_utf8(challenge).map_err(|_| "it is not text")?;
        let field = |name: &str| {
            let found = challenge
                .split(',')
                .find_map(|field| field.strip_prefix(name));
            found.ok_or_else(|| format!("{name} is missing"))
        };
        let nonce = field("r=")?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err("its nonce does not continue the nonce of this client".into());
        }
        let salt = base64::decode(field("s=")?).ok_or("its salt is not base64")?;
        let iterations = field("i=")?
            .parse()
            .ok()
            .filter(|iterations| ITERATIONS.contains(iterations))
            .ok_or_else(|| {
                format!(
                    "the number of iterations must be {} to {}",
                    ITERATIONS.start(),
                    ITERATIONS.end()
                )
            })?;
        let salted = salt_password(self.hash, self.password.as_bytes(), &salt, iterations);
        let client_key = hmac(self.hash, &salted, &[b"Client Key"]);
        let server_key = hmac(self.hash, &salted, &[b"Server Key"]);
        let end = format!("{NO_BINDING},r={nonce}");
        let exchanged = format!("{},{challenge},{end}", self.first);
        let stored_key = hash(self.hash, &client_key);
        let signature = hmac(self.hash, &stored_key, &[exchanged.as_bytes()]);
        let proof: Vec<u8> = client_key
            .iter()
            .zip(&signature)
            .map(|(key, signature)| key ^ signature)
            .collect();
        self.expected = hmac(self.hash, &server_key, &[exchanged.as_bytes()]);
        Ok(format!("{end},p={}", base64::encode(&proof)))
    }

    /// Checks the broker's last message.
    pub(super) fn check(&self, end: &[u8]) -> Result<(), String> {
        let signature = end
            .strip_prefix(b"v=")
            .and_then(|rest| rest.split(|byte| *byte == b',').next())
            .and_then(|text| std::str::from_utf8(text).ok())
            .and_then(base64::decode);
        // An impostor learns nothing from the time of this comparison: it is the last message.
        match signature {
            Some(signature) if !self.expected.is_empty() && signature == self.expected => Ok(()),
            _ => Err(
                "the broker could not prove that it knows the password, so it may be an impostor"
                    .into(),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(user: &str) -> Account {
        Account {
            user: user.into(),
            password: "pencil".into(),
            is_token: false,
        }
    }

    const CHALLENGE: &str =
        "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

    #[test]
    fn the_login_of_rfc_7677_succeeds() {
        let account = account("user");
        let nonce = "rOprNGfwEbeRWgbNEkqO".to_owned();
        let mut scram = Scram::new(ScramMechanism::Sha256, &account, nonce);
        assert_eq!(scram.first(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        assert_eq!(
            scram.proof(CHALLENGE.as_bytes()).unwrap(),
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
        );
        let end = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(scram.check(end), Ok(()));
        for impostor in [&b"v="[..], b"", b"v=dHzbZapWIk4=", b"e=other-error"] {
            assert!(scram.check(impostor).unwrap_err().contains("impostor"));
        }
    }

    #[test]
    fn names_are_escaped_and_tokens_are_marked() {
        let token = Account {
            is_token: true,
            ..account("a=b,c")
        };
        let scram = Scram::new(ScramMechanism::Sha512, &token, "x".into());
        assert_eq!(scram.first(), "n,,n=a=3Db=2Cc,r=x,tokenauth=true");
    }

    #[test]
    fn invalid_challenges_are_rejected() {
        let account = account("user");
        let start = || Scram::new(ScramMechanism::Sha256, &account, "abc".into());
        assert!(start().check(b"v=").is_err(), "before the challenge");
        for (challenge, why) in [
            ("r=abcd,s=QQ==,i=4095", "iterations"),
            ("r=abcd,s=QQ==,i=2000000000", "iterations"),
            ("r=abcd,s=QQ==,i=x", "iterations"),
            ("r=abc,s=QQ==,i=4096", "nonce"),
            ("r=xyz,s=QQ==,i=4096", "nonce"),
            ("r=abcd,s=!,i=4096", "salt"),
            ("r=abcd,i=4096", "s= is missing"),
            ("", "r= is missing"),
        ] {
            let error = start().proof(challenge.as_bytes()).expect_err(challenge);
            assert!(error.contains(why), "{challenge}: {error}");
        }
        assert!(start().proof(b"r=abc\xff").is_err());
    }
}
