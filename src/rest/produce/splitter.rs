//! Finds the JSON objects in a stream that arrives in arbitrary pieces. Pure.
//!
//! Invariants: the result does not depend on the pieces, and each byte is scanned once.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use crate::spelling::BYTE_ORDER_MARK;
use klamm_web::Error;

/// A text, and the places of its objects.
type Group = (Bytes, Vec<Range<usize>>);

/// Most objects in a group. It limits the memory for receipts.
const GROUP_OBJECTS: usize = 1000;
/// A group ends with the object that reaches this size.
const GROUP_BYTES: usize = 1 << 20;

/// Follows only strings and brackets. The parser of each object checks the rest.
#[derive(Default)]
pub struct Splitter {
    object_bytes_max: usize,
    buffer: BytesMut,
    /// Set once it is known whether the stream begins with a byte order mark.
    has_begun: bool,
    scanned: usize,
    /// Where the incomplete object begins.
    start: usize,
    /// Complete objects in `buffer`.
    objects: Vec<Range<usize>>,
    depth: usize,
    in_string: bool,
    is_escaped: bool,
    /// Nothing after it can be trusted to be a record.
    error: Option<Error>,
}

impl Splitter {
    pub fn new(object_bytes_max: usize) -> Self {
        Self {
            object_bytes_max,
            ..Self::default()
        }
    }

    pub fn push(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
        self.scan();
    }

    /// Whether more input would only wait in memory.
    pub fn is_full(&self) -> bool {
        let is_large = self.objects.last().is_some_and(|it| it.end >= GROUP_BYTES);
        is_large || self.objects.len() >= GROUP_OBJECTS || self.error.is_some()
    }

    pub fn has_objects(&self) -> bool {
        !self.objects.is_empty()
    }

