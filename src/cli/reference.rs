//! Generates `docs/cli.md` from the declarations of the commands. A test checks that the page is
//! current.
//!
//! After a change of a command, run `KLAMM_REGENERATE=1 cargo test -p klamm-cli reference`.

use std::fmt::Write;

use clap::{Arg, ArgAction, Command};

use crate::help;

const INTRODUCTION: &str = "\
# The command line

<!-- Generated from the declarations in src/cli by `KLAMM_REGENERATE=1 cargo test -p klamm-cli reference`. -->

`klamm serve` runs a broker; the other commands manage, inspect and measure one. Most of them also
work with Kafka; `doctor`, `audit`, `backup`, `link`, `health`, `login`, `logout`, `whoami` and parts of `cluster` need klamm. `serve`, `dump`, `completion`, `man`, `version`,
`config keys` and `config import` need no broker. `schema`, `produce --encode` and `consume --decode`
use a [schema registry](schemas.md) over HTTP.

";

/// Options that mean the same on every command. The page describes them once.
const COMMON: &[&str] = &["bootstrap_server", "timeout", "output"];

const OPTIONS_TEXT: &str = "\
## Options of most commands

| Option | Commands | Meaning |
|---|---|---|
| `-b`, `--bootstrap-server HOST:PORT` | all that need a broker | Brokers to connect to first. Default `127.0.0.1:9092`. Variable `KLAMM_BOOTSTRAP_SERVER` |
| `--timeout SECONDS` | all that need a broker | Longest time for a request including its retries. Default 30 |
| `--output text\\|json` | all that print a result | Tables and sentences, or JSON with stable field names. Warnings and errors always go to stderr |
| `--dry-run` | all that delete or move something | Show what would happen, and change nothing. Permissions are checked only where Kafka's protocol can validate a request without executing it |
";

const COMMON_TEXT: &str = "\
Topics, groups and transactional ids are arguments. The options of Kafka's tools do the same: `--topic orders`, `--group billing`.

`config alter` also takes Kafka's `--add-config` for `--config`, and `topic restore` takes `--replicas` for `--replication-factor`.

An option that at least three subcommands share is described once, under their parent command.

Colors and progress bars appear only on a terminal. `NO_COLOR` disables colors.

## Exit codes

| Code | Meaning |
|---|---|
| 0 | successful, or the reader of the output has closed it |
| 1 | failed; or a check such as `cluster status`, `health` or `backup verify` has found a problem. `doctor` only lists its findings |
| 2 | wrong command line or configuration |
| 3 | partly successful: some topics, groups or records were rejected |
| 4 | `apply --dry-run` has found differences |
| 130 | interrupted |

## Values

| Value | Examples |
|---|---|
| Time | `2024-05-01T10:30:00+02:00`, `'2024-05-01 10:30 Europe/Berlin'`, the output of `date -R`, `2024-05-01`, `11:00` (today), `'2h ago'`, `yesterday`, seconds or milliseconds since 1970. Times without a zone are UTC; the command prints how it read them |
| Duration | `500ms`, `1h30m`, `'7 days'`, `P1DT2H`, or a number in the unit of the option |
| Size | `1048576`, `512KiB` and `512Ki` (powers of two), `10MB` and `10M` (powers of ten) |
| Path | klamm expands `~/` and `$HOME/` at the beginning of an option's value, as in `--data=~/klamm`, and nothing else |

Text files can be UTF-8 or UTF-16, with or without a byte-order mark, with Windows line ends and empty lines. This applies to
`klamm.toml`, `server.properties` (also ISO 8859-1), files of offsets (separated by commas, semicolons or tabs), and to `produce` with
`--key-separator`, `--input json` or a schema, and to the files of schemas. Otherwise `produce` does not change the bytes of a line.
";

