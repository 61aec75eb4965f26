//! DescribeLinks: collects what the leaders and the controller's node know about links.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::copy::{CopyReport, Question};
use crate::{Links, Running, source};
use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::links::{Link, Login, MirrorTopic};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::tasks::{blocking, join_all};
use klamm_base::{ApiError, ErrorCode};
use klamm_broker::Broker;
use klamm_client::link::selection::Selection;
use klamm_controller::find_link;
use klamm_protocol::links::{
    DescribeLinksRequest, DescribeLinksResponse, DescribedLink, DescribedMirror, Note,
    OpenAtSource, PartitionProgress, note,
};
use klamm_protocol::peer::VERSION;

/// A node that takes longer is left out, so that it does not delay the others.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// Most open transactions that a partition lists.
const MAX_OPEN: usize = 100;

impl Links {
    pub(crate) async fn describe(&self, request: DescribeLinksRequest) -> DescribeLinksResponse {
        self.try_describe(&request)
            .await
            .unwrap_or_else(|error| DescribeLinksResponse {
                error_code: error.code.code(),
                error_message: error.message.unwrap_or_default(),
                ..DescribeLinksResponse::default()
            })
    }

    async fn try_describe(
        &self,
        request: &DescribeLinksRequest,
    ) -> Result<DescribeLinksResponse, ApiError> {
        let mut response = DescribeLinksResponse::default();
        if request.is_local {
            response.links = self.describe_here(request).await;
            return Ok(response);
        }
        if let Some(name) = &request.link {
            find_link(&self.broker.metadata.image(), name)?;
        }
        let selection = Selection::of_mirrors(&request.topics);
        let selection = selection.map_err(|why| ApiError::new(ErrorCode::InvalidRequest, why))?;
        response.links = self.describe_all(request.link.as_deref()).await;
        if let (Some(group), [link]) = (&request.group, &response.links[..]) {
            response.verdict = Some(self.judge_group(link, group).await);
        }
        let is_selected = selection.test();
        for link in &mut response.links {
            link.topics.retain(|topic| is_selected(&topic.name));
        }
        Ok(response)
    }

    /// Asks all running nodes. Topics are in the order of their names.
    pub(crate) async fn describe_all(&self, only: Option<&str>) -> Vec<DescribedLink> {
        let image: Arc<MetadataImage> = self.broker.metadata.image().clone();
        let links = image
            .links()
            .all()
            .iter()
            .filter(|(name, _)| only.is_none_or(|it| it == &***name));
        let mut links: Vec<DescribedLink> = links
            .map(|(name, link)| outline(&image, name, link))
            .collect();
        if links.is_empty() {
            return links;
        }
        let nodes = image
            .brokers()
            .values()
            .filter(|it| !it.fenced || it.id == image.controller_id());
        let request = &DescribeLinksRequest {
            link: only.map(str::to_owned),
            is_local: true,
            ..DescribeLinksRequest::default()
        };
        let answers =
            nodes.map(|node| async move { (node.id, self.ask_node(node.id, request).await) });
        for (id, answer) in join_all(answers).await {
            for link in &mut links {
                match answer
                    .as_ref()
                    .map(|all| all.iter().find(|it| it.name == link.name))
                {
                    Some(Some(part)) => merge(&image, link, id, part),
                    Some(None) => {}
                    None => link.notes.push(Note::new(
                        note::NODE_SILENT,
                        format!("Node {id} does not answer."),
                    )),
                }
            }
        }
        for topic in links.iter_mut().flat_map(|link| &mut link.topics) {
            topic.partitions.sort_by_key(|it| it.partition);
        }
        links
    }

    /// The state of one link on all nodes.
    pub(crate) async fn described(&self, name: &str) -> DescribedLink {
        self.describe_all(Some(name))
            .await
            .pop()
            .unwrap_or_default()
    }

    /// See [`DescribedLink::commits_age_ms`].
    pub(crate) async fn age_of_commits(&self, link: &str) -> Option<Duration> {
        let request = DescribeLinksRequest {
            link: Some(link.to_owned()),
            is_local: true,
            is_brief: true,
            ..DescribeLinksRequest::default()
        };
        let controller = self.broker.metadata.image().controller_id();
        let age_ms = self
            .ask_node(controller, &request)
            .await?
            .pop()?
            .commits_age_ms?;
        Some(Duration::from_millis(age_ms.try_into().ok()?))
    }

    async fn ask_node(
        &self,
        id: BrokerId,
        request: &DescribeLinksRequest,
    ) -> Option<Vec<DescribedLink>> {
        let asking = async {
            if id == self.broker.id {
                return Some(self.describe_here(request).await);
            }
            let connection = self.own.broker(id).await.ok()?;
            let response = connection.send_version(request, VERSION).await.ok()?;
            (response.error_code == 0).then_some(response.links)
        };
        timeout(NODE_TIMEOUT, asking).await.ok().flatten()
    }

    /// Only the topics of which this node leads partitions.
    pub(crate) async fn describe_here(&self, request: &DescribeLinksRequest) -> Vec<DescribedLink> {
        let only = request.link.as_deref();
        let running: Vec<Arc<Running>> = self.running.lock().values().cloned().collect();
        let mut described = Vec::new();
        for running in running
            .iter()
            .filter(|it| only.is_none_or(|name| *it.name == *name))
        {
            let mut link = self.describe_running(running);
            if !request.is_brief {
                let report = running.ask(Question::Report).await.unwrap_or_default();
                self.add_topics(&mut link, running, report).await;
            }
            described.push(link);
        }
        described
    }

