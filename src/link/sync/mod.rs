//! The synchronizer of a link, on the controller's node: follows the source's topics and groups, and
//! completes promotions. Each round can be repeated, so a new controller simply begins again.

mod differences;
mod offsets;
mod promotion;
mod topics;
mod verdict;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tracing::{info, warn};

use self::offsets::{Settled, Snapshot};
use self::promotion::Quiet;
pub(crate) use self::promotion::obstacles_of;
pub(crate) use self::topics::name_is_taken;
use crate::source::SourceError;
use crate::{Links, OWN_TIMEOUT, Running};
use klamm_base::ApiError;
use klamm_base::metadata::MetadataImage;
use klamm_base::time::Mono;
use klamm_client::link::selection::Selection;
use klamm_network::connection::ClientError;
use klamm_protocol::links::{Action, ChangeLinksRequest, DescribedLink, MirrorChange, Note, note};

const TOPICS_INTERVAL: Duration = Duration::from_secs(5);
const OFFSETS_INTERVAL: Duration = Duration::from_secs(1);
const PROMOTION_INTERVAL: Duration = Duration::from_millis(100);
/// A source that fails for this long is a concern. A restart of one broker is not.
const LASTING: Duration = Duration::from_secs(20);
/// Most notes of one kind.
const MAX_NOTES: usize = 100;

#[derive(Clone, Debug, thiserror::Error)]
enum RoundError {
    #[error(transparent)]
    Source(#[from] SourceError),
    /// Of this cluster.
    #[error("{0}")]
    Own(String),
}

impl From<ClientError> for RoundError {
    fn from(error: ClientError) -> Self {
        Self::Source(error.into())
    }
}

/// What the synchronizer has found, for the status.
#[derive(Debug)]
pub(crate) struct SyncReport {
    /// When the offsets were read that the groups here now have.
    offsets_read_at: Mono,
    /// A time, and how much older a commit of the source must be to have arrived for certain.
    commits: Option<(Mono, Duration)>,
    groups: usize,
    moved_groups: Option<i64>,
    late_records: Option<i64>,
    notes: BTreeMap<&'static str, Vec<Note>>,
    unreachable_since: Option<Mono>,
}

impl SyncReport {
    pub(crate) fn add_to(&self, link: &mut DescribedLink, now: Mono) {
        link.offsets_age_ms = Some(now.since(self.offsets_read_at).as_millis() as i64);
        link.groups = self.groups as i32;
        link.late_records = self.late_records;
        link.moved_groups = self.moved_groups;
        link.commits_age_ms = self
            .commits
            .map(|(at, margin)| (now.since(at) + margin).as_millis() as i64 + 1);
        link.notes.extend(self.notes.values().flatten().cloned());
    }

    pub(crate) fn lasting_notes(&self, now: Mono) -> Vec<Note> {
        let is_recent = self
            .unreachable_since
            .is_some_and(|since| now.since(since) < LASTING);
        let kinds = self
            .notes
            .iter()
            .filter(|(kind, _)| !(is_recent && **kind == note::SOURCE_UNREACHABLE));
        kinds
            .filter_map(|(_, notes)| notes.first().cloned())
            .collect()
    }
}

struct Synchronizer {
    links: Arc<Links>,
    running: Arc<Running>,
    topics: Selection,
    groups: Selection,
    /// The topic whose keys were compared last.
    configured_to: String,
    /// By topic.
    unsupported: BTreeMap<String, Vec<String>>,
    /// Why a mirror keeps its former keys, by topic.
    refused: BTreeMap<String, String>,
    next_users: Mono,
    next_inventory: Mono,
    /// False if the last inventory has found hidden groups.
    sees_all_groups: bool,
    /// How many groups the source has listed last.
    listed_groups: usize,
    /// The oldest offsets whose records have not arrived yet.
    pending: Option<Snapshot>,
    settled: Option<Settled>,
    quiet: Option<Quiet>,
}

pub(crate) async fn run(links: Arc<Links>, running: Arc<Running>) {
    let broker = links.broker.clone();
    let is_controller =
        |image: &MetadataImage| image.controller_id() == broker.id && broker.controller.is_active();
    loop {
        broker
            .metadata
            .wait_until(|image| image.controller_id() == broker.id)
            .await;
        let patterns = Selection::of_topics(&running.link.topics)
            .ok()
            .zip(Selection::of_groups(&running.link.groups).ok());
        if let Some((topics, groups)) = patterns.filter(|_| is_controller(&broker.metadata.image()))
        {
            let mut synchronizer = Synchronizer {
                links: links.clone(),
                running: running.clone(),
                topics,
                groups,
                configured_to: String::new(),
                unsupported: BTreeMap::new(),
                refused: BTreeMap::new(),
                next_users: Mono::ZERO,
                next_inventory: Mono::ZERO,
                sees_all_groups: false,
                listed_groups: 0,
                pending: None,
                settled: None,
                quiet: None,
            };
            let deposed = async {
                while is_controller(&broker.metadata.image()) {
                    tokio::time::sleep(2 * PROMOTION_INTERVAL).await;
                }
            };
            tokio::select! {
                () = deposed => {}
                () = synchronizer.run() => {}
            }
            *running.synchronized.lock() = None;
        }
        tokio::time::sleep(OFFSETS_INTERVAL).await;
    }
}

impl Synchronizer {
    async fn run(&mut self) {
        *self.running.synchronized.lock() = Some(SyncReport {
            offsets_read_at: self.now(),
            groups: 0,
            commits: None,
            moved_groups: None,
            late_records: None,
            notes: BTreeMap::new(),
            unreachable_since: None,
        });
        let (mut next_topics, mut next_offsets) = (Mono::ZERO, Mono::ZERO);
        loop {
            if self.is_promoting(&self.image()) {
                let result = self.promote().await;
                self.note_failure(note::PROMOTION_WAITS, "The promotion waits", &result);
            } else {
                self.quiet = None;
                self.set_notes(note::PROMOTION_WAITS, []);
            }
            let began = self.now();
            if next_topics <= began {
                let result = self.follow_topics().await;
                self.note_reachability(&result);
                let interval = if result.is_ok() {
                    TOPICS_INTERVAL
                } else {
                    OFFSETS_INTERVAL
                };
                next_topics = self.next_round(began, interval);
            } else if next_offsets <= began {
                let result = self.follow_groups().await;
                self.note_failure(note::OFFSETS_WAIT, "The offsets of groups wait", &result);
                next_offsets = self.next_round(began, OFFSETS_INTERVAL);
            }
            let broker = &self.links.broker;
            let promoting = async {
                tokio::time::sleep(PROMOTION_INTERVAL).await;
                broker
                    .metadata
                    .wait_until(|image| self.is_promoting(image))
                    .await
            };
            tokio::select! {
                () = broker.clock.sleep_until(Some(next_topics.min(next_offsets))) => {}
                _ = promoting => {}
            }
        }
    }

