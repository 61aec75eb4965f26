//! The audit log, as `docs/audit.md` describes it. `tests/authorization/recorded.rs` checks it for every API, and
//! `tests/http/secured.rs` for every route.

mod failures;
mod protection;
mod recording;
pub mod records;

use crate::authorization::rights::secured;
use crate::cli::terminal::Terminal;
use crate::support::process::Launch;

fn login(user: &str) -> String {
    format!("--user {user} --mechanism PLAIN --password-file password")
}

/// With the users admin and ann.
fn launch(settings: &[&str]) -> Launch {
    let secured = secured(["ann".into()]);
    Launch::with(
        &[
            &secured.each_ref().map(String::as_str)[..],
            &records::ON,
            settings,
        ]
        .concat(),
    )
}

fn terminal(bootstrap: String) -> Terminal {
    let at = Terminal::of(bootstrap);
    at.file("password", "x");
    at
}
