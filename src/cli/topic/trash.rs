//! What the topic commands say about the trash, and about erased data.

use crate::choice::{confirm_loss, confirm_warning};
use crate::error::{CliError, Result};
use crate::output::{Format, Table, note, or_dash};
use klamm_base::visible::escaped;
use klamm_client::Client;
use klamm_client::deletions::Loss;
use klamm_client::erasure::Place;
use klamm_client::name::NameOrPattern;
use klamm_client::times::shown;
use klamm_client::trash::Trash;
use klamm_client::words::{list, size};

/// `klamm topic list --deleted`.
pub async fn show(
    client: &Client,
    format: Format,
    topics: &[NameOrPattern],
    only_names: bool,
) -> Result {
    let mut trash = client.trash().await?;
    trash
        .topics
        .retain(|it| topics.is_empty() || topics.iter().any(|wanted| wanted.matches(&it.name)));
    if let Some(limit) = trash.limit() {
        note(format!("warning: {limit}"));
    }
    if only_names {
        let mut names = Vec::from_iter(trash.topics.iter().map(|it| &*it.name));
        names.dedup();
        return format.print(&names, || crate::output::lines(&names));
    }
    if trash.topics.is_empty() && !format.is_json() {
        note(if topics.is_empty() {
            "The trash is empty."
        } else {
            "The trash has no matching topics."
        });
        return Ok(());
    }
    format.print(&trash.topics, || {
        let mut table = Table::new(&[
            "TOPIC",
            "WHAT",
            ">PARTITIONS",
            ">RECORDS",
            ">SIZE",
            "DELETED",
            "KEPT-UNTIL",
        ]);
        for it in &trash.topics {
            table.row([
                it.name.clone(),
                it.kind.to_owned(),
                it.partitions.to_string(),
                or_dash(it.records),
                or_dash(it.bytes.map(size)),
                shown(it.deleted_at),
                shown(it.expires_at),
            ]);
        }
        table.render()
    })
}

/// Like [`confirm_loss`], and also warns if the trash has no space. Returns the trash if it can undo the deletion.
pub async fn confirm_with_trash(
    client: &Client,
    loss: impl Future<Output = Loss>,
    is_permanent: bool,
    yes: bool,
) -> Result<Option<Trash>> {
    let limits = async {
        if is_permanent {
            None
        } else {
            client.trash_limits().await
        }
    };
    let (loss, trash) = tokio::join!(loss, limits);
    if let Some(limit) = trash
        .as_ref()
        .filter(|it| !it.full_nodes.is_empty())
        .and_then(Trash::limit)
    {
        confirm_warning(&limit, "Continue?", yes).await?;
    }
    confirm_loss(&loss, yes).await?;
    Ok(trash.filter(|it| it.limit().is_none() && loss.warning().is_some()))
}

/// Says how to undo a deletion in these topics.
pub fn tell_of_undo(trash: Option<Trash>, format: Format, topics: &[&str]) {
    let name = match topics {
        [] => return,
        [name] => name,
        _ => "TOPIC",
    };
    if let Some(trash) = trash.filter(|_| !format.is_json()) {
        note(format!(
            "To undo this within {}, run 'klamm topic restore {name}'.",
            trash.period()
        ));
    }
}

/// Fails if any place may still have erased data.
pub fn check_places<'a>(places: impl IntoIterator<Item = &'a Place>) -> Result {
    let mut names = Vec::new();
    for Place { place, advice } in places {
        note(format!("{}: {}", escaped(place), escaped(advice)));
        if !names.contains(&place) {
            names.push(place);
        }
    }
    match names.is_empty() {
        true => Ok(()),
        false => Err(CliError::failed(format!(
            "the data may still be in these places: {}",
            list(names)
        ))),
    }
}
