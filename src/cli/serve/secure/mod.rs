//! `klamm serve --secure`: TLS, logins and access control without any configuration.
//!
//! The directory `security` in the first data directory marks a secured node, so that later starts
//! need no flag. It has the cluster secret, from which the certificate authority and the password of
//! the administrator are derived, and the files for clients.
//!
//! Invariants:
//! - a value that the user has configured is never replaced
//! - a secured directory without its secret does not start
//! - files with a secret have the mode 0600 from their first byte on

mod authority;
mod clients;
mod names;

use std::fs;
use std::io::{self, ErrorKind, IsTerminal};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tracing::warn;

use self::authority::{Authority, derive};
use self::clients::Login;
pub(super) use self::clients::MECHANISM;
use super::first_users;
use crate::connect::password::readable;
use crate::connect::profile;
use crate::private;
use klamm_base::config::BrokerConfig;
use klamm_base::disk::RealDisk;
use klamm_base::metadata::MetadataRecord;
use klamm_base::metadata::access::{AccessImage, ScramMechanism};
use klamm_base::remedy::explained;
use klamm_base::replace_file::replace_file;
use klamm_base::words::quoted;
use klamm_network::peer::secret::{Secret, Secrets};
use klamm_network::security::sasl::is_password;
use klamm_node::last_start;
use klamm_storage::checkpoint::meta_properties;

const DIRECTORY: &str = "security";
const SECRET: &str = "secret";
const AUTHORITY: &str = "ca.pem";
const CERTIFICATE: &str = "broker.pem";
const JAVA: &str = "client.properties";
const LIBRDKAFKA: &str = "librdkafka.properties";

/// Modes of files with and without a secret.
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

pub(super) const ADMINISTRATOR: &str = "admin";
/// The administrator of a temporary copy, in whose original `admin` may be an ordinary user.
pub(super) const COPY_ADMINISTRATOR: &str = "klamm-copy";

/// Shortest secret from which keys may be derived: anybody who has the authority's certificate can
/// test guesses.
const SECRET_LENGTH: usize = 32;

const RESTORE: &str = "\n = help: restore the file, or start the node with --secret-file FILE; 'klamm cluster token --to FILE' on another node writes it\n \
    = help: a single node can take a new secret, such as the output of 'openssl rand -hex 32'; its clients then need the new ca.pem";

/// What decides about the security of a node.
pub(super) struct Options {
    /// `--secure`
    pub is_wanted: bool,
    /// Whether the configuration names other nodes.
    pub joins: bool,
    /// Whether the configuration has a cluster secret.
    pub has_secret: bool,
    /// `--join`
    pub is_member: bool,
    /// `--temporary`
    pub is_temporary: bool,
    /// `--from-bucket`
    pub is_copy: bool,
}

/// A secured node.
pub(super) struct Security {
    dir: PathBuf,
    /// The secrets in the directory, or a new one. Configured ones take precedence.
    secrets: Secrets,
    /// Whether the directory has the secrets.
    is_kept: bool,
    /// Whether this start creates the directory.
    is_new: bool,
    is_wanted: bool,
    has_secret: bool,
    /// Whether the cluster exists already, and the administrator may have another password.
    is_member: bool,
    /// Then it leaves no profile in the home of its user.
    is_temporary: bool,
    /// The name of the first super user.
    administrator: &'static str,
}

/// How users get access to the node.
pub(super) struct Access {
    /// Options of klamm's commands.
    pub options: String,
    /// What to tell the user.
    pub text: String,
}

