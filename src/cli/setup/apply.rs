//! `klamm apply`.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use super::files::{read, several};
use crate::choice::{confirm_warnings, is_confirmed};
use crate::connect::{Connect, RegistryOptions};
use crate::error::{CliError, Result};
use crate::output::{Format, lines, note, print};
use crate::{files, runtime};
use klamm_base::visible::escaped;
use klamm_client::setup::{Change, Options, Plan, PlanError, plan};
use klamm_client::words::plural;

#[derive(Args)]
#[command(
    after_help = "The command checks all files, prints its plan, and changes only what differs. It never deletes a topic or a schema. If it is interrupted, run it again. 'klamm export' shows the format of the files.

With --dry-run, the exit code is 4 if the cluster differs from the files.

Examples:
  klamm apply cluster.toml --dry-run
  klamm apply cluster.toml
  klamm apply setup/ --prune --yes"
)]
pub struct ApplyArgs {
    /// TOML files, or directories with such files; - is the standard input
    #[arg(required = true, value_name = "PATH", value_parser = files::path())]
    paths: Vec<PathBuf>,
    /// Show the plan; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Remove the ACLs and quotas that no file declares, and the undeclared configs of declared topics and groups
    #[arg(long)]
    prune: bool,
    /// Do not ask for confirmation before records are deleted, keys move to other partitions, or --prune removes
    /// something
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    registry: RegistryOptions,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Serialize)]
struct Report<'a> {
    changes: &'a [String],
    warnings: Vec<&'a String>,
    /// The ACLs, quota limits and configs that only --prune removes.
    undeclared: usize,
    applied: bool,
}

impl From<PlanError> for CliError {
    fn from(error: PlanError) -> Self {
        match error {
            PlanError::Mistakes(mistakes) => several("nothing was changed", mistakes, None),
            PlanError::Client(error) => error.into(),
            PlanError::Registry(error) => error.into(),
        }
    }
}

pub fn run(args: ApplyArgs) -> Result {
    let setup = read(&args.paths)?;
    let (client, registry) = (
        args.connect.client(),
        args.connect.registry(&args.registry)?,
    );
    let options = Options {
        prune: args.prune,
        insists: args.yes,
        is_node: false,
    };
    runtime::run(async {
        let mut plan = plan(&client, &registry, &setup, options).await?;
        plan.warnings.extend(setup.warnings.iter().cloned());
        args.apply(&plan).await
    })
}

impl ApplyArgs {
    async fn apply(&self, plan: &Plan<'_>) -> Result {
        let changes = Vec::from_iter(plan.steps.iter().map(ToString::to_string));
        if !self.format.is_json() {
            print(&lines(&changes))?;
        }
        plan.warnings
            .iter()
            .for_each(|it| note(format!("warning: {}", escaped(it))));
        if plan.undeclared > 0 {
            note(format!(
                "The files do not declare {} of the cluster's ACLs, quota limits and configs. --prune --dry-run lists them, and --prune removes them.",
                plan.undeclared
            ));
        }
        confirm_warnings(&plan.risks, self.yes || self.dry_run).await?;
        if !self.dry_run {
            self.confirm_pruning(plan).await?;
            let tip =
                "remove the cause, and run the command again; it continues with what still differs";
            plan.execute().await.map_err(|failures| {
                several("the plan was applied only in part", failures, Some(tip))
            })?;
            if plan
                .steps
                .iter()
                .any(|it| matches!(it.change, Change::Replicate { .. }))
            {
                note(
                    "The cluster copies the new replicas in the background. 'klamm cluster status' shows the progress.",
                );
            }
        }
        let count = plural(changes.len() as i64, "change");
        let report = Report {
            changes: &changes,
            warnings: plan.warnings.iter().chain(&plan.risks).collect(),
            undeclared: plan.undeclared,
            applied: !self.dry_run,
        };
        self.format
            .print(&report, || match (changes.is_empty(), self.dry_run) {
                (true, _) => "The cluster matches the files.\n".into(),
                (false, true) => format!("Would make {count}.\n"),
                (false, false) => format!("Made {count}.\n"),
            })?;
        if self.dry_run && !changes.is_empty() {
            Err(CliError::Differs)
        } else {
            Ok(())
        }
    }

    async fn confirm_pruning(&self, plan: &Plan<'_>) -> Result {
        if self.yes || !plan.steps.iter().any(|it| it.change.prunes()) {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            return Err(CliError::failed_with_tip(
                "--prune would remove ACLs, quotas or configs, so nothing was changed",
                "pass --yes to remove them without asking",
            ));
        }
        match is_confirmed("Remove what the files do not declare?").await {
            true => Ok(()),
            false => Err(CliError::failed("nothing was changed")),
        }
    }
}
