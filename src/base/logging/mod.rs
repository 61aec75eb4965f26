//! The log of the process: text or JSON lines on stderr, with a level per module that can be
//! changed at run time.
//!
//! Invariants: no field can start a new line or send control characters to a terminal. If similar
//! events are more frequent than [`limit::MOST`] per [`limit::WINDOW`], some are suppressed, and
//! the next line reports how many. A slow reader of stderr never blocks a thread.

mod format;
mod levels;
mod limit;
mod names;
mod stderr;

use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::{Subscriber, error};
use tracing_subscriber::Registry;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, reload};

pub use self::format::LogFormat;
pub use self::levels::{BadLevels, LevelError, Levels, LogLevel, ROOT};
pub use self::limit::EventCounts;
use self::limit::Limiter;
use self::stderr::Lines;

/// The handle of the log: its levels and its counters. A process has one log, which all its brokers
/// share.
pub struct Logging {
    levels: Mutex<Levels>,
    filter: Box<dyn Fn(Levels) + Send + Sync>,
    counts: Arc<EventCounts>,
}

/// Another subscriber was installed before.
#[derive(Debug, thiserror::Error)]
#[error("the log is already started")]
pub struct AlreadyStarted;

impl Logging {
    /// Starts the log of this process on stderr. From now on it also contains panics.
    pub fn start(levels: Levels, format: LogFormat) -> Result<Arc<Logging>, AlreadyStarted> {
        let colours =
            io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|v| v.is_empty());
        let (subscriber, logging) = Logging::build(levels, format, colours, Lines::to_stderr());
        subscriber.try_init().map_err(|_| AlreadyStarted)?;
        std::panic::set_hook(Box::new(|panic| {
            let thread = std::thread::current();
            let place = panic
                .location()
                .map(ToString::to_string)
                .unwrap_or_default();
            let what = panic.payload_as_str().unwrap_or("no message");
            error!(
                thread = thread.name().unwrap_or("unnamed"),
                place, "panicked: {what}"
            );
        }));
        Ok(Arc::new(logging))
    }

    fn build<W>(
        levels: Levels,
        format: LogFormat,
        colours: bool,
        writer: W,
    ) -> (impl Subscriber + Send + Sync, Logging)
    where
        W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
    {
        let counts = Arc::new(EventCounts::default());
        let limiter = Arc::new(Limiter::new(counts.clone()));
        let (filter, handle) = reload::Layer::<Levels, Registry>::new(levels.clone());
        let subscriber = tracing_subscriber::registry()
            .with(filter)
            .with(limit::LimitLayer(limiter.clone()))
            .with(format::layer(format, colours, limiter, writer).boxed());
        // Reloading fails only if the subscriber no longer exists. Then there is no log anyway.
        let filter = Box::new(move |levels| drop(handle.reload(levels)));
        (
            subscriber,
            Logging {
                levels: Mutex::new(levels),
                filter,
                counts,
            },
        )
    }

    /// All loggers with their effective levels, by name: `root`, the parts of klamm, and loggers
    /// with their own level.
    pub fn loggers(&self) -> Vec<(String, LogLevel)> {
        self.levels.lock().loggers()
    }

    /// Sets (`Some`) or removes (`None`) levels of loggers: all of them, or none if one is invalid.
    /// With `validate_only`, nothing changes.
    ///
    /// The rules are those of Kafka's `RuntimeLoggerManager`: the logger must exist, the level must
    /// be one of Kafka's, and `root` always has a level.
    pub fn alter<'a>(
        &self,
        changes: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
        validate_only: bool,
    ) -> Result<(), LevelError> {
        let mut levels = self.levels.lock();
        let mut changed = levels.clone();
        for (logger, level) in changes {
            match level {
                Some(level) => changed.set(logger, level)?,
                None => changed.unset(logger)?,
            }
        }
        if !validate_only && changed != *levels {
            (self.filter)(changed.clone());
            *levels = changed;
        }
        Ok(())
    }

    /// Number of logged events.
    pub fn counts(&self) -> &Arc<EventCounts> {
        &self.counts
    }
}

impl fmt::Debug for Logging {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Logging")
            .field("levels", &self.levels)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
