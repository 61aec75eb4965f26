//! Counts the jobs of share groups that a change of a topic concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use tokio::time::timeout;

use super::retention::{CONFIGS, Retention};
use crate::Client;
use crate::group::share_offsets::ShareOffsets;
use crate::words::plural;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;

/// The count of records must still be in time.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The offsets that a change concerns in each partition. `None` if they are unknown.
pub(super) type Concerned = BTreeMap<TopicPartition, Option<Range<Offset>>>;

/// Of all share groups together. A job that two groups wait for counts once.
#[derive(Debug, Default)]
pub(super) struct Jobs {
    scheduled: i64,
    /// The other unfinished ones. They may be scheduled, too, because a group finds that out when it reaches them.
    unread: i64,
    /// Records of partitions that no group has begun to read.
    unclaimed: i64,
}

/// `Err` says why they could not be counted.
pub(super) type Counted = Result<Jobs, String>;

impl Client {
    /// Those of these topics that have delays. A topic whose configs are hidden counts as one without.
    pub(super) async fn with_delays(&self, topics: &[&str]) -> BTreeSet<String> {
        let described = self.describe_keys(topics, Some(&CONFIGS)).await;
        let all = described.unwrap_or_default().into_iter();
        let delayed =
            all.filter(|(_, it)| it.as_ref().is_ok_and(|it| Retention::of(it).has_delays));
        delayed.map(|(name, _)| name).collect()
    }

    pub(super) async fn count_jobs(&self, concerned: &Concerned) -> Counted {
        if concerned.is_empty() {
            return Ok(Jobs::default());
        }
        let groups = timeout(TIMEOUT, self.all_share_offsets()).await;
        let groups = groups.map_err(|_| "the brokers did not answer in time".to_owned())?;
        Jobs::of(&groups.map_err(|error| error.to_string())?, concerned)
    }

    async fn all_share_offsets(&self) -> Result<Vec<ShareOffsets>, ClientError> {
        let groups = self.share_groups().await?;
        let names = Vec::from_iter(groups.iter().map(String::as_str));
        self.groups()
            .share_offsets(&names)
            .await
            .into_iter()
            .collect()
    }
}

impl Jobs {
    fn of(groups: &[ShareOffsets], concerned: &Concerned) -> Counted {
        let mut most = BTreeMap::<&TopicPartition, (i64, i64)>::new();
        for group in groups {
            for (partition, start) in &group.starts {
                let Some(Some(offsets)) = concerned.get(partition) else {
                    continue;
                };
                let open = (offsets.end - offsets.start.max(start.offset)).max(0);
                let held = group.held.get(partition);
                let scheduled = held.map_or(0, |it| it.scheduled).min(open);
                let lag = group.lags.get(partition).copied().unwrap_or(open);
                let jobs = most.entry(partition).or_default();
                *jobs = (jobs.0.max(scheduled), jobs.1.max(lag.min(open)));
            }
        }
        let mut all = Self::default();
        for (partition, offsets) in concerned {
            match (most.get(partition), offsets) {
                (Some((scheduled, unread)), _) => {
                    all.scheduled += scheduled;
                    all.unread += unread;
                }
                (None, Some(offsets)) => all.unclaimed += (offsets.end - offsets.start).max(0),
                (None, None) => return Err(format!("{partition} is not available")),
            }
        }
        Ok(all)
    }

    /// The jobs that are or may be scheduled. `None` if there are none.
    fn possibly_scheduled(&self) -> Option<String> {
        let scheduled = plural(self.scheduled, "scheduled job");
        let unknown = self.unread + self.unclaimed;
        let others = plural(unknown, "unfinished job");
        match (self.scheduled, unknown) {
            (0, 0) => None,
            (_, 0) => Some(scheduled),
            (0, _) => Some(format!("any scheduled jobs among {others}")),
            _ => Some(format!("{scheduled}, and any further ones among {others},")),
        }
    }
}

/// For a change that deletes records of topics without delays. If the jobs cannot be counted, the records still are.
pub(super) fn dropped(jobs: &Counted) -> Option<String> {
    let unread = jobs.as_ref().ok()?.unread;
    let jobs = plural(unread, "unfinished job");
    (unread > 0).then(|| format!("share groups lose up to {jobs}"))
}

/// For a change that deletes records of topics with delays, now or later.
pub(super) fn endangered(jobs: &Counted) -> Option<String> {
    let jobs = match jobs {
        Ok(jobs) => jobs,
        Err(why) => {
            return Some(format!(
                "scheduled jobs may be deleted, which cannot be counted: {why}"
            ));
        }
    };
    let bound = if jobs.scheduled > 0 { "up to " } else { "" };
    let named = jobs.possibly_scheduled()?;
    Some(format!("{bound}{named} can be deleted before being due"))
}

/// For a change that turns delays off.
pub(super) fn brought_forward(jobs: &Counted) -> Option<String> {
    let (named, has_unread) = match jobs {
        Ok(jobs) => (jobs.possibly_scheduled()?, jobs.unread > 0),
        Err(_) => ("scheduled jobs".to_owned(), true),
    };
    let mut text = format!("without delays, a new or reset group runs {named} at once");
    if has_unread {
        text += ", and the present groups do so with those that they have not reached";
    }
    Some(text + "; to avoid that, set delivery.delay.max.ms=1 until the last one is due")
}
