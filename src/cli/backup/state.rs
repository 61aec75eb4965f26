//! The state of the backup of a running cluster, and the exit code that follows from it.

use crate::error::{CliError, Result};
use klamm_client::Client;
use klamm_client::bucket::Backup;

pub async fn describe(client: &Client, has_topics: bool) -> Result<Backup> {
    client.backup(has_topics).await?.ok_or_else(|| {
        CliError::failed_with_tip(
            "the cluster has no bucket",
            "start its nodes with --set remote.log.storage.url=s3://BUCKET/PREFIX; docs/backup.md has more",
        )
    })
}

/// Fails if a node uploads nothing, or if the backup is late.
pub fn judge(backup: &Backup) -> Result {
    if backup.is_temporary {
        return Ok(());
    }
    let problems = backup.nodes.iter().filter_map(|node| {
        let problem = node.problem.as_ref()?;
        Some(format!("Node {} uploads nothing: {problem}.", node.id))
    });
    let late = backup.is_late.then(|| backup.summary.clone());
    let items: Vec<String> = problems.chain(late).collect();
    if items.is_empty() {
        return Ok(());
    }
    Err(CliError::Several {
        message: "new records may have no backup".into(),
        items,
        tip: Some("'klamm cluster status' says what to do".into()),
    })
}
