//! Asks for the status of the cluster while a producer makes no progress. Other runs do not pay for it.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::info;

use super::client::Recorder;
use crate::faults::history::{CountedTime, History, Status};
use crate::faults::judge::status::{STALL, is_undecided, violation};
use crate::faults::wire::View;
use klamm_client::Client;
use klamm_client::status::facts::Facts;
use klamm_client::status::judgement::judge;
use klamm_network::connection::{Address, ClientOptions};

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);
/// With [`STALL`], it is longer than `replica.lag.time.max.ms`, because a status may change with the in-sync replicas.
const OBSERVATION: Duration = Duration::from_secs(15);

pub async fn watch(view: Rc<View>, recorder: Rc<Recorder>) {
    loop {
        sleep(view.stretch(INTERVAL)).await;
        let asked = recorder.counted_time();
        let Some(producer) = stalled_producer(&recorder.history(), asked) else {
            view.trusted.set(None);
            continue;
        };
        let node = view.any();
        let summary = summary(node).await;
        info!("{producer} makes no progress, and {node} says: {summary}");
        let status = Status {
            asked,
            answered: recorder.counted_time(),
            summary,
        };
        // Otherwise the producer could continue to fail because of the old metadata of an isolated node.
        view.trusted
            .set(status.says_everything_works().then_some(node));
        recorder.history().statuses.push(status);
    }
}

fn stalled_producer(history: &History, now: CountedTime) -> Option<String> {
    let mut producers = history.rounds.iter();
    let stalled = producers.find(|it| it.last_progress(now) + STALL <= now)?;
    Some(stalled.producer.clone())
}

/// The first line of `klamm cluster status`, or its error.
async fn summary(node: SocketAddr) -> String {
    let options = ClientOptions {
        connect_timeout: TIMEOUT,
        request_timeout: TIMEOUT,
        operation_timeout: TIMEOUT,
        ..ClientOptions::default()
    };
    let address = Address::new(node.ip().to_string(), node.port());
    match Facts::collect(&Client::new(vec![address], options)).await {
        Ok(facts) => judge(&facts).summary,
        Err(error) => error.to_string(),
    }
}

/// Succeeds when the judge has enough statuses from a stall, whether they are right or wrong.
pub fn check_observed_since(history: &History, since: CountedTime) -> Result<(), &'static str> {
    let first = history.statuses.iter().find(|it| it.asked >= since);
    let Some((first, last)) = first.zip(history.statuses.last()) else {
        return Err("no producer has stalled");
    };
    let is_complete = last.answered >= first.asked + OBSERVATION && !is_undecided(history);
    if is_complete || violation(history).is_some() {
        Ok(())
    } else {
        Err("the status does not report the stall")
    }
}
