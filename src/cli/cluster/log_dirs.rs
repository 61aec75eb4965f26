//! `klamm cluster log-dirs`: the data of `kafka-log-dirs`.

use std::collections::BTreeSet;

use clap::Args;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;

use crate::connect::existing_topic;
use crate::error::Result;
use crate::outcome::{report_stopped, show};
use crate::output::{Format, Table, or_dash};
use klamm_base::ids::BrokerId;
use klamm_base::tasks::join_all;
use klamm_client::Client;
use klamm_client::cluster::topic_name;
use klamm_client::log_dirs::{Dir, dirs_of};
use klamm_client::words::size;
use klamm_network::connection::ClientError;

#[derive(Args)]
#[command(after_help = "Examples:
  klamm cluster log-dirs
  klamm cluster log-dirs --topic orders --topic payments
  klamm cluster log-dirs --broker 1 --output json")]
pub struct LogDirs {
    /// Brokers to ask [default: all]
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    broker: Vec<BrokerId>,
    /// Show the partitions of these topics instead of whole directories
    #[arg(long, short, value_name = "TOPIC")]
    topic: Vec<String>,
}

impl LogDirs {
    pub async fn run(self, client: &Client, format: Format) -> Result {
        let topics = self.topics(client).await?;
        let brokers = self.brokers(client).await?;
        let asked = brokers
            .iter()
            .map(|id| dirs_of(client, *id, topics.clone()));
        let (mut all, mut errors) = (Vec::new(), Vec::new());
        for answer in join_all(asked).await {
            match answer {
                Ok(dirs) => all.extend(dirs),
                Err(error) => errors.push(error.into()),
            }
        }
        let text = || {
            if self.topic.is_empty() {
                dirs_table(&all)
            } else {
                replicas_table(&all)
            }
        };
        show(format, &all, text, errors, brokers.len(), "brokers")
    }

    async fn brokers(&self, client: &Client) -> Result<BTreeSet<BrokerId>> {
        let present = BTreeSet::from_iter(client.survey_brokers().await?.listed);
        report_stopped(client, &self.broker).await?;
        let wanted: BTreeSet<BrokerId> = self.broker.iter().copied().collect();
        match wanted.difference(&present).next() {
            Some(missing) => Err(ClientError::UnknownBroker(*missing).into()),
            None if wanted.is_empty() => Ok(present),
            None => Ok(wanted),
        }
    }

    /// `None` requests all partitions.
    async fn topics(&self, client: &Client) -> Result<Option<Vec<DescribableLogDirTopic>>> {
        let mut topics = Vec::new();
        for name in &self.topic {
            let partitions = existing_topic(client, name)
                .await?
                .partitions
                .iter()
                .map(|p| p.partition)
                .collect();
            topics.push(
                DescribableLogDirTopic::default()
                    .with_topic(topic_name(name))
                    .with_partitions(partitions),
            );
        }
        Ok(Some(topics).filter(|topics| !topics.is_empty()))
    }
}

fn dirs_table(dirs: &[Dir]) -> String {
    let mut table = Table::new(&[
        ">BROKER",
        "DIRECTORY",
        ">PARTITIONS",
        ">SIZE",
        ">FREE",
        ">VOLUME",
        "STATE",
    ]);
    for dir in dirs {
        let state = match &dir.error {
            Some(error) => error.message.clone(),
            None if dir.full => "full, refuses producers".into(),
            None if dir.cordoned => "cordoned".into(),
            None => "ok".into(),
        };
        table.row([
            dir.broker.to_string(),
            dir.log_dir.clone(),
            dir.partitions.len().to_string(),
            size(dir.partitions.iter().map(|p| p.size_bytes).sum()),
            or_dash(dir.usable_bytes.map(size)),
            or_dash(dir.total_bytes.map(size)),
            state,
        ]);
    }
    table.render()
}

fn replicas_table(dirs: &[Dir]) -> String {
    let mut table = Table::new(&[
        "TOPIC",
        ">PARTITION",
        ">BROKER",
        "DIRECTORY",
        ">SIZE",
        ">LAG",
        "STATE",
    ]);
    let mut rows: Vec<_> = dirs
        .iter()
        .flat_map(|dir| dir.partitions.iter().map(move |p| (p, dir)))
        .collect();
    rows.sort_by(|(a, d), (b, e)| {
        (&a.topic, a.partition, d.broker).cmp(&(&b.topic, b.partition, e.broker))
    });
    for (p, dir) in rows {
        table.row([
            p.topic.clone(),
            p.partition.to_string(),
            dir.broker.to_string(),
            dir.log_dir.clone(),
            size(p.size_bytes),
            p.offset_lag.to_string(),
            if p.future {
                "moving here".into()
            } else {
                String::new()
            },
        ]);
    }
    table.render()
}
