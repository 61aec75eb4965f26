//! Splits the input into pieces that become one record each: lines, JSON objects, or everything.

use std::io::{self, BufRead, ErrorKind, Read};

use bytes::Bytes;
use memchr::{memchr_iter, memchr3};

use super::template::{InputForm, without_line_end};

/// Maximum size of a piece. No broker accepts a larger request.
pub const PIECE_MAX: u64 = 1 << 30;

/// See the module.
pub struct Pieces<R> {
    input: R,
    form: InputForm,
    /// Ends a line in place of a line break. Not empty.
    pub delimiter: Option<Bytes>,
    /// Number of the next line.
    line: u64,
    /// Whether an open array contains the JSON objects.
    pub in_array: bool,
    done: bool,
}

/// A piece, and the number of its first line.
#[derive(Debug, PartialEq, Eq)]
pub struct Piece {
    pub line: u64,
    pub bytes: Vec<u8>,
}

impl<R: BufRead> Pieces<R> {
    pub fn new(input: R, form: InputForm) -> Self {
        Self {
            input,
            form,
            delimiter: None,
            line: 1,
            in_array: false,
            done: false,
        }
    }

    pub fn next(&mut self) -> io::Result<Option<Piece>> {
        let piece = match self.form {
            InputForm::Json => self.json()?,
            InputForm::Lines => self.one_line()?,
            InputForm::Whole if self.done => None,
            InputForm::Whole => {
                let mut bytes = Vec::new();
                self.input
                    .by_ref()
                    .take(PIECE_MAX + 1)
                    .read_to_end(&mut bytes)?;
                self.done = true;
                Some(Piece { line: 1, bytes })
            }
        };
        match piece {
            Some(piece) if piece.bytes.len() as u64 > PIECE_MAX => Err(io::Error::new(
                ErrorKind::FileTooLarge,
                format!("line {}: a record has at most 1 GiB", piece.line),
            )),
            piece => Ok(piece),
        }
    }

    fn one_line(&mut self) -> io::Result<Option<Piece>> {
        let (mut bytes, end) = (Vec::new(), self.delimiter.as_deref().unwrap_or(b"\n"));
        let mut input = self.input.by_ref().take(PIECE_MAX + 1);
        let last = end[end.len() - 1];
        while input.read_until(last, &mut bytes)? > 0
            && bytes.last() == Some(&last)
            && !bytes.ends_with(end)
        {}
        let (line, is_empty) = (self.line, bytes.is_empty());
        self.line += 1;
        match self.delimiter {
            None => without_line_end(&mut bytes),
            Some(_) if bytes.ends_with(end) => bytes.truncate(bytes.len() - end.len()),
            Some(_) => {}
        }
        Ok((!is_empty).then_some(Piece { line, bytes }))
    }

    /// An object, over as many lines as it takes. Blanks and commas between objects, and brackets
    /// around all of them, do not count. Everything else comes as it is, for the parser to refuse.
    fn json(&mut self) -> io::Result<Option<Piece>> {
        self.skip_separators()?;
        let mut piece = Piece {
            line: self.line,
            bytes: Vec::new(),
        };
        let mut nesting = Nesting::default();
        loop {
            let chunk = filled(&mut self.input)?;
            let end = nesting.end_in(chunk);
            let used = end.map_or(chunk.len(), |end| end + 1);
            piece.bytes.extend_from_slice(&chunk[..used]);
            self.input.consume(used);
            if used == 0 || end.is_some() || piece.bytes.len() as u64 > PIECE_MAX {
                break;
            }
        }
        self.line += memchr_iter(b'\n', &piece.bytes).count() as u64;
        Ok((!piece.bytes.is_empty()).then_some(piece))
    }

    fn skip_separators(&mut self) -> io::Result<()> {
        loop {
            let byte = filled(&mut self.input)?.first().copied();
            match byte {
                Some(b'\n') => self.line += 1,
                Some(b' ' | b'\t' | b'\r' | b',') => {}
                Some(b'[') if !self.in_array => self.in_array = true,
                Some(b']') if self.in_array => self.in_array = false,
                None if self.in_array => {
                    return Err(io::Error::new(
                        ErrorKind::UnexpectedEof,
                        "the array is not closed; the input may be incomplete",
                    ));
                }
                _ => return Ok(()),
            }
            self.input.consume(1);
        }
    }
}

