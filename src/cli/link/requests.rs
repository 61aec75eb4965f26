//! The requests that the commands about links share.

use std::time::Duration;

use crate::error::{CliError, Result};
use crate::output::note;
use klamm_base::ErrorCode;
use klamm_client::Client;
use klamm_network::connection::ClientError;
use klamm_protocol::links::{
    Action, AlterLinksRequest, AlterLinksResponse, DescribeLinksRequest, DescribeLinksResponse,
    DescribedLink, Note,
};

/// Between two looks at a link while a command waits.
pub const POLL: Duration = Duration::from_millis(100);
/// Most lines that a list of problems has.
const MAX_LINES: usize = 20;

pub fn request(action: Action, link: &str) -> AlterLinksRequest {
    AlterLinksRequest {
        action: action as i8,
        link: link.to_owned(),
        ..AlterLinksRequest::default()
    }
}

pub async fn alter(client: &Client, request: &AlterLinksRequest) -> Result<AlterLinksResponse> {
    let response = client.alter_links(request).await?;
    match ErrorCode::try_from_code(response.error_code) {
        None => Ok(response),
        Some(code) if response.error_message.is_empty() => {
            Err(ClientError::refused("the links of the cluster", code).into())
        }
        Some(_) => Err(with_notes(response.error_message, &response.notes, None)),
    }
}

pub async fn ask(client: &Client, request: &DescribeLinksRequest) -> Result<DescribeLinksResponse> {
    client
        .describe_links(request)
        .await
        .map_err(|error| match error {
            ClientError::Refused {
                code: ErrorCode::ResourceNotFound | ErrorCode::InvalidRequest,
                message: Some(text),
                ..
            } => CliError::failed(text),
            other => other.into(),
        })
}

/// With the topics that match the patterns, or all.
pub async fn describe(client: &Client, link: &str, topics: &[String]) -> Result<DescribedLink> {
    let request = DescribeLinksRequest {
        link: Some(link.to_owned()),
        topics: topics.to_vec(),
        ..DescribeLinksRequest::default()
    };
    let described = ask(client, &request).await?.links.pop();
    let described =
        described.ok_or_else(|| CliError::failed(format!("link {link} was deleted")))?;
    if described.topics.is_empty() && !topics.is_empty() {
        return Err(CliError::failed(format!("no topic of link {link} matches")));
    }
    Ok(described)
}

pub fn warn<'a>(notes: impl IntoIterator<Item = &'a Note>) {
    let notes: Vec<&Note> = notes.into_iter().collect();
    for same in notes.chunk_by(|a, b| {
        a.kind == b.kind
            && a.group.is_some() == b.group.is_some()
            && a.topic.is_some() == b.topic.is_some()
    }) {
        for text in shortened(same.iter().map(|it| it.text.clone()).collect()) {
            note(format!("warning: {text}"));
        }
    }
}

pub fn with_notes(message: String, notes: &[Note], tip: Option<String>) -> CliError {
    let items = shortened(notes.iter().map(|note| note.text.clone()).collect());
    CliError::Several {
        message,
        items,
        tip,
    }
}

pub fn shortened(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > MAX_LINES {
        let more = lines.len() - MAX_LINES;
        lines.truncate(MAX_LINES);
        lines.push(format!("… and {more} more."));
    }
    lines
}