    /// A slow round is followed by a pause as long as itself.
    fn next_round(&self, began: Mono, interval: Duration) -> Mono {
        began + interval.max(2 * self.now().since(began).min(TOPICS_INTERVAL))
    }

    fn is_promoting(&self, image: &MetadataImage) -> bool {
        crate::is_promoting(image, &self.running.name)
    }

    fn now(&self) -> Mono {
        self.links.broker.clock.mono()
    }

    fn image(&self) -> Arc<MetadataImage> {
        self.links.broker.metadata.image().clone()
    }

    fn report(&self, change: impl FnOnce(&mut SyncReport)) {
        if let Some(report) = &mut *self.running.synchronized.lock() {
            change(report);
        }
    }

    fn set_notes(&self, kind: &'static str, notes: impl IntoIterator<Item = Note>) {
        let notes: Vec<Note> = notes.into_iter().take(MAX_NOTES).collect();
        self.report(|report| drop(report.notes.insert(kind, notes)));
    }

    fn note_failure(&self, kind: &'static str, what: &str, result: &Result<(), RoundError>) {
        if let Err(error) = result {
            self.set_notes(kind, [Note::new(kind, format!("{what}: {error}."))]);
        }
    }

    fn note_reachability(&self, result: &Result<(), RoundError>) {
        let (link, now) = (&self.running.name, self.now());
        let error = result
            .as_ref()
            .err()
            .filter(|it| matches!(it, RoundError::Source(_)));
        self.report(|report| {
            match (error, report.unreachable_since) {
                (Some(error), None) => warn!(%link, %error, "cannot use the source of a link"),
                (None, Some(_)) => info!(%link, "the source of a link answers again"),
                _ => {}
            }
            report.unreachable_since = error.map(|_| report.unreachable_since.unwrap_or(now));
        });
        let text = error.map(|error| format!("Link {link} cannot use its source: {error}."));
        self.set_notes(
            note::SOURCE_UNREACHABLE,
            text.map(|it| Note::new(note::SOURCE_UNREACHABLE, it)),
        );
    }

    /// Returns after this node has applied the change.
    async fn change(
        &self,
        action: Action,
        topics: Vec<MirrorChange>,
    ) -> Result<Vec<Note>, RoundError> {
        let broker = &self.links.broker;
        let request = ChangeLinksRequest {
            action: action as i8,
            name: self.running.name.to_string(),
            source_cluster_id: self.running.link.source_cluster_id.clone(),
            topics,
            ..ChangeLinksRequest::default()
        };
        let changing = async {
            let response = broker.controller.change_links(request).await?;
            broker.catch_up().await;
            Ok::<_, ApiError>(response.notes)
        };
        match timeout(6 * OWN_TIMEOUT, changing).await {
            Ok(changed) => changed.map_err(|error| {
                RoundError::Own(error.message.unwrap_or_else(|| format!("{:?}", error.code)))
            }),
            Err(_) => Err(RoundError::Own("the controller does not answer".into())),
        }
    }
}
