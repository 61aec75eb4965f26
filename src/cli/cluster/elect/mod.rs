//! `klamm cluster elect`: preferred and unclean elections.

mod plan;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, IsTerminal};

use clap::Args;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::ElectLeadersRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;

use self::plan::{Election, Logs};
use crate::choice::{chosen_topics, is_confirmed};
use crate::error::{CliError, Result};
use crate::outcome::tell_failures;
use crate::output::{self, Format, Table, or_dash};
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::join_all;
use klamm_client::Client;
use klamm_client::cluster::{Topics, topic_name};
use klamm_client::name::NameOrPattern;
use klamm_client::problem::Problem;
use klamm_client::words::{named_nodes, plural};
use klamm_network::connection::ClientError;

/// Most partitions in one request.
const AT_ONCE: usize = 1_000;

#[derive(Args)]
#[command(
    after_help = "A preferred election makes the first replica of a partition its leader, if it is in sync. It loses nothing.

An unclean election is for partitions without a leader. It chooses the best log among the running nodes. Records that only stopped nodes have are lost. Start those nodes instead, if you can. The command shows what each replica has, and asks for confirmation.

Examples:
  klamm cluster elect
  klamm cluster elect --unclean --dry-run
  klamm cluster elect --unclean orders --partition 3 --yes"
)]
pub struct Elect {
    /// Topics; names, or patterns such as 'orders-*' [default: all, also internal ones]
    #[arg(value_name = "TOPIC")]
    topics: Vec<NameOrPattern>,
    /// Only this partition of each topic
    #[arg(long, short, value_name = "NUMBER", requires = "topics")]
    partition: Option<i32>,
    /// Elect the preferred leaders; this is the default
    #[arg(long, conflicts_with = "unclean")]
    preferred: bool,
    /// Elect the best running replica for partitions without a leader; may lose records
    #[arg(long)]
    unclean: bool,
    /// Show the elections; hold none
    #[arg(long)]
    dry_run: bool,
    /// Hold unclean elections without asking
    #[arg(long, short)]
    yes: bool,
}

impl Elect {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let mut elections = self.plan(client).await?;
        if !format.is_json() {
            output::print(&self.shown(&elections))?;
        }
        if self.dry_run || elections.is_empty() {
            return format.print(&elections, String::new);
        }
        let possible = elections.iter().filter(|it| it.is_possible()).count();
        if self.unclean && !self.yes && possible > 0 {
            confirm(possible).await?;
        }
        for some in elections.chunks_mut(AT_ONCE) {
            self.hold(client, some).await?;
        }
        let failed = elections.iter().filter(|it| it.error.is_some()).count();
        format.print(&elections, || {
            let elected = (elections.len() - failed) as i64;
            format!("\nElected {}.\n", plural(elected, "leader"))
        })?;
        for error in elections.iter().filter_map(|it| it.error.as_ref()) {
            output::report(&CliError::failed(&error.message));
        }
        tell_failures(failed, elections.len(), "elections")
    }

    async fn plan(&self, client: &Client) -> Result<Vec<Election>> {
        let chosen = match self.topics.is_empty() {
            true => None,
            false => Some(chosen_topics(client, &self.topics).await?),
        };
        for (topic, count) in chosen.iter().flatten() {
            if let Some(number) = self.partition.filter(|n| !(0..*count).contains(n)) {
                return Err(CliError::failed_with_tip(
                    format!("topic {topic} has no partition {number}"),
                    format!("'klamm topic describe {topic}' shows its partitions"),
                ));
            }
        }
        let metadata = client.metadata(Topics::All, false).await?;
        let registered = client.registered_brokers().await?;
        let running = registered.iter().filter(|(_, node)| !node.fenced);
        let asked =
            running.map(async |(id, node)| (*id, client.describe_node(&node.broker.address).await));
        let answers = join_all(asked).await;
        let mut described = HashMap::new();
        for (id, answer) in &answers {
            let logs = answer.node().filter(|node| node.node_id == *id);
            let logs = logs.into_iter().flat_map(|node| &node.leaderless);
            described.extend(logs.map(|log| ((*id, log.topic.as_str(), log.partition), log)));
        }
        let mut elections = Vec::new();
        for topic in metadata.topics.values() {
            let is_chosen = chosen
                .as_ref()
                .is_none_or(|it| it.contains_key(&topic.name));
            let partitions = topic.partitions.iter().filter(|_| is_chosen);
            for partition in partitions.filter(|p| self.partition.is_none_or(|n| n == p.partition))
            {
                let log = |id| described.get(&(id, &*topic.name, partition.partition));
                let logs = answers.iter().map(|(id, _)| (*id, log(*id).copied()));
                let logs: Logs<'_> = logs.collect();
                elections.extend(match self.unclean {
                    true => Election::unclean(&topic.name, partition, &logs),
                    false => Election::preferred(&topic.name, partition, &logs),
                });
            }
        }
        Ok(elections)
    }

    /// Sends ElectLeaders, and notes the result of each election.
    async fn hold(&self, client: &Client, elections: &mut [Election]) -> Result {
        let mut retry = client.retry();
        let mut errors = BTreeMap::new();
        let mut open: Vec<&Election> = elections.iter().collect();
        while !open.is_empty() {
            let asked = open.iter().map(|it| {
                TopicPartitions::default()
                    .with_topic(topic_name(&it.topic))
                    .with_partitions(vec![it.partition])
            });
            let request = ElectLeadersRequest::default()
                .with_election_type(self.unclean.into())
                .with_topic_partitions(Some(asked.collect()));
            let response = client.send_controller(&request).await?;
            if let Some(code) = response.error_code.err() {
                return Err(ClientError::refused_with("the elections", code, None).into());
            }
            for topic in response.replica_election_results {
                for result in topic.partition_result {
                    let code = result.error_code.err();
                    let code = code.filter(|code| *code != ErrorCode::ElectionNotNeeded);
                    let key = (topic.topic.to_string(), result.partition_id);
                    errors.insert(key, code.map(|code| (code, result.error_message)));
                }
            }
            // The replicas that run may not have reported their logs yet.
            let later = ErrorCode::EligibleLeadersNotAvailable;
            open.retain(|it| {
                let error = errors.get(&(it.topic.clone(), it.partition));
                it.is_possible() && matches!(error, Some(Some((code, _))) if *code == later)
            });
            let waiting = ClientError::refused_with("the elections", later, None);
            if !open.is_empty() && retry.after(waiting).await.is_err() {
                break;
            }
        }
        let topics = client.metadata(Topics::All, false).await?.topics;
        for election in elections {
            let (topic, number) = (&election.topic, election.partition);
            if let Some(Some((code, message))) = errors.remove(&(topic.clone(), number)) {
                let subject = format!("the election for {topic}-{number}");
                let error = ClientError::refused_with(subject, code, message.as_deref());
                election.error = Some(Problem::from(&error));
                continue;
            }
            let partition = topics
                .get(topic)
                .and_then(|it| it.partitions.get(number as usize));
            // The node that answers may not know the result yet.
            let known = partition
                .and_then(|it| it.leader)
                .filter(|id| Some(*id) != election.leader);
            election.elected = known.or(election.candidate);
        }
        Ok(())
    }

    fn shown(&self, elections: &[Election]) -> String {
        match (elections.is_empty(), self.unclean) {
            (true, true) => "All partitions have a leader.\n".into(),
            (true, false) => "No partition needs a preferred leader election.\n".into(),
            (false, true) => logs_and_losses(elections),
            (false, false) => preferred_leaders(elections),
        }
    }
}

