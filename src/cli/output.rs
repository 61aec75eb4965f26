//! Output of commands: text for people, or JSON for programs. Colours and progress appear only on
//! terminals.
//!
//! Invariants:
//! - with `--output json`, standard output contains only JSON; everything except the result goes to
//!   standard error
//! - no escape sequence or direction mark from a name is written, also not to a pipe, which often
//!   ends in a terminal
//!
//! Tables, lists and errors also escape line breaks. Other text has line breaks of its own, so a
//! name in it needs [`escaped`].

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use clap::builder::styling::{AnsiColor, Style};
use clap::{Args, ValueEnum};
use comfy_table::{Cell, CellAlignment, presets};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;
use tokio::time::sleep;

use super::error::{CliError, Result};
use klamm_base::visible::{self, escaped, escaped_lines};

const BOLD: &str = "\x1b[1m";
const PLAIN: &str = "\x1b[0m";

#[derive(Args, Clone, Copy, Debug)]
pub struct Format {
    /// Print tables and sentences, or JSON with stable field names
    #[arg(long, global = true, value_enum, value_name = "FORM", default_value_t = Output::Text)]
    pub output: Output,
}

// A doc comment on a variant would switch `--help` of every command to clap's long layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Output {
    Text,
    Json,
}

impl Format {
    pub fn is_json(self) -> bool {
        self.output == Output::Json
    }

    /// Prints a result in the selected format. Creates the text only if it is needed.
    pub fn print(self, answer: &impl Serialize, text: impl FnOnce() -> String) -> Result {
        let text = match self.output {
            Output::Text => text(),
            Output::Json => {
                let json =
                    serde_json::to_string_pretty(answer).map_err(|e| CliError::Output(e.into()))?;
                format!("{}\n", visible::json(&json))
            }
        };
        print(&text)
    }
}

/// Writes to standard output. If the reader has closed it, the error ends the command silently.
pub fn print(text: &str) -> Result {
    let mut stdout = io::stdout().lock();
    stdout
        .write_all(printable(text, colours(&stdout)).as_bytes())
        .and_then(|()| stdout.flush())
        .map_err(CliError::Output)
}

/// Escapes a text, except for the style of the headings of tables.
fn printable(text: &str, has_colours: bool) -> String {
    let line = |line: &str| {
        let heading = line
            .strip_prefix(BOLD)
            .and_then(|it| it.strip_suffix('\n')?.strip_suffix(PLAIN));
        match heading.filter(|_| has_colours) {
            Some(heading) => format!("{BOLD}{}{PLAIN}\n", escaped(heading)),
            None => escaped_lines(line).into_owned(),
        }
    };
    text.split_inclusive('\n').map(line).collect()
}

/// Waits until the reader has closed standard output, as `head` does. A command that waits for new
/// records would not notice it otherwise.
pub async fn reader_gone() -> CliError {
    const INTERVAL: Duration = Duration::from_millis(200);
    while !state_of(io::stdout()).intersects(PollFlags::ERR | PollFlags::HUP) {
        sleep(INTERVAL).await;
    }
    CliError::Output(ErrorKind::BrokenPipe.into())
}

/// What `poll` reports for an output now.
pub fn state_of(output: impl AsFd) -> PollFlags {
    // macOS reports nothing unless an event is asked for, and calls a closed pipe a hang-up.
    let mut polled = [PollFd::new(&output, PollFlags::OUT)];
    let at_once = Timespec::default();
    poll(&mut polled, Some(&at_once)).map_or(PollFlags::empty(), |_| polled[0].revents())
}

/// Writes a message about the command's progress to standard error.
pub fn note(text: impl AsRef<str>) {
    to_stderr(&escaped_lines(text.as_ref()));
}

fn to_stderr(line: &str) {
    // Standard error is closed, so this error cannot be reported.
    let _ = writeln!(io::stderr(), "{line}");
}

/// Writes an error to standard error, with its tip on the next line.
pub fn report(error: &CliError) {
    let paint = |style: Style, text: &str| match colours(&io::stderr()) {
        true => format!("{style}{text}{style:#}"),
        false => text.to_owned(),
    };
    let red = AnsiColor::Red.on_default().bold();
    let green = AnsiColor::Green.on_default();
    to_stderr(&format!(
        "{} {}",
        paint(red, "error:"),
        escaped(&error.to_string())
    ));
    for item in error.items() {
        to_stderr(&format!("- {}", escaped(item)));
    }
    if let Some(tip) = error.tip() {
        to_stderr(&format!("\n  {} {}", paint(green, "tip:"), escaped(&tip)));
    }
}

/// Whether a stream shows colours: it is a terminal, and NO_COLOR is not set (no-color.org).
pub fn colours(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// A table with headings. Columns are separated by two blanks and have no borders, so that `cut`
/// and `grep` work.
pub struct Table {
    table: comfy_table::Table,
    right: Vec<bool>,
}

impl Table {
    /// Headings. A heading that begins with `>` aligns its column to the right.
    pub fn new(headings: &[&str]) -> Self {
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING);
        let right: Vec<bool> = headings
            .iter()
            .map(|heading| heading.starts_with('>'))
            .collect();
        let cells = headings.iter().zip(&right);
        table.set_header(
            cells.map(|(heading, right)| cell(heading.trim_start_matches('>'), *right)),
        );
        Self { table, right }
    }

    /// Adds a row with as many cells as there are headings.
    pub fn row<T: ToString>(&mut self, cells: impl IntoIterator<Item = T>) {
        self.table.add_row(
            cells
                .into_iter()
                .zip(&self.right)
                .map(|(text, right)| cell(&text.to_string(), *right)),
        );
    }

    pub fn render(mut self) -> String {
        let last = self.right.len().saturating_sub(1);
        for (index, column) in self.table.column_iter_mut().enumerate() {
            column.set_padding((0, if index == last { 0 } else { 2 }));
        }
        let is_bold = colours(&io::stdout());
        let line = |(n, line): (usize, String)| match n {
            0 if is_bold => format!("{BOLD}{}{PLAIN}\n", line.trim_end()),
            _ => format!("{}\n", line.trim_end()),
        };
        self.table.lines().enumerate().map(line).collect()
    }
}

fn cell(text: &str, right: bool) -> Cell {
    Cell::new(escaped(text)).set_alignment(if right {
        CellAlignment::Right
    } else {
        CellAlignment::Left
    })
}

/// One item per line.
pub fn lines<T: AsRef<str>>(items: &[T]) -> String {
    items
        .iter()
        .map(|item| format!("{}\n", escaped(item.as_ref())))
        .collect()
}

/// The value; a dash for none.
pub fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".into(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_can_be_cut() {
        let mut table = Table::new(&["TOPIC", ">PARTITIONS", "ISR"]);
        table.row(["orders", "3", "1,2"]);
        table.row(["a\u{1b}[2J", "12", ""]);
        assert_eq!(
            table.render(),
            "TOPIC       PARTITIONS  ISR\norders               3  1,2\na\\u{1b}[2J          12\n"
        );
    }

    #[test]
    fn only_headings_keep_their_style() {
        let text = "\x1b[1mGROUP\x1b[0m\nGroup \x1b[1ma\u{202e}\x1b[0m\n";
        assert_eq!(
            printable(text, true),
            "\x1b[1mGROUP\x1b[0m\nGroup \\u{1b}[1ma\\u{202e}\\u{1b}[0m\n"
        );
        assert!(!printable(text, false).contains('\x1b'));
    }
}
