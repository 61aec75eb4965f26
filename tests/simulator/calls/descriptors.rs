//! Reading, writing, closing and polling of descriptors.

use std::ffi::c_void;
use std::time::Duration;

use libc::{c_int, c_uint, epoll_event, iovec, msghdr};
use rustix::io::Result;

use super::{bytes, bytes_mut, is_own};
use crate::kernel::descriptors::{Object, Watch};
use crate::kernel::threads::Queue;
use crate::turns::{maybe_stall, maybe_yield, wait, with_kernel};

replace! {
    fn recv(fd: c_int, into: *mut c_void, length: usize, flags: c_int) -> isize where is_own(fd)
        => receive(fd, bytes_mut(into, length), flags);
    fn read(fd: c_int, into: *mut c_void, length: usize) -> isize where is_own(fd)
        => receive(fd, bytes_mut(into, length), 0);
    fn send(fd: c_int, from: *const c_void, length: usize, flags: c_int) -> isize where is_own(fd)
        => put(fd, bytes(from, length).to_vec());
    fn sendmsg(fd: c_int, message: *const msghdr, flags: c_int) -> isize where is_own(fd)
        => put(fd, gather((*message).msg_iov, (*message).msg_iovlen));
    fn write(fd: c_int, from: *const c_void, length: usize) -> isize where is_own(fd) || is_captured(fd)
        => put(fd, bytes(from, length).to_vec());
    fn writev(fd: c_int, parts: *const iovec, count: c_int) -> isize where is_own(fd) || is_captured(fd)
        => put(fd, gather(parts, count as usize));
    fn close(fd: c_int) -> c_int where is_own(fd)
        => { with_kernel(|kernel| kernel.close(fd)); Ok(0) };
    fn fcntl(fd: c_int, command: c_int, argument: usize) -> c_int where is_own(fd)
        => control(fd, command);
    fn eventfd(value: c_uint, flags: c_int) -> c_int
        => Ok(with_kernel(|kernel| kernel.open(Object::Waker)) as usize);
    fn epoll_create1(flags: c_int) -> c_int
        => Ok(with_kernel(|kernel| kernel.open(Object::Epoll)) as usize);
    fn epoll_ctl(epoll: c_int, operation: c_int, fd: c_int, event: *mut epoll_event) -> c_int where is_own(epoll)
        => watch(epoll, fd, (operation != libc::EPOLL_CTL_DEL).then(|| *event));
    fn epoll_wait(epoll: c_int, events: *mut epoll_event, room: c_int, limit_ms: c_int) -> c_int where is_own(epoll)
        => poll(epoll, events, room as usize, limit_ms);
}

fn receive(fd: c_int, into: &mut [u8], flags: c_int) -> Result<usize> {
    let result = with_kernel(|kernel| {
        let socket = kernel.socket(fd)?;
        if flags & libc::MSG_PEEK == 0 {
            kernel.tcp.receive(socket, into)
        } else {
            kernel.tcp.peek(socket, into)
        }
    });
    maybe_stall();
    result
}

unsafe fn gather(parts: *const iovec, count: usize) -> Vec<u8> {
    let mut all = Vec::new();
    for part in unsafe { std::slice::from_raw_parts(parts, count) } {
        all.extend_from_slice(unsafe { bytes(part.iov_base, part.iov_len) });
    }
    all
}

fn is_captured(fd: c_int) -> bool {
    matches!(fd, libc::STDOUT_FILENO | libc::STDERR_FILENO)
        && with_kernel(|kernel| kernel.threads.own_process().output.is_some())
}

fn put(fd: c_int, bytes: Vec<u8>) -> Result<usize> {
    if !is_own(fd) {
        with_kernel(|kernel| {
            kernel
                .threads
                .own_process()
                .output
                .get_or_insert_default()
                .extend(&bytes)
        });
        return Ok(bytes.len());
    }
    let result = with_kernel(|kernel| kernel.write(fd, bytes));
    maybe_yield();
    result
}

fn control(fd: c_int, command: c_int) -> Result<usize> {
    match command {
        libc::F_DUPFD_CLOEXEC => with_kernel(|kernel| {
            let object = kernel.descriptors.object(fd)?;
            Ok(kernel.open(|_| object) as usize)
        }),
        libc::F_GETFL => Ok(libc::O_NONBLOCK as usize),
        libc::F_GETFD => Ok(libc::FD_CLOEXEC as usize),
        other => panic!("the fcntl command {other} is not simulated"),
    }
}

fn watch(epoll: c_int, fd: c_int, event: Option<epoll_event>) -> Result<usize> {
    // tokio's pipe for signals is real, and no signal arrives.
    if !is_own(fd) {
        return Ok(0);
    }
    with_kernel(|kernel| {
        let epoll = kernel.descriptors.object(epoll)?;
        let watch = event.map(|it| Watch {
            epoll,
            token: it.u64,
            interests: it.events,
        });
        assert!(
            watch.is_none_or(|it| it.interests & libc::EPOLLET as u32 != 0),
            "only edges are simulated"
        );
        let object = kernel.descriptors.set_watch(fd, watch)?;
        kernel.notify(object);
        Ok(0)
    })
}

unsafe fn poll(
    epoll: c_int,
    events: *mut epoll_event,
    room: usize,
    limit_ms: c_int,
) -> Result<usize> {
    let epoll = with_kernel(|kernel| kernel.descriptors.object(epoll))?;
    let collect = || {
        let mut count = 0;
        while count < room
            && let Some((token, flags)) = with_kernel(|kernel| kernel.next_event(epoll))
        {
            unsafe {
                events.add(count).write(epoll_event {
                    events: flags,
                    u64: token,
                })
            };
            count += 1;
        }
        count
    };
    let count = collect();
    if count > 0 {
        maybe_yield();
        return Ok(count);
    }
    wait(
        Queue::Epoll(epoll),
        u64::try_from(limit_ms).ok().map(Duration::from_millis),
    );
    Ok(collect())
}