    /// Whether an object has begun and not ended.
    pub fn is_inside(&self) -> bool {
        self.depth > 0
    }

    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// The next group. The error comes after all objects.
    pub fn take(&mut self) -> Result<Option<Group>, Error> {
        if self.objects.is_empty()
            && let Some(error) = &self.error
        {
            return Err(error.clone());
        }
        // This also drops the spaces that keep an idle stream alive.
        let end = if self.is_inside() {
            self.start
        } else {
            self.scanned
        };
        let (text, objects) = (self.buffer.split_to(end), std::mem::take(&mut self.objects));
        (self.scanned, self.start) = (self.scanned - end, 0);
        if end > self.buffer.len() {
            // The rest must not keep the memory of a large group.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        self.scan();
        Ok((!objects.is_empty()).then(|| (text.freeze(), objects)))
    }

    fn scan(&mut self) {
        if !self.has_begun {
            if self.buffer.starts_with(BYTE_ORDER_MARK) {
                self.scanned = BYTE_ORDER_MARK.len();
            } else if BYTE_ORDER_MARK.starts_with(&self.buffer) {
                return;
            }
            self.has_begun = true;
        }
        while self.scanned < self.buffer.len() && !self.is_full() {
            self.error = self.scan_object().err();
        }
    }

    /// Scans to the end of the next object, or of the buffer.
    fn scan_object(&mut self) -> Result<(), Error> {
        let malformed = |why| Err(Error::new(400, format!("the stream is not valid: {why}")));
        if !self.is_inside() {
            let rest = self.buffer[self.scanned..].trim_ascii_start();
            self.start = self.buffer.len() - rest.len();
            self.scanned = self.start;
            match rest.first() {
                None => return Ok(()),
                Some(b'{') => {}
                Some(_) => return malformed("send JSON objects, without commas or a list"),
            }
        }
        let end = self.buffer.len().min(self.start + self.object_bytes_max);
        for (at, byte) in (self.scanned..).zip(&self.buffer[self.scanned..end]) {
            match (self.in_string, byte) {
                (true, ..b' ') => {
                    return malformed("a string has a line break or a control character");
                }
                (true, _) if self.is_escaped => self.is_escaped = false,
                (true, b'\\') => self.is_escaped = true,
                (_, b'"') => self.in_string = !self.in_string,
                (false, b'{' | b'[') => self.depth += 1,
                (false, b'}' | b']') if self.depth > 1 => self.depth -= 1,
                (false, b'}' | b']') => {
                    (self.depth, self.scanned) = (0, at + 1);
                    self.objects.push(self.start..self.scanned);
                    return Ok(());
                }
                _ => {}
            }
        }
        self.scanned = end;
        if end == self.buffer.len() {
            return Ok(());
        }
        let limit = self.object_bytes_max;
        let message = format!(
            "a record has more than {limit} bytes (http.request.max.bytes, socket.request.max.bytes)"
        );
        Err(Error::new(413, message))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};
    use serde_json::Value;

    use super::*;

    /// The objects, and the code of the error or whether the last object is incomplete.
    fn split(stream: &[u8], cuts: &[usize], limit: usize) -> (Vec<Vec<u8>>, Result<bool, u32>) {
        let (mut splitter, mut found, mut rest) = (Splitter::new(limit), Vec::new(), stream);
        for cut in cuts.iter().chain([&usize::MAX]) {
            splitter.push(rest.split_off(..rest.len().min(*cut)).unwrap());
            loop {
                match splitter.take() {
                    Ok(Some((text, all))) => {
                        found.extend(all.into_iter().map(|it| text[it].into()))
                    }
                    Ok(None) => break,
                    Err(error) => return (found, Err(error.code)),
                }
            }
            assert!(splitter.buffered() <= limit);
        }
        (found, Ok(splitter.is_inside()))
    }

    fn objects() -> impl Strategy<Value = Value> {
        let text = || r#"[a{}\[\]"\\ \né]{0,6}"#;
        let object = move |inner| btree_map(text(), inner, 0..3).prop_map(Value::from_iter);
        let leaf = prop_oneof![
            text().prop_map(Value::from),
            any::<i8>().prop_map(Value::from)
        ];
        let value = leaf.prop_recursive(3, 12, 3, move |inner| {
            prop_oneof![
                vec(inner.clone(), 0..3).prop_map(Value::from),
                object(inner)
            ]
        });
        object(value.boxed())
    }

    #[test]
    fn groups_have_a_limited_number_of_objects() {
        let mut splitter = Splitter::new(2);
        splitter.push("{} ".repeat(2500).as_bytes());
        let sizes = std::iter::from_fn(|| Some(splitter.take().unwrap()?.1.len()));
        assert_eq!(sizes.collect::<Vec<_>>(), [1000, 1000, 500]);
        assert_eq!(splitter.buffered(), 0);
    }

    #[test]
    fn byte_order_mark_is_skipped_only_at_the_beginning() {
        for cut in 0..5 {
            let found = split("\u{feff}{}\u{feff}{}".as_bytes(), &[cut], 10);
            assert_eq!(found, (vec![b"{}".to_vec()], Err(400)));
        }
    }

    proptest! {
        #![proptest_config(Config {
            cases: 300,
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..Config::default()
        })]

        #[test]
        fn all_objects_are_found(
            objects in vec((objects(), "[ \r\n\t]{0,2}"), 0..5),
            cuts in vec(0..9usize, 0..40),
        ) {
            let texts: Vec<_> = objects.iter().map(|it| format!("{:#}", it.0).into_bytes()).collect();
            let stream: String = objects.iter().map(|(it, gap)| format!("{gap}{it:#}")).collect();
            prop_assert_eq!(split(stream.as_bytes(), &cuts, 10_000), (texts, Ok(false)));
        }

        #[test]
        fn damaged_streams_are_split_alike_in_all_pieces(
            stream in r#"(\{[{}\[\]"\\a \n]{0,9}\}[ ,]?){0,6}"#,
            cuts in vec(0..5usize, 0..40),
            limit in 2..20usize,
        ) {
            let stream = stream.as_bytes();
            prop_assert_eq!(split(stream, &cuts, limit), split(stream, &[], limit));
        }
    }
}
