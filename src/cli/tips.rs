//! Tips for errors about logins, TLS and missing rights.

use std::sync::OnceLock;

use klamm_base::ErrorCode;
use klamm_base::metadata::access::principals::user_as_typed;
use klamm_base::words::{argument, quoted};
use klamm_client::balance::STATE_SUBJECT;
use klamm_client::bucket::{OWNER_SUBJECT, POINTS_SUBJECT};
use klamm_client::redrive::CONFIGS_SUBJECT;
use klamm_client::registry::RegistryError;
use klamm_network::connection::ClientError;

/// The words of the running command, such as `topic create`, and its user. Errors do not have them.
static COMMAND: OnceLock<String> = OnceLock::new();
static USER: OnceLock<String> = OnceLock::new();
/// Whether the command has `--from-bucket`.
static READS_BUCKET: OnceLock<bool> = OnceLock::new();

/// The principal of a connection without a login.
const ANONYMOUS: &str = "ANONYMOUS";

/// Stands for the user of a token, which only the broker reads.
pub const UNKNOWN_USER: &str = "USER";

pub fn remember_command(matches: &clap::ArgMatches) {
    let mut words = Vec::new();
    let mut last = matches;
    while let Some((word, next)) = last.subcommand() {
        words.push(word);
        last = next;
    }
    let _ = COMMAND.set(words.join(" "));
    let _ = READS_BUCKET.set(last.ids().any(|id| id == "from_bucket"));
}

pub fn reads_bucket() -> bool {
    READS_BUCKET.get() == Some(&true)
}

/// The words of the running command.
pub fn command() -> &'static str {
    COMMAND.get().map_or("", String::as_str)
}

pub fn remember_user(name: Option<&str>) {
    let _ = USER.set(user_as_typed(name.unwrap_or(ANONYMOUS)));
}

/// What to do about an error; `None` if it has another cause.
pub fn of(error: &ClientError) -> Option<String> {
    let user = USER.get().map_or(ANONYMOUS, String::as_str);
    tip(error, command(), user)
}

/// The command with which an administrator lets the user see all topics.
pub fn describe_all_topics() -> String {
    let user = quoted(USER.get().map_or(ANONYMOUS, String::as_str));
    format!("an administrator can allow this: klamm acl allow {user} describe '*'")
}

fn tip(error: &ClientError, command: &str, user: &str) -> Option<String> {
    match error {
        ClientError::Refused {
            code: ErrorCode::SaslAuthenticationFailed,
            ..
        } if user == UNKNOWN_USER => {
            let is_of_broker = error.to_string().contains("invalid_token");
            is_of_broker.then(|| "the log of the broker says why it rejects the token".into())
        }
        ClientError::Refused {
            code: ErrorCode::SaslAuthenticationFailed,
            ..
        } => Some(format!(
            "check the name and the password; an administrator can replace it: klamm user set-password {}",
            quoted(user)
        )),
        ClientError::Refused {
            code: ErrorCode::IllegalSaslState,
            ..
        } => Some(
            "a user comes from --user, --profile or --command-config, or from the variable KLAMM_USER, KLAMM_PROFILE or KLAMM_COMMAND_CONFIG".into(),
        ),
        ClientError::Refused {
            code: ErrorCode::PolicyViolation,
            ..
        } if command.starts_with("backup") => Some("'klamm backup status' shows the state of the backup".into()),
        ClientError::Refused {
            code: ErrorCode::PolicyViolation,
            ..
        } if command == "topic restore" => Some(
            "'klamm topic list --deleted' shows the trash, and 'klamm backup list' shows the restore points".into(),
        ),
        ClientError::Refused {
            code: ErrorCode::TopicAlreadyExists,
            message: Some(message),
            ..
        } if command == "topic restore" && message.contains("already exists") => Some("a client may have created the topic again; 'klamm topic describe' shows the present one".into()),
        // No further permission lifts a denial.
        ClientError::Refused { .. } if error.to_string().contains("An ACL denies") => None,
        ClientError::Refused { code, subject, .. } => right(*code, subject, command, user),
        ClientError::NotKafka { reason, .. } if reason.contains("expects TLS") => Some(
            "use --ca FILE with the CA certificate of the cluster, or --tls if the system knows it".into(),
        ),
        ClientError::Tls { reason, .. } => of_tls(reason).map(str::to_owned),
        ClientError::Lost(error) => tip(error, command, user),
        ClientError::NoBroker(tried) => tried.iter().find_map(|error| tip(error, command, user)),
        ClientError::Closed { api: Some(_), .. } if user == ANONYMOUS => Some(
            "the listener may require authentication (--user NAME) or TLS (--ca FILE), the broker may refuse public addresses (anonymous.allowed.networks), or it is still joining its cluster".into(),
        ),
        ClientError::Closed { api: Some(_), .. } => Some(
            "the listener may require TLS (--ca FILE), the user may have been deleted, or the broker is still joining its cluster".into(),
        ),
        _ => None,
    }
}