/// The whole page.
fn page() -> String {
    let mut klamm = super::command();
    klamm.build();
    let find = |name: &str| klamm.find_subcommand(name).expect("the command exists");
    let mut text = format!("{INTRODUCTION}| Task | Commands |\n|---|---|\n");
    for (task, names) in help::OF_KLAMM {
        let links = names
            .split(' ')
            .map(|name| format!("[{name}](#klamm-{name})"));
        let _ = writeln!(text, "| {task} | {} |", Vec::from_iter(links).join(", "));
    }
    text += &format!("\n{OPTIONS_TEXT}");
    // This command has no options of its own.
    let login = rows(find("whoami"));
    table(
        &mut text,
        "| Authentication option | Meaning | Default |",
        &login,
    );
    text += &format!("\n{COMMON_TEXT}");
    for name in help::OF_KLAMM
        .iter()
        .flat_map(|(_, names)| names.split(' '))
    {
        section(&mut text, find(name), 2, &login);
    }
    text
}

/// `shared` are the options that the page has described already.
fn section(text: &mut String, command: &Command, depth: usize, shared: &[String]) {
    let name = command.get_bin_name().expect("built commands have names");
    let _ = writeln!(text, "\n{} {name}\n", "#".repeat(depth));
    let about = command
        .get_long_about()
        .or_else(|| command.get_about())
        .map(ToString::to_string)
        .unwrap_or_default();
    let _ = writeln!(text, "{}.", cell(about.trim_end_matches('.')));
    let inner: Vec<&Command> = command
        .get_subcommands()
        .filter(|it| !it.is_hide_set())
        .filter(|command| command.get_name() != "help")
        .collect();
    if inner.is_empty() {
        let _ = writeln!(text, "\n```text\n{}\n```", usage(command));
        let mut rows = rows(command);
        rows.retain(|row| !shared.contains(row));
        table(text, "| Option | Meaning | Default |", &rows);
        after(text, command);
    }
    let mut of_group = shared_rows(&inner);
    of_group.retain(|row| !shared.contains(row));
    let with_commands: Vec<String> = of_group
        .iter()
        .map(|row| format!("{row} {} |", having(row, &inner)))
        .collect();
    table(
        text,
        "| Option | Meaning | Default | Commands |",
        &with_commands,
    );
    let shared = [shared, &of_group].concat();
    for command in inner {
        section(text, command, depth + 1, &shared);
    }
}

/// The rows that at least three of these commands have, in the order of the commands.
fn shared_rows(commands: &[&Command]) -> Vec<String> {
    let all: Vec<String> = commands.iter().flat_map(|command| rows(command)).collect();
    let mut shared = Vec::new();
    for row in &all {
        if !shared.contains(row) && all.iter().filter(|other| *other == row).count() >= 3 {
            shared.push(row.clone());
        }
    }
    shared
}

/// The names of the commands that have a row.
fn having(row: &String, commands: &[&Command]) -> String {
    let having = commands
        .iter()
        .filter(|command| rows(command).contains(row))
        .map(|command| format!("`{}`", command.get_name()))
        .collect::<Vec<_>>();
    match having.len() == commands.len() {
        true => "all".into(),
        false => having.join(", "),
    }
}

fn usage(command: &Command) -> String {
    let usage = command.clone().render_usage().to_string();
    usage.trim_start_matches("Usage: ").trim().to_owned()
}

/// A table row for each option that is not in [`COMMON`].
fn rows(command: &Command) -> Vec<String> {
    let shown = |arg: &&Arg| {
        !arg.is_hide_set() && arg.get_id() != "help" && !COMMON.contains(&arg.get_id().as_str())
    };
    let row = |arg: &Arg| {
        format!(
            "| {} | {} | {} |",
            cell(&spelled(arg)),
            cell(&meaning(arg)),
            default(arg)
        )
    };
    command.get_arguments().filter(shown).map(row).collect()
}

fn table(text: &mut String, heading: &str, rows: &[String]) {
    if rows.is_empty() {
        return;
    }
    let line = "---|".repeat(heading.matches('|').count() - 1);
    let _ = writeln!(text, "\n{heading}\n|{line}\n{}", rows.join("\n"));
}

