//! Retries with increasing pauses until a deadline.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use klamm_network::connection::ClientError;

const FIRST_PAUSE: Duration = Duration::from_millis(50);
pub const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The pause after attempt number `attempt`, counted from 0. Doubles from 50 ms up to one second.
pub fn pause(attempt: u32) -> Duration {
    FIRST_PAUSE
        .saturating_mul(1 << attempt.min(16))
        .min(LONGEST_PAUSE)
}

/// Whether a producer or consumer retries after this error. Unlike single operations, they also
/// outlast a timeout and a broker that has left the cluster.
pub fn is_temporary(error: &ClientError) -> bool {
    error.is_retriable()
        || matches!(
            error,
            ClientError::Timeout { .. } | ClientError::UnknownBroker(_)
        )
}

/// The state of an operation that is retried.
#[derive(Debug)]
pub struct Retry {
    deadline: Instant,
    attempt: u32,
}

impl Retry {
    pub fn new(timeout: Duration) -> Self {
        Self {
            deadline: Instant::now() + timeout,
            attempt: 0,
        }
    }

    /// Waits before the next attempt. Returns `error` if it is not retriable or if the deadline
    /// would pass.
    pub async fn after(&mut self, error: ClientError) -> Result<(), ClientError> {
        let wait = pause(self.attempt);
        if !error.is_retriable() || Instant::now() + wait >= self.deadline {
            return Err(error);
        }
        self.attempt += 1;
        sleep(wait).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::ErrorCode;

    #[test]
    fn pauses_double_up_to_one_second() {
        let pauses: Vec<u128> = (0..7).map(|attempt| pause(attempt).as_millis()).collect();
        assert_eq!(pauses, [50, 100, 200, 400, 800, 1000, 1000]);
        assert_eq!(pause(u32::MAX), LONGEST_PAUSE);
    }

    #[tokio::test]
    async fn only_retriable_errors_are_retried_until_the_deadline() {
        let passing = || ClientError::refused("t", ErrorCode::NotLeaderOrFollower);
        let mut retry = Retry::new(Duration::from_millis(80));
        assert!(retry.after(passing()).await.is_ok());
        assert!(
            retry.after(passing()).await.is_err(),
            "the next pause would end after the deadline"
        );
        let lasting = ClientError::refused("t", ErrorCode::TopicAuthorizationFailed);
        assert!(
            Retry::new(Duration::from_secs(9))
                .after(lasting)
                .await
                .is_err()
        );
    }
}
