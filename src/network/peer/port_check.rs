//! Checks whether the port of a node accepts new connections.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout};

use super::Peers;
use klamm_base::ids::BrokerId;

impl Peers {
    /// Opens a connection to node `id`, which may be this one, and closes it again. The kernel accepts
    /// it, so a busy process passes. `None` if the result says nothing about the port, for example
    /// because the name of the host cannot be resolved.
    pub async fn is_port_open(&self, id: BrokerId, limit: Duration) -> Option<bool> {
        let address = if id == self.id {
            self.own.get()?
        } else {
            self.address_of(id)?
        };
        let begun = Instant::now();
        let resolving = lookup_host((address.host.as_str(), address.port));
        let sockets: Vec<_> = timeout(limit / 2, resolving).await.ok()?.ok()?.collect();
        let rest = limit.saturating_sub(begun.elapsed());
        let each = rest.checked_div(sockets.len() as u32)?;
        let mut is_closed = false;
        for socket in sockets {
            match timeout(each, TcpStream::connect(socket)).await {
                Ok(Ok(_)) => return Some(true),
                Ok(Err(error)) => is_closed |= is_rejection(error.kind()),
                Err(_) => is_closed = true,
            }
        }
        is_closed.then_some(false)
    }
}

/// The errors with which firewalls reject connections. Others are problems of this process.
fn is_rejection(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::ConnectionRefused
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::PermissionDenied
    )
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;
    use crate::connection::Address;
    use crate::peer::secret::Secret;

    #[tokio::test]
    async fn port_is_open_while_it_listens_even_if_nothing_accepts() {
        let (peers, limit) = (Peers::new(1, Secret::random()), Duration::from_secs(30));
        assert_eq!(peers.is_port_open(2, limit).await, None, "no address");
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port();
        peers.learn(2, Address::new("127.0.0.1", port));
        assert_eq!(peers.is_port_open(2, limit).await, Some(false));
        let _listener = socket.listen(8).unwrap();
        assert_eq!(peers.is_port_open(2, limit).await, Some(true));
    }
}