pub fn of_registry(error: &RegistryError) -> Option<String> {
    let tip = match error {
        RegistryError::Unreachable { .. } => {
            "every node of klamm is a registry: --bootstrap-server HOST:PORT specifies a node, and --registry URL another registry"
        }
        RegistryError::NoRegistry { .. } => {
            "--registry URL specifies the registry of a Kafka cluster; klamm serves one unless schema.registry.enable is false; a port with TLS needs --ca FILE or an https URL"
        }
        RegistryError::Tls { why, .. } if why.contains("unknown CA") => {
            "specify the CA certificate with --ca FILE for the brokers, or with --registry-ca FILE for another registry"
        }
        RegistryError::Tls { why, .. } => of_tls(why)?,
        RegistryError::Unauthorized { .. } => {
            "--user authenticates to the brokers; for another registry, use --registry-user, or --registry-same-login to send it the same credentials"
        }
        RegistryError::PasswordWithheld { url } => {
            return Some(format!(
                "use a listener with TLS; --registry {url} sends the password without it"
            ));
        }
        RegistryError::Refused {
            code: 40301,
            message,
            ..
        } => return subject_right(message),
        RegistryError::Refused { code: 42206, .. } => "delete the schemas that refer to it first",
        RegistryError::Refused { .. } | RegistryError::Unusable(_) => return None,
    };
    Some(tip.to_owned())
}

/// The command that grants the right which a refusal of klamm's registry names.
fn subject_right(message: &str) -> Option<String> {
    let (user, rest) = message.split_once(" lacks the permission ")?;
    let (operation, resource) = rest
        .rsplit_once("; `klamm acl allow`")?
        .0
        .split_once(" on ")?;
    let resource = match resource.strip_prefix("subject ") {
        Some(subject) => format!("--subject {}", argument(subject, "SUBJECT")),
        None if resource == "the cluster" => "--cluster".into(),
        // The refusal of an id does not reveal its subjects.
        None => "--subject SUBJECT".into(),
    };
    Some(format!(
        "an administrator can allow this: klamm acl allow {} {} {resource}",
        quoted(&user_as_typed(user.strip_prefix("User:")?)),
        quoted(&operation.to_ascii_lowercase().replace('_', "-"))
    ))
}

pub fn of_tls(reason: &str) -> Option<&'static str> {
    let tips = [
        (
            "unknown CA",
            "specify the CA certificate of the cluster with --ca FILE",
        ),
        (
            "requires",
            "use --cert FILE with a certificate that the broker accepts",
        ),
        (
            "is not for",
            "connect to a name of the certificate with --bootstrap-server HOST:PORT",
        ),
        (
            "use TLS",
            "connect without --tls and --ca, or to another port",
        ),
    ];
    let fitting = tips.into_iter().find(|(mark, _)| reason.contains(mark));
    fitting.map(|(_, tip)| tip)
}

