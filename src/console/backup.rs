//! The backup, as `klamm backup status` and `klamm backup list` show it.

use std::sync::Arc;

use serde_json::json;

use crate::state::Console;
use klamm_web::{Error, Request, Response, response};

pub async fn get(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let lent = request.caller.lend_client();
    let backup = lent.client.backup(false).await?;
    let (mut contents, mut failure) = (None, None);
    if backup.is_some() {
        // The state of the backup may say why its bucket cannot be read.
        match lent.client.list_backups().await {
            Ok(listed) => contents = Some(listed),
            Err(error) => failure = Some(error.to_string()),
        }
    }
    Ok(response::json(
        &json!({ "backup": backup, "contents": contents, "failure": failure }),
    ))
}
