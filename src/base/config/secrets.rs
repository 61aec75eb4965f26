//! Removes passwords from the settings that an error quotes.
//!
//! The setting is wrong, so its key may be misspelt, or the line may be the middle of a value. A
//! value is therefore shown only if its key is known to be public.

use super::check::{HIDDEN, without_url_secrets};
use super::def::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use super::key::{Key, Type};
use super::listener_keys::find;

/// Signs of a secret in the rest of a line whose key is public.
const SUSPICIOUS: [&str; 7] = ["passw", "secret", "jaas", "user_", "-----", "@", "?"];

/// The number of bytes at the start of a `key = value` that may be shown. `None`: all of them.
pub fn public_part(setting: &str) -> Option<usize> {
    let is_name = |c: char| c.is_alphanumeric() || "._-\"'".contains(c);
    let start = setting.len() - setting.trim_start_matches([' ', '\t', '[']).len();
    let rest = setting[start..].trim_start_matches(is_name);
    let end = setting.len() - rest.len();
    let name = setting[start..end].replace(['"', '\''], "");
    let is_table = setting[..start].contains('[') && matches!(rest.trim(), "]" | "]]");
    let lower = rest.to_lowercase();
    let is_harmless = !SUSPICIOUS.iter().any(|word| lower.contains(word));
    if is_table || setting.trim().is_empty() || (is_public(&name) && is_harmless) {
        return None;
    }
    match rest.trim_start().strip_prefix('=') {
        // Without a dot, the name could be a line of base64.
        Some(value) if name.contains('.') => Some(setting.len() - value.trim_start().len()),
        _ if find(&name).is_some() => (!rest.is_empty()).then_some(end),
        _ => Some(0),
    }
}

/// A `key = value`, without the value if that may be secret.
pub fn shown(setting: &str) -> String {
    match public_part(setting) {
        Some(length) => format!("{}{HIDDEN}", &setting[..length]),
        None => setting.to_owned(),
    }
}

/// The same for a config of a node, a topic, a group or a subscription to metrics.
pub fn shown_config(name: &str, value: &str) -> String {
    let setting = format!("{name}={}", without_url_secrets(value));
    let mut keys = [&TOPIC, &GROUP, &CLIENT_METRICS]
        .into_iter()
        .filter_map(|it| it.find(name));
    match keys.any(|key| key.value_type != Type::Password) {
        true => setting,
        false => shown(&setting),
    }
}

/// Whether a name is a key without secrets, the end of one below a table, or a slight misspelling.
fn is_public(name: &str) -> bool {
    let is_secret = |key: &Key| key.value_type == Type::Password;
    if let Some(key) = find(name) {
        return !is_secret(key);
    }
    let is_meant = |key: &&Key| {
        let is_end = key
            .name
            .strip_suffix(name)
            .is_some_and(|start| start.ends_with('.'));
        let is_near = name.len().abs_diff(key.name.len()) <= 2
            && strsim::damerau_levenshtein(name, key.name) <= 2;
        is_end || is_near
    };
    let mut meant = BROKER.keys().filter(is_meant).peekable();
    meant.peek().is_some() && !meant.any(is_secret)
}

#[cfg(test)]
mod tests {
    use crate::config::load::{Inputs, load};

    #[test]
    fn errors_show_no_password() {
        const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let settings = [
            format!("sasl.jaas.config='{MODULE} user_a=\"hunter2\"'"),
            format!("sasl.jaas.config={MODULE} user_a=\"hunter2\""),
            format!("sasl.jaas.config=\"{MODULE}\n  user_a=\"hunter2\" x\n  hunter2==\n"),
            format!("sasl.jaas.conf='{MODULE} user_a=\"hunter2\";'"),
            "listener.name.nowhere.ssl.key.password='hunter2'".into(),
            "ssl.keystore.pasword='hunter2'".into(),
            "ssl.keystore.password hunter2".into(),
            "ssl.keystore.password:hunter2==".into(),
            "cluster.secert='hunter2'".into(),
            "[cluster]\nsecrte='hunter2'".into(),
            "ssl={key.password='hunter2',client.auth='always'}".into(),
            "sasl.oauthbearer.jwks.endpoint.url='https://a:hunter2@b/keys'".into(),
            "sasl.oauthbearer.jwks.endpoint.url='ftp://b/keys?key=hunter2'".into(),
        ];
        for setting in settings {
            let file = Inputs {
                file: Some(("klamm.toml".into(), setting.clone())),
                ..Inputs::default()
            };
            let argument = Inputs {
                set: vec![setting.replace('\'', "")],
                ..Inputs::default()
            };
            let errors: Vec<_> = [file, argument]
                .into_iter()
                .filter_map(|one| load(one).err())
                .collect();
            assert!(!errors.is_empty(), "{setting}");
            for error in errors {
                assert!(!error.to_string().contains("hunter2"), "{error}");
            }
        }
    }

    #[test]
    fn key_stays_visible() {
        for (setting, shown) in [
            (
                "\"ssl.key.password\" = 'x'",
                "\"ssl.key.password\" = [hidden]",
            ),
            ("ssl.client.auth = 'x'", "ssl.client.auth = 'x'"),
            ("[ssl.keystore]", "[ssl.keystore]"),
            ("MIIEvQIBADANBg==", "[hidden]"),
        ] {
            assert_eq!(super::shown(setting), shown);
        }
    }
}
