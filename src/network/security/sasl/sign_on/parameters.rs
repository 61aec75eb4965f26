//! What a login asks the provider for. Pure.

use crate::security::sasl::discovery::OFFLINE_ACCESS;
use klamm_base::config::check::pair_in;

/// How a provider without the scope `offline_access`, such as Google, is asked for a refresh token. Without the
/// second parameter, only the first login of a user gets one.
const OFFLINE_PARAMETERS: [(&str, &str); 2] = [("access_type", "offline"), ("prompt", "consent")];

pub(super) struct Parameters<'a> {
    scope: String,
    /// Those of `console.oidc.parameters`.
    configured: Vec<(&'a str, &'a str)>,
    /// Whether `offline_access` was left out of the scope.
    lacks_offline_scope: bool,
}

impl<'a> Parameters<'a> {
    pub fn new(scopes: &[String], configured: &'a [String], lacks_offline_scope: bool) -> Self {
        let scopes = scopes.iter().flat_map(|it| it.split_whitespace());
        let lacks_offline_scope =
            lacks_offline_scope && scopes.clone().any(|it| it == OFFLINE_ACCESS);
        let others =
            scopes.filter(|it| *it != "openid" && !(lacks_offline_scope && *it == OFFLINE_ACCESS));
        Self {
            scope: Vec::from_iter(["openid"].into_iter().chain(others)).join(" "),
            configured: configured.iter().filter_map(|it| pair_in(it)).collect(),
            lacks_offline_scope,
        }
    }

    pub fn of_device(&self) -> Vec<(&str, &str)> {
        [&[("scope", &*self.scope)], &self.configured[..]].concat()
    }

    pub fn of_browser(&self) -> Vec<(&str, &str)> {
        let is_missing = |name: &str| self.configured.iter().all(|(own, _)| *own != name);
        let offline = OFFLINE_PARAMETERS
            .into_iter()
            .filter(|(name, _)| self.lacks_offline_scope && is_missing(name));
        self.of_device().into_iter().chain(offline).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offline_access_is_requested_in_the_way_of_the_provider() {
        let scopes = ["email".to_owned(), "offline_access".to_owned()];
        let configured = ["prompt=select_account consent".to_owned()];
        assert_eq!(
            Parameters::new(&scopes, &[], false).of_browser(),
            [("scope", "openid email offline_access")]
        );
        assert_eq!(
            Parameters::new(&scopes[..1], &[], true).of_browser(),
            [("scope", "openid email")]
        );
        assert_eq!(
            Parameters::new(&scopes, &configured, true).of_browser(),
            [
                ("scope", "openid email"),
                ("prompt", "select_account consent"),
                ("access_type", "offline")
            ]
        );
    }
}
