//! The results of a command on several items, some of which may have failed.

use serde::Serialize;

use super::error::{CliError, Result};
use super::output::{self, Format};
use klamm_base::ids::BrokerId;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::problem::Problem;
use klamm_network::connection::ClientError;

/// An item and its result.
#[derive(Debug)]
pub struct Outcome<T> {
    pub name: String,
    pub result: Result<T, ClientError>,
}

#[derive(Serialize)]
struct Row<'a, T: Serialize> {
    name: &'a str,
    #[serde(flatten)]
    done: Option<&'a T>,
    error: Option<Problem>,
}

/// Prints a line for each success and an error for each failure. Fails if there was a failure.
pub fn conclude<T: Serialize>(
    format: Format,
    noun: &'static str,
    outcomes: Vec<Outcome<T>>,
    line: impl Fn(&str, &T) -> String,
) -> Result {
    let rows: Vec<_> = outcomes
        .iter()
        .map(|Outcome { name, result }| Row {
            name,
            done: result.as_ref().ok(),
            error: result.as_ref().err().map(Problem::from),
        })
        .collect();
    format.print(&rows, || {
        rows.iter()
            .filter_map(|row| {
                row.done
                    .map(|done| format!("{}\n", escaped(&line(row.name, done))))
            })
            .collect()
    })?;
    let all = outcomes.len();
    end(
        outcomes
            .into_iter()
            .filter_map(|outcome| Some(outcome.result.err()?.into()))
            .collect(),
        all,
        noun,
    )
}

/// Prints the available results and the errors of the others. Fails if there was an error.
pub fn show<R: Serialize>(
    format: Format,
    rows: &[R],
    text: impl FnOnce() -> String,
    errors: Vec<CliError>,
    all: usize,
    what: &'static str,
) -> Result {
    // An empty table adds nothing to the errors.
    format.print(&rows, || {
        if rows.is_empty() && !errors.is_empty() {
            String::new()
        } else {
            text()
        }
    })?;
    end(errors, all, what)
}

/// Asks the brokers that can be reached for their parts of a list, and reports the others. The second result
/// is that of the command.
pub async fn ask_reachable<T>(
    client: &Client,
    ask: impl AsyncFn(&[BrokerId]) -> Result<T, ClientError>,
) -> Result<(T, Result)> {
    let attempt = async || {
        let brokers = client.survey_brokers().await?;
        Ok((ask(&brokers.reachable()).await?, brokers))
    };
    let (list, mut brokers) = client.retrying(&attempt).await?;
    if brokers.reachable().is_empty() && !brokers.unreachable.is_empty() {
        return Err(brokers.unreachable.remove(0).1.into());
    }
    let mut completeness = Ok(());
    for (_, error) in brokers.unreachable {
        output::report(&error.into());
        completeness = Err(CliError::Incomplete("the list"));
    }
    Ok((list, completeness))
}

/// Warns of the stopped brokers that a list of all brokers leaves out. Fails if one of `named` is stopped.
pub async fn report_stopped(client: &Client, named: &[BrokerId]) -> Result {
    const TIP: &str = "'klamm cluster status' shows what is wrong";
    let brokers = client.retrying(|| client.registered_brokers()).await?;
    for (id, _) in brokers.iter().filter(|(_, it)| it.fenced) {
        let state = format!("broker {id} is stopped, or not ready yet");
        if named.contains(id) {
            return Err(CliError::failed_with_tip(state, TIP));
        }
        if named.is_empty() {
            output::note(format!(
                "warning: {state}, so the list leaves it out; {TIP}"
            ));
        }
    }
    Ok(())
}

/// The result of a command with these errors. A single item fails with its own error.
fn end(mut errors: Vec<CliError>, all: usize, what: &'static str) -> Result {
    if errors.len() == 1 && all == 1 {
        return Err(errors.remove(0));
    }
    errors.iter().for_each(output::report);
    tell_failures(errors.len(), all, what)
}

/// The result of a command whose errors were already reported.
pub fn tell_failures(failed: usize, all: usize, what: &'static str) -> Result {
    match failed {
        0 => Ok(()),
        _ if failed >= all => Err(CliError::failed(format!("all {all} {what} failed"))),
        _ => Err(CliError::Partly { failed, all, what }),
    }
}
