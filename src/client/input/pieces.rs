//! Splits the input into pieces that become one record each: lines, JSON objects, or everything.

use std::io::{self, BufRead, ErrorKind};

use bytes::Bytes;
use memchr::{memchr, memchr_iter, memchr3};

use super::template::{InputForm, without_line_end};

/// With its default, no broker accepts a larger request.
const USUAL_LIMIT: usize = 100 << 20;
/// No record is larger, even before its compression.
pub const HIGHEST_LIMIT: usize = 1 << 30;

/// The most bytes of a piece.
pub struct Limit {
    bytes: usize,
    /// Asks the cluster for a higher limit. Few inputs need that, so it is called once, and only then.
    raise: Option<Box<dyn FnOnce() -> usize + Send>>,
}

impl Limit {
    pub fn new(raise: Box<dyn FnOnce() -> usize + Send>) -> Self {
        Self {
            bytes: USUAL_LIMIT,
            raise: Some(raise),
        }
    }

    fn append(&mut self, piece: &mut Piece, more: &[u8]) -> io::Result<()> {
        let (size, line) = (piece.bytes.len() + more.len(), piece.line);
        if size > self.bytes
            && let Some(raise) = self.raise.take()
        {
            self.bytes = raise().clamp(self.bytes, HIGHEST_LIMIT);
        }
        if size > self.bytes {
            let mebibytes = self.bytes >> 20;
            return Err(io::Error::new(
                ErrorKind::FileTooLarge,
                format!(
                    "line {line} has more than {mebibytes} MiB, which is too much for a record; --input json and --delimiter split an input that has no line breaks"
                ),
            ));
        }
        piece.bytes.try_reserve(more.len()).map_err(|_| {
            io::Error::new(
                ErrorKind::OutOfMemory,
                format!("line {line} does not fit into the memory"),
            )
        })?;
        piece.bytes.extend_from_slice(more);
        Ok(())
    }
}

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

    pub fn next(&mut self, limit: &mut Limit) -> io::Result<Option<Piece>> {
        match self.form {
            InputForm::Json => self.json(limit),
            InputForm::Lines => self.one_line(limit),
            InputForm::Whole if self.done => Ok(None),
            InputForm::Whole => self.everything(limit).map(Some),
        }
    }

    fn empty_piece(&self) -> Piece {
        Piece {
            line: self.line,
            bytes: Vec::new(),
        }
    }

    fn everything(&mut self, limit: &mut Limit) -> io::Result<Piece> {
        let mut piece = self.empty_piece();
        while !self.done {
            let chunk = filled(&mut self.input)?;
            let used = chunk.len();
            limit.append(&mut piece, chunk)?;
            self.input.consume(used);
            self.done = used == 0;
        }
        Ok(piece)
    }

    fn one_line(&mut self, limit: &mut Limit) -> io::Result<Option<Piece>> {
        let (mut piece, end) = (
            self.empty_piece(),
            self.delimiter.as_deref().unwrap_or(b"\n"),
        );
        loop {
            let chunk = filled(&mut self.input)?;
            let used = memchr(end[end.len() - 1], chunk).map_or(chunk.len(), |at| at + 1);
            limit.append(&mut piece, &chunk[..used])?;
            self.input.consume(used);
            if used == 0 || piece.bytes.ends_with(end) {
                break;
            }
        }
        let bytes = &mut piece.bytes;
        let is_empty = bytes.is_empty();
        self.line += 1;
        match self.delimiter {
            None => without_line_end(bytes),
            Some(_) if bytes.ends_with(end) => bytes.truncate(bytes.len() - end.len()),
            Some(_) => {}
        }
        Ok((!is_empty).then_some(piece))
    }

    /// An object, over as many lines as it takes. Blanks and commas between objects, and brackets
    /// around all of them, do not count. Everything else comes as it is, for the parser to refuse.
    fn json(&mut self, limit: &mut Limit) -> io::Result<Option<Piece>> {
        self.skip_separators()?;
        let mut piece = self.empty_piece();
        let mut nesting = Nesting::default();
        loop {
            let chunk = filled(&mut self.input)?;
            let end = nesting.end_in(chunk);
            let used = end.map_or(chunk.len(), |end| end + 1);
            limit.append(&mut piece, &chunk[..used])?;
            self.input.consume(used);
            if used == 0 || end.is_some() {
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
    loop {
        match input.fill_buf() {
            // A terminal would wait for a second Ctrl-D.
            Ok([]) => return Ok(&[]),
            Ok(_) => return input.fill_buf(),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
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
        let (mut all, mut limit) = (Vec::new(), Limit::new(Box::new(|| 0)));
        while let Some(Piece { line, bytes }) = pieces.next(&mut limit)? {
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
    fn endless_piece_ends_at_the_raised_limit() {
        for form in [InputForm::Lines, InputForm::Json, InputForm::Whole] {
            let mut limit = Limit {
                bytes: 100,
                raise: Some(Box::new(|| 1 << 20)),
            };
            let mut pieces = Pieces::new(BufReader::new(io::repeat(b'x')), form);
            let error = pieces.next(&mut limit).unwrap_err().to_string();
            assert!(error.starts_with("line 1 has more than 1 MiB"), "{error}");
        }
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
