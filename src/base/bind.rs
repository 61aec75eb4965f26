//! Binds one port on all addresses of a host.
//!
//! Each address has its own socket. IPv6 sockets never accept IPv4 connections, whatever
//! `net.ipv6.bindv6only` says, so an address in use is reported with its family.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

use rustix::io::Errno;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;
use tracing::warn;

/// This name always means both loopback addresses (RFC 6761), whatever `/etc/hosts` says.
pub const LOCALHOST: &str = "localhost";

/// Attempts to find a port that is free on all addresses.
const FREE_PORTS_TRIED: usize = 20;

/// An address that cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("{address}: {source}")]
pub struct BindError {
    pub address: String,
    pub source: io::Error,
}

/// The addresses of a host name or a literal address, IPv4 first. May query DNS.
pub fn addresses(host: &str) -> io::Result<Vec<IpAddr>> {
    if host.eq_ignore_ascii_case(LOCALHOST) {
        return Ok(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
    }
    let mut found: Vec<IpAddr> = (host, 0).to_socket_addrs()?.map(|at| at.ip()).collect();
    found.sort_by_key(IpAddr::is_ipv6);
    found.dedup();
    Ok(found)
}

/// Binds all addresses of `host`, or all interfaces. Port 0 selects a port that is free on all of
/// them. `prepare` sets options before a socket is bound.
///
/// Skips addresses that this machine does not have, for example IPv6, unless none remains.
pub fn bind(
    host: Option<&str>,
    port: u16,
    prepare: impl Fn(&Socket) -> io::Result<()>,
) -> Result<Vec<Socket>, BindError> {
    let addresses = match host {
        None => vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()],
        Some(host) => addresses(host).map_err(|source| BindError {
            address: format!("{host}:{port}"),
            source,
        })?,
    };
    let mut tried = 1;
    loop {
        match bind_all(&addresses, port, &prepare) {
            Err(BindError { source, .. })
                if port == 0
                    && source.kind() == io::ErrorKind::AddrInUse
                    && tried < FREE_PORTS_TRIED =>
            {
                tried += 1;
            }
            done => return done,
        }
    }
}

/// Starts accepting connections on a bound socket.
pub fn listen(socket: Socket, backlog: i32) -> Result<TcpListener, BindError> {
    let address = socket.local_addr().ok().and_then(|at| at.as_socket());
    let listening = socket
        .listen(backlog)
        .and_then(|()| TcpListener::from_std(socket.into()));
    listening.map_err(|source| BindError {
        address: address.map(|at| at.to_string()).unwrap_or_default(),
        source,
    })
}

fn bind_all(
    addresses: &[IpAddr],
    mut port: u16,
    prepare: &impl Fn(&Socket) -> io::Result<()>,
) -> Result<Vec<Socket>, BindError> {
    let mut sockets = Vec::new();
    let mut lacking = None;
    for ip in addresses {
        let address = SocketAddr::new(*ip, port);
        let bound = bind_one(address, prepare);
        match bound.and_then(|socket| Ok((port_of(&socket)?, socket))) {
            Ok((bound_port, socket)) => {
                port = bound_port;
                sockets.push(socket);
            }
            Err(source) => {
                let is_lacking = is_lacking(&source);
                let error = BindError {
                    address: address.to_string(),
                    source,
                };
                if !is_lacking {
                    return Err(error);
                }
                lacking.get_or_insert(error);
            }
        }
    }
    match lacking {
        Some(error) if sockets.is_empty() => Err(error),
        Some(error)
            if !addresses
                .iter()
                .all(|ip| ip.is_loopback() || ip.is_unspecified()) =>
        {
            warn!(%error, "not listening on all addresses of a host name");
            Ok(sockets)
        }
        _ => Ok(sockets),
    }
}

fn bind_one(
    address: SocketAddr,
    prepare: &impl Fn(&Socket) -> io::Result<()>,
) -> io::Result<Socket> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    prepare(&socket)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn port_of(socket: &Socket) -> io::Result<u16> {
    let address = socket.local_addr()?.as_socket();
    Ok(address.map_or(0, |address| address.port()))
}

/// Whether this machine does not have the address, or does not support its family.
fn is_lacking(error: &io::Error) -> bool {
    Errno::from_io_error(error)
        .is_some_and(|errno| [Errno::AFNOSUPPORT, Errno::ADDRNOTAVAIL].contains(&errno))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bound(host: Option<&str>, port: u16) -> Result<Vec<SocketAddr>, BindError> {
        let sockets = bind(host, port, |_| Ok(()))?;
        for socket in &sockets {
            socket.listen(1).unwrap();
        }
        let address = |socket: &Socket| socket.local_addr().unwrap().as_socket().unwrap();
        Ok(sockets.iter().map(address).collect())
    }

    fn has_ipv6() -> bool {
        let bound = std::net::TcpListener::bind("[::1]:0");
        if bound.is_err() {
            crate::skip::skip("the loopback interface has no IPv6 address");
        }
        bound.is_ok()
    }

    #[test]
    fn both_families_are_bound_to_one_port() {
        for (host, addresses) in [
            (Some("localhost"), ["127.0.0.1", "::1"]),
            (Some("LocalHost"), ["127.0.0.1", "::1"]),
            (None, ["0.0.0.0", "::"]),
        ] {
            let bound = bound(host, 0).unwrap();
            let expected = addresses.iter().take(if has_ipv6() { 2 } else { 1 });
            let expected: Vec<SocketAddr> = expected
                .map(|ip| SocketAddr::new(ip.parse().unwrap(), bound[0].port()))
                .collect();
            assert_eq!(bound, expected, "{host:?}");
        }
    }

    #[test]
    fn literal_address_is_bound_alone() {
        assert_eq!(bound(Some("127.0.0.1"), 0).unwrap().len(), 1);
    }

    #[test]
    fn address_in_use_is_reported_with_its_family() {
        for taken in ["127.0.0.1:0"]
            .into_iter()
            .chain(has_ipv6().then_some("[::1]:0"))
        {
            let taken = std::net::TcpListener::bind(taken).unwrap();
            let address = taken.local_addr().unwrap();
            let error = bound(Some("localhost"), address.port()).unwrap_err();
            assert_eq!(error.address, address.to_string());
            assert_eq!(error.source.kind(), io::ErrorKind::AddrInUse);
        }
    }

    #[test]
    fn address_of_another_machine_is_an_error() {
        // Reserved for documentation (RFC 5737).
        let error = bound(Some("203.0.113.1"), 0).unwrap_err();
        assert_eq!(error.source.kind(), io::ErrorKind::AddrNotAvailable);
    }
}
