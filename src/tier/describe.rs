//! DescribeBucket and the metrics: what the nodes know about the bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::Tier;
use crate::owner::Standing;
use klamm_base::coordinator_topics::is_never_uploaded;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;
use klamm_base::metrics::bucket::{BucketGauges, UploadGauges};
use klamm_base::tasks::join_all;
use klamm_base::topic_name::is_trash_name;
use klamm_protocol::bucket::{
    DescribeBucketRequest, DescribeBucketResponse, NodeAtBucket, UploadedTopic,
};
use klamm_protocol::peer::Purpose;

/// A node that takes longer is left out, so that it does not delay the others.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

impl Tier {
    pub(crate) async fn describe(&self, request: DescribeBucketRequest) -> DescribeBucketResponse {
        let image = Arc::<MetadataImage>::clone(&self.broker.metadata.image());
        if !self.has_bucket(&image) {
            return DescribeBucketResponse::default();
        }
        if self.is_temporary {
            return self.describe_here();
        }
        let is_surveyed = self.uploader.catch_up().await;
        let mut all = self.describe_here();
        if !is_surveyed {
            self.doubt(&mut all);
        }
        if !request.is_local {
            let others = image
                .brokers()
                .values()
                .filter(|it| it.id != self.broker.id && !it.fenced);
            let answers = others.map(async |node| (node.id, self.ask_node(node.id).await));
            for (node_id, answer) in join_all(answers).await {
                merge(&mut all, node_id, answer);
            }
            all.nodes.sort_by_key(|node| node.node_id);
            all.topics = sums(all.topics);
            if all.partitions as usize != image.topics().partition_count() {
                self.doubt(&mut all);
            }
            all.topics.retain(|it| !is_trash_name(&it.name));
            let without = all
                .topics
                .iter()
                .filter(|it| !it.is_uploaded && !is_never_uploaded(&it.name));
            all.topics_without_backup = without.count() as i32;
        }
        if !request.has_topics {
            all.topics.clear();
        }
        all
    }

    /// Some partitions could not be looked at, so they may have new records.
    fn doubt(&self, described: &mut DescribeBucketResponse) {
        if described.age_ms == 0 {
            described.age_ms = self.unconfirmed_ms().max(1);
        }
    }

    async fn ask_node(&self, node: BrokerId) -> Option<DescribeBucketResponse> {
        let request = DescribeBucketRequest {
            is_local: true,
            has_topics: true,
        };
        let asking = async {
            let connection = self
                .broker
                .peers
                .connection(node, Purpose::Repair)
                .await
                .ok()?;
            connection.send_version(&request, 0).await.ok()
        };
        let response = timeout(NODE_TIMEOUT, asking).await.ok().flatten();
        response.filter(|response| response.error_code == 0)
    }

