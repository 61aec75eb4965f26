//! Selects topics by names and patterns, and asks before a change deletes anything.

use std::io::{self, BufRead, IsTerminal};
use std::sync::Arc;

use super::connect::existing_topic;
use super::error::{CliError, Result};
use super::output::note;
use super::settings::Setting;
use crate::runtime;
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::cluster::Topics;
use klamm_client::configs::{ConfigChange, ConfigResource};
use klamm_client::deletions::Loss;
use klamm_client::keys::warning_of_growth;
use klamm_client::name::NameOrPattern;
use klamm_client::watch::PartitionCounts;
use klamm_client::words::plural;

/// The selected topics. Each name and each pattern must match at least one.
pub async fn chosen_topics(client: &Client, topics: &[NameOrPattern]) -> Result<PartitionCounts> {
    let mut counts = client.partition_counts(topics).await?;
    for topic in topics {
        if counts.keys().any(|name| topic.matches(name)) {
            continue;
        }
        match topic {
            // The topic may have been created just now.
            NameOrPattern::Name(name) => {
                let topic = existing_topic(client, name).await?;
                counts.insert(topic.name, topic.partitions.len() as i32);
            }
            NameOrPattern::Pattern(_) => {
                let all = client.metadata(Topics::All, false).await?.topics;
                return Err(nothing_matches(
                    "topic",
                    topic,
                    all.keys().map(String::as_str),
                ));
            }
        }
    }
    Ok(counts)
}

/// The error for a pattern that matches none of `names`.
pub fn nothing_matches<'a>(
    noun: &str,
    pattern: &NameOrPattern,
    mut names: impl Iterator<Item = &'a str>,
) -> CliError {
    let message = format!("no {noun} matches {:?}", pattern.text());
    let regex = format!("^{pattern}");
    let tip = match regex.parse::<NameOrPattern>() {
        Ok(regex) if names.any(|name| regex.matches(name) && !name.starts_with("__")) => {
            format!("'*' matches any text; to use a regular expression, write '{regex}'")
        }
        _ => format!("'klamm {noun} list' shows all {noun}s"),
    };
    CliError::failed_with_tip(message, tip)
}

/// Lists what a pattern matches, and asks whether to delete it. Scripts have no terminal and must
/// pass --yes.
pub async fn confirm_deletion(noun: &str, names: &[String], yes: bool) -> Result {
    if yes || names.is_empty() {
        return Ok(());
    }
    let count = plural(names.len() as i64, noun);
    if !io::stdin().is_terminal() {
        return Err(CliError::failed_with_tip(
            format!("would delete {count}: {}", names.join(", ")),
            "nothing was deleted; pass --yes to delete without asking",
        ));
    }
    names.iter().for_each(|name| note(escaped(name)));
    match is_confirmed(&format!("Delete {count}?")).await {
        true => Ok(()),
        false => Err(CliError::failed("nothing was deleted")),
    }
}

/// Says what a change deletes, and asks at a terminal. A script only gets the warning, and continues.
pub async fn confirm_loss(loss: &Loss, yes: bool) -> Result {
    let Some(warning) = loss.warning() else {
        return Ok(());
    };
    let question = if loss.deletes_records() {
        "Delete these records?"
    } else {
        "Continue?"
    };
    confirm_warning(&warning, question, yes).await
}

/// Like [`confirm_loss`], for any warning.
pub async fn confirm_warning(warning: &str, question: &str, yes: bool) -> Result {
    note(format!("warning: {}", escaped(warning)));
    let is_watched = io::stdin().is_terminal() && io::stderr().is_terminal();
    if yes || !is_watched || is_confirmed(question).await {
        return Ok(());
    }
    Err(CliError::failed("nothing was changed"))
}

/// Says which records a restore removes, and asks. Scripts have no terminal and must pass --yes.
pub async fn confirm_removal(loss: Option<String>, yes: bool) -> Result {
    match loss {
        None => Ok(()),
        Some(loss) if yes || io::stdin().is_terminal() => {
            confirm_warning(&loss, "Continue?", yes).await
        }
        Some(loss) => Err(CliError::failed_with_tip(
            loss,
            "nothing was changed; pass --yes to continue, or --as NAME to restore beside the topic",
        )),
    }
}

/// Says how many keys move if topics grow, and asks like [`confirm_loss`]. Each has its partitions before and after.
pub async fn confirm_growth(client: &Client, topics: &[(&str, i32, i32)], yes: bool) -> Result {
    let client = Arc::new(client.another());
    let growing = topics.iter().filter(|(_, before, after)| before < after);
    let warnings = runtime::all(
        growing.map(|(name, before, after)| warning_of_growth(&client, name, *before, *after)),
    )
    .await;
    confirm_warnings(&Vec::from_iter(warnings.into_iter().flatten()), yes).await
}

/// Like [`confirm_warning`], with one question for all.
pub async fn confirm_warnings(warnings: &[String], yes: bool) -> Result {
    let Some((last, others)) = warnings.split_last() else {
        return Ok(());
    };
    others
        .iter()
        .for_each(|it| note(format!("warning: {}", escaped(it))));
    confirm_warning(last, "Continue?", yes).await
}

/// Like [`confirm_loss`], for configs. `typed` are the settings as the user has given them.
pub async fn confirm_changes(
    client: &Client,
    resource: &ConfigResource,
    changes: &[ConfigChange],
    typed: &[Setting],
    yes: bool,
) -> Result {
    warn_of_units(typed);
    let loss = client.loss_of_changes(resource, changes).await;
    // A change that the broker refuses deletes nothing. The caller reports that error.
    if loss.warning().is_some()
        && let Err(error) = client.alter_configs(resource, changes, true).await
        && error.code().is_some_and(|code| !code.is_retriable())
    {
        return Ok(());
    }
    confirm_loss(&loss, yes).await
}

pub fn warn_of_units(settings: &[Setting]) {
    for warning in settings.iter().filter_map(|it| it.unit_warning.as_ref()) {
        note(format!("warning: {warning}"));
    }
}

/// Asks a question at the terminal. Only "y" and "yes" confirm.
pub async fn is_confirmed(question: &str) -> bool {
    note(format!("{question} [y/N]"));
    let answer = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        io::stdin().lock().read_line(&mut line).map(|_| line)
    });
    let answer = answer.await.expect("reading a line does not panic");
    let answer = answer.unwrap_or_default().trim().to_lowercase();
    matches!(answer.as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regular_expression_is_suggested_if_it_matches() {
        let tip = |pattern: &str| {
            let pattern = pattern.parse().expect("well-formed");
            let error = nothing_matches("topic", &pattern, ["orders-eu", "__state"].into_iter());
            error.tip().expect("there is one")
        };
        assert!(
            tip("orders.*").contains("'^orders.*'"),
            "{}",
            tip("orders.*")
        );
        assert!(tip("pay*s").contains("klamm topic list"));
        assert!(tip("__*").contains("klamm topic list"));
    }
}
