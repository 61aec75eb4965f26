//! `klamm cluster rebalance`: plans moves that even out the cluster, and hands them to the controller.
//! The controller makes them, with or without the command.

mod plan;
mod raise;

use clap::Args;
use serde::Serialize;

use self::plan::{Facts, Plan};
use crate::error::{CliError, Result};
use crate::moves::{MIN_INSYNC_REPLICAS, SAFE_REPLICAS, require_all_topics};
use crate::output::{self, Format, Table, note, or_dash};
use crate::planned::{self, Effort, Planned, rate_of};
use klamm_base::config::balance::DEFAULT_RATE;
use klamm_base::ids::BrokerId;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::words::{list, plural, size};
use klamm_protocol::balance::{Action, BalanceRequest, BalanceResponse};

const REFUSAL: &str = "the cluster cannot be rebalanced";

#[derive(Args)]
#[command(
    after_help = "The plan spreads the replicas of each partition over the racks and each topic over the nodes. It gives all nodes equal numbers of replicas and leaders, and similar numbers of bytes. Topics can be read and written meanwhile.

The cluster makes the moves itself, a few per node at a time. If the command is interrupted, they continue, and running it again shows their progress. It makes no new plan while or after it shows the progress of earlier moves. --cancel ends them, also those for a new node.

Examples:
  klamm cluster rebalance --plan
  klamm cluster rebalance --rate 50MiB
  klamm cluster rebalance --raise 3
  klamm cluster rebalance --cancel"
)]
pub struct Rebalance {
    /// Show the moves, their bytes and their time; change nothing
    #[arg(long, visible_alias = "dry-run")]
    plan: bool,
    /// Give each partition at least this many replicas, or fail; from 3 on, also set min.insync.replicas=2 as 'klamm topic replicate' does
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    raise: Option<u8>,
    /// Bytes per second into, and out of, each node until the moves have ended [default: reassignment.throttled.rate, or 100MiB]
    #[arg(long, value_name = "SIZE", value_parser = planned::rate)]
    rate: Option<i64>,
    /// Do not wait for the moves; leave min.insync.replicas unchanged
    #[arg(long, conflicts_with = "plan")]
    no_wait: bool,
    /// End the rebalance; partitions that are being copied keep their previous replicas
    #[arg(long, conflicts_with_all = ["plan", "raise", "rate", "no_wait"])]
    cancel: bool,
}

#[derive(Serialize)]
struct Rebalanced {
    /// False with `--plan`.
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
        let state = client
            .balance(&BalanceRequest::of(Action::Describe))
            .await?;
        if state.moves_left == 0 || self.raise.is_some() {
            require_all_topics(client, REFUSAL).await?;
        }
        if state.moves_left > 0 {
            return self.follow_earlier(client, state, format).await;
        }
        let facts = collect(client, &state).await?;
        let answer = self.answer(&state, facts.plan(self.raise.map_or(0, usize::from))?);
        if self.plan {
            return format.print(&answer, || plan_text(&answer, true));
        }
        match format.is_json() {
            true => note(summary(&answer)),
            false => output::print(&plan_text(&answer, false))?,
        }
        self.execute(client, &state, &answer.plan.moves).await?;
        self.conclude(client, answer, format).await
    }

    /// Shows the moves of an earlier plan. No new plan follows, because it would undo a `--cancel`.
    async fn follow_earlier(
        &self,
        client: &Client,
        mut state: BalanceResponse,
        format: Format,
    ) -> Result {
        if self.rate.is_some() && !self.plan {
            // `Rebalance` would end the wait of new nodes.
            state = planned::submit(client, Action::Reassign, self.rate, &[]).await?;
        }
        let text = format!("Moves are under way: {}.", planned::progress(&state, 0));
        if self.plan || self.no_wait {
            let answer = self.answer(&state, Plan::default());
            format.print(&answer, || {
                format!("{text} Plan again when they have ended.\n")
            })?;
            return match self.raise.is_some() && !self.plan {
                false => Ok(()),
                true => Err(CliError::failed_with_tip(
                    "--raise has added no replicas, because earlier moves are under way",
                    "run the command again when they have ended, or end them with --cancel",
                )),
            };
        }
        note(text);
        planned::follow(client, &state, &[]).await?;
        note(
            "The moves have finished, or were cancelled. Running the command again makes a new plan.",
        );
        state.moves_left = 0;
        self.conclude(client, self.answer(&state, Plan::default()), format)
            .await
    }

    /// Prints the result. Fails if `--raise` is incomplete.
    async fn conclude(&self, client: &Client, mut answer: Rebalanced, format: Format) -> Result {
        let mut verdict = Ok(());
        if let Some(least) = self.raise.map(usize::from) {
            let topics = client.metadata(Topics::All, false).await?.topics;
            verdict = raise::check_replicas(client, &topics, least, &answer.plan.moves).await;
            if verdict.is_ok() && !self.no_wait && least >= SAFE_REPLICAS {
                let set = &mut answer.min_insync_replicas_set;
                verdict = raise::set_min_isr(client, &topics, set).await;
            }
        }
        format.print(&answer, || self.result_text(&answer))?;
        verdict
    }

    fn answer(&self, state: &BalanceResponse, plan: Plan) -> Rebalanced {
        let rate = self.rate.or(rate_of(state)).unwrap_or(DEFAULT_RATE);
        Rebalanced {
            changed: !self.plan,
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
        let started = planned::submit(client, Action::Rebalance, rate, moves).await?;
        if self.no_wait {
            return Ok(());
        }
        planned::follow(client, &started, &[]).await?;
        planned::check_result(client, moves).await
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
            text += &format!("Set {MIN_INSYNC_REPLICAS}=2 for {topics}.\n");
        }
        text
    }
}

/// Fails while a node is down: it would seem to need no replicas, and all others would get its leads.
async fn collect(client: &Client, state: &BalanceResponse) -> Result<Facts> {
    let holders = || state.nodes.iter().filter(|it| it.holds_partitions);
    if let Some(down) = holders().find(|it| !it.is_active) {
        let id = down.id;
        return Err(CliError::failed_with_tip(
            format!("{REFUSAL} while node {id} is down"),
            format!(
                "start it; if it is lost for good, 'klamm cluster remove {id}' moves its replicas"
            ),
        ));
    }
    let ids: Vec<BrokerId> = holders().map(|it| it.id).collect();
    Ok(Facts {
        nodes: state.nodes.clone(),
        disks: client.disks(&ids).await?,
        metadata: client.metadata(Topics::All, false).await?,
        ongoing: client.retrying(|| client.reassignments()).await?,
    })
}

async fn cancel(client: &Client, format: Format) -> Result {
    let state = client.balance(&BalanceRequest::of(Action::Cancel)).await?;
    let answer = serde_json::json!({ "cancelled_moves": state.cancelled });
    format.print(&answer, || match state.cancelled {
        0 => "No rebalance is under way.\n".into(),
        count => format!(
            "Cancelled {}. Partitions that have already moved stay where they are.\n",
            plural(count, "move")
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
            "\nThe plan leaves out {}: replicas are being moved or are not in sync. Run the command again later.",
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
        moves if lists_moves && !moves.is_empty() => planned::table(moves) + "\n",
        _ => String::new(),
    };
    format!("{moves}{}\n{}\n", table.render(), summary(answer))
}
