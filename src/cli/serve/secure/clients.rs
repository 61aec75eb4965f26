//! The lines with which clients log in to a secured cluster. Pure.

use std::path::Path;

/// How the administrator logs in.
pub(super) struct Login<'a> {
    pub server: &'a str,
    pub user: &'a str,
    pub password: &'a str,
    pub ca: &'a Path,
}

/// The mechanism in all files. Every client of Kafka knows it.
pub const MECHANISM: &str = "SCRAM-SHA-512";

impl Login<'_> {
    /// For Java, Kafka's tools, and `klamm --command-config`.
    pub(super) fn java(&self) -> String {
        let Self {
            server,
            user,
            password,
            ca,
        } = self;
        let ca = escaped(&ca.display().to_string());
        let password = escaped(&password.replace('\\', r"\\").replace('"', "\\\""));
        format!(
            "bootstrap.servers={server}
security.protocol=SASL_SSL
sasl.mechanism={MECHANISM}
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{user}\" password=\"{password}\";
ssl.truststore.type=PEM
ssl.truststore.location={ca}
"
        )
    }

    /// For librdkafka and the clients that are based on it.
    pub(super) fn librdkafka(&self) -> String {
        let Self {
            server,
            user,
            password,
            ca,
        } = self;
        let ca = ca.display();
        format!(
            "bootstrap.servers={server}
security.protocol=sasl_ssl
sasl.mechanism={MECHANISM}
sasl.username={user}
sasl.password={password}
ssl.ca.location={ca}
"
        )
    }

    /// A profile of klamm's commands.
    pub(super) fn profile(&self) -> String {
        let text = |text: &str| toml::Value::from(text).to_string();
        format!(
            "bootstrap-server = {}\nuser = {}\npassword = {}\nca = {}\n",
            text(self.server),
            text(self.user),
            text(self.password),
            text(&self.ca.display().to_string())
        )
    }
}

/// A value in Java's properties format, which is ISO 8859-1.
fn escaped(value: &str) -> String {
    let mut text = String::new();
    for c in value.chars() {
        match c {
            '\\' => text.push_str(r"\\"),
            ' '..='~' => text.push(c),
            _ => {
                let units = c.encode_utf16(&mut [0; 2]).to_vec();
                text.extend(units.iter().map(|unit| format!("\\u{unit:04x}")));
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config_import::properties;
    use klamm_base::config::def::sasl::jaas;

    #[test]
    fn every_password_can_be_read_again() {
        for password in ["secret", r#"a"b\c"#, "größe 😀", r"\u0041\"] {
            let login = Login {
                server: "k1:9092",
                user: "admin",
                password,
                ca: Path::new("/größe/ca.pem"),
            };
            let text = login.java();
            assert!(text.is_ascii(), "{text}");
            let properties = properties::read(&text);
            assert_eq!(properties["ssl.truststore.location"], "/größe/ca.pem");
            let entries = jaas::parse(&properties["sasl.jaas.config"]).unwrap();
            assert_eq!(entries[0].options[1], ("password".into(), password.into()));
        }
    }
}
