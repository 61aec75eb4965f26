//! The argument of `--add-scram`: the first users of a new cluster, in the form of
//! `kafka-storage format`. Values can have placeholders.
//!
//! Errors never contain a part of the argument, because it has a password.

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::startup::providers;
use klamm_base::base64;
use klamm_base::config::placeholder;
use klamm_base::metadata::MetadataRecord;
use klamm_base::metadata::access::{ScramCredential, ScramMechanism};
use klamm_client::credentials::salt;
use klamm_network::security::sasl::{credential_from, credential_of, salt_password};

/// As in Kafka.
const ITERATIONS: RangeInclusive<i32> = 4096..=16384;
/// Kafka's default is 4096.
const DEFAULT_ITERATIONS: i32 = 8192;

/// The records of one argument: `SCRAM-SHA-256=[name=alice,password=secret]`. Without a mechanism,
/// the user gets all of them.
pub(super) fn records(argument: &str) -> Result<Vec<MetadataRecord>, String> {
    let explained = |why: &str| {
        format!("--add-scram: {why}; expected 'SCRAM-SHA-256=[name=alice,password=secret]'")
    };
    let argument = argument.trim();
    let (mechanism, rest) = match argument.starts_with('[') {
        true => ("", argument),
        false => argument
            .split_once('=')
            .ok_or_else(|| explained("there is no mechanism"))?,
    };
    let mechanisms = match mechanism {
        "" => ScramMechanism::ALL.to_vec(),
        name => {
            let known = ScramMechanism::ALL.into_iter();
            known.filter(|one| one.name() == name.trim()).collect()
        }
    };
    if mechanisms.is_empty() {
        return Err(explained(
            "the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512",
        ));
    }
    let fields = rest
        .trim()
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .ok_or_else(|| explained("the fields must be in brackets"))?;
    let user = User::parse(fields).map_err(|why| explained(&why))?;
    if user.salted.is_some() && mechanisms.len() > 1 {
        return Err(explained("a salted password needs its mechanism"));
    }
    let record = |mechanism: ScramMechanism| MetadataRecord::UserScramCredential {
        user: user.name.clone(),
        mechanism,
        credential: Some(Arc::new(user.credential(mechanism))),
    };
    Ok(mechanisms.into_iter().map(record).collect())
}

/// The password in an argument, if it is for this user.
pub(super) fn password_of(argument: &str, user: &str) -> Option<String> {
    let (_, fields) = argument.trim().strip_suffix(']')?.split_once('[')?;
    let given = User::parse(fields).ok()?;
    (&*given.name == user && !given.password.is_empty()).then_some(given.password)
}

/// Both credentials of a user with a password.
pub(super) fn with_password(name: &str, password: &str) -> Vec<MetadataRecord> {
    let record = |mechanism| MetadataRecord::UserScramCredential {
        user: name.into(),
        mechanism,
        credential: Some(Arc::new(credential_of(password, mechanism))),
    };
    ScramMechanism::ALL.map(record).to_vec()
}

struct User {
    name: Arc<str>,
    password: String,
    salted: Option<Vec<u8>>,
    salt: Option<Vec<u8>>,
    iterations: Option<i32>,
}

impl User {
    fn parse(fields: &str) -> Result<Self, String> {
        let (mut name, mut password, mut salted) = (None, None, None);
        let (mut salt, mut iterations) = (None, None);
        for field in fields.split(',') {
            let (key, value) = field
                .split_once('=')
                .ok_or("a field has no value (passwords cannot contain commas)")?;
            let inner = value.strip_prefix('"').and_then(|v| v.strip_suffix('"'));
            let value = &*placeholder::resolve(inner.unwrap_or(value), Some(providers::value_of))?;
            match key.trim() {
                "name" => name = Some(value.to_owned()),
                "password" => password = Some(value.to_owned()),
                "saltedpassword" => {
                    salted = Some(base64::decode(value).ok_or("saltedpassword is not base64")?);
                }
                "salt" => salt = Some(base64::decode(value).ok_or("salt is not base64")?),
                "iterations" => {
                    let number = value.parse().ok().filter(|n| ITERATIONS.contains(n));
                    iterations = Some(number.ok_or("iterations must be 4096 to 16384")?);
                }
                _ => {
                    return Err(
                        "the fields are name, password, iterations, salt and saltedpassword".into(),
                    );
                }
            }
        }
        let name = name.filter(|name| !name.is_empty());
        let password = password.filter(|password| !password.is_empty());
        if password.is_none() && (salted.is_none() || salt.is_none()) {
            return Err("there is no password, or no saltedpassword with its salt".into());
        }
        Ok(Self {
            name: name.ok_or("there is no name")?.into(),
            salted: salted.filter(|_| password.is_none()),
            password: password.unwrap_or_default(),
            salt,
            iterations,
        })
    }

