//! What the coordinator of a group knows beyond Kafka's APIs: the age of unread records, and problems.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{BoxFuture, join_all};
use futures_util::{StreamExt, stream};

use super::diagnosis::Diagnosis;
use super::report::Listed;
use crate::Client;
use crate::coordinator::Coordinated;
use crate::every_node::ask_node;
use crate::group::lag::Progress;
use crate::group::many::Groups;
use crate::group::progress::WithProgress;
use klamm_base::findings::{Filter, Finding};
use klamm_base::ids::TopicPartition;
use klamm_base::lag::Age;
use klamm_network::connection::Connection;
use klamm_protocol::doctor::{DescribeProblemsRequest, WaitingPartition};

/// Up to so many groups, a request for each is cheaper than the list of all problems.
const FEW_GROUPS: usize = 16;
const AT_ONCE: usize = 128;

#[derive(Default)]
pub struct GroupDiagnosis {
    waiting: BTreeMap<TopicPartition, WaitingPartition>,
    pub findings: Vec<Listed>,
}

impl GroupDiagnosis {
    pub fn waiting(&self, row: &Progress) -> Option<&WaitingPartition> {
        self.waiting
            .get(&TopicPartition::new(&*row.topic, row.partition))
    }

    pub fn age(&self, row: &Progress) -> Age {
        match self.waiting(row).map(|it| (it.age_ms, it.is_lower_bound)) {
            None => Age::NoRecord,
            Some((None, _)) => Age::Unknown,
            Some((Some(ms), true)) => Age::AtLeast(ms),
            Some((Some(ms), false)) => Age::Exactly(ms),
        }
    }

    pub fn oldest(&self, rows: &[Progress]) -> Age {
        rows.iter()
            .map(|row| self.age(row))
            .fold(Age::NoRecord, Age::oldest)
    }
}

impl Client {
    /// `None` if the coordinator does not answer, or is a broker of Kafka or an older node.
    pub async fn diagnose_group(&self, group: &str) -> Option<GroupDiagnosis> {
        let connection = self.coordinator(Coordinated::Group(group)).await.ok()?;
        diagnose(&connection, group).await
    }
}

impl Groups<'_> {
    /// [`Client::diagnose_group`] for groups that were just described.
    pub fn diagnose<'a>(
        &'a self,
        groups: &'a [&'a WithProgress],
    ) -> BoxFuture<'a, Vec<Option<GroupDiagnosis>>> {
        Box::pin(async move {
            let brokers = BTreeSet::from_iter(
                groups
                    .iter()
                    .filter_map(|it| self.coordinator_of(&it.0.group)),
            );
            // Most groups have neither lag nor problems. One request to each coordinator shows which ones have.
            let surveys = Vec::from_iter(brokers.into_iter().map(async |id| {
                let connection = self.client.broker(id).await.ok()?;
                let findings = match groups.len() > FEW_GROUPS {
                    true => all_findings(&connection).await,
                    false => None,
                };
                Some((id, (connection, findings)))
            }));
            let surveys = BTreeMap::from_iter(join_all(surveys).await.into_iter().flatten());
            let asking = Vec::from_iter(groups.iter().map(async |(group, rows)| {
                let (connection, findings) = surveys.get(&self.coordinator_of(&group.group)?)?;
                let is_concerned = |it: &Finding| match &it.group {
                    Some(name) => *name == group.group,
                    None => rows.iter().any(|row| it.topic.as_ref() == Some(&row.topic)),
                };
                let is_quiet = findings
                    .as_ref()
                    .is_some_and(|all| !all.iter().any(is_concerned))
                    && rows
                        .iter()
                        .all(|row| row.lag == Some(0) && row.current_offset == row.log_end_offset);
                match is_quiet {
                    true => Some(GroupDiagnosis::default()),
                    false => diagnose(connection, &group.group).await,
                }
            }));
            stream::iter(asking).buffered(AT_ONCE).collect().await
        })
    }
}

fn request(group: Option<&str>) -> DescribeProblemsRequest {
    DescribeProblemsRequest {
        topic: None,
        group: group.map(|it| it.to_owned().into()),
        is_for_coordinator: true,
        wants_only_holds: false,
    }
}

/// `None` unless the list is complete.
async fn all_findings(connection: &Connection) -> Option<Vec<Finding>> {
    let response = ask_node(connection, &request(None)).await.ok()?;
    let is_complete = response.error_code == 0 && !response.is_incomplete && response.omitted == 0;
    let findings = response
        .findings
        .iter()
        .map(|json| serde_json::from_slice(json).ok());
    findings.collect::<Option<_>>().filter(|_| is_complete)
}

async fn diagnose(connection: &Connection, group: &str) -> Option<GroupDiagnosis> {
    let mut response = ask_node(connection, &request(Some(group))).await.ok()?;
    response.group_topics.as_ref()?;
    let waiting = std::mem::take(&mut response.waiting).into_iter();
    let waiting = waiting.map(|it| (TopicPartition::new(it.topic.as_str(), it.partition), it));
    let mut diagnosis = Diagnosis::new(Filter {
        topic: None,
        group: Some(group.to_owned()),
    });
    diagnosis.add(response);
    let mut report = diagnosis.into_report();
    report.shorten();
    Some(GroupDiagnosis {
        waiting: waiting.collect(),
        findings: report.findings,
    })
}
