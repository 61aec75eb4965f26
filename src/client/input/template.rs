//! Converts pieces of input to records. Pure.

use std::time::Duration;

use bytes::Bytes;

use super::object::Object;
use crate::producer::accumulator::NewRecord;
use klamm_base::ids::TimestampMs;
use klamm_protocol::record::delivery_time;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputForm {
    /// A line is a value, or a key and a value.
    Lines,
    /// JSON objects, or an array of them.
    Json,
    /// The whole input is one value.
    Whole,
}

/// Common properties of all records of a run, and how to parse their input.
#[derive(Clone, Debug)]
pub struct Template {
    pub form: InputForm,
    /// Text between key and value in a line.
    pub key_separator: Option<Bytes>,
    /// Text that ends a line in place of a line break.
    pub delimiter: Option<Bytes>,
    /// Key of all records.
    pub key: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    pub delivery: Option<DeliveryTime>,
    pub partition: Option<i32>,
    /// Timestamp of all records; the current time if absent.
    pub timestamp: Option<TimestampMs>,
    /// Text that means null, for a value or a key.
    pub null_marker: Option<String>,
    pub keep_partition: bool,
}

/// When share groups deliver the records.
#[derive(Clone, Copy, Debug)]
pub enum DeliveryTime {
    At(TimestampMs),
    /// Counted for each record from the time at which it is read.
    In(Duration),
}

impl Template {
    /// Whether the input is decoded as text. Otherwise its bytes are used unchanged.
    pub fn is_text(&self) -> bool {
        match self.form {
            InputForm::Json => true,
            InputForm::Lines => self.key_separator.is_some() && !self.has_zero_separator(),
            InputForm::Whole => false,
        }
    }

    /// Input with such separators can look like UTF-16.
    pub fn has_zero_separator(&self) -> bool {
        let mut separators = self.key_separator.iter().chain(&self.delimiter);
        separators.any(|it| it.contains(&0))
    }

    /// Applies the options to the record of a JSON object.
    pub(super) fn complete(&self, object: &mut Object<'_>, now: TimestampMs) {
        // Another topic may have fewer partitions.
        let own_partition = object.partition.filter(|_| self.keep_partition);
        object.partition = self.partition.or(own_partition);
        object.record.timestamp = self.timestamp.or(object.timestamp).unwrap_or(now);
        if let Some(key) = &self.key {
            object.replace_key(key.clone());
        }
        object.record.headers.extend(self.headers_at(now));
    }

    fn headers_at(&self, now: TimestampMs) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        let time = self.delivery.map(|delivery| match delivery {
            DeliveryTime::At(time) => time,
            DeliveryTime::In(delay) => {
                now.saturating_add(delay.as_millis().try_into().unwrap_or(i64::MAX))
            }
        });
        let header = time.map(|time| (delivery_time::HEADER.into(), Some(time.to_string().into())));
        self.headers.iter().cloned().chain(header)
    }

    /// The record for a line or a whole input. `None` for an empty line in keyed input.
    pub(super) fn record(
        &self,
        input: Bytes,
        now: TimestampMs,
    ) -> Result<Option<NewRecord>, String> {
        if self.form == InputForm::Whole {
            return Ok(Some(self.with(self.key.clone(), Some(input), now)));
        }
        let (key, value) = match &self.key_separator {
            None => (self.key.clone(), input),
            Some(separator) => match memchr::memmem::find(&input, separator) {
                Some(at) => (Some(input.slice(..at)), input.slice(at + separator.len()..)),
                None if input.trim_ascii().is_empty() => return Ok(None),
                None => {
                    let separator = String::from_utf8_lossy(separator);
                    return Err(format!("there is no {separator:?} between key and value"));
                }
            },
        };
        let not_null = |bytes: &Bytes| {
            self.null_marker
                .as_ref()
                .is_none_or(|marker| bytes != marker.as_bytes())
        };
        let (key, value) = (key.filter(not_null), Some(value).filter(not_null));
        Ok(Some(self.with(key, value, now)))
    }

    fn with(&self, key: Option<Bytes>, value: Option<Bytes>, now: TimestampMs) -> NewRecord {
        NewRecord {
            timestamp: self.timestamp.unwrap_or(now),
            key,
            value,
            headers: self.headers_at(now).collect(),
        }
    }
}

