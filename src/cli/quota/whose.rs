//! Whose quota a command is about. Pure.

use clap::Args;

use klamm_base::metadata::access::{QuotaEntity, QuotaName};
use klamm_client::quotas::{ALL, ip, user};
pub use klamm_client::quotas::{argument, words};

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