/// The next bytes; empty at the end.
fn filled(input: &mut impl BufRead) -> io::Result<&[u8]> {
    while let Err(error) = input.fill_buf() {
        if error.kind() != ErrorKind::Interrupted {
            return Err(error);
        }
    }
    input.fill_buf()
}

/// Nesting of a byte in JSON objects, arrays and strings.
#[derive(Default)]
struct Nesting {
    depth: u32,
    quoted: bool,
    escaped: bool,
}

impl Nesting {
    /// Position of the last byte of the value, if it ends within `bytes`.
    fn end_in(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        while at < bytes.len() {
            if self.quoted && !self.escaped {
                at += memchr3(b'"', b'\\', b'\n', &bytes[at..])?;
            }
            if self.ends_after(bytes[at]) {
                return Some(at);
            }
            at += 1;
        }
        None
    }

    /// Whether a value ends with this byte. A line end within a string or outside of an object is
    /// an error, and ends the value too.
    fn ends_after(&mut self, byte: u8) -> bool {
        if self.quoted {
            match byte {
                _ if self.escaped => self.escaped = false,
                b'\\' => self.escaped = true,
                b'"' => self.quoted = false,
                _ => {}
            }
            return byte == b'\n';
        }
        match byte {
            b'"' => self.quoted = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        matches!(byte, b'}' | b']' | b'\n') && self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    fn all(input: &str, form: InputForm) -> io::Result<Vec<(u64, String)>> {
        // A small buffer, so that pieces cross its end.
        let mut pieces = Pieces::new(BufReader::with_capacity(3, input.as_bytes()), form);
        let mut all = Vec::new();
        while let Some(Piece { line, bytes }) = pieces.next()? {
            all.push((line, String::from_utf8(bytes).unwrap()));
        }
        Ok(all)
    }

    fn json(input: &str) -> Vec<(u64, String)> {
        all(input, InputForm::Json).expect(input)
    }

    #[test]
    fn lines_lose_their_ends_only() {
        let expected = [(1, "a".into()), (2, "".into()), (3, " b".into())];
        assert_eq!(all("a\r\n\n b", InputForm::Lines).unwrap(), expected);
        assert_eq!(all("", InputForm::Lines).unwrap(), []);
        let whole = [(1, "a\r\n\n".into())];
        assert_eq!(all("a\r\n\n", InputForm::Whole).unwrap(), whole);
        assert_eq!(all("", InputForm::Whole).unwrap(), [(1, "".into())]);
    }

    #[test]
    fn json_objects_can_have_any_layout() {
        let (a, b) = (r#"{"value":"}\"{"}"#, r#"{"value":{"x":[1]}}"#);
        for (input, lines) in [
            (format!("{a}\n{b}\n"), [1, 2]),
            (format!("{a}\r\n\r\n{b}\r\n\r\n"), [1, 3]),
            (format!("{a},\n{b},\n"), [1, 2]),
            (format!("{a}{b}"), [1, 1]),
            (format!("[{a},{b}]\n"), [1, 1]),
            (format!("[\n  {a},\n  {b}\n]\n"), [2, 3]),
        ] {
            let expected = [(lines[0], a.to_owned()), (lines[1], b.to_owned())];
            assert_eq!(json(&input), expected, "{input}");
        }
        let pretty = "{\n  \"value\": 1\n}";
        assert_eq!(
            json(&format!("{pretty}\n{pretty}")),
            [(1, pretty.into()), (4, pretty.into())]
        );
        assert_eq!(json(" \n"), []);
    }

    #[test]
    fn invalid_json_ends_with_its_line() {
        for (input, first) in [
            ("hello\n{}", "hello\n"),
            ("\"a\n{}", "\"a\n"),
            ("{\"a\n{}", "{\"a\n"),
            ("}{}", "}"),
        ] {
            assert_eq!(json(input)[0], (1, first.into()), "{input}");
        }
        let error = all("[{},", InputForm::Json).unwrap_err();
        assert!(error.to_string().contains("not closed"), "{error}");
    }
}
