//! `klamm backup status` and `klamm backup take-over`.

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use super::state::{describe, judge};
use crate::choice::is_confirmed;
use crate::error::{CliError, Result};
use crate::output::{Format, Table, note};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::bucket::Backup;
use klamm_client::times::shown;
use klamm_client::words::{list, size, span};

/// Time for the nodes to see a new owner.
const SETTLING: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "Sizes count one replica. AGE is the age of the oldest record that is not uploaded yet. The exit code is 1 if a node uploads nothing, or if the newest complete restore point is older than twice remote.copy.interval.ms plus one minute.

Examples:
  klamm backup status"
)]
pub struct Status {}

#[derive(Args)]
#[command(
    after_help = "Only one cluster owns a bucket, and only the owner writes and deletes objects. A restored cluster only reads the bucket until it takes it over. Do that only if the owner is permanently stopped: both clusters would otherwise delete objects that the other one needs.

Examples:
  klamm backup take-over"
)]
pub struct TakeOver {
    /// Take the bucket over without asking
    #[arg(long, short)]
    yes: bool,
    /// Accept the loss of the records that the owner has uploaded since this cluster was restored, copied or
    /// rolled back
    #[arg(long)]
    accept_loss: bool,
    /// Show the owner, and what would be lost; change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Status {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let backup = describe(client, true).await?;
        format.print(&backup, || text(&backup))?;
        judge(&backup)
    }
}

impl TakeOver {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let mut backup = describe(client, true).await?;
        if self.dry_run {
            if !backup.is_owner {
                note(question(&backup));
            }
            note("Nothing was changed.");
            return format.print(&backup, || text(&backup));
        }
        if !backup.is_owner {
            if backup.newer_backup.is_some() && !self.accept_loss {
                note(question(&backup));
                return Err(CliError::failed_with_tip(
                    "nothing was changed",
                    "to keep the newer records, stop the owner, and restore again with 'klamm backup restore'; to discard them, add --accept-loss",
                ));
            }
            // A temporary copy refuses, and says why.
            match (backup.is_temporary, self.yes) {
                (true, _) => {}
                (false, true) => note(question(&backup)),
                (false, false) => confirm(&backup).await?,
            }
            client.take_bucket(self.accept_loss).await?;
            note("This cluster has taken the bucket over. Its first restore point follows.");
            let deadline = Instant::now() + SETTLING;
            while backup.nodes.iter().any(|node| node.problem.is_some())
                && Instant::now() < deadline
            {
                sleep(SETTLING / 50).await;
                backup = describe(client, true).await?;
            }
        }
        format.print(&backup, || text(&backup))?;
        // The takeover has succeeded, however long the first restore point takes.
        backup.is_late = false;
        judge(&backup)
    }
}

fn question(backup: &Backup) -> String {
    if backup.owners.is_empty() {
        return "The bucket has no owner. Records that were only in the former bucket will be missing.".into();
    }
    let newer = backup.newer_backup.map(|time| {
        format!(
            " It has a newer backup, from {}, which this cluster lacks.",
            shown(time)
        )
    });
    format!(
        "The bucket belongs to the cluster {}. That cluster must be permanently stopped: this one will delete objects that it needs.{}",
        list(&backup.owners),
        newer.unwrap_or_default()
    )
}

async fn confirm(backup: &Backup) -> Result {
    note(question(backup));
    if !io::stdin().is_terminal() {
        return Err(CliError::failed_with_tip(
            "nothing was changed",
            "pass --yes to take the bucket over without asking",
        ));
    }
    if is_confirmed("Take the bucket over?").await {
        Ok(())
    } else {
        Err(CliError::failed("nothing was changed"))
    }
}

fn text(backup: &Backup) -> String {
    let url = escaped(backup.url.as_deref().unwrap_or("-"));
    let owner = if backup.is_owner {
        "this cluster".into()
    } else {
        list(&backup.owners)
    };
    let interval = span(backup.interval_seconds);
    let head = format!(
        "Bucket: {url}\nOwner: {owner}\nTime between restore points: {interval}\n{}\n",
        backup.summary
    );
    let topics = backup.topics.as_deref().unwrap_or_default();
    if topics.is_empty() {
        return head;
    }
    let mut table = Table::new(&["TOPIC", "MODE", ">LOCAL", ">UPLOADED", ">WAITING", ">AGE"]);
    for topic in topics {
        table.row([
            topic.name.clone(),
            topic.mode.to_owned(),
            size(topic.local_bytes),
            size(topic.uploaded_bytes),
            size(topic.waiting_bytes),
            span(topic.age_seconds),
        ]);
    }
    format!("{head}\n{}", table.render())
}
