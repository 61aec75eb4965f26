//! Estimates the memory that JSON takes when it is parsed. Seven bytes can become a map of 600. Pure.

const OBJECT_BYTES: usize = 700;
const ARRAY_BYTES: usize = 200;
/// For each further member or item.
const VALUE_BYTES: usize = 128;
/// A record or a header, with its result.
const RECORD_BYTES: usize = 100;

/// For JSON that may become a tree of values.
pub(crate) fn of_tree(json: &[u8]) -> usize {
    let (mut cost, mut is_in_string) = (json.len(), false);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            _ if is_in_string => {}
            b'{' => cost += OBJECT_BYTES,
            b'[' => cost += ARRAY_BYTES,
            b',' => cost += VALUE_BYTES,
            _ => {}
        }
    }
    cost
}

/// For records, whose keys and values stay text. Brackets in them count, too, because that is faster.
pub(crate) fn of_records(json: &[u8]) -> usize {
    let brackets = json.iter().filter(|byte| matches!(byte, b'{' | b'['));
    brackets.count() * RECORD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structure_costs_and_text_does_not() {
        let beyond_text = |json: &str| of_tree(json.as_bytes()) - json.len();
        assert_eq!(beyond_text(r#""{[,\"{,\\""#), 0);
        assert_eq!(
            beyond_text(r#"["\\",{"{":0}]"#),
            ARRAY_BYTES + VALUE_BYTES + OBJECT_BYTES
        );
    }
}
