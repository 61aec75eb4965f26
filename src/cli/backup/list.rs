//! `klamm backup list`.

use clap::Args;

use super::access::{Direct, failed};
use super::state::{describe, judge};
use crate::error::Result;
use crate::output::{Format, Table};
use klamm_base::ids::TimestampMs;
use klamm_base::time::Clock;
use klamm_client::Client;
use klamm_client::bucket::Contents;
use klamm_client::times::shown;
use klamm_client::words::{size, span};
use klamm_tier::restore;

#[derive(Args)]
#[command(
    after_help = "You can pass the listed times to --at of 'klamm topic restore' and 'klamm backup restore'. A partial restore point lacks the newest records of some partitions. Without --from-bucket, the exit code is 1 if the backup is late.

Examples:
  klamm backup list
  klamm backup list --from-bucket file:///mnt/backup/klamm"
)]
pub struct List {
    #[command(flatten)]
    direct: Direct,
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let (contents, backup) = match self.direct.open()? {
            Some(objects) => (
                restore::list(objects, None).await.map_err(failed)?.into(),
                None,
            ),
            None => {
                let backup = describe(client, false).await?;
                (client.list_backups().await?, Some(backup))
            }
        };
        format.print(&contents, || text(&contents, Clock::system().wall_ms()))?;
        backup.as_ref().map_or(Ok(()), judge)
    }
}

fn text(contents: &Contents, now: TimestampMs) -> String {
    let mut points = Table::new(&["RESTORE POINT", ">AGE", "STATE"]);
    for point in &contents.restore_points {
        let state = match (point.is_of_former_owner, point.is_complete) {
            (true, _) => "of a former owner",
            (false, true) => "complete",
            (false, false) => "partial",
        };
        let age = span((now - point.time).max(0) as f64 / 1000.0);
        points.row([shown(point.time), age, state.to_owned()]);
    }
    let mut text = if contents.restore_points.is_empty() {
        "The bucket has no restore point yet.\n".to_owned()
    } else {
        points.render()
    };
    if !contents.deleted_topics.is_empty() {
        let mut topics = Table::new(&[
            "DELETED TOPIC",
            ">PARTITIONS",
            ">SIZE",
            "LAST SEEN",
            "STATE",
        ]);
        for topic in &contents.deleted_topics {
            let state = if topic.is_complete {
                "complete"
            } else {
                "may lack records"
            };
            topics.row([
                topic.name.clone(),
                topic.partitions.to_string(),
                size(topic.bytes),
                shown(topic.last_seen),
                state.to_owned(),
            ]);
        }
        text += &format!("\n{}", topics.render());
    }
    text
}