    /// Locks no partition.
    pub(crate) fn describe_here(&self) -> DescribeBucketResponse {
        let (ownership, now) = (self.ownership.lock().clone(), self.moment());
        let led = self.uploader.led.lock();
        let topics = led.values().map(|led| {
            let (state, config) = (&led.state, &led.state.config);
            let manifest = state.uploads.as_ref().and_then(|it| it.manifest.as_ref());
            UploadedTopic {
                name: led.partition.name().topic.to_string(),
                is_uploaded: config.is_uploaded(),
                is_tiered: config.is_tiered(),
                local_bytes: state.local_bytes as i64,
                uploaded_bytes: manifest.map_or(0, |it| it.bytes),
                waiting_bytes: if config.is_uploaded() {
                    state.waiting_bytes as i64
                } else {
                    0
                },
                age_ms: led.age_ms(now),
            }
        });
        let topics = sums(topics.collect());
        let uploaded = led.values().filter(|led| led.state.config.is_uploaded());
        let unclaimed = match &ownership.standing {
            Standing::Waiting => Some("the cluster has not claimed the bucket yet".into()),
            _ => None,
        };
        let problem = self
            .obstacle()
            .map(|obstacle| obstacle.problem)
            .or(unclaimed);
        let mut described = DescribeBucketResponse {
            has_bucket: true,
            owners: ownership
                .owners
                .iter()
                .map(|it| it.cluster_id.to_string())
                .collect(),
            is_owner: ownership.standing == Standing::Owner,
            interval_ms: self.broker.config().bucket.copy_interval_ms,
            age_ms: topics.iter().map(|topic| topic.age_ms).max().unwrap_or(0),
            complete_ms: uploaded
                .map(|led| led.coverage.complete_ms(now))
                .min()
                .unwrap_or(now.wall_ms),
            partitions: led.len() as i32,
            nodes: vec![NodeAtBucket {
                node_id: self.broker.id,
                url: self.url.clone(),
                problem,
            }],
            topics,
            newer_ms: ownership.newer_ms.unwrap_or(0),
            is_temporary: self.is_temporary,
            has_points: true,
            undo_ms: if ownership.standing == Standing::Owner {
                self.broker.config().bucket.delete_delay_ms
            } else {
                0
            },
            ..DescribeBucketResponse::default()
        };
        if !self.is_temporary {
            let age = self.age(&led, described.age_ms);
            (described.age_ms, described.complete_ms) = (age.ms, age.complete_ms);
            (described.point_ms, described.obstacle) = (age.point_ms, age.obstacle);
        }
        described
    }

    /// `None` without a bucket.
    pub fn gauges(&self) -> Option<BucketGauges> {
        let described = self
            .has_bucket(&self.broker.metadata.image())
            .then(|| self.describe_here())?;
        let visible = described
            .topics
            .into_iter()
            .filter(|it| !is_trash_name(&it.name));
        let topics = visible.map(|topic| UploadGauges {
            topic: topic.name.into(),
            uploaded_bytes: topic.uploaded_bytes,
            waiting_bytes: topic.waiting_bytes,
        });
        let bad_objects = self.troubles.lock().count();
        Some(BucketGauges {
            age_ms: described.age_ms,
            interval_ms: described.interval_ms,
            bad_objects,
            cache_bytes: self.cache_bytes(),
            store: self.metrics.clone(),
            topics: topics.collect(),
        })
    }
}

fn merge(
    all: &mut DescribeBucketResponse,
    node_id: BrokerId,
    answer: Option<DescribeBucketResponse>,
) {
    let Some(part) = answer.filter(|part| part.has_bucket) else {
        all.nodes.push(NodeAtBucket {
            node_id,
            url: None,
            problem: Some("it does not answer, or does not know of the bucket yet".into()),
        });
        return;
    };
    if !all.is_owner && (part.is_owner || all.owners.is_empty()) {
        (all.is_owner, all.owners) = (part.is_owner, part.owners);
    }
    all.newer_ms = all.newer_ms.max(part.newer_ms);
    all.age_ms = all.age_ms.max(part.age_ms);
    all.complete_ms = all.complete_ms.min(part.complete_ms);
    all.point_ms = all.point_ms.max(part.point_ms);
    all.obstacle = all.obstacle.take().or(part.obstacle);
    all.partitions += part.partitions;
    all.nodes.extend(part.nodes);
    all.topics.extend(part.topics);
}

/// One entry for each topic, in the order of their names.
fn sums(parts: Vec<UploadedTopic>) -> Vec<UploadedTopic> {
    let mut sums: BTreeMap<String, UploadedTopic> = BTreeMap::new();
    for part in parts {
        let Some(sum) = sums.get_mut(&part.name) else {
            sums.insert(part.name.clone(), part);
            continue;
        };
        sum.local_bytes += part.local_bytes;
        sum.uploaded_bytes += part.uploaded_bytes;
        sum.waiting_bytes += part.waiting_bytes;
        sum.age_ms = sum.age_ms.max(part.age_ms);
    }
    sums.into_values().collect()
}
