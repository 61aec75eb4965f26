//! Checks whether the port of a node accepts new connections.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::Peers;
use crate::connection::{Address, socket};
use klamm_base::ids::BrokerId;

impl Peers {
    /// Whether any process accepts a connection at this address within the limit.
    pub async fn is_listening(&self, address: &Address, limit: Duration) -> bool {
        let connecting = async {
            let resolved = self.resolver.resolve(&address.host, limit).await.ok()?;
            socket::connect(&resolved.addresses, address.port)
                .await
                .ok()
        };
        matches!(timeout(limit, connecting).await, Ok(Some(_)))
    }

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
        let resolved = self.resolver.resolve(&address.host, limit / 2).await.ok()?;
        let rest = limit.saturating_sub(begun.elapsed());
        let each = rest.checked_div(resolved.addresses.len() as u32)?;
        let mut is_closed = false;
        for ip in resolved.addresses {
            match timeout(each, TcpStream::connect((ip, address.port))).await {
                Ok(Ok(_)) => return Some(true),
                Ok(Err(error)) => is_closed |= is_rejection(error.kind()),
                Err(_) => is_closed = true,
            }
        }
        // The node may have left its last known address.
        (is_closed && resolved.is_current).then_some(false)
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
