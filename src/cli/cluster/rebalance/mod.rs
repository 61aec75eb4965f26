//! `klamm cluster rebalance`: plans moves that even out the cluster, and hands them to the controller.
//! The controller makes them, with or without the command.

mod raise;

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;

use crate::error::{CliError, Result};
use crate::moves::{self, DerivedMinIsr};
use crate::output::{self, Format, Table, note, or_dash};
use klamm_base::config::balance::DEFAULT_RATE;
use klamm_base::config::replicas::MIN_INSYNC_REPLICAS;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::moves::rebalance::{Plan, REFUSAL};
use klamm_client::moves::{Effort, Planned, Started, progress, rate_of};
use klamm_client::words::{list, plural, size};
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse};

#[derive(Args)]
#[command(
    after_help = "The plan spreads the replicas of each partition over the racks and each topic over the nodes. It gives all nodes equal numbers of replicas and leaders, and similar numbers of bytes. Topics can be read and written meanwhile.

The cluster runs the reassignments, a few per node at a time. They continue if the command is interrupted. If earlier reassignments are still running, the command only shows their progress, and makes no new plan. --cancel cancels them, including those that fill a new node.

Examples:
  klamm cluster rebalance --dry-run
  klamm cluster rebalance --rate 50MiB
  klamm cluster rebalance --raise 3
  klamm cluster rebalance --cancel"
)]
pub struct Rebalance {
    /// Show the reassignments, the bytes to copy and the estimated time; change nothing
    #[arg(long)]
    dry_run: bool,
    /// Increase the replication factor of each partition to at least N, or fail. With 3 or more replicas, the
    /// default of min.insync.replicas is 2
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    raise: Option<u8>,
    /// Throttle each node to this many bytes per second, in each direction, until all reassignments have ended
    /// [default: reassignment.throttled.rate, or 100MiB]
    #[arg(long, value_name = "SIZE", value_parser = moves::rate)]
    rate: Option<i64>,
    /// Do not wait for the reassignments
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    /// Cancel the partition rebalance; partitions that are being copied keep their previous replicas
    #[arg(long, conflicts_with_all = ["dry_run", "raise", "rate", "no_wait"])]
    cancel: bool,
}

#[derive(Serialize)]
struct Rebalanced {
    /// False with `--dry-run`.
    changed: bool,
    /// Moves of an earlier plan that are not finished. The new plan is empty then.
    moves_under_way: i32,
    #[serde(flatten)]
    effort: Effort,
    #[serde(flatten)]
    plan: Plan,
    /// Topics that now have `min.insync.replicas=2`.
    min_insync_replicas_set: Vec<String>,
}

