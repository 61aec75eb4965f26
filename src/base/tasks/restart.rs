//! Work that begins again after a panic. The status shows the panic as a concern.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::error;

use super::panics::{Panicked, catching};
use crate::concerns::{Concern, Concerns};
use crate::crash_point::panic_point;
use crate::ids::BrokerId;

const KIND: &str = "task-failed";
const PAUSE: Duration = Duration::from_secs(1);
/// The concern ends when the work has run this long without another panic.
const REPORTED_FOR: Duration = Duration::from_secs(600);

/// Reports the panics of a node.
#[derive(Clone, Default)]
pub struct Restarter {
    pub node: BrokerId,
    pub concerns: Arc<Concerns>,
}

impl Restarter {
    pub fn task(&self, name: impl Into<String>) -> Restarts {
        Restarts {
            restarter: self.clone(),
            name: name.into(),
        }
    }
}

/// The runs of one task. Dropping it ends its concern.
pub struct Restarts {
    restarter: Restarter,
    name: String,
}

impl Restarts {
    /// Runs new work from `begin` until a run ends without a panic.
    pub async fn keep_running<F: Future<Output = ()>>(self, mut begin: impl FnMut() -> F) {
        while self.run(Box::pin(begin())).await.is_err() {
            sleep(PAUSE).await;
        }
    }

    /// One run, for a caller that has its own loop and pauses.
    pub async fn run<T>(&self, work: impl Future<Output = T> + Unpin) -> Result<T, Panicked> {
        let running = catching(async {
            panic_point(&self.name);
            work.await
        });
        let forgetting = async {
            sleep(REPORTED_FOR).await;
            self.clear();
            std::future::pending().await
        };
        tokio::select! {
            biased;
            ended = running => ended.inspect_err(|panicked| self.report(panicked)),
            never = forgetting => never,
        }
    }

    /// Raises the concern.
    pub fn report(&self, panicked: &Panicked) {
        let Restarter { node, concerns } = &self.restarter;
        let concern = Concern {
            problem: format!(
                "The task '{}' of node {node} has failed with {panicked}.",
                self.name
            ),
            advice: format!(
                "This is a bug in klamm; please report it with the node's log. If the work does not continue, restart node {node}."
            ),
        };
        error!("{}", concern.problem);
        concerns.raise(KIND, &self.name, concern);
    }

    fn clear(&self) {
        self.restarter.concerns.clear(KIND, &self.name);
    }
}

impl Drop for Restarts {
    fn drop(&mut self) {
        self.clear();
    }
}
