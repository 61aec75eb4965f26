//! Metrics of the backup and of tiered storage.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::def::metrics;
use super::samples::Samples;

metrics! {
    /// [The bucket](backup.md). A node reports the partitions that it leads, once the cluster has a bucket.
    area "Backup and tiered storage";

    /// The age of the newest restore point that was found complete in the bucket; 0 if nothing has changed on this
    /// node since then.
    pub AGE = gauge "klamm_backup_age_seconds" [];
    /// `remote.copy.interval.ms`. The age is normally below it.
    pub INTERVAL = gauge "klamm_backup_interval_seconds" [];
    /// Missing and damaged objects that this node has found.
    pub BAD_OBJECTS = gauge "klamm_bucket_bad_objects" [];
    /// Memory for reads from the bucket, with downloads and unsent responses.
    pub CACHE = gauge "klamm_bucket_cache_bytes" [];
    /// Requests to the object store: put, get, list or delete.
    pub REQUESTS = counter "klamm_bucket_requests" ["request"];
    /// Bytes of uploaded records.
    pub SIZE = gauge "kafka_server_brokertopicmetrics_remotelogsizebytes" ["topic"];
    /// Bytes of records that wait for their upload.
    pub LAG = gauge "kafka_server_brokertopicmetrics_remotecopylagbytes" ["topic"];
    /// Bytes written to the object store.
    pub COPIED = counter "kafka_server_brokertopicmetrics_remotecopybytes" [];
    /// Failed writes to the object store.
    pub COPY_ERRORS = counter "kafka_server_brokertopicmetrics_remotecopyerrors" [];
    /// Bytes read from the object store.
    pub FETCHED = counter "kafka_server_brokertopicmetrics_remotefetchbytes" [];
    /// Failed reads and listings of the object store.
    pub FETCH_ERRORS = counter "kafka_server_brokertopicmetrics_remotefetcherrors" [];
    /// Failed deletions in the object store.
    pub DELETE_ERRORS = counter "kafka_server_brokertopicmetrics_remotedeleteerrors" [];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreRequest {
    Put,
    Get,
    List,
    Delete,
}

/// Each array is by [`StoreRequest`].
#[derive(Debug, Default)]
pub struct StoreMetrics {
    requests: [AtomicU64; 4],
    bytes: [AtomicU64; 4],
    errors: [AtomicU64; 4],
}

impl StoreMetrics {
    /// `bytes` is `None` if the request has failed.
    pub fn count(&self, request: StoreRequest, bytes: Option<usize>) {
        let at = request as usize;
        self.requests[at].fetch_add(1, Relaxed);
        self.bytes[at].fetch_add(bytes.unwrap_or(0) as u64, Relaxed);
        self.errors[at].fetch_add(u64::from(bytes.is_none()), Relaxed);
    }
}

pub struct BucketGauges {
    pub age_ms: i64,
    pub interval_ms: i64,
    pub bad_objects: usize,
    pub cache_bytes: usize,
    pub store: Arc<StoreMetrics>,
    pub topics: Vec<UploadGauges>,
}

pub struct UploadGauges {
    pub topic: Arc<str>,
    pub uploaded_bytes: i64,
    pub waiting_bytes: i64,
}

impl Samples {
    pub fn bucket(&mut self, gauges: &BucketGauges) {
        use StoreRequest::{Delete, Get, List, Put};
        self.add_real(&AGE, &[], gauges.age_ms as f64 / 1000.0);
        self.add_real(&INTERVAL, &[], gauges.interval_ms as f64 / 1000.0);
        self.add(&BAD_OBJECTS, &[], gauges.bad_objects);
        self.add(&CACHE, &[], gauges.cache_bytes);
        let store = &gauges.store;
        for (count, name) in store.requests.iter().zip(["put", "get", "list", "delete"]) {
            self.add(&REQUESTS, &[name.into()], count.load(Relaxed));
        }
        let bytes = |request: StoreRequest| store.bytes[request as usize].load(Relaxed);
        let errors = |request: StoreRequest| store.errors[request as usize].load(Relaxed);
        self.add(&COPIED, &[], bytes(Put));
        self.add(&COPY_ERRORS, &[], errors(Put));
        self.add(&FETCHED, &[], bytes(Get));
        self.add(&FETCH_ERRORS, &[], errors(Get) + errors(List));
        self.add(&DELETE_ERRORS, &[], errors(Delete));
        for topic in &gauges.topics {
            let labels = [(&topic.topic).into()];
            self.add(&SIZE, &labels, topic.uploaded_bytes);
            self.add(&LAG, &labels, topic.waiting_bytes);
        }
    }
}