impl Security {
    /// The security of a data directory; `None` if it is not secured. Changes nothing.
    pub(super) fn of(data: &Path, options: Options) -> Result<Option<Self>, String> {
        let Options {
            is_wanted,
            joins,
            has_secret,
            is_member,
            is_temporary,
            is_copy,
        } = options;
        // Clients use absolute paths, because they run in other directories.
        let data = std::path::absolute(data).unwrap_or_else(|_| data.to_owned());
        let dir = data.join(DIRECTORY);
        let path = dir.join(SECRET);
        let kept = match fs::read_to_string(&path) {
            Ok(text) => match Secrets::parse(&text) {
                Ok(secrets) => Some(secrets),
                Err(_) if has_secret => Some(Secret::random().into()),
                Err(why) => return Err(format!("{}: {why}{RESTORE}", path.display())),
            },
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            // Starting without security would open the data to everybody.
            Err(error) if path.parent().is_some_and(Path::is_dir) => {
                return Err(format!(
                    "cannot read {}: {}",
                    path.display(),
                    explained(&error, &path)
                ));
            }
            Err(_) => None,
        };
        let has_data = data.join(meta_properties::FILE_NAME).exists();
        let was_secure = kept.is_some()
            || has_own_authority(&dir)
            || is_wanted && last_start::was_secured(&RealDisk, &data);
        if !was_secure && !is_wanted {
            return Ok(None);
        }
        // The first start writes the secret last, and may have been interrupted.
        let is_new = kept.is_none() && !has_data && is_wanted;
        if !is_new && !was_secure {
            return Err(format!(
                "{} belongs to an existing cluster, and --secure can only create or join one\n \
                 = help: to create a secured cluster, choose a new directory with --data NEW\n \
                 = help: docs/security.md describes how to secure an existing cluster",
                data.display()
            ));
        }
        if !is_new && kept.is_none() && !has_secret {
            return Err(format!(
                "{} is missing, and this secured node does not start without it{RESTORE}",
                path.display()
            ));
        }
        if is_new && joins && !has_secret {
            return Err(
                "a node needs the cluster secret to join a secured cluster\n \
                 = help: use --secret-file FILE; 'klamm cluster token --to FILE' on a running node writes it"
                    .into(),
            );
        }
        Ok(Some(Self {
            dir,
            is_kept: kept.is_some(),
            secrets: kept.unwrap_or_else(|| Secret::random().into()),
            is_new,
            is_wanted,
            has_secret,
            is_member,
            is_temporary,
            administrator: if is_copy {
                COPY_ADMINISTRATOR
            } else {
                ADMINISTRATOR
            },
        }))
    }

    /// Whether the user has configured the cluster secret.
    pub(super) fn has_chosen_secret(&self) -> bool {
        self.has_secret
    }

    /// The configuration of a secured node, for keys that the user has not set.
    pub(super) fn settings(&self) -> Vec<(&'static str, String)> {
        let mut settings = vec![
            ("authorizer.class.name", "StandardAuthorizer".into()),
            ("super.users", format!("User:{}", self.administrator)),
            ("ssl.keystore.location", self.path(CERTIFICATE)),
            ("ssl.keystore.type", "PEM".into()),
        ];
        if !self.has_secret {
            settings.extend(settings_of(&self.secrets));
        }
        settings
    }

    fn path(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// Creates the directory, and a new certificate for the current names of the machine. Without a
    /// password for the administrator, it is random.
    ///
    /// If the certificate cannot be written, that of the last start stays in use. A node must start on a
    /// full disk, so that topics can be deleted.
    pub(super) fn prepare(
        &self,
        config: &BrokerConfig,
        password: Option<String>,
    ) -> Result<Prepared<'_>, String> {
        let secrets = Secrets::configured(&config.cluster).unwrap_or_else(|| self.secrets.clone());
        if secrets.iter().any(|it| it.reveal().len() < SECRET_LENGTH) {
            return Err(format!(
                "with --secure, cluster.secret must have at least {SECRET_LENGTH} characters, because certificates and a password are derived from it"
            ));
        }
        let data = self.dir.parent().unwrap_or(&self.dir);
        let failed = |error: io::Error| crate::startup::unwritable_data(data, &error);
        let (authority, certificate) = self
            .certificates(&secrets, config)
            .map_err(|error| format!("cannot create a certificate: {error}"))?;
        let written = fs::create_dir_all(&self.dir)
            .and_then(|()| replace_file(&self.dir.join(AUTHORITY), &authority, PUBLIC))
            .and_then(|()| replace_file(&self.dir.join(CERTIFICATE), &certificate, PRIVATE))
            .and_then(|()| match self.is_kept {
                true => Ok(()),
                false => replace_file(&self.dir.join(SECRET), &secrets.to_text(), PRIVATE),
            });
        if let Err(error) = written {
            if !self.has_certificates_for(&secrets) {
                return Err(failed(error));
            }
            warn!(
                path = self.path(CERTIFICATE), %error,
                "cannot write a new certificate, so the node uses the previous one; if the names of this machine have changed, fix the cause and restart the node"
            );
        }
        // Some archives keep no modes.
        for name in [SECRET, JAVA, LIBRDKAFKA] {
            private::restrict(&self.dir.join(name)).map_err(failed)?;
        }
        let password = password.unwrap_or_else(|| {
            let secret = secrets.oldest().reveal();
            readable(derive(secret, "password of the administrator").into_iter())
        });
        Ok(Prepared {
            security: self,
            secrets,
            password,
        })
    }

    /// Whether an earlier start has written the certificates of the authority that these secrets use.
    fn has_certificates_for(&self, secrets: &Secrets) -> bool {
        let is_same_issuer =
            self.is_kept && secrets.oldest().reveal() == self.secrets.oldest().reveal();
        is_same_issuer
            && [AUTHORITY, CERTIFICATE]
                .iter()
                .all(|name| self.dir.join(name).is_file())
    }