/// `-t`, `--topic NAME`, or the name of a value.
fn spelled(arg: &Arg) -> String {
    let values = arg
        .get_value_names()
        .map(|names| names.join(" "))
        .unwrap_or_default();
    if arg.is_positional() {
        return format!("`{values}`");
    }
    let mut spelled = arg
        .get_short()
        .map(|short| format!("`-{short}`, "))
        .unwrap_or_default();
    let long = arg.get_long().expect("options have long names");
    let takes = matches!(arg.get_action(), ArgAction::Set | ArgAction::Append);
    let _ = if takes {
        write!(spelled, "`--{long} {values}`")
    } else {
        write!(spelled, "`--{long}`")
    };
    spelled
}

fn meaning(arg: &Arg) -> String {
    let help = arg
        .get_long_help()
        .or_else(|| arg.get_help())
        .map(ToString::to_string)
        .unwrap_or_default();
    // Markdown would treat values in angle brackets as HTML.
    let mut meaning = help.replace('<', "&lt;");
    let values = arg.get_possible_values();
    let takes = matches!(arg.get_action(), ArgAction::Set | ArgAction::Append);
    if takes && !values.is_empty() {
        let values: Vec<String> = values
            .iter()
            .map(|value| format!("`{}`", value.get_name()))
            .collect();
        let _ = write!(meaning, ". One of {}", values.join(", "));
    }
    if let Some(variable) = arg.get_env() {
        let _ = write!(meaning, ". Variable `{}`", variable.to_string_lossy());
    }
    meaning
}

fn default(arg: &Arg) -> String {
    let values: Vec<String> = arg
        .get_default_values()
        .iter()
        .map(|value| value.to_string_lossy().into_owned())
        .collect();
    match arg.get_action() {
        ArgAction::Set | ArgAction::Append if !values.is_empty() => {
            format!("`{}`", values.join(","))
        }
        _ => String::new(),
    }
}

/// The text below the options, which ends with examples.
fn after(text: &mut String, command: &Command) {
    let after = command
        .get_after_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    if !after.is_empty() {
        let _ = writeln!(text, "\n```text\n{}\n```", after.trim_end());
    }
}

fn cell(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace('|', "\\|")
}

#[test]
fn the_committed_page_is_up_to_date() {
    klamm_base::generated_page::up_to_date("docs/cli.md", &page(), "-p klamm-cli reference");
}

#[test]
fn examples_of_all_commands_are_valid() {
    fn check(klamm: &Command, command: &Command) {
        let name = command.get_bin_name().unwrap_or("klamm").to_owned();
        if command.get_name() == "help" {
            return;
        }
        let after = command
            .get_after_help()
            .map(ToString::to_string)
            .unwrap_or_default();
        let Some((_, examples)) = after.split_once("Examples:\n") else {
            panic!("'{name} --help' has no examples")
        };
        for line in examples
            .lines()
            .flat_map(|line| line.split(['|', '&']))
            .map(str::trim)
        {
            let line = line
                .split("  ")
                .next()
                .unwrap_or_default()
                .split(" #")
                .next()
                .unwrap_or_default();
            let line = line
                .split([';', '>', '<'])
                .next()
                .unwrap_or_default()
                .trim();
            if !line.starts_with("klamm ") || line.contains('"') || line.contains("...") {
                continue;
            }
            let words = words(line);
            if let Err(error) = klamm.clone().try_get_matches_from(&words) {
                panic!("'{name} --help' shows {line:?}, which is refused: {error}");
            }
        }
        command
            .get_subcommands()
            .for_each(|inner| check(klamm, inner));
    }
    /// Splits a line at blanks outside of single quotes, as a shell does. This suffices for the
    /// examples.
    fn words(line: &str) -> Vec<String> {
        let mut words = vec![String::new()];
        let mut quoted = false;
        for c in line.chars() {
            match c {
                '\'' => quoted = !quoted,
                ' ' if !quoted => words.push(String::new()),
                c => words.last_mut().expect("there is a word").push(c),
            }
        }
        words.into_iter().filter(|word| !word.is_empty()).collect()
    }
    let klamm = super::command();
    let mut built = klamm.clone();
    built.build();
    check(&klamm, &built);
}
