//! The status and the metrics name what is wrong with a cluster, and nothing else.
