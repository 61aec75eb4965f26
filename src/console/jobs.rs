//! The pending jobs of a share group, as `klamm share pending` and `klamm share skip` handle them.

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use tokio::time::timeout;

use crate::rights::check_topic;
use crate::state::{Console, required};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_client::jobs::MOST_LISTED;
use klamm_client::search::{Criteria, Search, SearchError, Selection};
use klamm_web::{Error, Request, Response, response};

const LISTED: u16 = 100;
const KEYS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
struct Job {
    topic: String,
    partition: i32,
    offset: Offset,
}

pub async fn list(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let name = required(&request, "name")?;
    // The leaders may have to read their logs first, which would delay the caller's other requests.
    let lent = request.caller.lend_client();
    let skipped = request.number::<u16>("skip")?.unwrap_or(0);
    let text = request.non_empty_query("text");
    let criteria = text.map(|text| Criteria {
        searches: vec![Search::Text(text.into())],
        ..Criteria::default()
    });
    let mut selection = criteria.map(|it| Selection::new(it, None, None, drop));
    let limit = if selection.is_some() {
        MOST_LISTED
    } else {
        skipped.saturating_add(LISTED).min(MOST_LISTED)
    };
    let mut pending = lent.client.pending_jobs(&name, |_| true, limit).await?;
    if selection.is_some() {
        let reading = pending
            .read_records(lent.client.clone(), selection.as_mut())
            .await;
        reading.map_err(|error| match error {
            SearchError::Client(error) => Error::from(error),
            SearchError::Registry(error) => Error::new(500, error.to_string()),
        })?;
    }
    pending.keep_page(skipped.into(), LISTED.into());
    let mut jobs = pending.unfinished.iter().chain(&pending.scheduled);
    if selection.is_none()
        && jobs.all(|it| request.caller.session.may_quietly(Read, Topic, &it.topic))
    {
        // The list is useful without keys, too.
        let _ = timeout(
            KEYS_TIMEOUT,
            pending.read_records(lent.client.clone(), None),
        )
        .await;
    }
    Ok(response::json(&pending))
}

pub async fn skip(_: Arc<Console>, mut request: Request) -> Result<Response, Error> {
    let name = required(&request, "name")?;
    let job: Job = request.json().await?;
    check_topic(&request.caller, Read, &job.topic)?;
    let lent = request.caller.lend_client();
    let topic = lent.client.topic(&job.topic, false).await?;
    if topic.partition(job.partition).is_none() {
        let why = format!("topic {} has no partition {}", job.topic, job.partition);
        return Err(Error::new(404, why));
    }
    let partition = TopicPartition::new(job.topic, job.partition);
    let skipped = lent.client.skip_job(&name, &partition, job.offset).await?;
    Ok(response::json(&skipped))
}
