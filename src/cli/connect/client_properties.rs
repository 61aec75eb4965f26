//! Reads Kafka's `client.properties`, as people save it for `--command-config`: JAAS lines, PEM and
//! PKCS12 stores, Windows line ends. The names of librdkafka for the same settings work, too.

use std::cell::OnceCell;
use std::path::Path;

use super::login::{Identity, Login, addresses};
use super::password::from_file;
use super::settings::{Settings, is_of_logins};
use super::stores;
use crate::config_import::properties;
use crate::error::{CliError, Result};
use crate::files;
use crate::output::note;
use klamm_base::config::def::sasl::{file_of_url, jaas};
use klamm_base::urls::{is_tls, web_url};
use klamm_base::visible::escaped;
use klamm_client::words::list;
use klamm_network::connection::{Credentials, TokenProvider, TokenSource};
use klamm_network::security::tls::TlsClient;

/// Only librdkafka has these keys, and its files have no escapes.
const LITERAL: [&str; 4] = [
    "sasl.username",
    "sasl.password",
    "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.secret",
];
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const URL_ENCODE: &str = "sasl.oauthbearer.header.urlencode";
/// Kafka's classes that get a token as klamm does, without their packages.
const OWN_CLASSES: [(&str, &[&str]); 2] = [
    (
        "sasl.login.callback.handler.class",
        &[".OAuthBearerLoginCallbackHandler"],
    ),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            ".ClientCredentialsJwtRetriever",
            ".DefaultJwtRetriever",
            ".FileJwtRetriever",
        ],
    ),
];

/// Reads the file, and warns of the settings of a login that have no effect. Other keys are ignored.
pub(super) fn read(path: &Path) -> Result<Login> {
    let properties = Properties::of(&files::read_properties(path)?);
    let login = properties.login();
    let login = login.map_err(|error| CliError::Usage(format!("{}: {error}", path.display())))?;
    if let Some(warning) = properties.unused(&login) {
        note(format!("warning: {}: {warning}", path.display()));
    }
    Ok(login)
}

struct Properties {
    keys: Settings,
    /// Those of `sasl.jaas.config`, once the login has needed them.
    options: OnceCell<Settings>,
}

/// What `security.protocol` requires.
struct Protocol {
    tls: bool,
    sasl: bool,
}

impl Properties {
    fn of(text: &str) -> Self {
        let key_of = |line: &str| line.split('=').next().unwrap_or_default().trim().to_owned();
        let lines = text.split_inclusive(['\n', '\r']);
        // Java has the passwords of stores, too, so other keys must show whose file it is.
        let is_of_librdkafka = lines
            .clone()
            .map(key_of)
            .any(|key| LITERAL.contains(&&*key) || stores::is_of_librdkafka(&key));
        let escaped = lines.map(|line| {
            let key = key_of(line);
            if LITERAL.contains(&&*key) || (is_of_librdkafka && key.ends_with(".password")) {
                line.replace('\\', r"\\")
            } else {
                line.to_owned()
            }
        });
        Self {
            keys: Settings::new(properties::read(&escaped.collect::<String>())),
            options: OnceCell::new(),
        }
    }

    /// Names the settings of logins that [`Self::login`] has not read. It shows no value.
    fn unused(&self, login: &Login) -> Option<String> {
        let keys = self.keys.unread().filter(|it| is_of_logins(it));
        let options = self.options.get().into_iter().flat_map(Settings::unread);
        let unused: Vec<String> = keys
            .map(|it| escaped(it).to_string())
            .chain(options.map(|it| format!("{} in sasl.jaas.config", escaped(it))))
            .collect();
        if unused.is_empty() {
            return None;
        }
        let has = |start: &str| unused.iter().any(|it| it.starts_with(start));
        let cause = if has("sasl.") && login.identity.is_none() {
            " Authentication needs security.protocol=SASL_SSL or SASL_PLAINTEXT."
        } else if has("ssl.") && login.tls.is_none() {
            " TLS needs security.protocol=SSL or SASL_SSL."
        } else {
            " If authentication works without them, remove them from the file."
        };
        Some(format!("klamm does not use {}.{cause}", list(&unused)))
    }

