//! A timer that costs nothing while its deadline only moves away, as with every new message: it may ring
//! too early.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::Sleep;

use klamm_base::time::{Clock, Mono};

pub struct Alarm {
    clock: Clock,
    at: Option<Mono>,
    sleep: Pin<Box<Sleep>>,
}

impl Alarm {
    pub fn new(clock: Clock) -> Self {
        Self {
            clock,
            at: None,
            sleep: Box::pin(tokio::time::sleep(Duration::ZERO)),
        }
    }

    pub fn set(&mut self, at: Option<Mono>) {
        if let Some(at) = at
            && self.at.is_none_or(|set| at < set)
        {
            self.at = Some(at);
            self.sleep.as_mut().reset(self.clock.instant_of(at).into());
        }
    }

    pub async fn rings(&mut self) {
        match self.at {
            Some(_) => self.sleep.as_mut().await,
            None => std::future::pending().await,
        }
        self.at = None;
    }
}
