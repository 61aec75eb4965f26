//! Log levels by logger: parsing, the known loggers, and the level in effect.
//!
//! Loggers are modules written with dots, as in Kafka's BROKER_LOGGER resource: `klamm.api.data`,
//! with `root` at the top. A logger without its own level inherits from the nearest one above it.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, Layer};

use super::names;

/// The top logger, with Kafka's name.
pub const ROOT: &str = "root";

/// The parts of klamm that have a logger `klamm.<part>`.
const PARTS: &[&str] = &[
    "base",
    "metrics",
    "config",
    "record",
    "protocol",
    "storage",
    "tier",
    "metadata",
    "security",
    "quota",
    "remote",
    "peer",
    "quorum",
    "controller",
    "replica",
    "coordinator",
    "broker",
    "api",
    "server",
    "link",
    "schema",
    "web",
    "registry",
    "rest",
    "console",
    "http",
    "node",
    "client",
    "load",
    "cli",
];

/// Libraries whose events are logged, with their default levels.
const LIBRARIES: &[(&str, LogLevel)] = &[
    ("hyper", LogLevel::Warn),
    // It reports every message that a stopped node does not get. klamm.quorum logs what matters.
    ("openraft", LogLevel::Fatal),
    ("tokio", LogLevel::Warn),
];

/// A level with Kafka's name (`LogLevelConfig`). klamm logs nothing at FATAL, so FATAL turns a
/// logger off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    Fatal,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl LogLevel {
    pub const ALL: [LogLevel; 6] = [
        LogLevel::Trace,
        LogLevel::Debug,
        LogLevel::Info,
        LogLevel::Warn,
        LogLevel::Error,
        LogLevel::Fatal,
    ];

    pub fn name(self) -> &'static str {
        match self {
            LogLevel::Fatal => "FATAL",
            LogLevel::Error => "ERROR",
            LogLevel::Warn => "WARN",
            LogLevel::Info => "INFO",
            LogLevel::Debug => "DEBUG",
            LogLevel::Trace => "TRACE",
        }
    }

    fn filter(self) -> LevelFilter {
        match self {
            LogLevel::Fatal => LevelFilter::OFF,
            LogLevel::Error => LevelFilter::ERROR,
            LogLevel::Warn => LevelFilter::WARN,
            LogLevel::Info => LevelFilter::INFO,
            LogLevel::Debug => LevelFilter::DEBUG,
            LogLevel::Trace => LevelFilter::TRACE,
        }
    }

    fn find(name: &str) -> Option<LogLevel> {
        LogLevel::ALL
            .into_iter()
            .find(|level| level.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Why a level cannot be changed. Kafka's code is INVALID_CONFIG.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelError {
    #[error(
        "logger {0} does not exist; use root, klamm, klamm.<module>, or the libraries hyper, openraft and tokio"
    )]
    NoSuchLogger(String),
    #[error(
        "cannot set the level of logger {logger} to {level}; use TRACE, DEBUG, INFO, WARN, ERROR or FATAL"
    )]
    NoSuchLevel { logger: String, level: String },
    #[error("the level of the root logger cannot be removed")]
    RootNeedsLevel,
}

/// Why a list of levels is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error} (expected a list such as info,klamm.api=debug)")]
pub struct BadLevels {
    error: LevelError,
}

/// The configured levels. Invariant: `root` has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Levels {
    root: LogLevel,
    /// By name, with dots.
    own: BTreeMap<String, LogLevel>,
}

impl Default for Levels {
    fn default() -> Self {
        let own = LIBRARIES
            .iter()
            .map(|(name, level)| ((*name).to_owned(), *level))
            .collect();
        Levels {
            root: LogLevel::Info,
            own,
        }
    }
}

impl Levels {
    /// Sets the level of a logger.
    pub fn set(&mut self, logger: &str, level: &str) -> Result<(), LevelError> {
        let logger = canonical(logger)?;
        let Some(level) = LogLevel::find(level) else {
            return Err(LevelError::NoSuchLevel {
                logger,
                level: level.into(),
            });
        };
        if logger == ROOT {
            self.root = level;
        } else {
            self.own.insert(logger, level);
        }
        Ok(())
    }

    /// Removes the level of a logger, which then inherits again.
    pub fn unset(&mut self, logger: &str) -> Result<(), LevelError> {
        let logger = canonical(logger)?;
        if logger == ROOT {
            return Err(LevelError::RootNeedsLevel);
        }
        self.own.remove(&logger);
        Ok(())
    }

    /// The effective level of a logger.
    pub fn level(&self, logger: &str) -> LogLevel {
        let mut name = logger;
        loop {
            if let Some(level) = self.own.get(name) {
                return *level;
            }
            match name.rsplit_once('.') {
                Some((above, _)) => name = above,
                None => return self.root,
            }
        }
    }

