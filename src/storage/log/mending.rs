//! Replaces damaged records of a log with the copies of another replica.
