//! The CSV format of `kafka-consumer-groups --export` and `--from-file`. Pure.
//!
//! A line is `topic,partition,offset` for one group, and `group,topic,partition,offset` for
//! several. Files that a spreadsheet has saved are accepted: with a header row, empty rows and
//! columns, and semicolons or tabs instead of commas.
//!
//! A name that a spreadsheet would take for a formula, or that has hidden characters, is written
//! with an apostrophe in front and with escapes. Only what is written so is read so.

use std::collections::BTreeMap;

use csv::{ReaderBuilder, StringRecord};

use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::visible::{escaped, is_hidden};

/// Offsets by group.
pub type Plan = BTreeMap<String, BTreeMap<TopicPartition, Offset>>;

/// Formats offsets: for one group without its name, for several with their names.
pub fn write(plan: &Plan, single: bool) -> String {
    let mut text = String::new();
    for (group, offsets) in plan {
        for (partition, offset) in offsets {
            if !single {
                text += &format!("{},", quoted(&protected(group)));
            }
            text += &format!(
                "{},{},{offset}\n",
                quoted(&protected(&partition.topic)),
                partition.partition
            );
        }
    }
    text
}

/// Parses a file. Lines without a group belong to `single`, if given.
pub fn read(text: &str, single: Option<&str>) -> Result<Plan, String> {
    let mut plan = Plan::new();
    for (index, row) in rows(text)?.iter().enumerate() {
        let wrong = |why: &str| format!("line {}: {why}", row.line);
        let fields: Vec<&str> = row.fields.iter().take(row.filled).collect();
        let (group, rest) = match (fields.as_slice(), single) {
            _ if index == 0 && is_heading(&fields) => continue,
            ([group, rest @ ..], _) if rest.len() == 3 => (restored(group), rest),
            (rest, Some(single)) if rest.len() == 3 => (single.to_owned(), rest),
            (rest, None) if rest.len() == 3 => {
                return Err(wrong(
                    "the group is missing: expected group,topic,partition,offset",
                ));
            }
            _ if fields.iter().any(|field| field.contains('\n')) => {
                return Err(wrong("a quotation mark is not closed"));
            }
            _ => {
                return Err(wrong(
                    "expected topic,partition,offset or group,topic,partition,offset",
                ));
            }
        };
        let partition = rest[1]
            .trim()
            .parse::<i32>()
            .ok()
            .filter(|n| *n >= 0)
            .ok_or_else(|| wrong(&format!("the partition is not a number: {:?}", rest[1])))?;
        let offset = rest[2]
            .trim()
            .parse::<Offset>()
            .map_err(|_| wrong(&format!("the offset is not an integer: {:?}", rest[2])))?;
        plan.entry(group).or_default().insert(
            TopicPartition::new(restored(rest[0].trim()), partition),
            offset,
        );
    }
    Ok(plan)
}

struct Row {
    line: u64,
    fields: StringRecord,
    /// Number of fields without empty ones at the end.
    filled: usize,
}

impl Row {
    /// Whether the row is empty, or declares the separator for spreadsheets (`sep=;`).
    fn says_nothing(&self) -> bool {
        self.filled == 0 || self.filled == 1 && self.fields[0].starts_with("sep=")
    }
}

/// The rows of a text, split at the separator that gives the first row a valid number of fields.
fn rows(text: &str) -> Result<Vec<Row>, String> {
    let separated_by = |separator: u8| {
        let mut reader = ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(separator)
            .from_reader(text.as_bytes());
        let row = |fields: csv::Result<StringRecord>| {
            let fields = fields.map_err(|error| error.to_string())?;
            Ok(Row {
                line: fields.position().map_or(0, csv::Position::line),
                filled: fields
                    .iter()
                    .zip(1..)
                    .filter(|(field, _)| !field.trim().is_empty())
                    .last()
                    .map_or(0, |(_, count)| count),
                fields,
            })
        };
        reader
            .records()
            .map(row)
            .filter(|row| !row.as_ref().is_ok_and(Row::says_nothing))
            .collect::<Result<Vec<Row>, String>>()
    };
    let fits = |rows: &Vec<Row>| {
        rows.first()
            .is_none_or(|first| (3..=4).contains(&first.filled))
    };
    let other = |separator| separated_by(separator).ok().filter(fits);
    match separated_by(b',') {
        Ok(rows) if !fits(&rows) => Ok(other(b';').or_else(|| other(b'\t')).unwrap_or(rows)),
        rows => rows,
    }
}

/// Whether this is a header row.
fn is_heading(fields: &[&str]) -> bool {
    let names: Vec<String> = fields
        .iter()
        .map(|field| field.trim().to_ascii_lowercase())
        .collect();
    matches!(names.as_slice(), [.., topic, partition, offset]
        if topic.contains("topic") && partition.contains("partition") && offset.contains("offset"))
}

/// A name as a cell that is only text.
fn protected(name: &str) -> String {
    const FORMULAS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
    // A name that looks protected must be protected, too, or it would be read as another.
    let is_formula = name
        .trim_start_matches(|c: char| matches!(c, '\'' | '"') || c.is_whitespace())
        .starts_with(FORMULAS);
    let looks_escaped = name.starts_with('\'') && name.contains('\\');
    match is_formula || looks_escaped || name.contains(is_hidden) {
        true => format!("'{}", escaped(&name.replace('\\', r"\\"))),
        false => name.to_owned(),
    }
}

/// The name in a cell.
fn restored(cell: &str) -> String {
    let name = cell.strip_prefix('\'').and_then(unescaped);
    name.filter(|name| protected(name) == cell)
        .unwrap_or_else(|| cell.to_owned())
}