    fn credential(&self, mechanism: ScramMechanism) -> ScramCredential {
        let salt = self.salt.clone().unwrap_or_else(salt);
        let iterations = self.iterations.unwrap_or(DEFAULT_ITERATIONS);
        let salted = match &self.salted {
            Some(salted) => salted.clone(),
            None => salt_password(mechanism, self.password.as_bytes(), &salt, iterations),
        };
        credential_from(mechanism, &salted, salt, iterations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(argument: &str) -> Vec<(String, ScramMechanism, i32)> {
        let all = records(argument).unwrap();
        all.into_iter()
            .map(|record| match record {
                MetadataRecord::UserScramCredential {
                    user,
                    mechanism,
                    credential: Some(credential),
                } => (user.to_string(), mechanism, credential.iterations),
                other => panic!("{other:?}"),
            })
            .collect()
    }

    #[test]
    fn users_have_the_form_of_kafkas_tool() {
        use ScramMechanism::*;
        assert_eq!(
            users("SCRAM-SHA-256=[name=alice,password=alice-secret]"),
            [("alice".into(), Sha256, 8192)]
        );
        assert_eq!(
            users(r#"SCRAM-SHA-512=[name="bob",iterations=4096,password="a=b"]"#),
            [("bob".into(), Sha512, 4096)]
        );
        assert_eq!(
            users("[name=admin,password=x]"),
            [
                ("admin".into(), Sha256, 8192),
                ("admin".into(), Sha512, 8192)
            ]
        );
    }

    #[test]
    fn salted_password_is_the_same_credential() {
        let salt = "MWx2NHBkbnc0ZndxN25vdGN4bTB5Y3E=";
        let salted = salt_password(
            ScramMechanism::Sha256,
            b"pencil",
            &base64::decode(salt).unwrap(),
            4096,
        );
        let salted = base64::encode(&salted);
        let plain = format!("SCRAM-SHA-256=[name=a,salt={salt},iterations=4096,password=pencil]");
        let other = format!(
            "SCRAM-SHA-256=[name=a,salt=\"{salt}\",iterations=4096,saltedpassword=\"{salted}\"]"
        );
        assert_eq!(records(&plain).unwrap(), records(&other).unwrap());
    }

    #[test]
    fn password_of_a_user_is_found() {
        let argument = "SCRAM-SHA-512=[name=admin,password=a=b]";
        assert_eq!(password_of(argument, "admin").as_deref(), Some("a=b"));
        assert_eq!(password_of(argument, "alice"), None);
        assert_eq!(password_of("hunter2", "admin"), None);
        let path = password_of("[name=admin,password=${env:PATH}]", "admin");
        assert_eq!(path, std::env::var("PATH").ok());
        assert!(records("[name=admin,password=${vault:admin}]").is_err());
    }

    #[test]
    fn errors_do_not_show_the_password() {
        for (argument, why) in [
            ("hunter2", "no mechanism"),
            ("PLAIN=[name=a,password=hunter2]", "SCRAM-SHA-512"),
            ("SCRAM-SHA-256=name=a,password=hunter2", "brackets"),
            ("SCRAM-SHA-256=[password=hunter2]", "no name"),
            ("SCRAM-SHA-256=[name=a]", "no password"),
            ("SCRAM-SHA-256=[name=a,password=hun,ter2]", "commas"),
            (
                "SCRAM-SHA-256=[name=a,password=hunter2,iterations=5]",
                "4096",
            ),
            ("SCRAM-SHA-256=[name=a,passwort=hunter2]", "the fields are"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=QQ==]", "its salt"),
        ] {
            let error = records(argument).expect_err(argument);
            assert!(error.contains(why), "{argument}: {error}");
            assert!(
                !error.contains("hunter2") && !error.contains("ter2"),
                "{error}"
            );
        }
    }
}
