//! Media types in `Content-Type` and `Accept` (RFC 9110). Pure.

pub const JSON: &str = "application/json";

/// Whether a `Content-Type` is this type, with any parameters.
pub fn is(content_type: &str, wanted: &str) -> bool {
    essence(content_type).eq_ignore_ascii_case(wanted)
}

/// The offered type that a client prefers; among equal ones the first. An empty header accepts all.
pub fn choose<'a>(accept: &str, offered: &[&'a str]) -> Option<&'a str> {
    if accept.trim().is_empty() {
        return offered.first().copied();
    }
    let weighted = offered
        .iter()
        .filter_map(|it| Some((weight(accept, it)?, *it)));
    let best = weighted.rev().max_by(|a, b| a.0.total_cmp(&b.0));
    best.filter(|(weight, _)| *weight > 0.0).map(|(_, it)| it)
}

/// The weight of the most specific range that includes a type.
fn weight(accept: &str, media_type: &str) -> Option<f32> {
    let ranges = accept.split(',').filter_map(|range| {
        let name = essence(range);
        let includes = match name.strip_suffix('*') {
            Some(prefix) => ["", "*/"].contains(&prefix) || media_type.starts_with(prefix),
            None => name.eq_ignore_ascii_case(media_type),
        };
        let mut parameters = range.split(';').skip(1);
        let weight = parameters.find_map(|it| it.trim().strip_prefix("q=")?.parse().ok());
        includes.then_some((name.len(), weight.unwrap_or(1.0)))
    });
    ranges.max_by_key(|(length, _)| *length).map(|it| it.1)
}

fn essence(value: &str) -> &str {
    value.split(';').next().unwrap_or_default().trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preferred_type_is_chosen() {
        let offered = ["application/a+json", JSON];
        for (accept, chosen) in [
            ("", Some(0)),
            ("*/*", Some(0)),
            ("Application/JSON; charset=utf-8", Some(1)),
            ("application/json;q=0.5, application/*", Some(0)),
            ("application/a+json;q=0, */*", Some(1)),
            // The default of Java's HttpURLConnection.
            ("text/html, image/gif, *; q=.2, */*; q=.2", Some(0)),
            ("text/html", None),
        ] {
            assert_eq!(
                choose(accept, &offered),
                chosen.map(|at| offered[at]),
                "{accept}"
            );
        }
    }
}
