//! Lays a schema out for people. Pure.

use std::iter::repeat_n;

use klamm_base::visible;
use klamm_schema::Format;

/// Deeper levels are not indented further, so that the output cannot grow quadratically.
const DEEPEST: usize = 40;

/// The text in lines, with a line break at its end.
pub fn pretty(format: Format, text: &str) -> String {
    let text = match format {
        Format::Protobuf => text.trim_end().to_owned(),
        Format::Avro | Format::Json => visible::json(&indented(text)).into_owned(),
    };
    text + "\n"
}

/// Changes only whitespace. A parser would sort the keys and round the numbers.
fn indented(json: &str) -> String {
    let (mut out, mut depth) = (String::new(), 0usize);
    let (mut is_quoted, mut is_escaped, mut previous) = (false, false, ' ');
    for c in json.chars() {
        if is_quoted {
            is_quoted = is_escaped || c != '"';
            is_escaped = !is_escaped && c == '\\';
            out.push(c);
            continue;
        }
        if c.is_ascii_whitespace() {
            continue;
        }
        let (has_opened, closes) = (matches!(previous, '{' | '['), matches!(c, '}' | ']'));
        depth = (depth + usize::from(has_opened)).saturating_sub(closes.into());
        if previous == ',' || has_opened != closes {
            out.push('\n');
            out.extend(repeat_n("  ", depth.min(DEEPEST)));
        } else if previous == ':' {
            out.push(' ');
        }
        out.push(c);
        (is_quoted, previous) = (c == '"', c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whitespace_outside_of_strings_changes() {
        let expected = r#"{
  "z": "a\\\", {b}:\\",
  "a": [
    1.50,
    {}
  ]
}
"#;
        let given = r#"{"z":"a\\\", {b}:\\" , "a":[1.50,{ }]}"#;
        assert_eq!(pretty(Format::Json, given), expected);
    }
}
