//! The problems of transactional producers. Pure.

use klamm_base::ErrorCode::{self, *};
use klamm_base::findings::{Finding, Kind};
use klamm_base::ids::{ProducerId, TimestampMs};
use klamm_base::words::{argument, duration, plural};
use klamm_protocol::doctor::LogFacts;

/// A transaction that is open for longer than usual is reported when its producer has written nothing for this time.
pub const SILENT_MS: i64 = 6000;
/// Otherwise after this time. Stream processors keep a transaction open until their next checkpoint.
const BUSY_MS: i64 = 120_000;

pub fn refused(id: &str, code: ErrorCode) -> Option<Finding> {
    let finding = match code {
        ProducerFenced | InvalidProducerEpoch => Finding::new(
            Kind::ProducerFenced,
            format!(
                "the producer is fenced. Another producer uses the transactional id {id:.300}, or the transaction has timed out"
            ),
            "Give each running instance its own transactional.id. If there is only one, commit earlier or raise transaction.timeout.ms.",
        ),
        InvalidTransactionTimeout => Finding::new(
            Kind::TransactionRefused,
            "its transaction.timeout.ms is above the broker's transaction.max.timeout.ms, or not positive",
            "Lower transaction.timeout.ms in the client, or raise transaction.max.timeout.ms on the brokers.",
        ),
        InvalidProducerIdMapping => Finding::new(
            Kind::TransactionRefused,
            "the coordinator no longer knows its producer id",
            "Create a new producer. An idle transactional id expires after the broker's transactional.id.expiration.ms.",
        ),
        InvalidTxnState | TransactionAbortable => Finding::new(
            Kind::TransactionRefused,
            "its transaction is not open, or does not include the partition",
            "Abort the transaction, and begin a new one. If it has timed out, raise transaction.timeout.ms.",
        ),
        _ => return None,
    };
    Some(finding.transactional_id(id))
}

pub struct OpenTransaction<'a> {
    pub id: &'a str,
    pub producer_id: ProducerId,
    pub began: TimestampMs,
    pub timeout_ms: i32,
    /// For how long the transactions of its producer may be open.
    pub stall_threshold_ms: i64,
    /// Each with the partitions that the transaction includes.
    pub topics: Vec<(&'a str, Vec<&'a LogFacts>)>,
}

impl OpenTransaction<'_> {
    /// One for each topic in which it is the oldest transaction of a partition.
    pub fn findings(mut self, now: TimestampMs) -> Vec<Finding> {
        self.topics.retain_mut(|(_, logs)| {
            logs.retain(|log| log.open_producer_id == self.producer_id);
            !logs.is_empty()
        });
        let logs = self.topics.iter().flat_map(|(_, logs)| logs);
        let written = logs
            .map(|log| log.open_timestamp)
            .fold(self.began, i64::max);
        let open_ms = now - self.began;
        let is_busy = open_ms < BUSY_MS && now - written < SILENT_MS;
        if is_busy || open_ms < self.stall_threshold_ms {
            return Vec::new();
        }
        let advice = format!(
            "Its producer must commit or abort. If the producer is gone, `klamm transaction fence {}` aborts the transaction now.",
            argument(self.id, "ID")
        );
        let findings = self.topics.iter().map(|(topic, logs)| {
            let held: i64 = logs.iter().map(|log| log.high_watermark - log.last_stable_offset).sum();
            let cause = format!(
                "A transaction has been open for {}, and holds back {} from consumers with isolation.level=read_committed. It times out in {}.",
                duration(open_ms),
                plural(held, "record"),
                duration(i64::from(self.timeout_ms) - open_ms)
            );
            Finding::new(Kind::OpenTransaction, cause, &advice).topic(topic).transactional_id(self.id).count(held).at(now)
        });
        findings.collect()
    }
}
