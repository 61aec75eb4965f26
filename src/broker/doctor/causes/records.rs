//! The problems of clients that write and read records. Pure.

use std::ops::Range;

use super::transactions;
use klamm_base::ErrorCode::{self, *};
use klamm_base::findings::{Finding, Kind, Severity, advice_for_name};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::words::{argument, plural, size};
use klamm_network::connection::kafka_name;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::delivery_time::InvalidTime;
use klamm_protocol::record::validate::{RecordFault, Refusal};
use klamm_protocol::restores::BEING_RESTORED;

/// An error that producers retry is reported if it goes on.
const PASSING_RECORDS: i64 = 5;
/// A program that only checks whether a topic exists asks once.
const PASSING_LOOKUPS: i64 = 2;

/// A batch that was not written.
pub struct Rejection<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// `None` if the batch is malformed.
    pub header: Option<BatchHeader>,
    pub refusal: &'a Refusal,
    /// With acks=0, the producer gets no error, and does not try again.
    pub is_silent: bool,
    pub transactional_id: Option<&'a str>,
    pub now: TimestampMs,
}

impl Rejection<'_> {
    pub fn explain(&self) -> Option<Finding> {
        if let Some(finding) = self
            .transactional_id
            .and_then(|id| transactions::refused(id, self.refusal.code))
        {
            return Some(finding.topic(self.topic));
        }
        let mut finding = self.cause()?;
        let records = self.header.map_or(1, |it| it.record_count.max(1));
        if self.is_silent {
            finding.cause += ". With acks=0, the client gets no error";
            finding.threshold = None;
        } else if self.refusal.code.is_retriable() {
            finding.cause += ". Producers try again, and each attempt counts here";
        } else if self.refusal.code == MessageTooLarge && records > 1 {
            finding.cause +=
                ". Java's producer tries again with smaller batches, and each attempt counts here";
        }
        Some(finding.topic(self.topic).count(records))
    }

    /// The messages about single records are not used, because they may quote bytes of them.
    fn cause(&self) -> Option<Finding> {
        let rejected =
            |cause: &str, advice: &str| Finding::new(Kind::RecordsRejected, cause, advice);
        let alter = |config: &str| {
            format!(
                "`klamm topic alter {} --config {config}`",
                argument(self.topic, "TOPIC")
            )
        };
        let bytes = || size(self.header.map_or(0, |it| it.size() as i64));
        let Refusal {
            code,
            message,
            record_errors,
        } = self.refusal;
        let told = || match &**message {
            "" => format!("the error is {}", kafka_name(*code)),
            message => message.trim_end_matches('.').to_owned(),
        };
        let fault = record_errors.first().map(|it| it.fault);
        if let Some(RecordFault::DeliveryTime(invalid)) = fault {
            let advice = match invalid {
                InvalidTime::Malformed | InvalidTime::NotMilliseconds => {
                    "Write the milliseconds since 1970 as text, such as 1800000000000.".to_owned()
                }
                InvalidTime::TooDistant => format!(
                    "Check that the time is in milliseconds, or raise the limit: {}.",
                    alter("delivery.delay.max.ms=TIME")
                ),
                InvalidTime::NotKept => format!(
                    "Run {}.",
                    alter("cleanup.policy=delete --config retention.bytes=-1")
                ),
                InvalidTime::AfterRetention => format!(
                    "Give the record a current timestamp, or run {}.",
                    alter("retention.ms=TIME")
                ),
            };
            return Some(rejected(invalid.reason(), &advice));
        }
        Some(match code {
            InvalidRecord if fault == Some(RecordFault::NoKey) => rejected(
                "a record has no key, and the topic is compacted",
                "Give every record a key, or write to a topic with cleanup.policy=delete. One such record fails its whole batch.",
            ),
            InvalidRecord if fault == Some(RecordFault::Schema) => rejected(
                "a record has no registered schema of this topic, and the topic validates schemas",
                "Write with a serializer of the schema registry. The topic's confluent.key.schema.validation and confluent.value.schema.validation turn the check on and off.",
            ),
            MessageTooLarge => rejected(
                &format!("a batch of {} is too large for the topic's max.message.bytes", bytes()),
                &format!("Send smaller records or batches, or raise the limit: {}.", alter("max.message.bytes=SIZE")),
            )
            .named("max.message.bytes"),
            RecordListTooLarge => rejected(
                &format!("a batch of {} is too large for the topic's segment.bytes", bytes()),
                &format!("Send smaller batches, or run {}.", alter("segment.bytes=SIZE")),
            )
            .named("segment.bytes"),
            InvalidTimestamp if self.header.is_some_and(|it| it.max_timestamp > self.now) => rejected(
                "a timestamp is too far in the future",
                "Check the client's clock, and that its timestamps are in milliseconds. The topic's message.timestamp.after.max.ms is the limit.",
            ),
            InvalidTimestamp => rejected(
                "a timestamp is too old",
                "Check the client's clock, and that its timestamps are in milliseconds. The topic's message.timestamp.before.max.ms is the limit.",
            ),
            NotEnoughReplicas if message.is_empty() => rejected(
                "fewer replicas are in sync than the topic's min.insync.replicas",
                "Start the stopped nodes. If the topic has too few replicas, add some, or lower min.insync.replicas.",
            ),
            NotEnoughReplicas if &**message == BEING_RESTORED => rejected(
                "the topic was being restored",
                "Producers try again until their delivery.timeout.ms. `klamm cluster status` lists the restores that have not ended.",
            ),
            UnknownTopicOrPartition => rejected(
                &format!("the topic has no partition {}", self.partition),
                "Correct the partition in the client. The first one is 0.",
            )
            .only_from(PASSING_RECORDS),
            OutOfOrderSequenceNumber | InvalidProducerEpoch => rejected(
                "earlier batches of the producer are missing, or its epoch is old",
                "Look for earlier errors in the client's log. If it does not recover, create a new producer.",
            )
            .only_from(PASSING_RECORDS),
            KafkaStorageError | NotEnoughReplicas => rejected(&told(), "`klamm cluster status` says what to do."),
            RequestTimedOut if !message.is_empty() => rejected(&told(), "The records are lost if the problem lasts for the client's delivery.timeout.ms.").only_from(PASSING_RECORDS),
            PolicyViolation | InvalidTopicException => rejected(&told(), "Write to another topic."),
            InvalidRequiredAcks => rejected("its acks is invalid", "Set acks to 0, 1 or all. Transactions need all."),
            InvalidRecord | CorruptMessage | UnsupportedCompressionType | UnsupportedForMessageFormat => {
                rejected(&told(), "Check the configs of the topic and the client, or upgrade the client.")
            }
            _ if self.is_silent => rejected(&told(), "Set acks=all, so that the producer tries again."),
            _ => return None,
        })
    }
}