    fn login(&self) -> Result<Login> {
        self.check_joined_lines()?;
        let protocol = self.protocol()?;
        Ok(Login {
            servers: addresses(self.get(&["bootstrap.servers"]).unwrap_or_default())?,
            identity: match protocol.sasl {
                true => Some(self.identity()?),
                false => None,
            },
            tls: match protocol.tls {
                true => Some(stores::of_properties(&self.keys)?),
                false => None,
            },
        })
    }

    /// A backslash at the end of a line appends the next line, which may have a password. Errors
    /// about the values of these keys would show it.
    fn check_joined_lines(&self) -> Result<()> {
        let is_used = |key: &str| {
            [
                "bootstrap.",
                "security.",
                "sasl.mechanism",
                "sasl.username",
                "ssl.",
            ]
            .iter()
            .any(|start| key.starts_with(start))
        };
        let is_joined = |value: &str| {
            ["password=", "password ="]
                .iter()
                .any(|one| value.contains(one))
        };
        match self
            .keys
            .all()
            .find(|(key, value)| is_used(key) && is_joined(value))
        {
            Some((key, _)) => Err(CliError::Usage(format!(
                "the value of {key} contains another config; put each config on its own line, without a backslash at the end"
            ))),
            None => Ok(()),
        }
    }

    fn get(&self, keys: &[&str]) -> Option<&str> {
        self.keys.get(keys)
    }

