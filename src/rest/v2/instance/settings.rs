//! The settings with which a consumer instance is created. Pure.

use std::time::Duration;

use serde_json::{Map, Value};

use crate::v2::records::format::Format;
use klamm_client::offsets::{IsolationLevel, OffsetSpec};
use klamm_web::Error;

/// Longest name of an instance, in bytes.
const NAME_BYTES: usize = 255;

pub struct Settings {
    pub name: Option<String>,
    pub format: Format,
    /// Where a partition without a usable offset is read. `None`: that is an error.
    pub reset: Option<OffsetSpec>,
    pub has_auto_commit: bool,
    pub isolation: IsolationLevel,
    pub min_bytes: usize,
    /// The longest wait for records.
    pub timeout: Duration,
}

struct Given<'a>(&'a Map<String, Value>);

impl Settings {
    /// Unknown keys are ignored.
    pub fn read(body: &Map<String, Value>) -> Result<Self, Error> {
        let given = Given(body);
        let name = given.text("id")?.or(given.text("name")?);
        // Clients remove `.` and `..` from the path of `base_uri`.
        let is_unusable = |it: &&String| matches!(&***it, "" | "." | "..") || it.len() > NAME_BYTES;
        if name.as_ref().filter(is_unusable).is_some() {
            let expected = format!("1 to {NAME_BYTES} bytes long, and not . or ..");
            return Err(invalid("name", &expected));
        }
        let formats = Format::EMBEDDED.map(|it| (it.name(), it));
        let resets = [
            ("latest", Some(OffsetSpec::Latest)),
            ("earliest", Some(OffsetSpec::Earliest)),
            ("none", None),
        ];
        let levels = [
            ("read_committed", IsolationLevel::ReadCommitted),
            ("read_uncommitted", IsolationLevel::ReadUncommitted),
        ];
        let flags = [("true", true), ("false", false)];
        let min_bytes = given.number(["fetch.min.bytes", "responseMinBytes"])?;
        let timeout = given.number(["consumer.request.timeout.ms", "requestWaitMs"])?;
        Ok(Self {
            name,
            format: given.choice("format", &formats)?,
            reset: given.choice("auto.offset.reset", &resets)?,
            has_auto_commit: given.choice("auto.commit.enable", &flags)?,
            isolation: given.choice("isolation.level", &levels)?,
            // With a negative number, a call waits for its whole timeout.
            min_bytes: usize::try_from(min_bytes.unwrap_or(0)).unwrap_or(usize::MAX),
            timeout: Duration::from_millis(timeout.unwrap_or(1000).max(0) as u64),
        })
    }
}

impl Given<'_> {
    /// Clients send numbers and booleans with and without quotes.
    fn text(&self, key: &str) -> Result<Option<String>, Error> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone())),
            Some(Value::Array(_) | Value::Object(_)) => Err(invalid(key, "a single value")),
            Some(other) => Ok(Some(other.to_string())),
        }
    }

    fn number(&self, [key, alias]: [&str; 2]) -> Result<Option<i64>, Error> {
        let text = self.text(key)?.or(self.text(alias)?);
        let parse = |text: String| text.parse().map_err(|_| invalid(key, "a whole number"));
        text.map(parse).transpose()
    }

    /// The first choice is the default.
    fn choice<T: Copy>(&self, key: &str, choices: &[(&str, T)]) -> Result<T, Error> {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        let text = self.text(key)?.unwrap_or_else(|| names[0].into());
        let found = names.iter().position(|it| it.eq_ignore_ascii_case(&text));
        let unknown = || invalid(key, &format!("one of {}", names.join(", ")));
        Ok(choices[found.ok_or_else(unknown)?].1)
    }
}

fn invalid(key: &str, expected: &str) -> Error {
    let message = format!("Invalid consumer configuration: {key} must be {expected}");
    Error::new(42204, message)
}
