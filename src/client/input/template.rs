//! Converts pieces of input to records. Pure.

use bytes::Bytes;

use crate::producer::accumulator::NewRecord;
use crate::records::json;
use klamm_base::ids::TimestampMs;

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
    pub partition: Option<i32>,
    /// Timestamp of all records; the current time if absent.
    pub timestamp: Option<TimestampMs>,
    /// Text that means null, for a value or a key.
    pub null_marker: Option<String>,
    pub keep_partition: bool,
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

    /// The record for one piece of the input, and its partition if that is fixed. `None` for an
    /// empty line in keyed input.
    pub fn record(
        &self,
        input: Bytes,
        now: TimestampMs,
    ) -> Result<Option<(Option<i32>, NewRecord)>, String> {
        let stamp = self.timestamp.unwrap_or(now);
        match self.form {
            InputForm::Json => {
                let mut parsed = json::parse(&input, self.keep_partition)?;
                let record = &mut parsed.record;
                record.timestamp = self.timestamp.or(parsed.timestamp).unwrap_or(now);
                record.headers.extend(self.headers.iter().cloned());
                if let Some(key) = &self.key {
                    record.key = Some(key.clone());
                }
                Ok(Some((self.partition.or(parsed.partition), parsed.record)))
            }
            InputForm::Whole => Ok(Some((
                self.partition,
                self.with(self.key.clone(), Some(input), stamp),
            ))),
            InputForm::Lines => {
                let (key, value) = match &self.key_separator {
                    None => (self.key.clone(), input),
                    Some(separator) => match find(&input, separator) {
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
                Ok(Some((
                    self.partition,
                    self.with(key.filter(not_null), Some(value).filter(not_null), stamp),
                )))
            }
        }
    }

    fn with(&self, key: Option<Bytes>, value: Option<Bytes>, timestamp: TimestampMs) -> NewRecord {
        NewRecord {
            timestamp,
            key,
            value,
            headers: self.headers.clone(),
        }
    }
}

fn find(bytes: &[u8], word: &[u8]) -> Option<usize> {
    bytes.windows(word.len()).position(|window| window == word)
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
            partition: None,
            timestamp: None,
            null_marker: None,
            keep_partition: true,
        }
    }

    fn pair(template: &Template, line: &str) -> Result<(Option<String>, Option<String>), String> {
        let (_, record) = template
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
        let json = Template {
            form: InputForm::Json,
            partition: Some(1),
            timestamp: Some(9),
            ..template()
        };
        let (partition, record) = json
            .record(
                Bytes::from_static(br#"{"partition": 2, "timestamp": 3, "value": "v"}"#),
                5,
            )
            .unwrap()
            .unwrap();
        assert_eq!((partition, record.timestamp), (Some(1), 9));
        let json = Template {
            form: InputForm::Json,
            ..template()
        };
        let (partition, record) = json
            .record(Bytes::from_static(br#"{"partition": 2, "value": "v"}"#), 5)
            .unwrap()
            .unwrap();
        assert_eq!((partition, record.timestamp), (Some(2), 5));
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
