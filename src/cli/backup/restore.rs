//! `klamm backup restore`: restores a cluster from its backup. [`klamm_tier::restore`] does the work.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;

use super::access::{self, PARTITION_WEIGHT, failed, on_progress, progress_bar, with_reports};
use super::report::Report;
use crate::error::{CliError, Result};
use crate::output::{Format, note, print};
use crate::{files, private, when};
use klamm_base::config::BrokerConfig;
use klamm_base::disk::RealDisk;
use klamm_base::ids::TimestampMs;
use klamm_base::time::Clock;
use klamm_client::times::shown;
use klamm_client::words::{plural, size};
use klamm_tier::restore::{self, Plan, RestoreError, RestoreOptions, Target};
use klamm_tier::store::Objects;

/// The most missing objects that an error lists.
const MAX_LISTED: usize = 20;

#[derive(Args)]
#[command(
    after_help = "The command restores the newest restore point into the empty data directory of one node, and never writes to the bucket. If it is interrupted, repeat it. To inspect a backup, or for a restore drill, use 'klamm serve --temporary --from-bucket URL'.

Examples:
  klamm backup restore --from-bucket s3://bucket/klamm --config klamm.toml --dry-run
  klamm backup restore --from-bucket s3://bucket/klamm --config klamm.toml --data klamm-data
  klamm backup restore --from-bucket s3://bucket/klamm --data restored --at '2h ago' --topics orders"
)]
pub struct Restore {
    /// The `remote.log.storage.url` of the cluster
    #[arg(long, value_name = "URL")]
    from_bucket: String,
    /// Empty data directory of the new node
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    data: Option<String>,
    /// Show what would be restored; change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    choice: Choice,
    /// Change nothing and succeed if the directory already has data
    #[arg(long)]
    if_empty: bool,
    /// Configuration of the node, for `rsm.config.*` and `node.id`
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    config: Option<PathBuf>,
    /// Set a config; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// What is restored, here and by `klamm serve --from-bucket`.
#[derive(Args)]
pub struct Choice {
    /// Restore the last restore point before this time, such as '2h ago'
    #[arg(long, value_name = "TIME", value_parser = when::past, requires = "from_bucket")]
    at: Option<TimestampMs>,
    /// Restore everything that was uploaded up to --at, instead of a restore point. Transactions can then be
    /// incomplete
    #[arg(long, requires = "from_bucket")]
    latest: bool,
    /// Restore only these topics, plus the internal topics that store group offsets and schemas
    #[arg(
        long,
        value_name = "TOPICS",
        value_delimiter = ',',
        requires = "from_bucket"
    )]
    topics: Vec<String>,
    /// Restore without the records of missing or damaged objects; reads all objects
    #[arg(long, requires = "from_bucket")]
    accept_missing: bool,
}

impl Choice {
    pub fn options(&self, config: &BrokerConfig) -> Result<RestoreOptions> {
        Ok(RestoreOptions {
            is_latest: self.latest,
            topics: self.topics.clone(),
            registry_topic: Some(config.http.registry_topic.clone()),
            accepts_missing: self.accept_missing,
            ..RestoreOptions::at(self.at, Clock::system().wall_ms()).map_err(failed)?
        })
    }
}

pub fn target(dir: &Path, config: &BrokerConfig) -> Target {
    Target {
        disk: Arc::new(RealDisk),
        dir: dir.into(),
        node_id: config.node.node_id,
        now: Clock::system().wall_ms(),
        min_free_bytes: config.log_upkeep.dir_min_free_bytes.max(0) as u64,
    }
}

impl Restore {
    pub async fn run(self, format: Format) -> Result {
        let url = access::parse_url(&self.from_bucket)?;
        if self.data.as_ref().is_some_and(|dir| dir.contains(',')) {
            return Err(CliError::failed_with_tip(
                "--data needs exactly one directory",
                "add further directories and nodes after its first start",
            ));
        }
        let dir = self.data.as_deref().map(Path::new);
        let interrupted = match dir.map_or(Ok(None), |dir| restore::check_target(&RealDisk, dir)) {
            Err(RestoreError::Refused { problem, .. }) if self.if_empty => {
                note(format!("Nothing is restored: {problem}."));
                return Ok(());
            }
            checked => checked.map_err(failed)?,
        };
        let (objects, config) = access::open(&url, self.config.as_deref(), &self.set)?;
        let options = self.choice.options(&config)?;
        let continued = interrupted.filter(|_| options.at.is_none() && !options.is_latest);
        let plan = Arc::new(plan(&objects, options, continued).await?);
        let contents = restore::list(objects.clone(), None).await.map_err(failed)?;
        let mut report = Report::of(&plan, &contents.into(), &url);
        let mut checked = check_complete(&plan);
        if let Some(dir) = dir.filter(|_| interrupted.is_none()) {
            checked = checked
                .and_then(|()| restore::check_space(&target(dir, &config), &plan).map_err(failed));
        }
        let Some(dir) = dir.filter(|_| !self.dry_run && checked.is_ok()) else {
            format.print(&report, || report.findings() + "Nothing was changed.\n")?;
            return checked;
        };
        if !format.is_json() {
            print(&report.findings())?;
        }
        private::keep_from_others(&[]);
        report.add(write(objects, plan, target(dir, &config)).await?);
        format.print(&report, || report.next_steps(dir, self.config.as_deref()))
    }
}

/// Continues the restore of the time `interrupted`, as long as the bucket has all of it.
pub async fn plan(
    objects: &Objects,
    options: RestoreOptions,
    interrupted: Option<TimestampMs>,
) -> Result<Plan> {
    let read = async |options: RestoreOptions| {
        let bar = progress_bar("Reading the bucket");
        with_reports(
            &bar,
            Some(objects),
            restore::plan(objects.clone(), options, on_progress(&bar)),
        )
        .await
    };
    if let Some(at) = interrupted {
        match read(RestoreOptions {
            at: Some(at),
            ..options.clone()
        })
        .await
        {
            Ok(plan)
                if options.accepts_missing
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
    read(options).await.map_err(failed)
}

pub async fn write(objects: Objects, plan: Arc<Plan>, target: Target) -> Result<restore::Restored> {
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
        RestoreError::Missing { .. } => CliError::failed_with_tip(error.to_string(), "put the object back, or leave its records out with --accept-missing; the command continues where it has stopped"),
        error => CliError::failed_with_tip(error.to_string(), "remove the cause and repeat the command; it continues where it has stopped"),
    })
}

/// Fails if objects are missing, unless that is accepted.
pub fn check_complete(plan: &Plan) -> Result {
    let missing = plan.partitions.iter().flat_map(|partition| {
        let objects = partition.missing.iter();
        objects.map(|object| format!("{}: {object}", partition.name))
    });
    let mut items: Vec<String> = missing.collect();
    if items.is_empty() || plan.options.accepts_missing {
        return Ok(());
    }
    if items.len() > MAX_LISTED {
        let more = items.split_off(MAX_LISTED).len();
        items.push(format!("and {more} more; --output json lists all"));
    }
    Err(CliError::Several {
        message: "objects of the backup are missing or damaged".into(),
        items,
        tip: Some("put the objects back, choose an earlier restore point with --at, leave their topics out with --topics, or leave their records out with --accept-missing".into()),
    })
}
