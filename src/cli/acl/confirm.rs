//! Shows the review of a change of users or rules, and asks if the change locks everybody out.

use std::io::{self, IsTerminal};

use crate::choice::is_confirmed;
use crate::error::{CliError, Result};
use crate::output::note;
use klamm_client::Client;
pub use klamm_client::acls::review::Change;
use klamm_client::acls::review::{Author, Objection, review};

/// Prints the warnings of the review, and returns its objection.
async fn reviewed(client: &Client, change: Change<'_>) -> Result<Option<Objection>> {
    let review = review(client, &Author::of(client).await?, &change).await?;
    for warning in review.warnings {
        note(format!("warning: {warning}"));
    }
    Ok(review.objection)
}

/// For a dry run, in which an objection is only a warning.
pub async fn preview(client: &Client, change: Change<'_>) -> Result {
    if let Some(objection) = reviewed(client, change).await? {
        note(format!("warning: {objection}"));
    }
    Ok(())
}

/// Fails if there is an objection, unless the user confirms the change.
pub async fn confirm(client: &Client, change: Change<'_>) -> Result {
    match reviewed(client, change).await? {
        None => Ok(()),
        Some(Objection::NoEffect(why)) => Err(CliError::failed_with_tip(
            why,
            "no ACL was added; pass --yes to add it as it is",
        )),
        Some(problem) if !io::stdin().is_terminal() => Err(CliError::failed_with_tip(
            format!("{problem}, so nothing was changed"),
            "first give another user this permission with 'klamm acl allow NAME alter --cluster', or pass --yes",
        )),
        Some(problem) if is_confirmed(&format!("Careful: {problem}. Continue?")).await => Ok(()),
        Some(_) => Err(CliError::failed("nothing was changed")),
    }
}
