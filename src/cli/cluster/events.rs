//! `klamm cluster events`: what the cluster did and why, and who changed what.

use clap::Args;

use crate::error::Result;
use crate::output::{Format, note};
use crate::when;
use klamm_base::events::{Event, Filter};
use klamm_base::ids::{BrokerId, TimestampMs};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::events::{collect, subjects};
use klamm_client::times::shown;
use klamm_protocol::events::LIMIT_MAX;

#[derive(Args)]
#[command(
    after_help = "Events are fencings, elections, ISR changes, reassignments, repairs and group rebalances, each with its cause. For changes of topics, configs, users, quotas and ACLs, for offset resets and for deleted groups, the event shows the client that made the request. The command needs no controller, and says which nodes did not answer.

Examples:
  klamm cluster events --since 1h
  klamm cluster events --topic orders
  klamm cluster events --group billing --output json"
)]
pub struct EventsCommand {
    /// Show only events from this time on, such as 1h or 2025-03-01T12:00Z
    #[arg(long, value_name = "TIME", value_parser = when::past)]
    since: Option<TimestampMs>,
    /// Show only events up to this time
    #[arg(long, value_name = "TIME", value_parser = when::past)]
    until: Option<TimestampMs>,
    /// Show only events of this topic
    #[arg(long, value_name = "TOPIC", conflicts_with = "group")]
    topic: Option<String>,
    /// Show only events of this group
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Show only events that concern this node
    #[arg(long, value_name = "ID")]
    node: Option<BrokerId>,
    /// Show at most this many of the newest events
    #[arg(long, value_name = "COUNT", default_value_t = 100,
        value_parser = clap::value_parser!(u16).range(1..=LIMIT_MAX as i64))]
    limit: u16,
}

impl EventsCommand {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let filter = Filter {
            since: self.since,
            until: self.until,
            topic: self.topic,
            group: self.group,
            node: self.node,
        };
        let history = collect(client, &filter, self.limit.into()).await?;
        format.print(&history, || history.events.iter().map(line).collect())?;
        if format.is_json() {
            return Ok(());
        }
        match history.events.first() {
            None => note("No events were found."),
            Some(oldest) if history.has_more => note(format!(
                "There are older events. --until {} shows them.",
                shown(oldest.time)
            )),
            Some(_) => {}
        }
        history.notes.iter().for_each(note);
        Ok(())
    }
}

fn line(event: &Event) -> String {
    let mut line = format!("{}  ", shown(event.time));
    let subjects = subjects(event);
    if !subjects.is_empty() {
        line.push_str(&format!("{subjects}: "));
    }
    line.push_str(&event.message);
    if let Some(by) = &event.by {
        line.push_str(&format!(" By {} from {}.", by.principal, by.address));
    }
    format!("{}\n", escaped(&line))
}
