//! `klamm backup list`.

use clap::Args;
use serde::Serialize;

use super::access::{Direct, failed};
use super::state::{describe_points, judge};
use crate::error::Result;
use crate::output::{Format, Table};
use klamm_base::ids::TimestampMs;
use klamm_base::time::Clock;
use klamm_client::Client;
use klamm_client::times::shown;
use klamm_client::words::{size, span};
use klamm_protocol::backup::ListBackupsResponse;
use klamm_tier::restore;

#[derive(Args)]
#[command(
    after_help = "The times are for --at of 'klamm topic restore' and 'klamm cluster recover --from-bucket'. A partial restore point lacks the newest records of some partitions. The exit code is 1 if the backup is late.

Examples:
  klamm backup list
  klamm backup list --from-bucket file:///mnt/backup/klamm"
)]
pub struct List {
    #[command(flatten)]
    direct: Direct,
}

/// The fields are those of the command's JSON.
#[derive(Serialize)]
struct Contents {
    /// The oldest first.
    restore_points: Vec<Point>,
    deleted_topics: Vec<DeletedTopic>,
}

#[derive(Serialize)]
struct Point {
    time: TimestampMs,
    is_complete: bool,
    is_of_former_owner: bool,
}

#[derive(Serialize)]
struct DeletedTopic {
    name: String,
    partitions: i32,
    bytes: i64,
    last_seen: TimestampMs,
}

impl List {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let (listed, backup) = match self.direct.open()? {
            Some(objects) => (restore::list(objects, None).await.map_err(failed)?, None),
            None => {
                let backup = describe_points(client).await?;
                (client.list_backups().await?, Some(backup))
            }
        };
        let contents = Contents::of(listed);
        format.print(&contents, || contents.text(Clock::system().wall_ms()))?;
        backup.as_ref().map_or(Ok(()), judge)
    }
}

impl Contents {
    fn of(listed: ListBackupsResponse) -> Self {
        let points = listed.points.into_iter().map(|it| Point {
            time: it.time_ms,
            is_complete: it.is_complete,
            is_of_former_owner: it.is_of_former_owner,
        });
        let topics = listed.deleted_topics.into_iter().map(|it| DeletedTopic {
            name: it.name,
            partitions: it.partitions,
            bytes: it.bytes,
            last_seen: it.last_seen_ms,
        });
        Self {
            restore_points: points.collect(),
            deleted_topics: topics.collect(),
        }
    }

    fn text(&self, now: TimestampMs) -> String {
        let mut points = Table::new(&["RESTORE POINT", ">AGE", "STATE"]);
        for point in &self.restore_points {
            let state = match (point.is_of_former_owner, point.is_complete) {
                (true, _) => "of a former owner",
                (false, true) => "complete",
                (false, false) => "partial",
            };
            let age = span((now - point.time).max(0) as f64 / 1000.0);
            points.row([shown(point.time), age, state.to_owned()]);
        }
        let mut text = if self.restore_points.is_empty() {
            "The bucket has no restore point yet.\n".to_owned()
        } else {
            points.render()
        };
        if !self.deleted_topics.is_empty() {
            let mut topics = Table::new(&["DELETED TOPIC", ">PARTITIONS", ">SIZE", "LAST SEEN"]);
            for it in &self.deleted_topics {
                topics.row([
                    it.name.clone(),
                    it.partitions.to_string(),
                    size(it.bytes),
                    shown(it.last_seen),
                ]);
            }
            text += &format!("\n{}", topics.render());
        }
        text
    }
}
