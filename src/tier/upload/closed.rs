//! Uploads a partition of a deleted topic to its end, with the same jobs as any other.

use std::sync::Arc;

use tokio::time::sleep;
use tracing::warn;

use super::coverage::Coverage;
use super::due::Circumstances;
use super::job::{Done, Job};
use super::progress::{obstacle, reached};
use super::survey::folder_of;
use crate::Tier;
use crate::format::ending::EndedPartition;
use crate::troubles::{Failing, SHORTEST_PAUSE};
use klamm_base::tasks::blocking;
use klamm_replica::partition::Partition;

const UNREADABLE: &str = "its log cannot be read";

impl Tier {
    /// Repeats failed jobs without end. An error is part of a sentence.
    pub(crate) async fn upload_to_end(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
    ) -> Result<EndedPartition, &'static str> {
        let mut done = Done::default();
        loop {
            let own = partition.clone();
            let state = blocking(move || own.upload_state())
                .await
                .ok_or(UNREADABLE)?;
            // A job of the former lead may have left objects, and only a listing finds missing ones.
            let is_reviewed = done.is_reviewed == Some(true) || state.log_end == 0;
            if is_reviewed {
                if let Some(saved) = reached(&state, &mut done.tail) {
                    let uploads = state.uploads.as_deref().cloned();
                    return Ok(EndedPartition { uploads, saved });
                }
                if let Some(why) = obstacle(&state, &mut done.tail) {
                    return Err(why);
                }
            }
            let job = Job {
                tier: self.clone(),
                partition: partition.clone(),
                folder: folder_of(partition),
                led_since: state.led_since,
                must_list: !is_reviewed,
                is_urgent: false,
                at: Circumstances::default(),
                coverage: Coverage::new(&state, self.moment()),
                oldest: None,
                sweep: None,
                is_closed: true,
            };
            if let Err(error) = job.run(&mut done).await {
                done.is_reviewed = None;
                let now = self.broker.clock.mono();
                if Failing::note(&mut self.troubles.lock().endings, error.to_string(), now) {
                    warn!(partition = %partition.name(), %error, "cannot upload the end of a deleted topic; retrying");
                }
                sleep(SHORTEST_PAUSE).await;
            }
        }
    }
}
