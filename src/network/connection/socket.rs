//! Opens TCP connections that end when the other machine has vanished.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::sleep;

use klamm_base::system::system;

/// The kernel ends a connection whose bytes or probes are not acknowledged for this long. It then
/// discards what is unsent, so that no request arrives minutes later.
const DEAD_AFTER: Duration = Duration::from_secs(10);
const PROBES: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(5))
    .with_interval(Duration::from_secs(1));
/// After this time without an answer, the next address is tried as well (RFC 8305).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// Connects to the first of the addresses that answers.
pub(crate) async fn connect(addresses: &[IpAddr], port: u16) -> io::Result<TcpStream> {
    let mut untried = addresses.iter().map(|ip| SocketAddr::new(*ip, port));
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        attempts.extend(untried.next().map(TcpStream::connect));
        tokio::select! {
            attempt = attempts.next() => match attempt {
                Some(Ok(socket)) => return configure(socket),
                // A refusal says more than the error of an address family that this machine lacks.
                Some(Err(_)) if failure.kind() == io::ErrorKind::ConnectionRefused => {}
                Some(Err(error)) => failure = error,
                None => return Err(failure),
            },
            () = sleep(NEXT_ADDRESS_AFTER), if untried.len() > 0 => {}
        }
    }
}

fn configure(socket: TcpStream) -> io::Result<TcpStream> {
    socket.set_nodelay(true)?;
    // Emulators may lack these options. The timeouts of requests apply without them.
    let options = SockRef::from(&socket);
    let _ = options.set_tcp_keepalive(&PROBES);
    system().set_dead_after(&options, DEAD_AFTER);
    Ok(socket)
}
