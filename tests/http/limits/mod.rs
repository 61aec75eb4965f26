//! HTTP has the limits, deadlines and quotas of the Kafka protocol.

mod refusals;
