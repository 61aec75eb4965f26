//! `klamm whoami`.

use clap::Args;
use serde::Serialize;

use crate::connect::Connect;
use crate::error::{CliError, Result};
use crate::output::Format;
use crate::runtime;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::access::principals::{USER, as_typed};
use klamm_base::time::Clock;
use klamm_base::visible::escaped;
use klamm_base::words::duration;
use klamm_client::times;

#[derive(Args)]
#[command(
    after_help = "The command shows the user and the groups as the broker sees them. ACLs must use exactly these names. The command needs no permissions.

Examples:
  klamm whoami
  klamm whoami --profile work --output json"
)]
pub struct WhoamiArgs {
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Serialize)]
struct Output {
    principal: String,
    groups: Vec<String>,
    /// Whether the token lacks the groups claim, so that the deny ACLs of all groups apply.
    has_unknown_groups: bool,
    is_authenticated: bool,
    is_super_user: bool,
    has_authorizer: bool,
    /// When a connection with this login must log in again.
    session_end: Option<TimestampMs>,
}

pub fn run(args: WhoamiArgs) -> Result {
    let client = args.connect.client();
    runtime::run(async {
        let Some(session) = client.session().await? else {
            return Err(CliError::failed(
                "Kafka and older versions of klamm cannot tell a client who it is",
            ));
        };
        let now = Clock::system().wall_ms();
        let answer = Output {
            principal: format!("{USER}{}", &*session.user),
            groups: session.groups.iter().map(|it| it.to_string()).collect(),
            has_unknown_groups: session.has_unknown_groups,
            is_authenticated: session.is_authenticated,
            is_super_user: session.is_super_user,
            has_authorizer: session.has_authorizer,
            session_end: session.remaining_ms.map(|ms| now.saturating_add(ms)),
        };
        args.format.print(&answer, || answer.text(now))
    })
}

impl Output {
    fn text(&self, now: TimestampMs) -> String {
        let login = if self.is_authenticated {
            ""
        } else {
            " (not logged in)"
        };
        // One on each line, because their names can have commas and blanks.
        let groups = match &self.groups[..] {
            [] if self.has_unknown_groups => {
                "unknown, so the deny ACLs of all groups apply".to_owned()
            }
            [] => "none".to_owned(),
            all => Vec::from_iter(all.iter().map(|it| escaped(it))).join("\n              "),
        };
        let rights = match self {
            Self {
                has_authorizer: false,
                ..
            } => "all, because the cluster has no authorizer",
            Self {
                is_super_user: true,
                ..
            } => "all, by super.users",
            _ => "by ACLs",
        };
        let end = match self.session_end {
            Some(end) => format!("{} (in {})", times::shown(end), duration(end - now)),
            None => "never".to_owned(),
        };
        let user = escaped(as_typed(&self.principal));
        format!(
            "user          {user}{login}\ngroups        {groups}\npermissions   {rights}\nsession ends  {end}\n"
        )
    }
}
