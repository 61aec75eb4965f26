//! Copies with Fetch requests, while the cluster may have nodes of an earlier release.

use std::collections::VecDeque;

use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::task::Task;
use klamm_base::time::Mono;
use klamm_network::connection::{ClientError, Started};

/// The requests without an answer, oldest first, with the time when waiting is over.
type InFlight = VecDeque<(Started<FetchRequest>, Mono)>;

impl Task {
    /// Returns when the task is over, the connection has failed, or streams are possible.
    pub(super) async fn fetch(&mut self) {
        let mut in_flight = InFlight::new();
        while !self.is_over {
            if self.may_stream() {
                return self.fetcher.lock().disconnected(self.broker.clock.mono());
            }
            if let Err(error) = self.exchange_fetches(&mut in_flight).await {
                return self.disconnected(&error);
            }
        }
    }

    /// Sends the requests that are due, and waits for one event.
    async fn exchange_fetches(&mut self, in_flight: &mut InFlight) -> Result<(), ClientError> {
        while let Some(request) = self.next_request() {
            let (leader, purpose, _) = self.key;
            let peers = &self.broker.peers;
            let send = async {
                let connection = peers.connection(leader, purpose).await?;
                let version = connection.version_of::<FetchRequest>()?;
                connection.start(&request, version).await
            };
            let Some(started) = self.stop.run_until_cancelled(send).await else {
                break;
            };
            in_flight.push_back((started?, self.broker.clock.mono() + self.timeout()));
        }
        let expires = in_flight.front().map(|(_, deadline)| *deadline);
        let Some(response) = self.wait(expires, next_answer(in_flight)).await else {
            return self.check_timeout(in_flight);
        };
        in_flight.pop_front();
        let now = self.broker.clock.mono();
        let work = self.fetcher.lock().answered(response?, now);
        self.connected();
        self.apply(work);
        Ok(())
    }

    fn next_request(&self) -> Option<FetchRequest> {
        let now = self.broker.clock.mono();
        let mut fetcher = self.fetcher.lock();
        fetcher.next_request(&self.options, now, |id, epoch| self.position(id, epoch))
    }

    /// Gives up if the oldest request has had no answer for too long.
    fn check_timeout(&self, in_flight: &InFlight) -> Result<(), ClientError> {
        let now = self.broker.clock.mono();
        let Some((request, _)) = in_flight.front().filter(|(_, deadline)| *deadline <= now) else {
            return Ok(());
        };
        Err(ClientError::Timeout {
            address: request.address().clone(),
            api: "Fetch",
            waited: self.timeout(),
        })
    }
}

/// The answer to the oldest request. Waits forever without one.
async fn next_answer(in_flight: &mut InFlight) -> Result<FetchResponse, ClientError> {
    match in_flight.front_mut() {
        Some((request, _)) => request.response().await,
        None => std::future::pending().await,
    }
}
