//! SASL authentication, and delegation tokens.

pub mod jaas;

use super::keys;
use crate::config::check::{check_pairs, matches_name};
use crate::config::value::Password;
use crate::urls::{InvalidUrl, Url, web_url};

pub const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
pub const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
pub const REQUIRED_CLAIMS: &str = "sasl.oauthbearer.required.claims";
pub const WITHOUT_GROUPS: &str = "sasl.oauthbearer.users.without.groups";
pub const GROUPS_CLAIM: &str = "sasl.oauthbearer.groups.claim.name";
pub const USER_PREFIX: &str = "sasl.oauthbearer.user.prefix";

keys! {
    /// How clients authenticate on listeners whose protocol is SASL_PLAINTEXT or SASL_SSL. Each config can be
    /// set for one listener, or for one mechanism of it: `listener.name.internal.plain.sasl.jaas.config`.
    pub struct SaslConfig "SASL" {
        /// Mechanisms that clients may use: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER.
        /// klamm does not support GSSAPI (Kerberos).
        "sasl.enabled.mechanisms" = "SCRAM-SHA-512,SCRAM-SHA-256" => sasl_enabled_mechanisms: Vec<String>
            { form("any of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER", check_mechanisms), cluster_wide }

        /// Users and passwords for PLAIN in Kafka's form, in addition to the users that `klamm
        /// user` or `kafka-configs` creates. klamm reads the options `user_NAME` of
        /// `PlainLoginModule`. For OAUTHBEARER, the options `ssl.truststore.*` and `ssl.keystore.*`
        /// apply to connections to the JWKS endpoint.
        "sasl.jaas.config" = null => sasl_jaas_config: Option<Password>
            { form("JAAS entries", jaas::check), cluster_wide, example("org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"secret\";") }

        /// Largest message of a client that is not authenticated yet. klamm closes the connection of
        /// a larger one.
        "sasl.server.max.receive.size" = "524288" => sasl_server_max_receive_size: i32 { bytes, at_least(1) }

        /// Delay before klamm reports a failed authentication and closes the connection. It grows
        /// with the number of recent failures from the same address, up to a few seconds.
        "connection.failed.authentication.delay.ms" = "100" => connection_failed_authentication_delay_ms: i32 { millis, at_least(0) }

        /// Time after which a client must re-authenticate on the same connection (KIP-368). klamm closes the
        /// connections of clients that do not. With 0, a session ends only when its token expires.
        "connections.max.reauth.ms" = "0" => connections_max_reauth_ms: i64 { millis }

        /// URL of the public keys (JWKS) for the tokens of OAUTHBEARER: `https://`, `http://` or `file://`.
        /// Without it, klamm rejects all tokens, unless `console.oidc.client.id` is set. klamm then gets this
        /// URL from the issuer.
        "sasl.oauthbearer.jwks.endpoint.url" = null => sasl_oauthbearer_jwks_endpoint_url: Option<String>
            { form("a URL that begins with https://, http:// or file:///", check_url), example("https://login.example.org/keys.json") }

        /// Time after which klamm reads the public keys again. It also reads them when a token refers to an
        /// unknown key, but not more often than every ten seconds. A file is read for each token.
        "sasl.oauthbearer.jwks.endpoint.refresh.ms" = "3600000" => sasl_oauthbearer_jwks_endpoint_refresh_ms: i64 { millis }

        /// Pause after a failed attempt to read the public keys. It doubles with each failure.
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" = "100" => sasl_oauthbearer_jwks_endpoint_retry_backoff_ms: i64 { millis }

        /// Longest pause after a failed attempt to read the public keys.
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" = "10000" => sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms: i64 { millis }

        /// Audiences, one of which a token must have in its claim `aud`. For a token without that claim,
        /// `client_id` counts instead. Required for OAUTHBEARER.
        "sasl.oauthbearer.expected.audience" = "" => sasl_oauthbearer_expected_audience: Vec<String>

        /// The issuer that a token must have in its claim `iss`. Required for OAUTHBEARER.
        "sasl.oauthbearer.expected.issuer" = null => sasl_oauthbearer_expected_issuer: Option<String> { example("https://login.example.org") }

        /// Claims that every token must have, as `NAME=VALUE`. If a name is repeated, one of its values is
        /// enough. If the claim is a list, it must contain the value.
        "sasl.oauthbearer.required.claims" = "" => sasl_oauthbearer_required_claims: Vec<String>
            { form("NAME=VALUE pairs", check_pairs), example("hd=example.org") }

        /// Tolerated difference between the clocks of the issuer and this broker, in seconds.
        "sasl.oauthbearer.clock.skew.seconds" = "30" => sasl_oauthbearer_clock_skew_seconds: i32 { at_least(0) }

        /// The claim with the scopes of a token: a string, or a list of strings.
        "sasl.oauthbearer.scope.claim.name" = "scope" => sasl_oauthbearer_scope_claim_name: String

        /// The claim with the name of the user.
        "sasl.oauthbearer.sub.claim.name" = "sub" => sasl_oauthbearer_sub_claim_name: String

        /// Prefix for the user name in each token. Required for OAUTHBEARER. With an empty value, the
        /// provider's user `admin` is the cluster's user `admin`.
        "sasl.oauthbearer.user.prefix" = null => sasl_oauthbearer_user_prefix: Option<String> { example("sso:") }

        /// The claim with the [groups of the user](acls.md#acls-for-user-groups): a name, or a path such as
        /// `realm_access.roles`. Without it, no client has groups.
        "sasl.oauthbearer.groups.claim.name" = null => sasl_oauthbearer_groups_claim_name: Option<String> { example("groups") }

        /// Users, such as service accounts, that belong to no group if their token lacks the groups claim. Each
        /// entry is a name as in ACLs, or a prefix that ends in `*`. If any other user's token lacks the claim,
        /// the deny ACLs of all groups apply to that user.
        "sasl.oauthbearer.users.without.groups" = "" => sasl_oauthbearer_users_without_groups: Vec<String> { example("sso:billing-app") }

        /// The token files that this node reads for [links](links.md#a-secured-source), as `file://` URLs. A user who can
        /// change links can send these files to any server.
        "sasl.oauthbearer.allowed.urls" = "" => sasl_oauthbearer_allowed_urls: Vec<String> { example("file:///run/secrets/kafka-token") }

        /// The secret key that generates and verifies delegation tokens (KIP-48). It must be the same on all
        /// nodes. Without it, delegation tokens are disabled.
        "delegation.token.secret.key" = null => delegation_token_secret_key: Option<Password> { example("secret") }

        /// Maximum lifetime of a delegation token. It cannot be renewed beyond this time.
        "delegation.token.max.lifetime.ms" = "604800000" => delegation_token_max_lifetime_ms: i64 { millis, at_least(1) }

        /// Time after which a delegation token expires unless it is renewed.
        "delegation.token.expiry.time.ms" = "86400000" => delegation_token_expiry_time_ms: i64 { millis, at_least(1) }
    }
}

