//! Generates `docs/configuration.md`. Tests check that the committed files match the declarations.
//!
//! After a change of the declarations, run
//! `KLAMM_REGENERATE=1 cargo test -p klamm-base config::docs` to write `config/klamm.toml` and
//! `docs/configuration.md`.

use std::fmt::Write;

use super::def::{Area, BROKER, CLIENT_METRICS, GROUP, Scope, TOPIC};
use super::key::{Key, Type, Unit, Update};
use super::parity;
use super::render;
use super::units;
use super::unsupported;
use crate::generated_page::up_to_date;

const INTRODUCTION: &str = "\
# Configuration

This page is generated from the declarations in `src/base/config/def`. After a change, run
`KLAMM_REGENERATE=1 cargo test -p klamm-base config::docs`.

klamm needs no configuration: `klamm serve` listens on localhost:9092 and keeps its data in
`klamm-data`. Configs have Kafka's names, types, units and meaning, except [some
differences](#where-klamm-differs-from-kafka).

## Where values come from

A value higher in this list takes precedence:

1. the [topic config](#topic)
2. the dynamic config of one broker
3. the dynamic cluster-wide default
4. the command line: `klamm serve --set log.retention.hours=24`, which can be repeated
5. the environment: `KLAMM_LOG_RETENTION_HOURS=24`, the name in capitals with `_` for each dot
6. the file: `klamm serve --config klamm.toml`
7. the default

If several configs set the same value in different units, the finest unit takes precedence, wherever it
is set: `log.retention.ms`, then `log.retention.minutes`, then `log.retention.hours`.

`klamm serve --check` reports all errors with their positions, or prints every value and its source
as TOML.

## The file

[`config/klamm.toml`](../config/klamm.toml) shows every broker config with its default. The dots in Kafka's
names are TOML's dots, so these are the same:

```toml
log.retention.hours = 24
```

```toml
[log]
retention.hours = 24
```

In TOML, a name is either a value or a table. If you set both `max.connections` and
`max.connections.per.ip`, quote the shorter name: `\"max.connections\" = 1000`.

| Values | Examples |
|---|---|
| sizes | a number of bytes, `\"512KiB\"` and `\"1Gi\"` (powers of two), `\"10MB\"`, `\"10M\"` (powers of ten) |
| durations | a number in the unit of the config, `\"500ms\"`, `\"30s\"`, `\"1h30m\"`, `\"7 days\"`, `\"P7D\"` |
| lists | an array, or a string with commas |

The environment and the command line accept the same forms. Requests of Kafka clients contain plain
numbers only.

All errors are reported together:

```text
error: unknown config `log.retention.hour`
  --> klamm.toml:12:1
   |
12 | log.retention.hour = 24
   | ^^^^^^^^^^^^^^^^^^
   = help: the closest match is `log.retention.hours`
```

## Values from files and variables

A value, or a part of it, can be a placeholder of Kafka's configuration providers. klamm reads it at
each start, and needs no `config.providers`.

| Placeholder | Value |
|---|---|
| `${file:/etc/klamm/secrets.properties:admin}` | the property `admin` of a properties file |
| `${directory:/run/secrets:password}` | the contents of `/run/secrets/password`, without the last line break |
| `${env:PASSWORD}` | an environment variable |

klamm does not start if the value is missing or empty. Dynamic configs
cannot have placeholders.

## Changing values while the cluster runs

Use `klamm config`, `kafka-configs.sh` or any admin client. All topic configs can be changed. Broker
configs marked *cluster-wide* can be set for one broker or for all (the broker with the empty name),
and those marked *per-broker* for one broker only.
Changes take effect at once. `append` and `subtract` work on lists.

klamm applies a request completely or rejects it completely. For an unknown config, it suggests the
closest match.

## Coming from Kafka

`klamm config import server.properties` writes the same configuration as TOML. It explains what
replaces each config that klamm does not have.

";

/// The text of `docs/configuration.md`.
fn configuration_md() -> String {
    let mut text = INTRODUCTION.to_owned();
    for (scope, heading) in [
        (&BROKER, "Broker configs"),
        (&TOPIC, "Topic configs"),
        (&GROUP, "Group configs"),
        (&CLIENT_METRICS, "Client metrics configs"),
    ] {
        let _ = writeln!(text, "# {heading}\n");
        for area in scope.areas {
            let _ = writeln!(text, "## {}\n\n{}\n", area.title, area.doc());
            text.push_str(&table(scope, area));
            text.push('\n');
        }
    }
    text.push_str("# Where klamm differs from Kafka\n\n");
    text.push_str("Compared with Kafka 4.4.0. Everything not listed has the same type, default and meaning.\n\n| Config | Difference |\n|---|---|\n");
    for (name, why) in parity::DIFFERENCES {
        let _ = writeln!(text, "| `{name}` | {why} |");
    }
    text.push_str("\nKafka configs that klamm does not have:\n\n| Config | Instead |\n|---|---|\n");
    for (pattern, why) in unsupported::ABSENT {
        let rest = if pattern.ends_with('.') { "…" } else { "" };
        let _ = writeln!(text, "| `{pattern}{rest}` | {why} |");
    }
    text
}

fn table(scope: &Scope, area: &Area) -> String {
    let of_broker = std::ptr::eq(scope, &BROKER);
    let last = if of_broker {
        "Change"
    } else {
        "Default comes from"
    };
    let mut text = format!(
        "| Config | Meaning | Type | Default | Allowed | {last} |\n|---|---|---|---|---|---|\n"
    );
    for key in area.keys {
        let last = if of_broker {
            update(key).to_owned()
        } else {
            synonyms(key)
        };
        let default = default_for_people(key);
        let _ = writeln!(
            text,
            "| `{}` | {} | {} | {default} | {} | {last} |",
            key.name,
            meaning(key, of_broker),
            kind(key),
            key.allowed
        );
    }
    text
}

/// A broker key that is the default of a topic key refers to that key, so that the description
/// appears once.
fn meaning(key: &Key, of_broker: bool) -> String {
    let default_of = |topic: &&Key| topic.synonyms.first().is_some_and(|s| s.name == key.name);
    match TOPIC.keys().find(default_of) {
        Some(topic) if of_broker => format!("Default of [`{}`](#topic).", topic.name),
        _ => key.doc().to_owned(),
    }
}

/// A default in plain form, with a unit if that is easier to read.
fn default_for_people(key: &Key) -> String {
    let Some(default) = key.default else {
        return "not set".into();
    };
    let number = default.parse::<i64>().ok();
    match number {
        Some(i64::MAX) => return "no bound".into(),
        Some(number) if number == i64::from(i32::MAX) && key.unit == Unit::Plain => {
            return "no bound".into();
        }
        _ => {}
    }
    if key.value_type == Type::Double && default.contains("E308") {
        return "no bound".into();
    }
    match number.and_then(|number| units::short(key.unit, number)) {
        Some(short) => format!("`{default}` ({short})"),
        None if default.is_empty() => "empty".into(),
        None => format!("`{default}`"),
    }
}

fn kind(key: &Key) -> String {
    let kind = match key.value_type {
        Type::Boolean => "boolean",
        Type::String => "string",
        Type::Short => "short",
        Type::Int => "int",
        Type::Long => "long",
        Type::Double => "double",
        Type::List => "list",
        Type::Password => "password",
    };
    if key.unit == Unit::Plain {
        kind.to_owned()
    } else {
        format!("{kind}, {}", key.unit.name())
    }
}

fn update(key: &Key) -> &'static str {
    match key.update {
        Update::ReadOnly => "restart",
        Update::ClusterWide => "cluster-wide",
        Update::PerBroker => "per-broker",
    }
}

fn synonyms(key: &Key) -> String {
    let names: Vec<String> = key
        .synonyms
        .iter()
        .map(|synonym| format!("`{}`", synonym.name))
        .collect();
    names.join(", ")
}

#[test]
fn the_committed_example_is_up_to_date() {
    up_to_date(
        "config/klamm.toml",
        &render::default_toml(),
        "-p klamm-base config::docs",
    );
}

#[test]
fn the_committed_reference_is_up_to_date() {
    up_to_date(
        "docs/configuration.md",
        &configuration_md(),
        "-p klamm-base config::docs",
    );
}

#[test]
fn table_cells_do_not_break() {
    for line in configuration_md()
        .lines()
        .filter(|line| line.starts_with('|'))
    {
        assert!(
            matches!(line.matches('|').count(), 3 | 7),
            "a cell contains a bar: {line}"
        );
    }
}