/// The command with which an administrator grants the missing right.
fn right(code: ErrorCode, subject: &str, command: &str, user: &str) -> Option<String> {
    let (operation, resource) = match code {
        ErrorCode::TopicAuthorizationFailed if subject.starts_with("fetching ") => {
            ("read", topic_in(subject))
        }
        ErrorCode::TopicAuthorizationFailed => (on_topic(command), topic_in(subject)),
        ErrorCode::GroupAuthorizationFailed => {
            let group = name_after(subject, "group ", "GROUP");
            let operation = if subject.starts_with(CONFIGS_SUBJECT) {
                "describe-configs"
            } else {
                on_group(command)
            };
            (operation, format!("--group {group}"))
        }
        ErrorCode::TransactionalIdAuthorizationFailed => {
            let id = name_after(subject, "transactional id ", "ID");
            let operation = if command == "produce" {
                "write"
            } else {
                "describe"
            };
            (operation, format!("--transactional-id {id}"))
        }
        // The option --rate changes the configuration of the broker.
        ErrorCode::ClusterAuthorizationFailed
            if command == "cluster move-logs" && subject.starts_with("broker ") =>
        {
            ("alter-configs", "--cluster".into())
        }
        ErrorCode::ClusterAuthorizationFailed if subject == "quotas" => {
            ("describe-configs", "--cluster".into())
        }
        ErrorCode::ClusterAuthorizationFailed if subject == STATE_SUBJECT => {
            ("describe", "--cluster".into())
        }
        ErrorCode::ClusterAuthorizationFailed
            if [OWNER_SUBJECT, POINTS_SUBJECT].contains(&subject) =>
        {
            ("alter", "--cluster".into())
        }
        // The right to write to any topic includes this.
        ErrorCode::ClusterAuthorizationFailed if subject == "a producer id" => {
            ("write", "TOPIC".into())
        }
        ErrorCode::ClusterAuthorizationFailed => (on_cluster(command), "--cluster".into()),
        _ => return None,
    };
    let login = match user {
        ANONYMOUS => "authenticate with --user NAME; or ",
        UNKNOWN_USER => {
            "'klamm whoami' shows your user and groups, and 'klamm doctor' whether an ACL denies this; if none does, "
        }
        _ => "",
    };
    Some(format!(
        "{login}an administrator can allow this: klamm acl allow {} {operation} {resource}",
        quoted(user)
    ))
}

/// The topic in the subject of an error: `topic orders`, or a partition as in `fetching orders-0`.
fn topic_in(subject: &str) -> String {
    let named = after(subject, "topic ").or_else(|| {
        let (topic, partition) = subject.split_whitespace().last()?.rsplit_once('-')?;
        partition.parse::<u32>().is_ok().then_some(topic)
    });
    argument(named.unwrap_or_default(), "TOPIC")
}

/// The name after `mark`, which can have blanks, as an argument that grants no right on any other name.
fn name_after(subject: &str, mark: &str, placeholder: &str) -> String {
    let mut name = subject.split_once(mark).map_or("", |(_, rest)| rest);
    if subject.starts_with("offset of ") {
        name = name
            .rsplit_once(" in ")
            .map_or(name, |(name, _partition)| name);
    }
    argument(name, placeholder)
}

/// The word after `mark`.
fn after<'a>(subject: &'a str, mark: &str) -> Option<&'a str> {
    let (_, rest) = subject.split_once(mark)?;
    rest.split_whitespace().next()
}

fn on_topic(command: &str) -> &'static str {
    match command {
        "produce" => "write",
        "consume" | "topic copy" | "group reset-offsets" | "group delete-offsets" => "read",
        "share redrive" | "share skip" | "audit" => "read",
        "topic create" => "create",
        // Only --replace needs the second.
        "topic restore" => "create,delete",
        "topic delete" | "topic delete-records" => "delete",
        "topic erase" => "read,write,delete",
        "topic add-partitions" => "alter",
        "topic alter" | "config alter" => "alter-configs",
        "config describe" => "describe-configs",
        _ => "describe",
    }
}