impl SaslConfig {
    pub fn user_prefix(&self) -> &str {
        self.sasl_oauthbearer_user_prefix.as_deref().unwrap_or("")
    }

    pub fn has_audience(&self, audience: &str) -> bool {
        self.sasl_oauthbearer_expected_audience
            .iter()
            .any(|it| it == audience)
    }

    pub fn groups_claim(&self) -> Option<&str> {
        let name = self.sasl_oauthbearer_groups_claim_name.as_deref();
        name.filter(|name| !name.is_empty())
    }

    /// Whether a login without a groups claim could hide groups of this user. `user` has the prefix.
    pub fn may_have_groups(&self, user: &str) -> bool {
        let is_listed =
            |entry: &String| matches_name(entry.strip_prefix("User:").unwrap_or(entry), user);
        let listed = &self.sasl_oauthbearer_users_without_groups;
        self.groups_claim().is_some()
            && user.starts_with(self.user_prefix())
            && !listed.iter().any(is_listed)
    }
}

/// The mechanisms that klamm supports.
const MECHANISMS: [&str; 4] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];

fn check_mechanisms(plain: &str) -> Result<(), String> {
    let mut names = plain.split(',').filter(|name| !name.is_empty()).peekable();
    if names.peek().is_none() {
        return Err("at least one mechanism is needed".into());
    }
    match names.find(|name| !MECHANISMS.contains(name)) {
        None => Ok(()),
        Some(name) => Err(format!(
            "klamm does not support the mechanism {name}; use {}",
            MECHANISMS.join(", ")
        )),
    }
}

/// Errors do not repeat the URL, which may contain a password.
fn check_url(plain: &str) -> Result<(), String> {
    match web_url(plain) {
        Ok(_) => Ok(()),
        Err(_) if file_of_url(plain).is_some() => Ok(()),
        Err(InvalidUrl::Scheme) => {
            Err("it is not a URL that begins with https://, http:// or file:///".into())
        }
        Err(error) => Err(error.to_string()),
    }
}

/// The path in a URL of the forms `file:///PATH`, `file://localhost/PATH` and `file:/PATH`.
pub fn file_of_url(text: &str) -> Option<String> {
    // The parser would take `file:PATH` for an absolute path.
    if !text.starts_with("file:/") {
        return None;
    }
    let path = Url::parse(text).ok()?.to_file_path().ok()?;
    path.file_name()?;
    path.into_os_string().into_string().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_mechanisms_are_rejected_with_the_supported_ones() {
        assert_eq!(check_mechanisms("PLAIN,OAUTHBEARER"), Ok(()));
        let error = check_mechanisms("SCRAM-SHA-512,GSSAPI").unwrap_err();
        assert!(
            error.contains("GSSAPI; use PLAIN, SCRAM-SHA-256"),
            "{error}"
        );
        assert!(check_mechanisms("").is_err());
    }

    #[test]
    fn key_sets_come_from_files_and_the_web() {
        for url in [
            "https://a.example/k",
            "http://127.0.0.1:1/",
            "http://[::1]:8080/k",
            "https://a.example/jwk/robot@b.example?v=1",
            "file:///etc/k",
        ] {
            assert_eq!(check_url(url), Ok(()), "{url}");
        }
        for url in [
            "",
            "https://",
            "ftp://a/k",
            "file://k",
            "/etc/k",
            "http://u:p@a/",
            "http://u:p/q@a/",
        ] {
            assert!(check_url(url).is_err(), "{url}");
        }
        for url in [
            "file:/a b/ü%",
            "file:///a%20b/%C3%BC%",
            "file://localhost/a b/ü%25",
        ] {
            assert_eq!(file_of_url(url).as_deref(), Some("/a b/ü%"), "{url}");
        }
    }
}
