//! Questions for transaction coordinators on other nodes: whether a transaction includes
//! partitions, or to add them (AddPartitionsToTxn since version 4). One request has the questions
//! of all transactions that wait for the node.

use std::collections::HashMap;

use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use kafka_protocol::protocol::StrBytes;

use crate::transactions::node_requests::NodeRequests;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::tasks::try_join_all;
use klamm_coordinator::transaction::request::{AddPartitions, Verified};
use klamm_protocol::peer::Purpose;

/// Partitions to verify, or to add, for one transaction.
#[derive(Clone, Debug)]
pub struct Inclusion {
    pub request: AddPartitions,
    pub verify_only: bool,
}

/// Questions on their way to other nodes.
pub type RemoteCoordinators = NodeRequests<Inclusion, Result<Verified, ErrorCode>>;

pub fn remote_coordinators() -> RemoteCoordinators {
    NodeRequests::new(Purpose::Transactions, |connection, questions| {
        Box::pin(async move {
            let requests = combine(&questions);
            let sent = requests.iter().map(|(request, _)| connection.send(request));
            let responses = try_join_all(sent).await?;
            let mut results = vec![Err(ErrorCode::UnknownServerError); questions.len()];
            for ((_, asked), response) in requests.iter().zip(&responses) {
                for index in asked {
                    results[*index] = result(&questions[*index].request, response);
                }
            }
            Ok(results)
        })
    })
}

/// Builds as few requests as possible, with the indexes of the questions in each. A request can
/// have only one question for each transactional id.
fn combine(questions: &[Inclusion]) -> Vec<(AddPartitionsToTxnRequest, Vec<usize>)> {
    let mut requests: Vec<(AddPartitionsToTxnRequest, Vec<usize>)> = Vec::new();
    // How many questions a transactional id has so far; the next one goes into that request.
    let mut earlier: HashMap<&StrBytes, usize> = HashMap::new();
    for (index, question) in questions.iter().enumerate() {
        let earlier = earlier.entry(&question.request.id).or_default();
        if *earlier == requests.len() {
            requests.push(Default::default());
        }
        let (request, asked) = &mut requests[*earlier];
        request.transactions.push(transaction(question));
        asked.push(index);
        *earlier += 1;
    }
    requests
}

fn transaction(question: &Inclusion) -> AddPartitionsToTxnTransaction {
    let AddPartitions {
        id,
        producer,
        partitions,
        ..
    } = &question.request;
    // Partitions of a topic follow each other in the set.
    let mut topics: Vec<AddPartitionsToTxnTopic> = Vec::new();
    for TopicPartition { topic, partition } in partitions {
        match topics.last_mut().filter(|last| *last.name.0 == **topic) {
            Some(last) => last.partitions.push(*partition),
            None => {
                let name = StrBytes::from_string(topic.to_string());
                topics.push(
                    AddPartitionsToTxnTopic::default()
                        .with_name(name.into())
                        .with_partitions(vec![*partition]),
                );
            }
        }
    }
    AddPartitionsToTxnTransaction::default()
        .with_transactional_id(id.clone().into())
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch)
        .with_verify_only(question.verify_only)
        .with_topics(topics)
}

/// The answer to one question. A partition that the response lacks was not verified.
fn result(
    asked: &AddPartitions,
    response: &AddPartitionsToTxnResponse,
) -> Result<Verified, ErrorCode> {
    if let Some(code) = ErrorCode::try_from_code(response.error_code) {
        return Err(code);
    }
    let found = response
        .results_by_transaction
        .iter()
        .find(|result| result.transactional_id.0 == asked.id)
        .ok_or(ErrorCode::UnknownServerError)?;
    let codes = codes(found);
    let verified = asked.partitions.iter().map(|partition| {
        let code = codes.get(&(&*partition.topic, partition.partition));
        let error = code.map_or(Some(ErrorCode::UnknownServerError), |code| {
            ErrorCode::try_from_code(*code)
        });
        (partition.clone(), error)
    });
    Ok(verified.collect())
}

fn codes(result: &AddPartitionsToTxnResult) -> HashMap<(&str, i32), i16> {
    let topics = result.topic_results.iter();
    topics
        .flat_map(|topic| {
            let partitions = topic.results_by_partition.iter();
            partitions.map(|it| {
                (
                    (topic.name.0.as_str(), it.partition_index),
                    it.partition_error_code,
                )
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashSet};

    use kafka_protocol::messages::add_partitions_to_txn_response::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
    };

    use super::*;
    use klamm_coordinator::shard::Producer;

    fn question(id: &'static str, partitions: &[(&str, i32)]) -> Inclusion {
        let partitions = partitions
            .iter()
            .map(|(topic, partition)| TopicPartition::new(*topic, *partition))
            .collect::<BTreeSet<_>>();
        Inclusion {
            request: AddPartitions {
                id: StrBytes::from_static_str(id),
                producer: Producer { id: 5, epoch: 1 },
                partitions,
                transaction_version: 2,
            },
            verify_only: true,
        }
    }

    #[test]
    fn a_request_names_each_transaction_once() {
        let questions = [
            question("a", &[("t", 0)]),
            question("b", &[("t", 1), ("t", 2), ("u", 0)]),
            question("a", &[("t", 3)]),
            question("c", &[("t", 4)]),
            question("a", &[("t", 5)]),
        ];
        let requests = combine(&questions);
        let asked: Vec<_> = requests.iter().map(|(_, asked)| asked.clone()).collect();
        assert_eq!(asked, [vec![0, 1, 3], vec![2], vec![4]]);
        for (request, asked) in &requests {
            let ids: HashSet<_> = request
                .transactions
                .iter()
                .map(|it| it.transactional_id.clone())
                .collect();
            assert_eq!(ids.len(), asked.len());
        }
        let second = &requests[0].0.transactions[1];
        assert!(second.verify_only && second.producer_id.0 == 5 && second.producer_epoch == 1);
        assert_eq!(second.topics.len(), 2);
        assert_eq!(second.topics[0].partitions, [1, 2]);
    }

    #[test]
    fn partitions_without_a_result_are_not_verified() {
        let partition = |index, code| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code)
        };
        let topic = AddPartitionsToTxnTopicResult::default()
            .with_name(StrBytes::from_static_str("t").into())
            .with_results_by_partition(vec![partition(0, 0), partition(1, 120)]);
        let of_a = AddPartitionsToTxnResult::default()
            .with_transactional_id(StrBytes::from_static_str("a").into())
            .with_topic_results(vec![topic]);
        let response =
            AddPartitionsToTxnResponse::default().with_results_by_transaction(vec![of_a]);
        let asked = question("a", &[("t", 0), ("t", 1), ("t", 2)]).request;
        let codes: Vec<_> = result(&asked, &response)
            .unwrap()
            .into_iter()
            .map(|(_, error)| error)
            .collect();
        assert_eq!(
            codes,
            [
                None,
                Some(ErrorCode::TransactionAbortable),
                Some(ErrorCode::UnknownServerError)
            ]
        );
        let absent = question("b", &[("t", 0)]).request;
        assert_eq!(
            result(&absent, &response),
            Err(ErrorCode::UnknownServerError)
        );
        let refused = response.with_error_code(ErrorCode::ClusterAuthorizationFailed.code());
        assert_eq!(
            result(&asked, &refused),
            Err(ErrorCode::ClusterAuthorizationFailed)
        );
    }
}
