//! What klamm adds to the messages of share groups (decisions 0011, 0068 and 0072). Commands list and skip jobs at the leader
//! of their partition. Nodes tell each other where workers are needed.

use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum JobState {
    /// It waits for a worker.
    Ready = 0,
    Locked = 1,
    Backoff = 2,
    Scheduled = 3,
    WaitingForKey = 4,
    /// It was given up, and its dead letter is not written yet.
    Archiving = 5,
}

impl JobState {
    pub fn from_code(code: i8) -> Option<Self> {
        use JobState::*;
        let all = [Ready, Locked, Backoff, Scheduled, WaitingForKey, Archiving];
        all.into_iter().find(|state| *state as i8 == code)
    }
}

fields! {
    /// A record that a share group has not completed.
    Job {
        offset: i64,
        /// See [`JobState`].
        state: i8,
        delivery_count: i16,
        /// Later records of its key that wait for it.
        waiting: i64,
        /// When its lock or backoff ends, or when it is due.
        until: Option<i64>,
        /// The member that has its lock.
        member_id: Option<StrBytes>,
    }

    DescribeJobsRequest {
        group: StrBytes,
        topic: StrBytes,
        partition: i32,
        /// For each of the two lists.
        max_jobs: i32,
    }

    DescribeJobsResponse {
        error_code: i16,
        error_message: StrBytes,
        /// The jobs that block others or were delivered. Those for which most others wait come first.
        unfinished: Vec<Job>,
        unfinished_count: i64,
        /// The earliest ones first.
        scheduled: Vec<Job>,
        scheduled_count: i64,
        /// The records after those that the group has looked at. `-1` if it has not begun.
        unreached_count: i64 = -1,
        /// The leader is still reading the log, so jobs may be missing.
        is_partial: bool,
    }

    SkipJobRequest {
        group: StrBytes,
        topic: StrBytes,
        partition: i32,
        offset: i64,
    }

    SkipJobResponse {
        error_code: i16,
        error_message: StrBytes,
        /// As it was before.
        job: Job,
        has_dead_letter: bool,
    }

    /// A leader asks the coordinator of a group on which other nodes workers wait for records.
    FindIdleWorkersRequest {
        group: StrBytes,
        node_id: i32,
        /// Workers have lately waited on the sender.
        has_idle_workers: bool,
        /// Records wait on the sender, and the readers of their partition do not come.
        needs_more_readers: bool,
    }

    FindIdleWorkersResponse {
        nodes: Vec<i32>,
    }

    /// Records wait for these members on the sender, so they should not wait on the receiver.
    CallWorkersRequest {
        group: StrBytes,
        members: Vec<StrBytes>,
    }

    CallWorkersResponse {}
}

api!(10_060, 0..=0, DescribeJobsRequest => DescribeJobsResponse);
api!(10_061, 0..=0, SkipJobRequest => SkipJobResponse);
api!(10_062, 0..=0, FindIdleWorkersRequest => FindIdleWorkersResponse);
api!(10_063, 0..=0, CallWorkersRequest => CallWorkersResponse);
