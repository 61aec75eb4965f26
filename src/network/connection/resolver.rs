//! Looks up host names in the background, and keeps their last addresses (decision 57).
//!
//! Invariants:
//! - a name has at most one running look-up, which continues when its caller stops waiting
//! - a caller waits longer than [`FRESH_WAIT`] only for a name that was never resolved

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use std::{fmt, io};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use klamm_base::bind;
use klamm_base::tasks::spawn_vital_thread;

/// Connection attempts within this time share one look-up.
const FRESH_FOR: Duration = Duration::from_millis(250);
/// A working name server answers within this time.
const FRESH_WAIT: Duration = Duration::from_millis(100);
/// A look-up that takes this long has waited for a name server in vain.
const SLOW: Duration = Duration::from_secs(1);
/// A slow look-up is reported for this long, unless a later one is fast.
const REPORTED_FOR: Duration = Duration::from_secs(60);
/// The source of a link can advertise any number of names.
const MAX_NAMES: usize = 4096;

/// Finds the addresses of a host name. May block for a long time.
pub trait NameService: Send + Sync {
    fn look_up(&self, host: &str) -> io::Result<Vec<IpAddr>>;
}

/// The resolver of the operating system.
pub struct SystemNames;

impl NameService for SystemNames {
    fn look_up(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        bind::addresses(host)
    }
}

/// Clones share their addresses. The default is one for the whole process.
#[derive(Clone)]
pub struct Resolver {
    service: Arc<dyn NameService>,
    names: Arc<Mutex<HashMap<String, watch::Sender<Name>>>>,
}

/// At least one address of a host.
#[derive(Debug, PartialEq, Eq)]
pub struct Resolved {
    pub addresses: Vec<IpAddr>,
    /// False if they are the last known ones, because the look-up is slow or has failed.
    pub is_current: bool,
}

#[derive(Default)]
struct Name {
    /// From the last look-up that has succeeded.
    addresses: Vec<IpAddr>,
    running_since: Option<Instant>,
    last: Option<LookUp>,
}

struct LookUp {
    ended: Instant,
    took: Duration,
    error: Option<Arc<io::Error>>,
}

impl Name {
    fn is_due(&self) -> bool {
        let is_old = |last: &LookUp| last.ended.elapsed() >= FRESH_FOR;
        self.running_since.is_none() && self.last.as_ref().is_none_or(is_old)
    }

    fn finish(&mut self, found: io::Result<Vec<IpAddr>>) {
        let begun = self.running_since.take().expect("a look-up was running");
        let error = match found {
            Ok(addresses) if addresses.is_empty() => {
                Some(io::Error::other("the name has no address"))
            }
            Ok(addresses) => {
                self.addresses = addresses;
                None
            }
            Err(error) => Some(error),
        };
        self.last = Some(LookUp {
            ended: Instant::now(),
            took: begun.elapsed(),
            error: error.map(Arc::new),
        });
    }

    /// The time of the running look-up or of the last one, whichever is longer.
    fn delay(&self) -> Duration {
        let last = self
            .last
            .as_ref()
            .filter(|it| it.ended.elapsed() < REPORTED_FOR);
        let running = self.running_since.map(|since| since.elapsed());
        running.max(last.map(|it| it.took)).unwrap_or_default()
    }
}

impl Resolver {
    pub fn new(service: Arc<dyn NameService>) -> Self {
        Self {
            service,
            names: Arc::default(),
        }
    }

    /// The addresses of a name or an IP address. Waits up to `limit` if none is known yet.
    pub async fn resolve(&self, host: &str, limit: Duration) -> Result<Resolved, Arc<io::Error>> {
        if let Ok(address) = host.parse() {
            return Ok(Resolved {
                addresses: vec![address],
                is_current: true,
            });
        }
        let mut name = self.begin(host);
        let wait = match &*name.borrow() {
            unknown if unknown.addresses.is_empty() => limit,
            known => FRESH_WAIT.saturating_sub(known.delay()),
        };
        let _ = timeout(wait, name.wait_for(|it| it.running_since.is_none())).await;
        let name = name.borrow();
        let error = name.last.as_ref().and_then(|it| it.error.clone());
        if name.addresses.is_empty() {
            let reason = format!(
                "the look-up of the name takes more than {} s",
                limit.as_secs_f64()
            );
            return Err(error.unwrap_or_else(|| Arc::new(io::Error::other(reason))));
        }
        Ok(Resolved {
            addresses: name.addresses.clone(),
            is_current: name.running_since.is_none() && error.is_none(),
        })
    }

