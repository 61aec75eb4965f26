//! Sends the commits of many partitions to the controller in one request.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::job::JobError;
use crate::Tier;
use klamm_protocol::bucket::{ChangeBucketRequest, UploadCommit};

#[derive(Default)]
pub struct Commits {
    waiting: Mutex<Vec<(Option<UploadCommit>, oneshot::Sender<bool>)>>,
    added: Notify,
}

impl Tier {
    /// After success, the partitions on this node show all that the controller had decided, with or without a
    /// commit.
    pub(super) async fn ask_controller(
        &self,
        commit: Option<UploadCommit>,
    ) -> Result<(), JobError> {
        let (reply, answered) = oneshot::channel();
        self.uploader.commits.waiting.lock().push((commit, reply));
        self.uploader.commits.added.notify_one();
        (answered.await == Ok(true))
            .then_some(())
            .ok_or(JobError::NotCommitted)
    }

    /// Never returns.
    pub(crate) async fn commit_uploads(self: Arc<Self>) {
        loop {
            self.uploader.commits.added.notified().await;
            let waiting = std::mem::take(&mut *self.uploader.commits.waiting.lock());
            let (commits, replies): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
            if replies.is_empty() {
                continue;
            }
            let request = ChangeBucketRequest {
                commits: commits.into_iter().flatten().collect(),
                ..ChangeBucketRequest::default()
            };
            let is_answered = self.change(&self.broker.controller, request).await.is_ok();
            for reply in replies {
                let _ = reply.send(is_answered);
            }
        }
    }
}
