//! The two tasks of the audit log: one writes its buffer, and one copies the buffer to the topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use klamm_base::audit::AuditLog;
use klamm_base::audit::topic::{AUDIT, is_taken};
use klamm_base::concerns::Concern;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::ResourceType;
use klamm_base::tasks::blocking;
use klamm_broker::Broker;
use klamm_client::Client;
use klamm_client::producer::accumulator::NewRecord;
use klamm_client::producer::{Producer, ProducerOptions};
use klamm_protocol::node_state::{AUDIT_BUFFER, AUDIT_DROPS, AUDIT_TOPIC};
use klamm_protocol::record::compression::Codec;

/// Records that no change waits for share a sync within this time.
const LINGER: Duration = Duration::from_millis(100);
/// Between two looks at the sums and the problems, and between two attempts after a failure.
const TICK: Duration = Duration::from_secs(1);
/// Elections and restarts take less.
const LATE: Duration = Duration::from_secs(30);
/// How long the status names dropped records. `klamm audit --check` names them for good.
const DROPS_ARE_NEWS: Duration = Duration::from_secs(600);
/// Longest time that a stop waits for the copy.
const LAST_COPY: Duration = Duration::from_secs(1);

pub(super) struct Audit {
    broker: Arc<Broker>,
    log: Arc<AuditLog>,
    /// Wakes the copying task after each attempt to write.
    written: Notify,
    has_reported_missing_buffer: AtomicBool,
    /// Why the last write has failed.
    write_error: parking_lot::Mutex<Option<String>>,
    /// Since when the copy has waited, and the last reason.
    delay: parking_lot::Mutex<Option<(Instant, String)>>,
}

impl Audit {
    pub fn new(broker: Arc<Broker>, log: Arc<AuditLog>) -> Arc<Self> {
        Arc::new(Self {
            broker,
            log,
            written: Notify::new(),
            has_reported_missing_buffer: AtomicBool::new(false),
            write_error: Default::default(),
            delay: Default::default(),
        })
    }

    /// Never returns. It needs no cluster, so it can run before the node has joined.
    pub async fn keep_buffering(self: Arc<Self>) {
        tokio::join!(self.keep_writing(), self.keep_watching());
    }

    async fn keep_writing(&self) {
        loop {
            if self.log.has_work() {
                let log = self.log.clone();
                let error = blocking(move || log.write()).await.err();
                let has_failed = error.is_some();
                *self.write_error.lock() = error.map(|it| it.to_string());
                self.written.notify_one();
                if has_failed {
                    sleep(TICK).await;
                    continue;
                }
            }
            if timeout(TICK, self.log.queued.notified()).await.is_ok() {
                let _ = timeout(LINGER, self.log.urgent.notified()).await;
            }
        }
    }

    /// A hanging disk or a missing leader stops the writing and the copying, but not this.
    async fn keep_watching(&self) {
        let (id, metrics) = (self.broker.id, &self.broker.metrics.audit);
        let (mut dropped, mut dropped_at) = (0, None);
        loop {
            sleep(TICK).await;
            self.log.queue_sums();
            let error = self.write_error.lock().clone();
            let error = error.or_else(|| {
                self.log
                    .has_failed()
                    .then(|| "the disk does not answer".into())
            });
            metrics.is_buffer_failing.store(error.is_some(), Relaxed);
            self.set_concern(AUDIT_BUFFER, error.map(|error| Concern {
                problem: format!("Node {id} cannot write the buffer of its audit log: {error}."),
                advice: "Repair its first log directory, or free twice audit.buffer.bytes on that disk. The node keeps some records in memory, and tries again by itself.".into(),
            }));

            let delay = self
                .delay
                .lock()
                .clone()
                .filter(|(since, _)| since.elapsed() >= LATE);
            let is_taken = is_taken(&self.broker.metadata.image());
            metrics
                .is_topic_failing
                .store(delay.is_some() || is_taken, Relaxed);
            self.set_concern(AUDIT_TOPIC, match delay {
                _ if is_taken => Some(Concern {
                    problem: format!("The audit records of node {id} stay in its buffer, because a user's topic has the name {AUDIT}."),
                    advice: format!("Move the applications and the records of that topic to another name, with `klamm topic copy`. Then run `klamm topic delete {AUDIT} --force`."),
                }),
                Some((_, why)) => Some(Concern {
                    problem: format!("The audit records of node {id} stay in its buffer: {why}."),
                    advice: "Remove the cause before the buffer is full. The node then continues by itself.".into(),
                }),
                None => None,
            });

            let total = metrics.dropped.load(Relaxed);
            if std::mem::replace(&mut dropped, total) != total {
                dropped_at = Some(Instant::now());
            }
            let is_recent = dropped_at.is_some_and(|at| at.elapsed() < DROPS_ARE_NEWS);
            self.set_concern(AUDIT_DROPS, is_recent.then(|| Concern {
                problem: format!("Node {id} has dropped {total} records of its audit log, because its buffer was full or too slow."),
                advice: "`klamm audit --check` shows the period. If the topic was not available, raise audit.buffer.bytes.".into(),
            }));
        }
    }

