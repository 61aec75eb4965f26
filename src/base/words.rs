//! Numbers, lists and names in sentences.

use crate::visible::{escaped, is_hidden};

/// `1 topic`, `2 topics`.
pub fn plural(count: impl Into<i64>, noun: &str) -> String {
    let count = count.into();
    if count == 1 {
        format!("1 {noun}")
    } else {
        format!("{count} {noun}s")
    }
}

/// `node 3`, `nodes 2,3`.
pub fn named_nodes<T: ToString>(ids: impl IntoIterator<Item = T>) -> String {
    let ids: Vec<T> = ids.into_iter().collect();
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", list(ids))
}

/// Numbers separated by commas; a dash for none.
pub fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() {
        "-".into()
    } else {
        escaped(&items.join(",")).into_owned()
    }
}

/// A number of bytes with a unit: `512 B`, `1.5 MiB`.
pub fn size(bytes: i64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64 / 1024.0;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    format!("{value:.1} {}", UNITS[unit])
}

/// A time for people: `0.4 s`, `12 s`, `3 min`, `2.5 h`.
pub fn span(seconds: f64) -> String {
    match seconds {
        0.0 => "0 s".into(),
        ..10.0 => format!("{seconds:.1} s"),
        ..120.0 => format!("{seconds:.0} s"),
        ..7200.0 => format!("{:.0} min", seconds / 60.0),
        _ => format!("{:.1} h", seconds / 3600.0),
    }
}

/// Milliseconds in whole units, rounded down: `45 seconds`, `3 hours`.
pub fn duration(ms: i64) -> String {
    match ms.max(0) / 1000 {
        seconds @ ..120 => plural(seconds, "second"),
        seconds @ ..7200 => plural(seconds / 60, "minute"),
        seconds @ ..172_800 => plural(seconds / 3600, "hour"),
        seconds @ ..63_072_000 => plural(seconds / 86_400, "day"),
        seconds => plural(seconds / 31_536_000, "year"),
    }
}

/// An argument for a shell.
pub fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-@:/".contains(c);
    if text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Like [`quoted`], for a command between backticks. A name that would end the command, or be read as an
/// option or a pattern, is replaced with `placeholder`.
pub fn argument(name: &str, placeholder: &str) -> String {
    const LONGEST: usize = 255;
    let is_special = |c: char| "`*?,".contains(c) || is_hidden(c);
    let is_usable = (1..=LONGEST).contains(&name.len())
        && !name.starts_with(['-', '^'])
        && !name.contains(is_special);
    quoted(if is_usable { name } else { placeholder })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units_and_lists_commas() {
        assert_eq!(
            [0, 1023, 1024, 1_572_864, 5 << 40].map(size),
            ["0 B", "1023 B", "1.0 KiB", "1.5 MiB", "5.0 TiB"]
        );
        assert_eq!((list([1, 2]), list::<i32>([])), ("1,2".into(), "-".into()));
    }

    #[test]
    fn only_one_is_singular() {
        assert_eq!(
            [0, 1, 2].map(|count| plural(count, "topic")),
            ["0 topics", "1 topic", "2 topics"]
        );
    }

    #[test]
    fn names_are_quoted_for_a_shell() {
        assert_eq!(quoted("orders-1"), "orders-1");
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }
}
