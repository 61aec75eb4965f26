//! Numbers and lists in sentences.

use klamm_base::visible::escaped;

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
}