/// Removes the line end: `\n`, or `\r\n` like Kafka's console producer.
pub fn without_line_end(line: &mut Vec<u8>) {
    if line.pop_if(|byte| *byte == b'\n').is_some() {
        line.pop_if(|byte| *byte == b'\r');
    }
}

/// Parses a header: `KEY=VALUE`, or `KEY` for a null value.
pub fn header(text: &str) -> Result<(Bytes, Option<Bytes>), String> {
    let (key, value) = text
        .split_once('=')
        .map_or((text, None), |(key, value)| (key, Some(value)));
    if key.is_empty() {
        return Err("expected KEY=VALUE".into());
    }
    Ok((
        Bytes::from(key.to_owned()),
        value.map(|value| Bytes::from(value.to_owned())),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template() -> Template {
        Template {
            form: InputForm::Lines,
            key_separator: None,
            delimiter: None,
            key: None,
            headers: Vec::new(),
            delivery: None,
            partition: None,
            timestamp: None,
            null_marker: None,
            keep_partition: true,
        }
    }

    fn pair(template: &Template, line: &str) -> Result<(Option<String>, Option<String>), String> {
        let record = template
            .record(Bytes::from(line.to_owned()), 5)?
            .expect("the line is not empty");
        let text = |bytes: Option<Bytes>| bytes.map(|b| String::from_utf8(b.to_vec()).unwrap());
        Ok((text(record.key), text(record.value)))
    }

    fn some(
        key: Option<&str>,
        value: Option<&str>,
    ) -> Result<(Option<String>, Option<String>), String> {
        Ok((key.map(str::to_owned), value.map(str::to_owned)))
    }

    #[test]
    fn lines_are_values_or_pairs() {
        assert_eq!(pair(&template(), "a:b"), some(None, Some("a:b")));
        assert_eq!(pair(&template(), ""), some(None, Some("")));
        let keyed = Template {
            key_separator: Some("::".into()),
            ..template()
        };
        assert_eq!(pair(&keyed, "a::b::c"), some(Some("a"), Some("b::c")));
        assert_eq!(pair(&keyed, "::b"), some(Some(""), Some("b")));
        assert_eq!(
            pair(&keyed, "a:b"),
            Err("there is no \"::\" between key and value".into())
        );
        for empty in ["", "  "] {
            assert_eq!(keyed.record(Bytes::from(empty), 5), Ok(None));
        }
        let nulls = Template {
            null_marker: Some("NULL".into()),
            ..keyed
        };
        assert_eq!(pair(&nulls, "a::NULL"), some(Some("a"), None));
        assert_eq!(pair(&nulls, "NULL::a"), some(None, Some("a")));
    }

    #[test]
    fn options_apply_to_json_too() {
        let completed = |template: Template, line: &str| {
            let mut object = Object::parse(line.as_bytes(), false).unwrap();
            template.complete(&mut object, 5);
            (object.partition, object.record.timestamp)
        };
        let fixed = Template {
            partition: Some(1),
            timestamp: Some(9),
            ..template()
        };
        let ignoring = Template {
            keep_partition: false,
            ..template()
        };
        let line = r#"{"partition": 2, "timestamp": 3}"#;
        assert_eq!(completed(fixed, line), (Some(1), 9));
        assert_eq!(completed(ignoring, line), (None, 3));
        assert_eq!(completed(template(), r#"{"partition": 2}"#), (Some(2), 5));
    }

    #[test]
    fn line_ends_of_unix_and_windows_are_removed() {
        for (line, rest) in [
            ("a\n", "a"),
            ("a\r\n", "a"),
            ("a\r", "a\r"),
            ("a", "a"),
            ("\n", ""),
            ("", ""),
        ] {
            let mut bytes = line.as_bytes().to_vec();
            without_line_end(&mut bytes);
            assert_eq!(bytes, rest.as_bytes());
        }
        assert_eq!(header("a=b=c"), Ok(("a".into(), Some("b=c".into()))));
        assert_eq!(header("a"), Ok(("a".into(), None)));
        assert!(header("=b").is_err());
    }
}
