//! `klamm cluster recover --from-bucket`: restores a cluster from its backup. [`klamm_tier::restore`] does the
//! work.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::sleep;

use super::bucket_report::Report;
use crate::error::{CliError, Result};
use crate::output::{Format, note, print};
use crate::serve::private;
use crate::{files, startup, when};
use klamm_base::config::bucket_url::BucketUrl;
use klamm_base::config::{BrokerConfig, Inputs, load};
use klamm_base::disk::RealDisk;
use klamm_base::ids::TimestampMs;
use klamm_base::time::Clock;
use klamm_client::words::{plural, size};
use klamm_tier::restore::{self, OnProgress, Plan, Progress, RestoreError, Target, Wish};
use klamm_tier::store::{self, Objects};

/// Without a terminal, progress is a line after each such time.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The most missing objects that an error lists.
const MAX_LISTED: usize = 20;

#[derive(Args)]
pub struct FromBucket {
    /// Restore a cluster from its backup at this `remote.log.storage.url`, into an empty directory
    #[arg(long = "from-bucket", id = "from_bucket", value_name = "URL")]
    pub url: Option<String>,
    /// With --from-bucket: the topics, users and settings as they were at this time, such as '2h ago'
    #[arg(long, value_name = "TIME", value_parser = when::past, conflicts_with_all = super::FROM_DIRECTORIES)]
    at: Option<TimestampMs>,
    /// With --from-bucket: only these topics, and those with offsets and schemas
    #[arg(long, value_name = "TOPICS", value_delimiter = ',', conflicts_with_all = super::FROM_DIRECTORIES)]
    topics: Vec<String>,
    /// With --from-bucket: restore what is left if objects are missing or damaged
    #[arg(long, conflicts_with_all = super::FROM_DIRECTORIES)]
    accept_missing: bool,
    /// With --from-bucket: the configuration of the node, for `rsm.config.*` and `node.id`
    #[arg(long, value_name = "FILE", value_parser = files::path(), conflicts_with_all = super::FROM_DIRECTORIES)]
    config: Option<PathBuf>,
    /// With --from-bucket: set a configuration key; can be repeated
    #[arg(long, value_name = "KEY=VALUE", conflicts_with_all = super::FROM_DIRECTORIES)]
    set: Vec<String>,
}

impl FromBucket {
    pub async fn run(self, url: &str, data: &[String], is_dry_run: bool, format: Format) -> Result {
        let url = BucketUrl::parse(url)
            .map_err(|why| CliError::failed(format!("--from-bucket: {why}")))?;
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
        dir.map_or(Ok(()), |dir| restore::check_target(&RealDisk, dir))
            .map_err(failed)?;
        let config = self.configuration()?;
        let store = store::open(&url, &config.bucket)
            .map_err(|why| CliError::failed(format!("cannot use {url}: {why}")))?;
        let objects = Objects::new(store, Arc::default());
        let wish = Wish {
            at: self.at,
            topics: self.topics,
            registry_topic: Some(config.http.registry_topic.clone()),
            accepts_missing: self.accept_missing,
        };
        let bar = progress_bar("Reading the bucket");
        let plan = with_reports(
            &bar,
            restore::plan(objects.clone(), wish, on_progress(&bar)),
        )
        .await;
        let plan = Arc::new(plan.map_err(failed)?);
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

    fn configuration(&self) -> Result<BrokerConfig> {
        let file = self
            .config
            .as_ref()
            .map(|path| Ok::<_, CliError>((path.display().to_string(), files::read_text(path)?)));
        let inputs = Inputs {
            file: file.transpose()?,
            set: self.set.clone(),
            ..startup::of_environment()
        };
        let settings = load(inputs).map_err(|problems| {
            note(problems.to_string());
            CliError::failed("the configuration is wrong")
        })?;
        Ok(BrokerConfig::of(&settings))
    }
}

async fn write(objects: Objects, plan: Arc<Plan>, target: Target) -> Result<restore::Restored> {
    let bytes: u64 = plan.partitions.iter().map(|it| it.download_bytes()).sum();
    let partitions = plural(plan.partitions.len() as i64, "partition");
    let bar = progress_bar(&format!(
        "Writing {partitions}, with {} of compacted topics",
        size(bytes as i64)
    ));
    bar.set_length(bytes + plan.partitions.len() as u64 * PARTITION_WEIGHT);
    let tip = format!(
        "remove the cause, delete all that {} contains, and repeat the command",
        target.dir.display()
    );
    let written = with_reports(
        &bar,
        restore::write(objects, plan, target, on_progress(&bar)),
    )
    .await;
    written.map_err(|error| match error {
        RestoreError::Refused { .. } => failed(error),
        error => CliError::failed_with_tip(error.to_string(), tip),
    })
}

/// A partition takes about as long as this many bytes.
const PARTITION_WEIGHT: u64 = 1 << 20;

fn progress_bar(step: &str) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg} {wide_bar} {percent} % {eta}");
    let bar = ProgressBar::with_draw_target(Some(1), ProgressDrawTarget::stderr());
    bar.with_style(style.expect("the template is well-formed"))
        .with_message(step.to_owned())
}

fn on_progress(bar: &ProgressBar) -> OnProgress {
    let bar = bar.clone();
    Arc::new(move |progress| match progress {
        Progress::Planning(partitions) => bar.set_length(partitions as u64),
        Progress::Planned => bar.inc(1),
        Progress::Downloaded(bytes) => bar.inc(bytes),
        Progress::Written => bar.inc(PARTITION_WEIGHT),
    })
}

async fn with_reports<T>(bar: &ProgressBar, work: impl Future<Output = T>) -> T {
    let reports = async {
        loop {
            sleep(REPORT_INTERVAL).await;
            if !io::stderr().is_terminal() {
                note(format!(
                    "{}: {} %",
                    bar.message(),
                    100 * bar.position() / bar.length().unwrap_or(0).max(1)
                ));
            }
        }
    };
    let done = tokio::select! {
        done = work => done,
        never = reports => never,
    };
    bar.finish_and_clear();
    done
}

fn failed(error: RestoreError) -> CliError {
    match error {
        RestoreError::Refused { problem, advice } => CliError::failed_with_tip(problem, advice),
        error => CliError::failed(error.to_string()),
    }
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