    fn protocol(&self) -> Result<Protocol> {
        let name = self.get(&["security.protocol"]).unwrap_or("PLAINTEXT");
        let (tls, sasl) = match name.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                return Err(CliError::Usage(format!(
                    "security.protocol is {name}, but must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, without quotation marks"
                )));
            }
        };
        Ok(Protocol { tls, sasl })
    }

    fn identity(&self) -> Result<Identity> {
        // Kafka's default is GSSAPI, which no listener of klamm has. Without this key, the broker and
        // the login decide.
        let name = self.get(&["sasl.mechanism", "sasl.mechanisms"]);
        let mechanism = name.map(str::parse).transpose().map_err(CliError::Usage)?;
        if name.is_some_and(|name| name.eq_ignore_ascii_case("OAUTHBEARER")) {
            return self.oauth();
        }
        let options = self.jaas_options()?;
        let option = |name: &str, key: &str| {
            options
                .take(name)
                .or_else(|| self.get(&[key]))
                .ok_or_else(|| {
                    CliError::Usage(format!(
                        "there is no {name} in sasl.jaas.config, and no {key}"
                    ))
                })
        };
        let user = option("username", "sasl.username")?;
        let password = option("password", "sasl.password")?;
        let is_token = options
            .take("tokenauth")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let sasl = match is_token {
            true => Credentials::delegation_token(user, password, mechanism),
            false => Credentials::password(user, password, mechanism),
        };
        Ok(Identity::new(sasl, password, name))
    }

    fn jaas_options(&self) -> Result<&Settings> {
        let entries = self.get(&["sasl.jaas.config"]).map(jaas::parse).transpose();
        let entries = entries.map_err(|why| CliError::Usage(format!("sasl.jaas.config: {why}")))?;
        let options = jaas::options(entries.into_iter().flatten());
        Ok(self.options.get_or_init(|| Settings::new(options)))
    }

    fn oauth(&self) -> Result<Identity> {
        let options = self.jaas_options()?;
        self.keys.accept("sasl.oauthbearer.method", |it| {
            it.eq_ignore_ascii_case("oidc")
        });
        self.keys.accept("sasl.oauthbearer.grant.type", |it| {
            it == "client_credentials"
        });
        for (key, classes) in OWN_CLASSES {
            self.keys.accept(key, |class| {
                class.starts_with("org.apache.kafka.")
                    && classes.iter().any(|it| class.ends_with(it))
            });
        }
        let of_java = options.all().filter_map(|(name, _)| {
            Some(format!(
                "{}={}",
                name.strip_prefix("extension_")?,
                options.take(name)?
            ))
        });
        let of_librdkafka = self
            .get(&["sasl.oauthbearer.extensions"])
            .into_iter()
            .flat_map(|it| it.split(','));
        let extensions = of_java
            .chain(of_librdkafka.map(|it| it.trim().to_owned()))
            .collect();
        let url = self.get(&[TOKEN_URL]).unwrap_or_default();
        let Some(path) = file_of_url(url) else {
            let source = TokenSource::Provider(Box::new(self.provider(url, options)?));
            return Ok(Identity {
                sasl: Credentials::tokens(source, extensions),
                http: None,
            });
        };
        let token = from_file(Path::new(&path))?.trim().to_owned();
        let source = TokenSource::File {
            path,
            token: token.clone(),
        };
        Ok(Identity::new(
            Credentials::tokens(source, extensions),
            &token,
            Some("OAUTHBEARER"),
        ))
    }

    fn provider(&self, url: &str, options: &Settings) -> Result<TokenProvider> {
        let Ok(is_https) = web_url(url).map(|url| is_tls(&url)) else {
            return Err(CliError::Usage(format!(
                "OAUTHBEARER needs {TOKEN_URL}: file:///PATH for a file with a token, or the https:// URL of a provider, without a user in it"
            )));
        };
        let find = |keys: &[&str], option: &str| {
            let value = self.get(keys).or_else(|| options.take(option));
            value.map(str::to_owned)
        };
        let credential = |part: &str, option: &str| {
            let [java, librdkafka] =
                ["client.credentials.", ""].map(|it| format!("sasl.oauthbearer.{it}client.{part}"));
            find(&[&java, &librdkafka], option).ok_or_else(|| {
                CliError::Usage(format!(
                    "there is no {option} in sasl.jaas.config, and no {librdkafka}"
                ))
            })
        };
        let provider = TokenProvider {
            url: url.to_owned(),
            tls: is_https
                .then(|| self.tls_of_provider(options))
                .transpose()?,
            client_id: credential("id", "clientId")?,
            client_secret: credential("secret", "clientSecret")?,
            scope: find(&["sasl.oauthbearer.scope"], "scope"),
        };
        match self
            .get(&[URL_ENCODE])
            .map(str::to_ascii_lowercase)
            .as_deref()
        {
            None | Some("false") => Ok(provider),
            Some("true") => Ok(provider.url_encoded()),
            Some(_) => Err(CliError::Usage(format!(
                "{URL_ENCODE} must be true or false"
            ))),
        }
    }

    /// Java's clients have it in the JAAS line, and librdkafka in keys of its own.
    fn tls_of_provider(&self, options: &Settings) -> Result<TlsClient> {
        let of_librdkafka = ["location", "pem"].into_iter().filter_map(|form| {
            let value = self.get(&[&format!("https.ca.{form}")])?;
            Some((format!("ssl.ca.{form}"), value.to_owned()))
        });
        let of_java = options
            .all()
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let both = Settings::new(of_java.chain(of_librdkafka).collect());
        let tls = stores::of_properties(&both)?;
        let unread: Vec<&str> = both.unread().collect();
        for (name, _) in options.all() {
            options.accept(name, |_| !unread.contains(&name));
        }
        Ok(tls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(text: &str) -> Result<String, String> {
        let login = Properties::of(text).login();
        let login = login.map_err(|error| error.to_string())?;
        Ok(format!("{:?} {:?}", login.servers, login.identity))
    }

    #[test]
    fn files_of_java_and_librdkafka_say_the_same() {
        let java = "\
bootstrap.servers=k1:9093,k2:9093\r
security.protocol=SASL_PLAINTEXT\r
sasl.mechanism=SCRAM-SHA-512\r
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\r
  username=\"alice\" \\\r
  password=\"hunter2\";\r
";
        let librdkafka = "\
bootstrap.servers=k1:9093,k2:9093
security.protocol=sasl_plaintext
sasl.mechanisms=SCRAM-SHA-512
sasl.username=alice
sasl.password=hunter2
";
        let told = login(java).unwrap();
        assert!(told.contains("k2") && told.contains("as alice"), "{told}");
        assert!(!told.contains("hunter2"), "{told}");
        assert_eq!(login(librdkafka).unwrap(), told);
    }

    #[test]
    fn only_files_of_java_have_escapes() {
        let librdkafka = Properties::of(
            "sasl.username=EU\\tom\r\nsasl.password=a\\\\b\\\r\nssl.key.password=c\\n",
        );
        let keys = ["sasl.username", "sasl.password", "ssl.key.password"];
        assert_eq!(
            keys.map(|it| librdkafka.get(&[it]).unwrap()),
            [r"EU\tom", r"a\\b\", r"c\n"]
        );
        assert_eq!(
            Properties::of(r"ssl.key.password=a\\b").get(&keys),
            Some(r"a\b")
        );
    }

    #[test]
    fn login_is_used_only_if_the_protocol_needs_it() {
        let told = login("sasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b\nretries=3\n");
        assert_eq!(told.unwrap(), "[] None");
    }

    fn unused(text: &str) -> Option<String> {
        let properties = Properties::of(text);
        properties.unused(&properties.login().unwrap())
    }

    const OAUTH: &str = "\
security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.oauthbearer.token.endpoint.url=http://127.0.0.1:1/token
sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
sasl.jaas.config=M required clientId=a clientSecret=\"q8+Zt/0 w-1=\" extension_pool=p;
retries=3
";

    #[test]
    fn settings_of_a_login_without_an_effect_are_named() {
        assert_eq!(unused(OAUTH), None);
        for (line, named) in [
            (
                "sasl.oauthbearer.assertion.file=hunter2",
                "sasl.oauthbearer.assertion.file",
            ),
            (
                "sasl.login.callback.handler.class=org.example.Handler",
                "handler.class",
            ),
            (
                "sasl.jaas.config=M required clientId=a clientSecret=b audience=hunter2;",
                "audience in sasl.jaas.config",
            ),
            (
                "ssl.truststore.password=hunter2",
                "TLS needs security.protocol",
            ),
            (
                "security.protocol=PLAINTEXT",
                "Authentication needs security.protocol",
            ),
        ] {
            let warning = unused(&format!("{OAUTH}{line}")).expect(line);
            assert!(
                warning.contains(named) && !warning.contains("hunter2"),
                "{warning}"
            );
        }
    }

    #[test]
    fn secret_is_encoded_only_if_the_file_says_so() {
        for (line, secret) in [
            ("", "q8+Zt/0 w-1="),
            ("sasl.oauthbearer.header.urlencode=false", "q8+Zt/0 w-1="),
            (
                "sasl.oauthbearer.header.urlencode=True",
                "q8%2BZt%2F0%20w-1%3D",
            ),
        ] {
            let properties = Properties::of(&format!("{OAUTH}{line}"));
            let options = properties.jaas_options().unwrap();
            let provider = properties.provider("http://127.0.0.1:1", options).unwrap();
            assert_eq!(provider.client_secret, secret);
        }
    }

    #[test]
    fn errors_do_not_show_passwords() {
        for text in [
            "security.protocol=SASL_PLAINTEXT\\\nsasl.password=hunter2",
            "bootstrap.servers=k1:9092 sasl.password=hunter2",
            "bootstrap.servers=kafka://alice:hunter2@k1:9092",
            "security.protocol=SASL_PLAINTEXT\nsasl.jaas.config=M required password=\"hunter2\"",
            "security.protocol=SSL\nssl.key.location=-----BEGIN PRIVATE KEY-----hunter2",
            "security.protocol=SSL\nssl.ca.location=-----BEGIN PRIVATE KEY-----hunter2",
        ] {
            let error = login(text).expect_err(text);
            assert!(!error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn last_value_of_a_jaas_option_counts() {
        let text = "security.protocol=SASL_PLAINTEXT\nsasl.jaas.config=M required /* old */ username=a username=bob password=x;";
        assert!(login(text).unwrap().contains("as bob"));
    }

    #[test]
    fn unusable_files_are_rejected_with_a_reason() {
        for (text, why) in [
            ("security.protocol=TLS", "SASL_SSL"),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI",
                "\"GSSAPI\"; use one of",
            ),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN",
                "no username in sasl.jaas.config",
            ),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=x",
                "sasl.jaas.config: ",
            ),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER",
                "file:///PATH",
            ),
            ("bootstrap.servers=a:b", "not a port"),
        ] {
            let error = login(text).expect_err(text);
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
