//! Opening of sockets, and their addresses. Only TCP over IPv4 exists, so no packet reaches a real network.

use std::ffi::c_void;
use std::net::SocketAddrV4;

use libc::{c_int, sockaddr_in, socklen_t};
use rustix::io::{Errno, Result};

use super::is_own;
use crate::kernel::Kernel;
use crate::kernel::descriptors::Object;
use crate::kernel::tcp::{SocketId, WINDOW};
use crate::turns::with_kernel;

replace! {
    fn socket(family: c_int, kind: c_int, protocol: c_int) -> c_int
        => open(family, kind);
    fn bind(fd: c_int, address: *const sockaddr_in, length: socklen_t) -> c_int where is_own(fd)
        => with_socket(fd, |kernel, socket| {
            kernel.tcp.bind(socket, from_c(&*address));
            Ok(0)
        });
    fn listen(fd: c_int, backlog: c_int) -> c_int where is_own(fd)
        => with_socket(fd, |kernel, socket| kernel.tcp.listen(socket).map(|()| 0));
    fn accept4(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t, flags: c_int) -> c_int where is_own(fd)
        => with_socket(fd, |kernel, listener| {
            let socket = kernel.tcp.accept(listener)?;
            store(to_c(kernel.tcp.peer_address(socket)?), address, length)?;
            Ok(kernel.open(|_| Object::Socket(socket)) as usize)
        });
    fn connect(fd: c_int, address: *const sockaddr_in, length: socklen_t) -> c_int where is_own(fd)
        => with_socket(fd, |kernel, socket| {
            kernel.tcp.connect(socket, kernel.threads.current_process(), from_c(&*address), kernel.threads.now());
            Err(Errno::INPROGRESS)
        });
    fn shutdown(fd: c_int, how: c_int) -> c_int where is_own(fd)
        => with_socket(fd, |kernel, socket| {
            assert_eq!(how, libc::SHUT_WR, "only this is simulated");
            kernel.tcp.shut_down_writes(socket, kernel.threads.now());
            Ok(0)
        });
    fn getsockname(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t) -> c_int where is_own(fd)
        => with_socket(fd, |kernel, socket| store(to_c(kernel.tcp.local_address(socket)), address, length));
    fn getpeername(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t) -> c_int where is_own(fd)
        => with_socket(fd, |kernel, socket| store(to_c(kernel.tcp.peer_address(socket)?), address, length));
    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_int, length: *mut socklen_t) -> c_int where is_own(fd)
        => with_socket(fd, |kernel, socket| store(option(kernel, socket, level, name)?, value, length));
    fn setsockopt(fd: c_int, level: c_int, name: c_int, value: *const c_void, length: socklen_t) -> c_int where is_own(fd)
        => Ok(0);
}

fn open(family: c_int, kind: c_int) -> Result<usize> {
    if family != libc::AF_INET
        || kind & !(libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK) != libc::SOCK_STREAM
    {
        return Err(Errno::AFNOSUPPORT);
    }
    with_kernel(|kernel| {
        let socket = kernel.tcp.open();
        Ok(kernel.open(|_| Object::Socket(socket)) as usize)
    })
}

fn with_socket(
    fd: c_int,
    call: impl FnOnce(&mut Kernel, SocketId) -> Result<usize>,
) -> Result<usize> {
    with_kernel(|kernel| {
        let socket = kernel.socket(fd)?;
        call(kernel, socket)
    })
}

fn option(kernel: &Kernel, socket: SocketId, level: c_int, name: c_int) -> Result<c_int> {
    match (level, name) {
        (libc::SOL_SOCKET, libc::SO_ERROR) => {
            Ok(kernel.tcp.error(socket).map_or(0, Errno::raw_os_error))
        }
        (libc::SOL_SOCKET, libc::SO_SNDBUF | libc::SO_RCVBUF) => Ok(WINDOW as c_int),
        _ => Err(Errno::NOPROTOOPT),
    }
}

unsafe fn store<T>(value: T, into: *mut T, length: *mut socklen_t) -> Result<usize> {
    unsafe {
        if into.is_null() || (*length as usize) < size_of::<T>() {
            return Err(Errno::INVAL);
        }
        into.write_unaligned(value);
        *length = size_of::<T>() as socklen_t;
    }
    Ok(0)
}

fn from_c(address: &sockaddr_in) -> SocketAddrV4 {
    SocketAddrV4::new(
        u32::from_be(address.sin_addr.s_addr).into(),
        u16::from_be(address.sin_port),
    )
}

fn to_c(address: SocketAddrV4) -> sockaddr_in {
    sockaddr_in {
        sin_family: libc::AF_INET as _,
        sin_port: address.port().to_be(),
        sin_addr: libc::in_addr {
            s_addr: address.ip().to_bits().to_be(),
        },
        sin_zero: [0; 8],
    }
}
