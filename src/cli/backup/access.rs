//! What the commands share that read a bucket themselves: its configuration, and progress bars.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::sleep;

use crate::error::{CliError, Result};
use crate::output::note;
use crate::startup::given::Given;
use crate::{files, startup};
use klamm_base::config::bucket_url::BucketUrl;
use klamm_base::config::load::variable_of;
use klamm_base::config::{BrokerConfig, Inputs, load};
use klamm_tier::restore::{OnProgress, Progress, RestoreError};
use klamm_tier::store::{self, Objects};

/// Without a terminal, progress is a line after each such time.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How the keys of the store begin.
const OF_STORE: &str = "rsm.config.";
const OF_RESTORE: [&str; 3] = ["node.id", "schema.registry.topic", "log.dir.min.free.bytes"];

#[derive(Args)]
pub struct Direct {
    /// Read the bucket at this `remote.log.storage.url`, without connecting to a cluster
    #[arg(long, value_name = "URL")]
    from_bucket: Option<String>,
    /// With --from-bucket: the configuration of a node, for `rsm.config.*`
    #[arg(long, value_name = "FILE", value_parser = files::path(), requires = "from_bucket")]
    config: Option<PathBuf>,
    /// With --from-bucket: set a config; can be repeated
    #[arg(long, value_name = "KEY=VALUE", requires = "from_bucket")]
    set: Vec<String>,
}

impl Direct {
    /// `None` without --from-bucket.
    pub fn open(&self) -> Result<Option<Objects>> {
        let Some(url) = &self.from_bucket else {
            return Ok(None);
        };
        let (objects, _) = open(&parse_url(url)?, self.config.as_deref(), &self.set)?;
        Ok(Some(objects))
    }
}

pub fn parse_url(url: &str) -> Result<BucketUrl> {
    BucketUrl::parse(url).map_err(|why| CliError::failed(format!("--from-bucket: {why}")))
}

/// Keeps the settings of the store, these keys, and the command line. The other settings may be valid only on
/// the nodes, or with `--secure`.
pub fn keep_only(inputs: &mut Inputs, keys: &[&str]) {
    let kept = Given::of(inputs).file_with(|key| key.starts_with(OF_STORE) || keys.contains(&key));
    if let Some(((_, text), kept)) = inputs.file.as_mut().zip(kept) {
        *text = kept;
    }
    let (any, of_store) = (variable_of(""), variable_of(OF_STORE));
    inputs.environment.retain(|(name, _)| {
        !name.starts_with(&any)
            || name.starts_with(&of_store)
            || keys.iter().any(|key| *name == variable_of(key))
    });
}

pub fn open(
    url: &BucketUrl,
    file: Option<&Path>,
    set: &[String],
) -> Result<(Objects, BrokerConfig)> {
    let file =
        file.map(|path| Ok::<_, CliError>((path.display().to_string(), files::read_text(path)?)));
    let mut inputs = Inputs {
        file: file.transpose()?,
        set: set.to_vec(),
        ..startup::of_environment()
    };
    keep_only(&mut inputs, &OF_RESTORE);
    let settings = load(inputs).map_err(|problems| {
        note(problems.to_string());
        CliError::failed("the configuration is wrong")
    })?;
    let config = BrokerConfig::of(&settings);
    Ok((objects(url, &config)?, config))
}

pub fn objects(url: &BucketUrl, config: &BrokerConfig) -> Result<Objects> {
    let store = store::open(url, &config.bucket)
        .map_err(|why| CliError::failed(format!("cannot use {url}: {why}")))?;
    Ok(Objects::new(store, Arc::default()))
}

/// A partition takes about as long as this many bytes.
pub const PARTITION_WEIGHT: u64 = 1 << 20;

pub fn progress_bar(step: &str) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg} {wide_bar} {percent} % {eta}");
    let bar = ProgressBar::with_draw_target(Some(1), ProgressDrawTarget::stderr());
    bar.with_style(style.expect("the template is well-formed"))
        .with_message(step.to_owned())
}

pub fn on_progress(bar: &ProgressBar) -> OnProgress {
    let bar = bar.clone();
    Arc::new(move |progress| match progress {
        Progress::Planning(partitions) => bar.set_length(partitions as u64),
        Progress::Verifying(bytes) => {
            bar.set_length(bytes);
            bar.set_position(0);
        }
        Progress::Planned => bar.inc(1),
        Progress::Downloaded(bytes) => bar.inc(bytes),
        Progress::Written => bar.inc(PARTITION_WEIGHT),
    })
}

/// `objects` is the bucket, if the work reads it in this process.
pub async fn with_reports<T>(
    bar: &ProgressBar,
    objects: Option<&Objects>,
    work: impl Future<Output = T>,
) -> T {
    let reports = async {
        loop {
            sleep(REPORT_INTERVAL).await;
            if let Some((why, lasted)) = objects.and_then(Objects::trouble) {
                let seconds = lasted.as_secs();
                bar.suspend(|| {
                    note(format!(
                        "A request has failed for {seconds} s, and is repeated: {why}."
                    ))
                });
            }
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

pub fn failed(error: RestoreError) -> CliError {
    match error {
        RestoreError::Refused { problem, advice } => CliError::failed_with_tip(problem, advice),
        error => CliError::failed(error.to_string()),
    }
}
