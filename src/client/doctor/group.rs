//! What the coordinator of a group knows beyond Kafka's APIs: the age of unread records, and problems.

use std::collections::BTreeMap;

use super::diagnosis::Diagnosis;
use super::report::Listed;
use crate::Client;
use crate::coordinator::Coordinated;
use crate::every_node::ask_node;
use crate::group::lag::Progress;
use klamm_base::findings::Filter;
use klamm_base::ids::TopicPartition;
use klamm_base::lag::Age;
use klamm_protocol::doctor::{DescribeProblemsRequest, WaitingPartition};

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
        let request = DescribeProblemsRequest {
            topic: None,
            group: Some(group.to_owned().into()),
            is_for_coordinator: true,
            wants_only_holds: false,
        };
        let connection = self.coordinator(Coordinated::Group(group)).await.ok()?;
        let mut response = ask_node(&connection, &request).await.ok()?;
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
}