pub fn ignored_times(topic: &str, records: i32) -> Finding {
    let cause = "the topic has no delivery.delay.max.ms, so share groups ignore the header klamm.deliver.at and do not wait";
    let advice = format!(
        "Allow the longest delay that you need: `klamm topic alter {} --config delivery.delay.max.ms=TIME`.",
        argument(topic, "TOPIC")
    );
    Finding::new(Kind::DeliveryTimeIgnored, cause, advice)
        .topic(topic)
        .count(records)
}

/// `code` is the error of the topic in a response. A client that does not need it now has not allowed its creation.
pub fn unknown_topic(name: &str, code: ErrorCode, needs_it_now: bool) -> Option<Finding> {
    let finding = match code {
        // The denial is a finding of its own.
        TopicAuthorizationFailed => return None,
        InvalidTopicException => Finding::new(
            Kind::UnknownTopic,
            format!(
                "{:?} is not a valid name of a topic",
                format!("{name:.300}")
            ),
            advice_for_name(name),
        ),
        // The consumers of librdkafka and franz-go wait like this, and join their group only then.
        UnknownTopicOrPartition if !needs_it_now => {
            let cause = "the client waits for a topic that does not exist";
            Finding::new(Kind::UnknownTopic, cause, advice_for_name(name))
                .severity(Severity::Note)
                .only_from(PASSING_LOOKUPS)
        }
        _ => {
            let cause = match code {
                UnknownTopicOrPartition => "the topic does not exist".to_owned(),
                _ => format!(
                    "the topic does not exist, and its creation fails with {}",
                    kafka_name(code)
                ),
            };
            Finding::new(Kind::UnknownTopic, cause, advice_for_name(name))
                .only_from(PASSING_LOOKUPS)
        }
    };
    Some(finding.topic(name))
}

pub fn out_of_range(
    topic: &str,
    partition: i32,
    offset: Offset,
    log: Range<Offset>,
) -> Option<Finding> {
    let finding = if offset == 0 && log.start > 0 {
        // Many programs mean the first record with this offset.
        let cause = format!(
            "it requested offset 0 of partition {partition}, which now begins at {}",
            log.start
        );
        let advice = "With auto.offset.reset=earliest, the client reads all records that exist. With latest, it skips them; seek to the beginning instead.";
        Finding::new(Kind::OffsetOutOfRange, cause, advice).severity(Severity::Note)
    } else if (0..log.start).contains(&offset) {
        let cause = format!(
            "it requested offset {offset} of partition {partition}, which is deleted, so it misses {} or more",
            plural(log.start - offset, "record")
        );
        let advice = "The client continues according to its auto.offset.reset: with latest, it skips the remaining records, too. Raise the topic's retention.ms or retention.bytes.";
        Finding::new(Kind::OffsetOutOfRange, cause, advice).named("deleted")
    } else if offset > log.end {
        let cause = format!(
            "it requested offset {offset} of partition {partition}, which ends at {}",
            log.end
        );
        let advice = "The offset may be that of another cluster, or of a deleted topic with this name. The client continues according to its auto.offset.reset.";
        Finding::new(Kind::OffsetOutOfRange, cause, advice)
    } else {
        return None;
    };
    Some(finding.topic(topic))
}
