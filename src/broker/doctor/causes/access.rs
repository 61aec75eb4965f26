//! The problems of clients that connect, log in, or reach a limit. Pure.

use std::time::Duration;

use klamm_base::config::listeners::Protocol;
use klamm_base::findings::{Finding, Kind};
use klamm_base::metadata::access::AclOperation::{self, Describe, Read, Write};
use klamm_base::metadata::access::AclResourceType;
use klamm_base::metadata::access::principals::{GROUP, user_as_typed};
use klamm_base::words::{argument, quoted};
use klamm_network::security::Groups;
use klamm_network::security::authorizer::{Requester, Rule};

/// Why a connection is closed.
#[derive(Clone, Copy)]
pub enum Closing {
    /// The client and the listener differ in TLS or SASL.
    OtherProtocol,
    TlsHandshake,
    LargeRequest,
    /// The work of the request needs more memory than the node allows.
    ExpensiveRequest,
    /// The request is malformed, or has an unknown key.
    UnreadableRequest,
    OldVersion,
    NewVersion,
    ExpiredLogin,
    TooManyConnections,
    PublicAddress,
}

pub fn closed(why: Closing, cause: &str, protocol: Protocol) -> Finding {
    let advice = match why {
        Closing::OtherProtocol => &use_protocol(protocol),
        Closing::TlsHandshake => {
            "The client must trust the broker's CA, and connect to a name in its certificate. With ssl.client.auth=required, it needs a certificate, too."
        }
        Closing::LargeRequest => {
            "Send smaller requests, or raise socket.request.max.bytes. If the program is not a Kafka client, correct its port."
        }
        Closing::ExpensiveRequest => {
            "Put fewer topics, partitions or groups into each request, or give the node more memory."
        }
        Closing::UnreadableRequest => {
            "`klamm cluster api-versions` lists the requests that the broker understands."
        }
        Closing::OldVersion => {
            "Upgrade the client, or remove the config that pins its protocol version. Kafka 4 has removed these versions, too."
        }
        Closing::NewVersion => "Set the client to an older protocol version, or upgrade klamm.",
        Closing::ExpiredLogin => {
            "Use a client that supports re-authentication (KIP-368), or raise connections.max.reauth.ms."
        }
        Closing::PublicAddress => {
            "If you do not know this client, close the port in your firewall. Otherwise secure the listener, or add the client's network to anonymous.allowed.networks."
        }
        Closing::TooManyConnections => {
            "Reuse producers and consumers, instead of creating one for each task. `klamm cluster connections` lists the open connections."
        }
    };
    // The errors of TLS are worded for both ends of a connection.
    let cause = cause
        .replace("the other side", "the client")
        .replace("presented certificate", "certificate of the broker");
    Finding::new(Kind::ConnectionRefused, cause, advice)
}

fn use_protocol(protocol: Protocol) -> String {
    format!(
        "Set security.protocol={} in the client, or connect to the port of another listener. A URL for this one begins with {}.",
        protocol.name(),
        if protocol.has_tls() { "https" } else { "http" }
    )
}

/// It names no user, because people type passwords in place of names.
pub fn failed_login(reason: &str, mechanisms: &[String]) -> Finding {
    let advice = format!(
        "Check the client's user, its password or token, and its sasl.mechanism. This listener accepts {}.",
        mechanisms.join(", ")
    );
    Finding::new(
        Kind::LoginFailed,
        reason.trim_start_matches("Authentication failed: "),
        advice,
    )
}

pub const NO_SASL: &str = "the client uses SASL, but this listener does not";

pub fn needless_login(protocol: Protocol) -> Finding {
    Finding::new(Kind::LoginFailed, NO_SASL, use_protocol(protocol))
}

pub const UNKNOWN_GROUPS: &str = "The deny ACLs of all groups apply, because the token of this client has no groups claim. If the user is in no group, add it to sasl.oauthbearer.users.without.groups.";

/// Only the advice names the resource, so that the cause can be shown to a user who may not see it.
pub fn denied(
    who: Requester<'_>,
    operation: AclOperation,
    kind: AclResourceType,
    name: &str,
    by: Rule<'_>,
) -> Finding {
    let option = |word: &str| word.to_lowercase().replace('_', "-");
    let cause = format!(
        "it lacks the permission {} on the {}",
        operation.name(),
        option(kind.name()).replace('-', " ")
    );
    let resource = match kind {
        AclResourceType::Topic => argument(name, "TOPIC"),
        AclResourceType::Cluster => "--cluster".to_owned(),
        AclResourceType::User | AclResourceType::DelegationToken => "RESOURCE".to_owned(),
        _ => format!("--{} {}", option(kind.name()), argument(name, "NAME")),
    };
    let user = argument(&user_as_typed(who.user.name()), "USER");
    let rule = |operation: AclOperation| format!("{user} {} {resource}", option(operation.name()));
    let allow = |operation| {
        format!(
            "an administrator can run `klamm acl allow {}`",
            rule(operation)
        )
    };
    // A client without any right fails at Describe, which alone would not help it.
    let allowing = || match (operation, kind) {
        (Describe, AclResourceType::Topic) => format!(
            "For a consumer, {}. A producer needs write instead.",
            allow(Read)
        ),
        (Describe, AclResourceType::Group) => format!("For a consumer, {}.", allow(Read)),
        (Describe, AclResourceType::TransactionalId) => {
            format!("For a producer, {}.", allow(Write))
        }
        _ => format!("If the client should have it, {}.", allow(operation)),
    };
    let advice = match by {
        Rule::Acl(acl) => match acl.principal.strip_prefix(GROUP) {
            Some(_) if who.groups.is_unknown() => {
                format!("An ACL denies it to a group. {UNKNOWN_GROUPS}")
            }
            Some(group) => format!(
                "An ACL denies it to a group in its token; `klamm acl why {} --member-of {}` shows which.",
                rule(operation),
                argument(group, "GROUP")
            ),
            None => format!(
                "An ACL denies it; `klamm acl why {}` shows which.",
                rule(operation)
            ),
        },
        _ => allowing() + &about(who.groups),
    };
    let finding = Finding::new(Kind::RequestDenied, cause, advice);
    match kind {
        AclResourceType::Topic => finding.topic(name),
        AclResourceType::Group => finding.group(name),
        AclResourceType::TransactionalId => finding.transactional_id(name),
        _ => finding,
    }
}

/// A further sentence for a client with groups. Only an administrator knows which of them should get the right.
fn about(groups: &Groups) -> String {
    const NAMED: usize = 5;
    if groups.names().len() == 0 {
        return String::new();
    }
    // Backticks mark the commands of an advice.
    let shown = |name: &str| quoted(&name.replace('`', "'"));
    let named = Vec::from_iter(groups.names().take(NAMED).map(shown)).join(", ");
    let more = match groups.names().len().saturating_sub(NAMED) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    format!(" An ACL for Group:NAME also works; the groups in its token are {named}{more}.")
}

/// `quota` is the name of its config.
pub fn throttled(quota: &str, pause: Duration) -> Finding {
    let cause = format!(
        "it exceeds its quota {quota}, and was last throttled for {} ms",
        pause.as_millis()
    );
    let advice = format!(
        "Slow the client down, or raise its {quota} with `klamm quota set`. `klamm quota list` shows the limits."
    );
    Finding::new(Kind::Throttled, cause, advice)
}