fn on_group(command: &str) -> &'static str {
    match command {
        "consume" | "topic copy" | "group reset-offsets" | "share redrive" | "share skip" => "read",
        "group delete" | "group delete-offsets" => "delete",
        "config alter" => "alter-configs",
        "config describe" => "describe-configs",
        _ => "describe",
    }
}

/// Whether the command moves replicas, leads or votes.
fn moves_or_votes(command: &str) -> bool {
    let moving = [
        "cluster rebalance",
        "cluster drain",
        "cluster resume",
        "cluster move-logs",
        "topic reassign",
    ];
    moving.contains(&command) || command.starts_with("cluster voters ")
}

fn on_cluster(command: &str) -> &'static str {
    match command {
        "produce" | "share redrive" | "topic copy" => "idempotent-write",
        "topic create" => "create",
        "config alter" | "quota set" | "quota remove" => "alter-configs",
        "config describe" | "quota list" => "describe-configs",
        "acl list" | "acl why" | "user list" => "describe",
        "topic restore" => "alter",
        "link create" | "link alter" | "link promote" | "link delete" => "alter",
        _ if moves_or_votes(command) => "alter",
        _ if [
            "acl ",
            "user ",
            "topic replicate",
            "cluster remove",
            "cluster elect",
        ]
        .iter()
        .any(|begin| command.starts_with(begin)) =>
        {
            "alter"
        }
        _ => "describe",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tip_grants_a_right_on_exactly_the_denied_group() {
        for (subject, resource) in [
            ("group billing service", "--group 'billing service'"),
            ("offset of group a in b in orders-0", "--group 'a in b'"),
            ("group * x", "--group GROUP"),
            ("offsets of group a*", "--group GROUP"),
        ] {
            let tip = right(
                ErrorCode::GroupAuthorizationFailed,
                subject,
                "consume",
                "bob",
            )
            .unwrap();
            assert!(tip.ends_with(resource), "{tip}");
        }
    }

    #[test]
    fn tip_has_the_command_that_grants_the_right() {
        use ErrorCode::*;
        for (code, subject, command, line) in [
            (
                TopicAuthorizationFailed,
                "topic orders",
                "topic create",
                "alice create orders",
            ),
            (
                TopicAuthorizationFailed,
                "partition a-b-12",
                "produce",
                "alice write a-b",
            ),
            (
                TopicAuthorizationFailed,
                "fetching orders-0",
                "consume",
                "alice read orders",
            ),
            (
                TopicAuthorizationFailed,
                "3 records",
                "produce",
                "alice write TOPIC",
            ),
            (
                GroupAuthorizationFailed,
                "offsets of group my group",
                "consume",
                "alice read --group 'my group'",
            ),
            (
                GroupAuthorizationFailed,
                "configs of group workers",
                "share redrive",
                "alice describe-configs --group workers",
            ),
            (
                ClusterAuthorizationFailed,
                "the brokers",
                "user create",
                "alice alter --cluster",
            ),
            (
                ClusterAuthorizationFailed,
                STATE_SUBJECT,
                "cluster rebalance",
                "alice describe --cluster",
            ),
        ] {
            let tip = right(code, subject, command, "alice").unwrap();
            assert!(tip.ends_with(&format!("klamm acl allow {line}")), "{tip}");
        }
        assert_eq!(right(InvalidRecord, "topic t", "produce", "alice"), None);
        let tip = right(TopicAuthorizationFailed, "topic t", "consume", ANONYMOUS).unwrap();
        assert!(tip.starts_with("authenticate with --user NAME"), "{tip}");
    }

    #[test]
    fn rejected_restore_gets_a_tip_about_restores() {
        let error = ClientError::refused("the restore of topic t", ErrorCode::PolicyViolation);
        let advice = tip(&error, "topic restore", "alice").unwrap();
        assert!(advice.contains("klamm backup list"), "{advice}");
        assert!(!advice.contains("link"), "{advice}");
    }
}
