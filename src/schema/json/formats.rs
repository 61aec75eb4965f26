//! The values of `format` that are checked. Other values are only annotations.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::time::{parse_date, parse_minutes, split_offset};

pub struct Format {
    pub name: &'static str,
    /// A value for examples.
    pub sample: &'static str,
    pub accepts: fn(&str) -> bool,
}

const fn format(name: &'static str, sample: &'static str, accepts: fn(&str) -> bool) -> Format {
    Format {
        name,
        sample,
        accepts,
    }
}

pub static FORMATS: [Format; 12] = [
    format("date-time", "2000-01-01T00:00:00Z", is_date_time),
    format("date", "2000-01-01", |it| parse_date(it).is_some()),
    format("time", "00:00:00Z", |it| time(it).is_some()),
    format("email", "name@example.com", is_email),
    format("hostname", "example.com", is_hostname),
    format("ipv4", "192.0.2.1", |it| it.parse::<Ipv4Addr>().is_ok()),
    format("ipv6", "2001:db8::1", |it| it.parse::<Ipv6Addr>().is_ok()),
    format("uri", "https://example.com/", |it| uri(it) == Some(true)),
    format("uri-reference", "/", |it| uri(it).is_some()),
    format("uri-template", "/", is_template),
    format("json-pointer", "/", is_pointer),
    format("relative-json-pointer", "0", is_relative_pointer),
];

/// Whether the text has only ASCII letters, digits and `others`.
fn consists(text: &str, others: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_digit())
}

fn is_date_time(text: &str) -> bool {
    let parts = text.split_once(['T', 't']);
    parts.is_some_and(|(day, rest)| parse_date(day).is_some() && time(rest).is_some())
}

/// A leap second exists only in the last minute of a day in UTC.
fn time(text: &str) -> Option<()> {
    let (time, offset) = split_offset(text)?;
    let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let (minutes, seconds) = time.rsplit_once(':')?;
    let is_last_minute = (parse_minutes(minutes)? - offset + 60) % 86_400 == 0;
    let has_seconds = matches!(seconds.as_bytes(), [b'0'..=b'5', b'0'..=b'9'])
        || seconds == "60" && is_last_minute;
    (has_seconds && !fraction.is_empty() && is_digits(fraction)).then_some(())
}

fn is_hostname(text: &str) -> bool {
    let is_label =
        |it: &str| (1..64).contains(&it.len()) && consists(it, "-") && it.trim_matches('-') == it;
    text.len() < 254 && text.split('.').all(is_label)
}

fn is_email(text: &str) -> bool {
    let Some((name, host)) = text.rsplit_once('@') else {
        return false;
    };
    let is_atom = |it: &str| !it.is_empty() && consists(it, "!#$%&'*+-/=?^_`{|}~");
    let is_quoted = matches!(name.as_bytes(), [b'"', .., b'"']) && !name.contains(char::is_control);
    let is_host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(address) => match address.strip_prefix("IPv6:") {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => address.parse::<Ipv4Addr>().is_ok(),
        },
        None => is_hostname(host),
    };
    is_host && (is_quoted || name.split('.').all(is_atom))
}

/// Whether a reference of RFC 3986 has a scheme. `None` if it is malformed.
fn uri(text: &str) -> Option<bool> {
    let is_escape = |it: &str| it.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let (scheme, rest) = match text.split_once(':') {
        Some((scheme, rest)) if !scheme.contains(['/', '?', '#']) => (Some(scheme), rest),
        _ => (None, text),
    };
    let (authority, rest) = match rest.strip_prefix("//") {
        Some(rest) => rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len())),
        None => ("", rest),
    };
    let (user, server) = authority.split_once('@').unwrap_or(("", authority));
    let with_port = server.rsplit_once(':').filter(|it| is_digits(it.1));
    let host = with_port.map_or(server, |it| it.0);
    let address = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let is_scheme = |it: &str| it.starts_with(char::is_alphabetic) && consists(it, "+-.");
    let is_valid = scheme.is_none_or(is_scheme)
        && text.split('%').skip(1).all(is_escape)
        && address.map_or(consists(host, "%-._~!$&'()*+,;="), |it| {
            it.parse::<Ipv6Addr>().is_ok()
        })
        && rest
            .splitn(2, '#')
            .chain([user])
            .all(|it| consists(it, "%-._~!$&'()*+,;=:@/?"));
    is_valid.then_some(scheme.is_some())
}

fn is_template(text: &str) -> bool {
    let is_literal = |it: &str| !it.contains(|c: char| c.is_control() || " \"<>\\^`|}".contains(c));
    let is_expression = |it: &str| !it.is_empty() && consists(it, "+#./;?&_%,:*");
    let mut pieces = text.split('{');
    pieces.next().is_some_and(is_literal)
        && pieces.all(|it| {
            it.split_once('}')
                .is_some_and(|it| is_expression(it.0) && is_literal(it.1))
        })
}

fn is_pointer(text: &str) -> bool {
    let mut escapes = text.split('~').skip(1);
    (text.is_empty() || text.starts_with('/')) && escapes.all(|it| it.starts_with(['0', '1']))
}

fn is_relative_pointer(text: &str) -> bool {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = text.len() - rest.len();
    (digits == 1 || digits > 1 && !text.starts_with('0')) && (rest == "#" || is_pointer(rest))
}