impl Rebalance {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        if self.cancel {
            return cancel(client, format).await;
        }
        let mut state = client
            .balance(&BalanceRequest::of(Action::Describe))
            .await?;
        let has_earlier_plan = state.moves_left > state.moves_growing;
        if !has_earlier_plan || self.raise.is_some() {
            client.require_all_topics(REFUSAL).await?;
        }
        if has_earlier_plan || (state.moves_left > 0 && self.no_wait) {
            return self.follow_earlier(client, state, format).await;
        }
        if state.moves_left > 0 && !self.dry_run {
            state = self.await_growth(client, &state).await?;
        }
        let facts = client.move_facts().await?;
        let plan = facts.plan_rebalance(self.raise.map_or(0, usize::from))?;
        moves::warn_of(&plan.fewer_racks);
        let mut answer = self.answer(&state, plan);
        if self.dry_run {
            return format.print(&answer, || plan_text(&answer, true));
        }
        match format.is_json() {
            true => note(summary(&answer)),
            false => output::print(&plan_text(&answer, false))?,
        }
        let raised = answer
            .plan
            .moves
            .iter()
            .filter(|it| it.replicas.len() > it.replicas_before.len());
        let raised: BTreeSet<&str> = raised.map(|it| it.topic.as_str()).collect();
        let derived = DerivedMinIsr::of(client, raised.into_iter()).await?;
        self.execute(client, &state, &answer.plan.moves).await?;
        if !self.no_wait {
            answer.min_insync_replicas_set = derived.raised(client).await?;
        }
        self.conclude(client, answer, format).await
    }

    /// Waits for the replicas that the cluster is adding by itself, because a plan would skip their partitions.
    /// Returns the state after that.
    async fn await_growth(
        &self,
        client: &Client,
        state: &BalanceResponse,
    ) -> Result<BalanceResponse> {
        note(format!(
            "The cluster is adding replicas: {}.",
            progress(state, 0)
        ));
        if self.rate.is_some() {
            client
                .start_moves(true, Action::Reassign, self.rate, &[])
                .await?;
        }
        moves::follow(client, Started::Queued(state.metadata_offset), &[], &[]).await?;
        Ok(client
            .balance(&BalanceRequest::of(Action::Describe))
            .await?)
    }

    /// Shows the moves of an earlier plan. No new plan follows, because it would undo a `--cancel`.
    async fn follow_earlier(
        &self,
        client: &Client,
        mut state: BalanceResponse,
        format: Format,
    ) -> Result {
        if self.rate.is_some() && !self.dry_run {
            // `Rebalance` would end the wait of new nodes.
            client
                .start_moves(true, Action::Reassign, self.rate, &[])
                .await?;
            state.rate = self.rate.unwrap_or(state.rate);
        }
        let text = format!("Reassignments are in progress: {}.", progress(&state, 0));
        if self.dry_run || self.no_wait {
            let answer = self.answer(&state, Plan::default());
            format.print(&answer, || {
                format!("{text} Plan again when they have ended.\n")
            })?;
            return match self.raise.is_some() && !self.dry_run {
                false => Ok(()),
                true => Err(CliError::failed_with_tip(
                    "--raise has added no replicas, because earlier reassignments are in progress",
                    "run the command again when they have ended, or end them with --cancel",
                )),
            };
        }
        note(text);
        moves::follow(client, Started::Queued(state.metadata_offset), &[], &[]).await?;
        note(
            "The reassignments have finished, or were cancelled. Running the command again makes a new plan.",
        );
        state.moves_left = 0;
        self.conclude(client, self.answer(&state, Plan::default()), format)
            .await
    }

    /// Prints the result. Fails if `--raise` is incomplete.
    async fn conclude(&self, client: &Client, answer: Rebalanced, format: Format) -> Result {
        let mut verdict = Ok(());
        if let Some(least) = self.raise.map(usize::from) {
            let topics = client.metadata(Topics::All, false).await?.topics;
            verdict = raise::check_replicas(client, &topics, least, &answer.plan.moves).await;
        }
        format.print(&answer, || self.result_text(&answer))?;
        verdict
    }

    fn answer(&self, state: &BalanceResponse, plan: Plan) -> Rebalanced {
        let rate = self.rate.or(rate_of(state)).unwrap_or(DEFAULT_RATE);
        Rebalanced {
            changed: !self.dry_run,
            moves_under_way: if plan.nodes.is_empty() {
                state.moves_left
            } else {
                0
            },
            effort: Effort::of(&plan.moves, Some(rate)),
            plan,
            min_insync_replicas_set: Vec::new(),
        }
    }

    async fn execute(&self, client: &Client, state: &BalanceResponse, moves: &[Planned]) -> Result {
        // A limit of the cluster is not copied, so that a change of its key has an effect.
        let rate = self
            .rate
            .or(rate_of(state).is_none().then_some(DEFAULT_RATE));
        let rate = rate.filter(|_| !moves.is_empty());
        let started = client
            .start_moves(true, Action::Rebalance, rate, moves)
            .await?;
        if self.no_wait {
            return Ok(());
        }
        moves::follow(client, started, &[], &[]).await?;
        moves::check(client, started, moves).await
    }

    fn result_text(&self, answer: &Rebalanced) -> String {
        let moves = plural(answer.plan.moves.len() as i64, "partition");
        let mut text = match (answer.plan.moves.is_empty(), self.no_wait) {
            (true, _) => String::new(),
            (false, true) => format!(
                "The cluster changes {moves}. 'klamm cluster rebalance' shows the progress.\n"
            ),
            (false, false) => format!("Changed {moves}.\n"),
        };
        if !answer.min_insync_replicas_set.is_empty() {
            let topics = list(&answer.min_insync_replicas_set);
            text += &format!("{MIN_INSYNC_REPLICAS} is now 2 for {topics}.\n");
        }
        text
    }
}

async fn cancel(client: &Client, format: Format) -> Result {
    let state = client.balance(&BalanceRequest::of(Action::Cancel)).await?;
    let answer = serde_json::json!({ "cancelled_moves": state.cancelled });
    format.print(&answer, || match state.cancelled {
        0 => "No partition rebalance is in progress.\n".into(),
        count => format!(
            "Canceled {}. Partitions that have already moved stay where they are.\n",
            plural(count, "reassignment")
        ),
    })
}

fn summary(answer: &Rebalanced) -> String {
    let mut text = match answer.plan.moves.is_empty() {
        true => "Nothing to move.".into(),
        false => answer.effort.text(),
    };
    if answer.plan.skipped_partitions > 0 {
        text += &format!(
            "\nThe plan leaves out {}: replicas are being reassigned or are not in sync. Run the command again later.",
            plural(answer.plan.skipped_partitions as i64, "partition")
        );
    }
    text
}

fn plan_text(answer: &Rebalanced, lists_moves: bool) -> String {
    let mut table = Table::new(&[
        ">NODE",
        "RACK",
        ">REPLICAS",
        ">LEADS",
        ">BYTES",
        "NO-NEW-REPLICAS",
    ]);
    let change = |before: String, after: String| match before == after {
        true => before,
        false => format!("{before} -> {after}"),
    };
    for node in &answer.plan.nodes {
        let (before, after) = (node.before, node.after);
        table.row([
            node.id.to_string(),
            or_dash(node.rack.as_ref()),
            change(before.replicas.to_string(), after.replicas.to_string()),
            change(before.leads.to_string(), after.leads.to_string()),
            change(size(before.bytes), size(after.bytes)),
            or_dash(node.closed),
        ]);
    }
    let moves = match &answer.plan.moves {
        moves if lists_moves && !moves.is_empty() => moves::table(moves) + "\n",
        _ => String::new(),
    };
    format!("{moves}{}\n{}\n", table.render(), summary(answer))
}