    /// `root`, klamm's parts, the libraries, and every logger with its own level.
    pub fn loggers(&self) -> Vec<(String, LogLevel)> {
        let parts = PARTS.iter().map(|part| format!("klamm.{part}"));
        let libraries = LIBRARIES.iter().map(|(name, _)| (*name).to_owned());
        let mut names: Vec<String> = parts
            .chain(libraries)
            .chain(self.own.keys().cloned())
            .chain(["klamm".into()])
            .collect();
        names.sort();
        names.dedup();
        let root = (ROOT.to_owned(), self.root);
        let others = names.into_iter().map(|name| {
            let level = self.level(&name);
            (name, level)
        });
        std::iter::once(root).chain(others).collect()
    }

    fn enables(&self, event: &Metadata<'_>) -> bool {
        let logger = names::target(event.target()).replace("::", ".");
        *event.level() <= self.level(&logger).filter()
    }
}

/// The filter of the log. Each place that logs is judged once, and again when levels change.
impl<S: Subscriber> Layer<S> for Levels {
    fn register_callsite(&self, event: &'static Metadata<'static>) -> Interest {
        match self.enables(event) {
            true => Interest::always(),
            false => Interest::never(),
        }
    }

    fn enabled(&self, event: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.enables(event)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let levels = self.own.values().chain([&self.root]);
        levels.max().map(|level| level.filter())
    }
}

/// Parses a list: a level for `root`, and `logger=level` for others. Loggers that are not named
/// keep their defaults.
impl FromStr for Levels {
    type Err = BadLevels;

    fn from_str(list: &str) -> Result<Self, BadLevels> {
        let mut levels = Levels::default();
        for element in list
            .split(',')
            .map(str::trim)
            .filter(|element| !element.is_empty())
        {
            let (logger, level) = element.split_once('=').unwrap_or((ROOT, element));
            levels
                .set(logger.trim(), level.trim())
                .map_err(|error| BadLevels { error })?;
        }
        Ok(levels)
    }
}

/// The name with dots, if the logger exists.
fn canonical(logger: &str) -> Result<String, LevelError> {
    let name = logger.replace("::", ".");
    let mut parts = name.split('.');
    let first = parts.next().unwrap_or_default();
    let exists = match (first, parts.next()) {
        (ROOT | "klamm", None) => true,
        ("klamm", Some(part)) => PARTS.contains(&part),
        (library, _) => LIBRARIES.iter().any(|(name, _)| *name == library),
    };
    let letters = |part: &str| {
        !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
    };
    if exists && name.len() <= 256 && name.split('.').all(letters) {
        Ok(name)
    } else {
        Err(LevelError::NoSuchLogger(logger.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_crate_logs_below_a_known_logger() {
        for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).unwrap() {
            let folder = entry.unwrap().path();
            let name = folder.file_name().unwrap().to_str().unwrap();
            // `network` has only submodules, which are parts of their own.
            if folder.is_dir() && name != "network" {
                assert!(PARTS.contains(&name), "{name}");
            }
        }
    }

    #[test]
    fn logger_inherits_the_nearest_level_above() {
        let levels: Levels = "warn, klamm.api=debug,klamm::api::data=TRACE"
            .parse()
            .unwrap();
        for (logger, level) in [
            ("root", LogLevel::Warn),
            ("klamm", LogLevel::Warn),
            ("klamm.api", LogLevel::Debug),
            ("klamm.api.group", LogLevel::Debug),
            ("klamm.api.data.fetch", LogLevel::Trace),
            ("openraft.core", LogLevel::Fatal),
        ] {
            assert_eq!(levels.level(logger), level, "{logger}");
        }
        let loggers = levels.loggers();
        assert_eq!(loggers[0], ("root".into(), LogLevel::Warn));
        assert!(loggers.contains(&("klamm.server".into(), LogLevel::Warn)));
        assert!(loggers.contains(&("klamm.api.data".into(), LogLevel::Trace)));
        assert!(
            loggers.is_sorted_by(|a, b| a.0 == ROOT || a.0 < b.0),
            "each is listed once"
        );
    }

    #[test]
    fn set_levels_can_be_removed() {
        let mut levels = Levels::default();
        levels.set("klamm.replica", "trace").unwrap();
        assert_ne!(levels, Levels::default());
        levels.unset("klamm.replica").unwrap();
        assert_eq!(levels, Levels::default());
        assert_eq!(levels.unset("root"), Err(LevelError::RootNeedsLevel));
    }

    #[test]
    fn unknown_loggers_and_levels_are_rejected() {
        for logger in [
            "",
            "kafka.server.KafkaApis",
            "klamm.nothing",
            "klamm.api.",
            "klamm..api",
            "klamm.api.x y",
            "rootless",
        ] {
            assert_eq!(
                Levels::default().set(logger, "INFO"),
                Err(LevelError::NoSuchLogger(logger.into()))
            );
        }
        assert!(matches!(
            Levels::default().set("klamm", "LOUD"),
            Err(LevelError::NoSuchLevel { .. })
        ));
        let error = "klamm.api=loud".parse::<Levels>().unwrap_err().to_string();
        assert!(
            error.contains("klamm.api") && error.contains("loud") && error.contains("WARN"),
            "{error}"
        );
    }
}