async fn confirm(elections: usize) -> Result {
    let count = plural(elections as i64, "unclean election");
    if !io::stdin().is_terminal() {
        return Err(CliError::failed_with_tip(
            format!("would hold {count}, which may lose records"),
            "nothing was changed; pass --yes to elect without asking",
        ));
    }
    match is_confirmed(&format!("Hold {count}, which may lose records?")).await {
        true => Ok(()),
        false => Err(CliError::failed("nothing was changed")),
    }
}

fn preferred_leaders(elections: &[Election]) -> String {
    let mut table = Table::new(&["PARTITION", ">LEADER", ">PREFERRED", "STATE"]);
    for election in elections {
        let first = &election.replicas[0];
        table.row([
            format!("{}-{}", election.topic, election.partition),
            or_dash(election.leader),
            first.node.to_string(),
            first.state.to_owned(),
        ]);
    }
    table.render()
}

fn logs_and_losses(elections: &[Election]) -> String {
    let mut table = Table::new(&[
        "PARTITION",
        ">NODE",
        "STATE",
        ">LAST-EPOCH",
        ">START",
        ">HIGH-WATERMARK",
        ">END",
        "NEW-LEADER",
    ]);
    for election in elections {
        for replica in &election.replicas {
            let wins = election.candidate == Some(replica.node);
            table.row([
                format!("{}-{}", election.topic, election.partition),
                replica.node.to_string(),
                replica.state.to_owned(),
                or_dash(replica.last_epoch),
                or_dash(replica.start_offset),
                or_dash(replica.high_watermark),
                or_dash(replica.end_offset),
                if wins { "yes" } else { "" }.to_owned(),
            ]);
        }
    }
    let mut text = table.render();
    let (possible, hopeless): (Vec<_>, Vec<_>) = elections.iter().partition(|it| it.is_possible());
    let stopped = possible.iter().flat_map(|it| &it.loses_records_of);
    let stopped: BTreeSet<&BrokerId> = stopped.collect();
    if !stopped.is_empty() {
        text.push_str(&format!(
            "\nRecords after the end of the new leader's log are lost if they are only on stopped {}.\n",
            named_nodes(stopped)
        ));
    }
    if !hopeless.is_empty() {
        text.push_str(&format!(
            "\nNo replica runs for {}, so no election helps there.\n",
            plural(hopeless.len() as i64, "partition")
        ));
    }
    text
}
