//! Measures every broker once in each round, in turn, so that other load on the machine affects all
//! of them alike.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use super::options::{Common, Output};
use super::report::{self, Measured};
use klamm_client::load::Broker;
use klamm_client::load::error::{BenchError, Result};
use klamm_client::load::figure::Figure;

/// A measurement of a broker.
pub trait Workload {
    /// A description in one line.
    fn title(&self) -> String;
    /// One round on one broker.
    fn measure(&self, broker: &Broker, common: &Common) -> Result<Figure>;
}

pub fn run(workload: &dyn Workload, common: &Common) -> Result<()> {
    let mut measured: Vec<Measured> = common
        .brokers()
        .into_iter()
        .map(|broker| Measured {
            broker,
            rounds: Vec::new(),
        })
        .collect();
    let progress = progress_bar(u64::from(common.rounds) * measured.len() as u64);
    for round in 1..=common.rounds {
        // Reverses the order in every other round: the second broker finds a warmer machine.
        let mut order: Vec<usize> = (0..measured.len()).collect();
        if round % 2 == 0 {
            order.reverse();
        }
        for index in order {
            let Measured { broker, rounds } = &mut measured[index];
            progress.set_message(format!(
                "{}, round {round} of {}",
                broker.name, common.rounds
            ));
            rounds.push(workload.measure(broker, common)?);
            progress.inc(1);
        }
    }
    progress.finish_and_clear();
    let text = match common.output {
        Output::Text => report::text(&workload.title(), common, &measured),
        Output::Json => report::json(&workload.title(), common, &measured),
    };
    print(&text)
}

/// A closed pipe means that the reader needs no more.
fn print(text: &str) -> Result<()> {
    use std::io::{ErrorKind, Write};
    match writeln!(std::io::stdout(), "{text}") {
        Err(source) if source.kind() != ErrorKind::BrokenPipe => Err(BenchError::File {
            path: "standard output".to_owned(),
            operation: "write",
            source,
        }),
        _ => Ok(()),
    }
}

/// Visible on terminals only.
fn progress_bar(steps: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {msg} {bar:30} {elapsed}")
        .expect("a template that is known to be right");
    let bar = ProgressBar::new(steps).with_style(style);
    bar.enable_steady_tick(Duration::from_millis(250));
    bar
}