    /// The authorities for clients, the current one first, and the key and certificate of this node.
    /// While the secret is changed, clients may know only the previous authority. After that, other
    /// nodes still use it until they are restarted, so the one of the last start is listed, too.
    fn certificates(
        &self,
        secrets: &Secrets,
        config: &BrokerConfig,
    ) -> Result<(String, String), rcgen::Error> {
        let former = self
            .secrets
            .previous
            .iter()
            .filter(|_| secrets.previous.is_none());
        let mut authorities = String::new();
        for secret in secrets.iter().chain(former) {
            authorities += &Authority::of(secret.reveal())?.certificate();
        }
        let today = jiff::ZonedDateTime::now().date();
        let issuer = Authority::of(secrets.oldest().reveal())?;
        Ok((authorities, issuer.issue(&names::of_node(config), today)?))
    }
}

/// The configuration keys for these secrets.
pub(super) fn settings_of(secrets: &Secrets) -> Vec<(&'static str, String)> {
    let keys = ["cluster.secret", "cluster.previous.secret"].into_iter();
    let values = secrets.iter().map(|secret| secret.reveal().to_owned());
    keys.zip(values).collect()
}

/// Whether `--secure` has written to this directory. A backup that leaves out all secrets still has
/// this file. Users may keep their own certificates in a directory of the same name.
fn has_own_authority(dir: &Path) -> bool {
    fs::read(dir.join(AUTHORITY)).is_ok_and(|pem| authority::is_of_klamm(&pem))
}

/// A secured node whose files exist.
pub(super) struct Prepared<'a> {
    security: &'a Security,
    /// The secrets of this start.
    secrets: Secrets,
    /// The first password of the administrator.
    password: String,
}

impl Prepared<'_> {
    /// Writes configured secrets over other ones. Call it only after the cluster has accepted them.
    pub(super) fn keep_secrets(&self) {
        let path = self.security.dir.join(SECRET);
        if self.secrets != self.security.secrets
            && let Err(error) = replace_file(&path, &self.secrets.to_text(), PRIVATE)
        {
            warn!(path = %path.display(), %error, "cannot write the new cluster secret; keep it in the configuration");
        }
    }

    /// The administrator, in case this node creates the cluster.
    pub(super) fn first_records(&self) -> Vec<MetadataRecord> {
        first_users::with_password(self.security.administrator, &self.password)
    }

    /// Writes the files for clients at the first start, and again if the user asks for it with
    /// `--secure`. `server` is the address for other machines, `own` the one on this machine. If the
    /// node has returned to an existing cluster, the administrator may have another password.
    pub(super) fn access(
        &self,
        server: &str,
        own: SocketAddr,
        has_returned: bool,
        users: &AccessImage,
    ) -> Access {
        let Security {
            is_new,
            is_wanted,
            is_member,
            is_temporary,
            administrator,
            ..
        } = self.security;
        let (java, librdkafka) = (self.security.path(JAVA), self.security.path(LIBRDKAFKA));
        let ca = self.security.dir.join(AUTHORITY);
        let is_first =
            !is_member && !has_returned && (*is_new || *is_wanted && !Path::new(&java).exists());
        let is_outdated = is_first && self.has_other_password(users);
        if is_first && !is_outdated {
            let login = |server| Login {
                server,
                user: administrator,
                password: &self.password,
                ca: &ca,
            };
            let (java_text, librdkafka_text) = (login(server).java(), login(server).librdkafka());
            let written = replace_file(Path::new(&java), &java_text, PRIVATE)
                .and_then(|()| replace_file(Path::new(&librdkafka), &librdkafka_text, PRIVATE));
            let profile = if *is_temporary {
                None
            } else {
                write_profile(&own.to_string(), &login(&own.to_string()).profile())
            };
            return match written {
                Ok(()) => self.first_access(
                    (&java, &java_text),
                    (&librdkafka, &librdkafka_text),
                    profile,
                ),
                Err(error) => Access {
                    options: format!("--command-config {java}"),
                    text: format!("cannot write {java}: {error}\n"),
                },
            };
        }
        let options = match profile_of(&own.to_string()) {
            Some((name, true)) if !is_outdated => format!("--profile {name}"),
            _ if Path::new(&java).exists() => format!("--command-config {java}"),
            _ => self.options_for(administrator, own),
        };
        let text = if is_outdated {
            format!(
                "Clients need TLS and credentials. {administrator} keeps the earlier password; if it is lost, see \"Locked out\" in docs/security.md.\n"
            )
        } else {
            "Clients need TLS and credentials. ".into()
        };
        Access { options, text }
    }

    /// With them, a command asks for the password.
    pub(super) fn options_for(&self, user: &str, own: SocketAddr) -> String {
        let ca = quoted(&self.security.path(AUTHORITY));
        format!("-b {own} --user {user} --ca {ca}")
    }

    /// The password was changed, or the cluster was restored with another secret.
    fn has_other_password(&self, users: &AccessImage) -> bool {
        let mechanism = ScramMechanism::Sha512;
        let stored = users.credential(self.security.administrator, mechanism);
        stored.is_some_and(|stored| !is_password(mechanism, stored, &self.password))
    }

    fn first_access(
        &self,
        (java, java_text): (&str, &str),
        (librdkafka, librdkafka_text): (&str, &str),
        profile: Option<String>,
    ) -> Access {
        // The output of a service ends up in a log, which must not have the password.
        let lines = |text: &str| match io::stdout().is_terminal() {
            true => text.lines().map(|line| format!("    {line}\n")).collect(),
            false => String::new(),
        };
        let options = match &profile {
            Some(name) => format!("--profile {name}"),
            None => format!("--command-config {}", quoted(java)),
        };
        let administrator = self.security.administrator;
        let text = format!(
            "Clients need TLS and credentials. The administrator is {administrator}; these files have the password:\n  \
             {java} for Java and Kafka's tools\n{}  \
             {librdkafka} for librdkafka\n{}  \
             klamm itself needs only {options}\n\
             'klamm user create' and 'klamm acl allow' give others access. ",
            lines(java_text),
            lines(librdkafka_text),
        );
        Access { options, text }
    }
}

