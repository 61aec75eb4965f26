//! Serves the files in `assets/`, which are part of the binary.

use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use crate::state::Console;
use klamm_web::header::{self, HeaderValue};
use klamm_web::{Error, Request, Response, StatusCode, response};

/// Trusted types forbid every way of turning a string into markup, so the text of users stays text.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! files {
    ($($path:literal)*) => { &[$(($path, include_bytes!(concat!("assets/", $path)))),*] };
}

static FILES: &[(&str, &[u8])] = files! {
    "app.js" "icon.svg" "index.html"
    "lib/api.js" "lib/diff.js" "lib/download.js" "lib/feed.js" "lib/format.js" "lib/hooks.js"
    "lib/html.js" "lib/json.js" "lib/lag.js" "lib/route.js" "lib/shell.js" "lib/store.js"
    "screens/problems.js" "screens/empty-topic.js" "screens/redrive.js" "lib/session.js"
    "lib/sign-on.js" "lib/draft.js" "lib/heartbeat.js" "lib/http.js" "lib/line-breaks.js"
    "lib/outdated.js" "lib/repeats.js"
    "lib/fields.js" "lib/pattern.js" "screens/message-command.js" "screens/message-look.js"
    "screens/acls.js" "screens/backup.js" "screens/dead-letters.js" "screens/events.js"
    "screens/group.js" "screens/groups.js" "screens/jobs.js" "screens/group-settings.js"
    "screens/login.js" "screens/message-list.js" "screens/message-query.js"
    "screens/message-toolbar.js" "screens/message.js" "screens/messages.js"
    "screens/node.js" "screens/restore.js" "screens/trash.js" "ui/nodes.js"
    "screens/new-schema.js" "screens/new-topic.js" "screens/overview.js" "screens/partitions.js"
    "screens/produce.js" "screens/reset.js" "screens/settings.js" "screens/subject.js"
    "screens/subjects.js" "screens/topic.js" "screens/topics.js" "screens/users.js"
    "style/base.css" "style/controls.css" "style/data.css" "style/layout.css"
    "ui/caveat.js" "ui/outdated.js" "ui/text.js" "ui/transaction.js"
    "ui/chart.js" "ui/code.js" "ui/controls.js" "ui/dialog.js" "ui/frame.js" "ui/icon.js"
    "ui/jump.js" "ui/objection.js" "ui/page.js" "ui/schema.js" "ui/states.js" "ui/table.js" "ui/throughput.js"
    "ui/toast.js" "ui/undo.js"
    "vendor/LICENSES.txt" "vendor/hooks.js" "vendor/htm.js" "vendor/preact.js"
};

pub async fn get(_: Arc<Console>, request: Request) -> Result<Response, Error> {
    let path = request.head.uri.path().strip_prefix("/console/assets/");
    let path = path.unwrap_or("index.html");
    let found = FILES.iter().find(|(name, _)| *name == path);
    let (_, content) = found.ok_or_else(|| Error::new(404, "HTTP 404 Not Found"))?;
    let mut hasher = DefaultHasher::new();
    hasher.write(content);
    let tag = format!("\"{:016x}\"", hasher.finish());
    // A proxy that compresses puts `W/` before the tag.
    let mut response = match request.header(header::IF_NONE_MATCH).contains(&tag) {
        true => response::with_status(StatusCode::NOT_MODIFIED, response::bytes("")),
        false => response::with_type(media_type(path), response::bytes(*content)),
    };
    let (headers, fixed) = (response.headers_mut(), HeaderValue::from_static);
    headers.insert(header::ETAG, tag.try_into().expect("digits are ASCII"));
    headers.insert(header::CACHE_CONTROL, fixed("no-cache"));
    // The registry and the REST proxy answer `/` with JSON.
    headers.insert(header::VARY, fixed("accept"));
    headers.insert(header::CONTENT_SECURITY_POLICY, fixed(POLICY));
    // After a sign-on, the query has a code, which the requests for the other files must not repeat.
    let has_query = request.head.uri.query().is_some();
    headers.insert(
        header::REFERRER_POLICY,
        fixed(if has_query {
            "strict-origin"
        } else {
            "same-origin"
        }),
    );
    Ok(response)
}

fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}