fn unescaped(mut text: &str) -> Option<String> {
    let mut name = String::new();
    while let Some((plain, rest)) = text.split_once('\\') {
        let (c, rest) = match rest.split_at_checked(1)? {
            ("\\", rest) => ('\\', rest),
            ("n", rest) => ('\n', rest),
            ("r", rest) => ('\r', rest),
            ("t", rest) => ('\t', rest),
            _ => {
                let (digits, rest) = rest.strip_prefix("u{")?.split_once('}')?;
                (char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, rest)
            }
        };
        name.push_str(plain);
        name.push(c);
        text = rest;
    }
    Some(name + text)
}

/// Quotes a field if its characters require that.
fn quoted(field: &str) -> String {
    if field.contains([',', ';', '"', ' ']) {
        format!("\"{}\"", field.replace('"', "\"\""))
    } else {
        field.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(rows: &[(&str, &str, i32, Offset)]) -> Plan {
        let mut plan = Plan::new();
        for (group, topic, partition, offset) in rows {
            plan.entry(group.to_string())
                .or_default()
                .insert(TopicPartition::new(*topic, *partition), *offset);
        }
        plan
    }

    #[test]
    fn csv_of_kafkas_tool_is_parsed() {
        let one = plan(&[("g", "orders", 0, 5), ("g", "orders", 1, 7)]);
        assert_eq!(read("orders,0,5\norders,1,7\n", Some("g")), Ok(one.clone()));
        assert_eq!(read("g,orders,0,5\r\n\r\ng,orders,1,7", None), Ok(one));
        let long = "\"a-topic-whose-name-is-long-enough-to-be-quoted\",0,5";
        assert_eq!(
            read(long, Some("g")),
            Ok(plan(&[(
                "g",
                "a-topic-whose-name-is-long-enough-to-be-quoted",
                0,
                5
            )]))
        );
    }

    #[test]
    fn csv_of_spreadsheets_is_parsed() {
        let expected = plan(&[("a, b", "orders", 0, 5), ("g", "orders", 1, 7)]);
        for text in [
            "\"a, b\",orders,0,5\r\ng,orders,1,7\r\n",
            "\"a, b\";orders;0;5\r\ng;orders;1;7\r\n",
            "\"a, b\"\torders\t0\t5\r\ng\torders\t1\t7\r\n",
            "sep=;\n\"a, b\";orders;0;5\ng;orders;1;7",
            "Group,Topic,Partition,Offset\n\"a, b\",orders,0,5\ng,orders,1,7\n",
            "\"a, b\",orders,0,5,,\ng,orders,1,7,,\n,,,,,\n",
            "\n  \n\"a, b\", orders, 0, 5\n\n\"g\",\"orders\",\"1\",\"7\"",
        ] {
            assert_eq!(read(text, None).as_ref(), Ok(&expected), "{text}");
        }
        let single = plan(&[("g", "orders", 0, 5)]);
        assert_eq!(
            read("topic;partition;offset\norders;0;5;;", Some("g")),
            Ok(single)
        );
        assert_eq!(read("", None), Ok(Plan::new()));
    }

    #[test]
    fn written_csv_can_be_parsed() {
        let several = plan(&[("a, b", "t", 0, 5), ("say \"g\"", "t", 1, 0)]);
        let text = write(&several, false);
        assert_eq!(text, "\"a, b\",t,0,5\n\"say \"\"g\"\"\",t,1,0\n");
        assert_eq!(read(&text, None), Ok(several));
        let single = plan(&[("g", "t", 0, 5)]);
        assert_eq!(write(&single, true), "t,0,5\n");
        assert_eq!(read(&write(&single, true), Some("g")), Ok(single));
    }

    #[test]
    fn errors_name_the_line() {
        for (text, single, word) in [
            ("orders,0,5\norders,x,5", Some("g"), "line 2: the partition"),
            ("orders,0,x", Some("g"), "line 1: the offset"),
            ("orders,0,5", None, "group is missing"),
            ("orders,0", Some("g"), "expected topic"),
            (
                "\"orders,0,5\norders,1,5",
                Some("g"),
                "line 1: a quotation mark",
            ),
            ("orders,0,1.2E+11", Some("g"), "1.2E+11"),
        ] {
            let error = read(text, single).expect_err(text);
            assert!(error.contains(word), "{text}: {error}");
        }
    }

    #[test]
    fn names_are_no_formulas() {
        let written = write(
            &plan(&[
                ("=1+1", "-a1", 0, 5),
                ("a;@b", "t", 0, 5),
                ("x\n", "t", 0, 5),
            ]),
            false,
        );
        assert_eq!(written, "'=1+1,'-a1,0,5\n\"a;@b\",t,0,5\n'x\\n,t,0,5\n");
        let of_kafka = plan(&[("'g", "t", 0, 5), ("=1", "-a", 0, 5)]);
        assert_eq!(read("'g,t,0,5\n=1,-a,0,5\n", None), Ok(of_kafka));
    }

    proptest::proptest! {
    #[test]
    fn every_name_is_read_as_it_was_written(group in r#"(['=@ ,;"\\nä\n\r\t\x1b\x{202e}\x{feff}]|u\{1b\}){0,6}"#) {
    let plan = plan(&[(&group, "-t", 0, 5)]);
    let text = write(&plan, false);
    proptest::prop_assert!(!text.trim_end().contains(is_hidden));
    proptest::prop_assert!(!text.trim_start_matches(['"', ' ']).starts_with(['=', '@']));
    proptest::prop_assert_eq!(read(&text, None), Ok(plan));
    }
    }
}