    /// Begins a look-up for later connections.
    pub(crate) fn refresh(&self, host: &str) {
        if host.parse::<IpAddr>().is_err() {
            self.begin(host);
        }
    }

    /// The names whose look-ups are slow, in order, with the time that they take.
    pub(crate) fn slow(&self) -> Vec<(String, Duration)> {
        let names = self.names.lock();
        let delays = names
            .iter()
            .map(|(host, name)| (host, name.borrow().delay()));
        let slow = delays.filter(|(_, delay)| *delay >= SLOW);
        let mut slow: Vec<_> = slow.map(|(host, delay)| (host.clone(), delay)).collect();
        slow.sort();
        slow
    }

    fn begin(&self, host: &str) -> watch::Receiver<Name> {
        let name = self.entry(host);
        let is_due = name.send_if_modified(|name| {
            let is_due = name.is_due();
            if is_due {
                name.running_since = Some(Instant::now());
            }
            is_due
        });
        if is_due {
            let service = self.service.clone();
            let host = host.to_owned();
            let result = name.clone();
            // Not on the runtime's pool: a process that ends would wait for the name server.
            let started = spawn_vital_thread("resolver", move || {
                let found = service.look_up(&host);
                result.send_modify(|name| name.finish(found));
            });
            if let Err(error) = started {
                name.send_modify(|name| name.finish(Err(error)));
            }
        }
        name.subscribe()
    }

    fn entry(&self, host: &str) -> watch::Sender<Name> {
        let mut names = self.names.lock();
        if names.len() >= MAX_NAMES && !names.contains_key(host) {
            let idle = names.iter().filter_map(|(host, name)| {
                let name = name.borrow();
                let last = name
                    .last
                    .as_ref()
                    .filter(|_| name.running_since.is_none())?;
                Some((last.ended, host))
            });
            if let Some(oldest) = idle.min().map(|(_, host)| host.clone()) {
                names.remove(&oldest);
            }
        }
        names.entry(host.to_owned()).or_default().clone()
    }
}

impl Default for Resolver {
    fn default() -> Self {
        static SHARED: LazyLock<Resolver> = LazyLock::new(|| Resolver::new(Arc::new(SystemNames)));
        SHARED.clone()
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    /// Each look-up waits for the next answer.
    struct Answers(Mutex<mpsc::Receiver<io::Result<Vec<IpAddr>>>>);

    impl NameService for Answers {
        fn look_up(&self, _: &str) -> io::Result<Vec<IpAddr>> {
            self.0.lock().recv().map_err(io::Error::other)?
        }
    }

    fn ip(last: u8) -> Vec<IpAddr> {
        vec![[127, 0, 0, last].into()]
    }

    async fn until(condition: impl AsyncFn() -> bool) {
        let waiting = async {
            while !condition().await {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(30), waiting).await.unwrap();
    }

    #[tokio::test]
    async fn last_address_is_used_while_look_ups_hang_or_fail() {
        let (answer, answers) = mpsc::channel();
        let resolver = Resolver::new(Arc::new(Answers(Mutex::new(answers))));
        let resolve = async || resolver.resolve("n", LONG).await.unwrap();
        for _ in 0..3 {
            let error = resolver.resolve("n", Duration::ZERO).await.unwrap_err();
            assert!(error.to_string().contains("look-up"), "{error}");
        }
        // The abandoned attempts share one look-up, and its result counts.
        answer.send(Ok(ip(1))).unwrap();
        assert_eq!(resolve().await.addresses, ip(1));

        until(async || !resolve().await.is_current && !resolver.slow().is_empty()).await;
        assert_eq!(resolve().await.addresses, ip(1));
        let mut name = resolver.begin("n");
        answer.send(Err(io::Error::other("no server"))).unwrap();
        name.changed().await.unwrap();
        let stale = Resolved {
            addresses: ip(1),
            is_current: false,
        };
        assert_eq!(resolve().await, stale);

        until(async || {
            answer.send(Ok(ip(2))).unwrap();
            resolve().await.addresses == ip(2) && resolver.slow().is_empty()
        })
        .await;
    }
}
