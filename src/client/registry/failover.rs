//! Sends a call to the servers of a registry, one after the other, until one answers or the time is
//! over.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep, timeout_at};

use super::error::RegistryError;
use super::exchange::{Call, exchange};
use super::server::Server;
use crate::retry::pause;

/// This many servers can use up their share of the time.
const SHARES: usize = 3;

pub struct Registry {
    servers: Vec<Server>,
    /// For each server, whether it has answered as only a registry does.
    is_registry: Vec<AtomicBool>,
    /// For one call with its retries.
    timeout: Duration,
    /// The server that has answered last.
    preferred: AtomicUsize,
    /// Set after the first answer. Before it, a wrong address is more likely than a restart.
    is_found: AtomicBool,
}

impl Registry {
    pub fn new(servers: Vec<Server>, timeout: Duration) -> Self {
        assert!(!servers.is_empty(), "a registry has an address");
        Self {
            is_registry: servers.iter().map(|_| AtomicBool::new(false)).collect(),
            servers,
            timeout,
            preferred: AtomicUsize::new(0),
            is_found: AtomicBool::new(false),
        }
    }

    /// The URL of the server that has answered last.
    pub(super) fn url(&self) -> String {
        self.servers[self.preferred.load(Relaxed)].url.to_string()
    }

    pub(super) async fn send(&self, call: &Call<'_>) -> Result<Bytes, RegistryError> {
        let (deadline, mut round) = (Instant::now() + self.timeout, 0);
        loop {
            let error = match self.try_each(call, deadline).await {
                Ok(answer) => return answer,
                Err(error) => error,
            };
            let may_pass = is_temporary(&error) || self.is_found.load(Relaxed);
            if !may_pass || Instant::now() + pause(round) >= deadline {
                return Err(error);
            }
            sleep(pause(round)).await;
            round += 1;
        }
    }

    /// Returns the first final answer. If there is none, the error is the most telling one.
    async fn try_each(
        &self,
        call: &Call<'_>,
        deadline: Instant,
    ) -> Result<Result<Bytes, RegistryError>, RegistryError> {
        let (count, first) = (self.servers.len(), self.preferred.load(Relaxed));
        let share = self.timeout / count.min(SHARES) as u32;
        let mut errors = Vec::new();
        for index in (first..count).chain(0..first) {
            let server = &self.servers[index];
            let answer = timeout_at(deadline.min(Instant::now() + share), self.ask(index, call));
            let answer = answer.await.unwrap_or_else(|_| {
                Err(RegistryError::Unreachable {
                    url: server.url.to_string(),
                    why: "no answer in time".into(),
                })
            });
            match answer {
                Err(error) if is_of_one_server(&error) => errors.push(error),
                answer => {
                    self.preferred.store(index, Relaxed);
                    self.is_found.store(true, Relaxed);
                    return Ok(answer);
                }
            }
        }
        let is_silent = |it: &_| matches!(it, RegistryError::Unreachable { .. });
        let errors = errors.into_iter();
        let telling = errors.min_by_key(|it| (!is_temporary(it), is_silent(it)));
        Err(telling.expect("there is a server"))
    }

    /// Not every registry has every call. So a path that a server does not know is absent if the server is a registry.
    async fn ask(&self, index: usize, call: &Call<'_>) -> Result<Bytes, RegistryError> {
        let (server, is_registry) = (&self.servers[index], &self.is_registry[index]);
        let answer = exchange(server, call).await;
        if is_registry.load(Relaxed) {
            return answer;
        }
        match &answer {
            Ok(body) if body.starts_with(b"[") || body.starts_with(b"{") => {
                is_registry.store(true, Relaxed)
            }
            Err(error) if error.is_unknown_path() => {
                if !has_global_level(server).await {
                    return Err(RegistryError::NoRegistry {
                        url: server.url.to_string(),
                        why: "the server answered 404 Not Found".into(),
                    });
                }
                is_registry.store(true, Relaxed);
            }
            _ => {}
        }
        answer
    }
}

/// Every registry has this call, and its answer is short.
async fn has_global_level(server: &Server) -> bool {
    let call = Call {
        method: Method::GET,
        target: "/config",
        body: Bytes::new(),
    };
    let body = exchange(server, &call).await.unwrap_or_default();
    let config: Map<String, Value> = serde_json::from_slice(&body).unwrap_or_default();
    config.contains_key("compatibilityLevel")
}

fn is_temporary(error: &RegistryError) -> bool {
    matches!(
        error,
        RegistryError::Refused {
            status: 408 | 429 | 500..,
            ..
        }
    )
}

/// Whether another server may answer differently.
fn is_of_one_server(error: &RegistryError) -> bool {
    use RegistryError::{NoRegistry, Tls, Unreachable};
    is_temporary(error) || matches!(error, Unreachable { .. } | Tls { .. } | NoRegistry { .. })
}
