//! Why a connection ended.

use std::io;
use std::time::Duration;

use tracing::error;

use crate::input::Stalled;
use klamm_broker::api::session::Session;
use klamm_broker::doctor::causes::access::Closing;
use klamm_protocol::frame::InvalidFrame;

/// Why a connection ended.
#[derive(Debug)]
pub enum Closed {
    /// The client closed the connection, possibly within a request.
    ByPeer,
    /// Nothing was sent or received for `connections.max.idle.ms`.
    Idle,
    /// The broker stops.
    Stopping,
    /// The client could not authenticate itself. The reason was logged.
    NotAuthenticated,
    /// The user or the token of the client was deleted, or an administrator has closed the connection.
    Revoked,
    /// The client sent the beginning of a request, and the rest did not arrive in time.
    Stalled(Stalled),
    /// The client does not read its responses, and their memory is needed.
    Unread,
    /// The client sent something for which Kafka closes the connection. The text says what.
    Refused(String),
    /// The connection exceeds a limit, and does not come from another node.
    TooMany,
    /// The client speaks HTTP. Nothing was answered.
    Http,
    /// A follower has opened a replication stream, so no requests follow.
    Stream,
    /// The other node has opened a newer connection for the same purpose.
    Replaced,
    /// A request of another node was on its way for this long.
    Late(Duration),
    Io(io::Error),
}

/// Closes a connection whose response cannot be sent completely. The client fetches again, and the
/// response to that contains the error.
pub(super) fn unreadable() -> io::Error {
    let reason = "records that were being sent are damaged, or the disk cannot read them";
    error!("{reason}; closing the connection, the client's next fetch returns the error");
    io::Error::other(reason)
}

pub(super) fn invalid_frame(session: &Session, frame: InvalidFrame) -> Closed {
    let reason = frame.to_string();
    match frame.other_protocol() {
        Some(cause) => session.report_closing(Closing::OtherProtocol, cause),
        None => session.report_closing(Closing::LargeRequest, &reason),
    }
    Closed::Refused(reason)
}