    fn set_concern(&self, kind: &'static str, concern: Option<Concern>) {
        let concerns = self.broker.concerns();
        match concern {
            Some(mut concern) => {
                if self.log.config.is_required {
                    concern.advice += " Because of audit.required, changes fail with POLICY_VIOLATION while the node cannot record them.";
                }
                let problem = concern.problem.clone();
                if concerns.raise(kind, "", concern) {
                    warn!("{problem}");
                }
            }
            None => drop(concerns.clear(kind, "")),
        }
    }

    /// Returns only if the log is off, when the rest of its buffer is copied.
    pub async fn keep_copying(&self, client: Arc<Client>) {
        loop {
            self.delay
                .lock()
                .get_or_insert_with(|| (Instant::now(), "the topic does not answer".into()));
            match self.copy_chunk(&client).await {
                Ok(has_copied) => {
                    self.delay.lock().take();
                    if !self.log.config.is_enabled && self.log.is_copied() {
                        return self.remove_buffer().await;
                    }
                    if !has_copied {
                        self.written.notified().await;
                    }
                }
                Err(why) => {
                    self.delay
                        .lock()
                        .iter_mut()
                        .for_each(|(_, reason)| reason.clone_from(&why));
                    sleep(TICK).await;
                }
            }
        }
    }

    async fn remove_buffer(&self) {
        let log = self.log.clone();
        match blocking(move || log.remove_buffer()).await {
            Ok(()) => info!(
                "the audit log is off; its last records are copied, and its buffer is deleted"
            ),
            Err(error) => warn!(%error, "cannot delete the buffer of the audit log"),
        }
    }

    /// `false` if there was nothing to copy.
    async fn copy_chunk(&self, client: &Arc<Client>) -> Result<bool, String> {
        let log = self.log.clone();
        let read = blocking(move || log.uncopied()).await;
        if !matches!(read, Ok(Some(_))) {
            self.report_missing_buffer(client).await?;
        }
        let Some(chunk) = read.map_err(|error| format!("the buffer cannot be read: {error}"))?
        else {
            return Ok(false);
        };
        self.prepare_topic().await?;
        produce(client, &chunk.records).await?;
        let log = self.log.clone();
        let freed = blocking(move || log.copied(&chunk)).await;
        freed.map_err(|error| format!("the buffer cannot be written: {error}"))?;
        self.apply_retention().await;
        Ok(true)
    }

    async fn report_missing_buffer(&self, client: &Arc<Client>) -> Result<(), String> {
        if !self.has_reported_missing_buffer.load(Relaxed)
            && let Some(record) = self.log.missing_buffer()
        {
            self.prepare_topic().await?;
            produce(client, &[record]).await?;
            self.has_reported_missing_buffer.store(true, Relaxed);
        }
        Ok(())
    }

    async fn prepare_topic(&self) -> Result<(), String> {
        if self.broker.metadata.image().topic(AUDIT).is_none() {
            let created = self.broker.create_audit_topic().await;
            created.map_err(|error| format!("its topic cannot be created: {error}"))?;
        }
        let image = self.broker.metadata.image();
        match image.topic(AUDIT) {
            Some(topic) if topic.is_audit_log() => Ok(()),
            _ => Err(format!(
                "the topic {AUDIT} is missing, or is not the audit log"
            )),
        }
    }

    /// The controller accepts only the value on which all nodes agree. If it differs yet, a later copy tries again.
    async fn apply_retention(&self) {
        const KEY: &str = "retention.ms";
        let wanted = self.broker.config().audit.retention_ms.to_string();
        let image = self.broker.metadata.image().clone();
        if !self.log.config.is_enabled
            || image.configs().get(ResourceType::Topic, AUDIT).get(KEY) == Some(&wanted)
        {
            return;
        }
        let config = AlterableConfig::default()
            .with_name(KEY.into())
            .with_value(Some(wanted.into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(ResourceType::Topic as i8)
            .with_resource_name(AUDIT.into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let _ = timeout(
            TICK,
            self.broker.controller.incremental_alter_configs(request),
        )
        .await;
    }

    /// A node that is removed never copies the rest of its buffer, so it tries that before each stop.
    pub async fn before_stop(&self) {
        self.log.queue_last_sums();
        self.log.urgent.notify_one();
        let copying = async {
            while !self.log.is_copied() {
                sleep(LINGER / 10).await;
            }
        };
        let _ = timeout(LAST_COPY, copying).await;
    }
}

/// A retry can repeat records. Their ids tell.
async fn produce(client: &Arc<Client>, records: &[(TimestampMs, Bytes)]) -> Result<(), String> {
    let options = ProducerOptions {
        idempotent: false,
        compression: Codec::Lz4.into(),
        batch_bytes: ProducerOptions::ONE_BATCH,
        ..ProducerOptions::default()
    };
    let opened = Producer::open(client.clone(), AUDIT, options).await;
    let (producer, mut deliveries) = opened.map_err(|error| error.to_string())?;
    for (timestamp, json) in records {
        let record = NewRecord {
            timestamp: *timestamp,
            key: None,
            value: Some(json.clone()),
            headers: Vec::new(),
        };
        producer.send(Some(0), record).await;
    }
    drop(producer);
    let mut delivered = 0;
    while let Some(delivery) = deliveries.next().await {
        delivery.result.map_err(|error| error.to_string())?;
        delivered += delivery.records;
    }
    if delivered < records.len() {
        return Err("the producer has ended early".into());
    }
    Ok(())
}