/// The name of the profile for a server, and whether it exists. `None` for a user without a home.
fn profile_of(server: &str) -> Option<(String, bool)> {
    const NAME: &str = "secure";
    let dir = profile::directory()?;
    let port = server.rsplit(':').next().unwrap_or_default();
    let names = [NAME.to_owned(), format!("{NAME}-{port}")];
    let is_for = |name: &String| {
        let text = fs::read_to_string(dir.join(format!("{name}.toml"))).ok()?;
        Some(text.contains(&format!("\"{server}\"")))
    };
    // The second name is only for this port, so its profile can be replaced.
    let found = names.iter().find(|name| is_for(name) == Some(true));
    Some(match found {
        Some(name) => (name.clone(), true),
        None if is_for(&names[0]).is_none() => (names[0].clone(), false),
        None => (names[1].clone(), false),
    })
}

/// Writes a profile for klamm's commands and returns its name. `None` if that is not possible.
fn write_profile(server: &str, text: &str) -> Option<String> {
    let (dir, (name, _)) = (profile::directory()?, profile_of(server)?);
    fs::create_dir_all(&dir).ok()?;
    let path = dir.join(format!("{name}.toml"));
    // It may have the only copy of the password for another cluster.
    if let Some(old) = fs::read_to_string(&path).ok().filter(|old| old != text) {
        replace_file(&path.with_extension("toml.old"), &old, PRIVATE).ok()?;
    }
    replace_file(&path, text, PRIVATE).ok()?;
    Some(name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn of(data: &Path, is_wanted: bool, joins: bool) -> Result<Option<Security>, String> {
        let options = Options {
            is_wanted,
            joins,
            has_secret: false,
            is_member: joins,
            is_temporary: false,
            is_copy: false,
        };
        Security::of(data, options)
    }

    #[test]
    fn later_starts_find_the_security() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        assert!(of(&data, false, false).unwrap().is_none());
        let first = of(&data, true, false).unwrap().unwrap();
        assert!(!data.exists(), "--check changes nothing");
        let password = first
            .prepare(&BrokerConfig::default(), None)
            .unwrap()
            .password;
        let later = of(&data, false, false).unwrap().unwrap();
        let again = later.prepare(&BrokerConfig::default(), None).unwrap();
        assert_eq!(again.password, password);
        for name in [SECRET, CERTIFICATE] {
            let file = fs::metadata(data.join(DIRECTORY).join(name)).unwrap();
            assert_eq!(file.permissions().mode() & 0o777, PRIVATE, "{name}");
        }
    }

    #[test]
    fn existing_and_foreign_clusters_are_not_secured() {
        let dir = tempfile::tempdir().unwrap();
        let error = of(dir.path(), true, true).err().unwrap();
        assert!(error.contains("--secret-file FILE"), "{error}");
        fs::write(dir.path().join(meta_properties::FILE_NAME), "").unwrap();
        let error = of(dir.path(), true, false).err().unwrap();
        assert!(error.contains("existing cluster"), "{error}");
        assert!(error.contains("--data NEW"), "{error}");
        assert!(of(dir.path(), false, false).unwrap().is_none());
    }
}