    fn describe_running(&self, running: &Running) -> DescribedLink {
        let mut link = DescribedLink {
            name: running.name.to_string(),
            notes: source::login_warnings(&running.link, &self.broker),
            ..DescribedLink::default()
        };
        if let Err(why) = &running.source {
            let text = format!(
                "Node {} cannot connect to the source: {why}.",
                self.broker.id
            );
            link.notes.push(Note::new(note::SOURCE_UNREACHABLE, text));
        }
        if let Some(synchronized) = &*running.synchronized.lock() {
            synchronized.add_to(&mut link, self.broker.clock.mono());
        }
        link.notes
            .extend(running.forwarded.lock().note(self.broker.id));
        link.notes.extend(self.skips_of(&running.name));
        link
    }

    async fn add_topics(&self, link: &mut DescribedLink, running: &Running, report: CopyReport) {
        link.copied_bytes = report.copied_bytes;
        link.seconds_left = report.seconds_left;
        let (broker, name) = (self.broker.clone(), running.name.clone());
        link.topics = blocking(move || led_topics(&broker, &name, report.partitions)).await;
    }
}

impl Running {
    /// Asks the task that copies. `None` while the link is paused.
    pub(crate) async fn ask<T>(
        &self,
        question: impl FnOnce(oneshot::Sender<T>) -> Question,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        let questions = self.questions.lock().clone()?;
        questions.send(question(reply)).await.ok()?;
        answer.await.ok()
    }
}

fn outline(image: &MetadataImage, name: &str, link: &Link) -> DescribedLink {
    let topics = image
        .topics_of_link(name)
        .map(|(topic, mirror)| DescribedMirror {
            state: mirror.state.name().to_owned(),
            ends: mirror.ends.clone(),
            ..named(topic)
        });
    let mut topics: Vec<DescribedMirror> = topics.collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    DescribedLink {
        name: name.to_owned(),
        link: Link {
            login: Login::default(),
            ..link.clone()
        },
        has_login: !link.login.0.is_empty(),
        topics,
        seconds_left: Some(0),
        ..DescribedLink::default()
    }
}

fn named(topic: &TopicImage) -> DescribedMirror {
    DescribedMirror {
        name: topic.name.to_string(),
        topic_id: topic.id,
        partition_count: topic.partitions.len() as i32,
        ..DescribedMirror::default()
    }
}

/// Adds the answer of a node. A deposed leader or controller may not know that yet, so it does not count.
fn merge(image: &MetadataImage, link: &mut DescribedLink, node: BrokerId, part: &DescribedLink) {
    link.copied_bytes += part.copied_bytes;
    link.seconds_left = link
        .seconds_left
        .zip(part.seconds_left)
        .map(|(a, b)| a.max(b));
    if node == image.controller_id() {
        (link.offsets_age_ms, link.groups, link.late_records) =
            (part.offsets_age_ms, part.groups, part.late_records);
        link.commits_age_ms = part.commits_age_ms;
        link.moved_groups = part.moved_groups;
    }
    if node == image.controller_id() || part.offsets_age_ms.is_none() {
        link.notes.extend_from_slice(&part.notes);
    }
    for reported in &part.topics {
        let at = link
            .topics
            .binary_search_by(|it| it.name.cmp(&reported.name));
        let known = at.ok().map(|at| &mut link.topics[at]);
        let known = known.filter(|it| it.topic_id == reported.topic_id && !it.is_promoted());
        if let Some((known, topic)) = known.zip(image.topic_by_id(reported.topic_id)) {
            let is_led = |it: &&PartitionProgress| {
                topic
                    .partition(it.partition)
                    .is_some_and(|p| p.leader == node)
            };
            known
                .partitions
                .extend(reported.partitions.iter().filter(is_led).cloned());
        }
    }
}

fn led_topics(
    broker: &Broker,
    link: &str,
    mut copied: HashMap<(TopicId, i32), PartitionProgress>,
) -> Vec<DescribedMirror> {
    let image: Arc<MetadataImage> = broker.metadata.image().clone();
    let led = |(topic, _): (&Arc<TopicImage>, &Arc<MirrorTopic>)| {
        let hosted = broker.replicas.topic_by_id(topic.id)?;
        let own = topic.iter().filter(|(_, it)| it.leader == broker.id);
        let partitions = own.filter_map(|(number, _)| {
            let partition = hosted.partition(number)?;
            let offsets = partition.mirror_offsets()?;
            let mut progress = copied.remove(&(topic.id, number)).unwrap_or_default();
            (progress.partition, progress.end, progress.stable_end) =
                (number, offsets.high_watermark, offsets.stable_end);
            progress.start = offsets.log_start;
            partition.with_log(|log| {
                let open = log
                    .producers()
                    .ongoing()
                    .take(MAX_OPEN)
                    .map(|it| OpenAtSource {
                        producer_id: it.producer_id,
                        first_offset: it.first_offset,
                    });
                progress.open_transactions.extend(open);
            });
            Some(progress)
        });
        let partitions: Vec<PartitionProgress> = partitions.collect();
        (!partitions.is_empty()).then(|| DescribedMirror {
            partitions,
            ..named(topic)
        })
    };
    image
        .topics_of_link(link)
        .filter(|(_, it)| !it.is_promoted())
        .filter_map(led)
        .collect()
}
