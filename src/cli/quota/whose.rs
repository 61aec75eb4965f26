//! Whose quota a command is about. Pure.

use std::net::IpAddr;

use clap::Args;

use klamm_base::metadata::access::{QuotaEntity, QuotaName};
use klamm_base::visible::escaped;

/// The default for all names without a quota of their own.
const ALL: &str = "*";

// The ids differ from those of the login options, which are global.
#[derive(Args, Clone, Debug, Default)]
#[group(id = "whose", required = true, multiple = true)]
pub struct Whose {
    /// User, such as alice; '*' is every user without a quota of their own
    #[arg(id = "quota_user", value_name = "USER", value_parser = user)]
    user: Option<String>,
    /// Client id; '*' is every client id without a quota of its own. With a user, the quota is for
    /// this client id of this user
    #[arg(id = "quota_client_id", long = "client-id", value_name = "ID")]
    client_id: Option<String>,
    /// Address from which clients connect; '*' is every address without a quota of its own
    #[arg(id = "quota_ip", long = "ip", value_name = "ADDRESS", value_parser = ip, conflicts_with_all = ["quota_user", "quota_client_id"])]
    ip: Option<String>,
}

impl Whose {
    pub fn entity(&self) -> QuotaEntity {
        let name = |text: &Option<String>| {
            text.as_deref()
                .map(|text| QuotaName::of((text != ALL).then_some(text)))
        };
        QuotaEntity {
            user: name(&self.user),
            client_id: name(&self.client_id),
            ip: name(&self.ip),
        }
    }
}

/// A name without a type: ACLs call the same user `User:alice`.
fn user(text: &str) -> Result<String, String> {
    match text.strip_prefix("User:").unwrap_or(text) {
        "" => Err("expected the name of a user, such as alice".into()),
        name => Ok(name.to_owned()),
    }
}

fn ip(text: &str) -> Result<String, String> {
    match text == ALL || text.parse::<IpAddr>().is_ok() {
        true => Ok(text.to_owned()),
        false => Err("expected an address such as 10.0.0.7, or '*'".into()),
    }
}

/// A name as the arguments have it. `None` if the part is not set.
pub fn argument(part: &Option<QuotaName>) -> Option<&str> {
    part.as_ref().map(|name| name.name().unwrap_or(ALL))
}

/// `user alice with client id app`.
pub fn words(entity: &QuotaEntity) -> String {
    let part = |part: &Option<QuotaName>, one: &str, every: &str| match part {
        None => None,
        Some(QuotaName::Named(name)) => Some(format!("{one} {}", escaped(name))),
        Some(QuotaName::Default) => Some(format!("every other {every}")),
    };
    let parts = [
        part(&entity.user, "user", "user"),
        part(&entity.client_id, "client id", "client id"),
        part(&entity.ip, "address", "address"),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    parts.join(" with ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_defaults_are_told_apart() {
        let whose = Whose {
            user: Some(user("User:alice").unwrap()),
            client_id: Some("*".into()),
            ip: None,
        };
        let entity = whose.entity();
        assert_eq!(words(&entity), "user alice with every other client id");
        let parts = [&entity.user, &entity.client_id, &entity.ip].map(argument);
        assert_eq!(parts, [Some("alice"), Some("*"), None]);
    }

    #[test]
    fn addresses_are_checked() {
        assert!(ip("::1").is_ok() && ip("*").is_ok() && user("").is_err());
        assert!(ip("localhost").unwrap_err().contains("10.0.0.7"));
    }
}
