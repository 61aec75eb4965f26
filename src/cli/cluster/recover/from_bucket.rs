//! `klamm cluster recover --from-bucket`: restores a cluster from its backup. [`klamm_tier::restore`] does the
//! work.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;

use super::bucket_report::Report;
use crate::backup::access::{
    self, PARTITION_WEIGHT, failed, on_progress, progress_bar, with_reports,
};
use crate::error::{CliError, Result};
use crate::output::{Format, note, print};
use crate::serve::private;
use crate::{files, when};
use klamm_base::disk::RealDisk;
use klamm_base::ids::TimestampMs;
use klamm_base::time::Clock;
use klamm_client::times::shown;
use klamm_client::words::{plural, size};
use klamm_tier::restore::{self, Plan, RestoreError, Target, Wish};
use klamm_tier::store::Objects;

/// The most missing objects that an error lists.
const MAX_LISTED: usize = 20;

#[derive(Args)]
pub struct FromBucket {
    /// Restore a cluster from its backup at this `remote.log.storage.url`, into an empty directory
    #[arg(long = "from-bucket", id = "from_bucket", value_name = "URL")]
    pub url: Option<String>,
    /// With --from-bucket: the cluster as it was at this time, such as '2h ago'
    #[arg(long, value_name = "TIME", value_parser = when::past, conflicts_with_all = super::FROM_DIRECTORIES)]
    at: Option<TimestampMs>,
    /// With --from-bucket: all uploaded records and the newest offsets of groups, even if that tears transactions
    #[arg(long, conflicts_with_all = super::FROM_DIRECTORIES)]
    latest: bool,
    /// With --from-bucket: only these topics, and those with offsets and schemas
    #[arg(long, value_name = "TOPICS", value_delimiter = ',', conflicts_with_all = super::FROM_DIRECTORIES)]
    topics: Vec<String>,
    /// With --from-bucket: restore what is left if objects are missing or damaged
    #[arg(long, conflicts_with_all = super::FROM_DIRECTORIES)]
    accept_missing: bool,
    /// With --from-bucket: change nothing and succeed if the directory already has data
    #[arg(long, conflicts_with_all = super::FROM_DIRECTORIES)]
    if_empty: bool,
    /// With --from-bucket: the configuration of the node, for `rsm.config.*` and `node.id`
    #[arg(long, value_name = "FILE", value_parser = files::path(), conflicts_with_all = super::FROM_DIRECTORIES)]
    config: Option<PathBuf>,
    /// With --from-bucket: set a config; can be repeated
    #[arg(long, value_name = "KEY=VALUE", conflicts_with_all = super::FROM_DIRECTORIES)]
    set: Vec<String>,
}

impl FromBucket {
    pub async fn run(self, url: &str, data: &[String], is_dry_run: bool, format: Format) -> Result {
        let url = access::parse_url(url)?;
        let dir = match data {
            [dir] if !dir.contains(',') => Some(Path::new(dir)),
            [] if is_dry_run => None,
            _ => {
                let tip = "add further directories and nodes after its first start";
                return Err(CliError::failed_with_tip(
                    "--from-bucket needs exactly one directory in --data",
                    tip,
                ));
            }
        };
        let interrupted = match dir.map_or(Ok(None), |dir| restore::check_target(&RealDisk, dir)) {
            Err(RestoreError::Refused { problem, .. }) if self.if_empty => {
                note(format!("Nothing is restored: {problem}."));
                return Ok(());
            }
            checked => checked.map_err(failed)?,
        };
        let interrupted = interrupted.filter(|_| self.at.is_none() && !self.latest);
        let (objects, config) = access::open(&url, self.config.as_deref(), &self.set)?;
        let wish = Wish {
            at: self.at,
            is_latest: self.latest,
            topics: self.topics,
            finds_deleted: false,
            last_snapshot: None,
            registry_topic: Some(config.http.registry_topic.clone()),
            accepts_missing: self.accept_missing,
        };
        let plan = Arc::new(plan(&objects, wish, interrupted).await?);
        let mut report = Report::of(&plan, &url);
        let is_refused = !self.accept_missing && !report.missing_objects.is_empty();
        let Some(dir) = dir.filter(|_| !is_dry_run && !is_refused) else {
            format.print(&report, || report.findings() + "Nothing was changed.\n")?;
            return if is_refused {
                Err(incomplete(&report))
            } else {
                Ok(())
            };
        };
        if !format.is_json() {
            print(&report.findings())?;
        }
        if report.is_secured {
            private::keep_from_others(&[]);
        }
        let target = Target {
            disk: Arc::new(RealDisk),
            dir: dir.into(),
            node_id: config.node.node_id,
            now: Clock::system().wall_ms(),
        };
        report.add(write(objects, plan, target).await?);
        format.print(&report, || report.next_steps(dir))
    }
}

/// Continues the restore of the time `interrupted`, as long as the bucket has all of it.
async fn plan(objects: &Objects, wish: Wish, interrupted: Option<TimestampMs>) -> Result<Plan> {
    let read = async |wish: Wish| {
        let bar = progress_bar("Reading the bucket");
        with_reports(
            &bar,
            Some(objects),
            restore::plan(objects.clone(), wish, on_progress(&bar)),
        )
        .await
    };
    if let Some(at) = interrupted {
        match read(Wish {
            at: Some(at),
            ..wish.clone()
        })
        .await
        {
            Ok(plan)
                if wish.accepts_missing
                    || plan.partitions.iter().all(|it| it.missing.is_empty()) =>
            {
                note(format!(
                    "Continuing the interrupted restore of {}.",
                    shown(at)
                ));
                return Ok(plan);
            }
            Ok(_) | Err(RestoreError::Refused { .. }) => {}
            Err(error) => return Err(failed(error)),
        }
    }
    read(wish).await.map_err(failed)
}

async fn write(objects: Objects, plan: Arc<Plan>, target: Target) -> Result<restore::Restored> {
    let bytes: u64 = plan.partitions.iter().map(|it| it.download_bytes()).sum();
    let partitions = plural(plan.partitions.len() as i64, "partition");
    let bar = progress_bar(&format!(
        "Writing {partitions}, with {} of records",
        size(bytes as i64)
    ));
    bar.set_length(bytes + plan.partitions.len() as u64 * PARTITION_WEIGHT);
    let written = with_reports(
        &bar,
        Some(&objects),
        restore::write(objects.clone(), plan, target, on_progress(&bar)),
    )
    .await;
    written.map_err(|error| match error {
        RestoreError::Refused { .. } => failed(error),
        RestoreError::Missing { .. } => CliError::failed_with_tip(error.to_string(), "bring it back, or leave its records out with --accept-missing; the command continues where it has stopped"),
        error => CliError::failed_with_tip(error.to_string(), "remove the cause and repeat the command; it continues where it has stopped"),
    })
}

fn incomplete(report: &Report) -> CliError {
    let missing = &report.missing_objects;
    let mut items: Vec<String> = missing
        .iter()
        .take(MAX_LISTED)
        .map(|it| format!("{}: {}", it.partition, it.object))
        .collect();
    items.extend((missing.len() > MAX_LISTED).then(|| {
        format!(
            "and {} more; --output json lists all",
            missing.len() - MAX_LISTED
        )
    }));
    CliError::Several {
        message: "objects of the backup are missing or damaged".into(),
        items,
        tip: Some("bring them back, leave their topics out with --topics, or restore the rest with --accept-missing".into()),
    }
}
