//! The state of a simulation, and all its decisions. Nothing here waits or calls the real system.

pub(crate) mod descriptors;
pub(crate) mod tcp;
pub(crate) mod threads;

use std::collections::BTreeMap;
use std::ffi::CString;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::fd::RawFd;

use rustix::io::{Errno, Result};

use self::descriptors::{Descriptors, Object};
use self::tcp::{SocketId, Tcp};
use self::threads::{Process, Queue, ThreadId, Threads};

pub(crate) struct Kernel {
    pub threads: Threads,
    pub tcp: Tcp,
    pub descriptors: Descriptors,
    /// Paths of real files, and those that are opened instead.
    pub substitutes: BTreeMap<CString, CString>,
    trace: DefaultHasher,
}

impl Kernel {
    pub fn new(seed: u64) -> Self {
        Self {
            threads: Threads::new(seed),
            tcp: Tcp::default(),
            descriptors: Descriptors::default(),
            substitutes: BTreeMap::new(),
            trace: DefaultHasher::new(),
        }
    }

    pub fn trace(&self) -> u64 {
        self.trace.finish()
    }

    /// Lets time pass until a thread can run.
    pub fn next_turn(&mut self) -> ThreadId {
        loop {
            let now = self.threads.now();
            self.tcp.deliver(now);
            while let Some(socket) = self.tcp.take_changed() {
                self.notify(Object::Socket(socket));
            }
            if let Some(next) = self.threads.choose() {
                (next, now).hash(&mut self.trace);
                return next;
            }
            let events = self
                .threads
                .next_deadline()
                .into_iter()
                .chain(self.tcp.next_arrival());
            let next = events
                .min()
                .expect("deadlock: all threads wait without a timeout");
            self.threads.advance(next - now);
        }
    }

    /// Wakes the threads that poll this object.
    pub fn notify(&mut self, object: Object) {
        self.descriptors.mark_ready(object, |epoll| {
            self.threads.wake(Queue::Epoll(epoll), 1);
        });
    }

    /// The next event of an epoll instance: its token and its flags.
    pub fn next_event(&mut self, epoll: Object) -> Option<(u64, u32)> {
        loop {
            let (object, watch) = self.descriptors.take_ready(epoll)?;
            let state = match object {
                Object::Socket(socket) => self.tcp.readiness(socket),
                Object::Waker(_) | Object::Epoll(_) => libc::EPOLLIN,
            };
            let flags = state as u32 & (watch.interests | (libc::EPOLLERR | libc::EPOLLHUP) as u32);
            if flags != 0 {
                return Some((watch.token, flags));
            }
        }
    }

    pub fn open(&mut self, object: impl FnOnce(RawFd) -> Object) -> RawFd {
        self.descriptors
            .open(self.threads.current_process(), object)
    }

    pub fn socket(&self, fd: RawFd) -> Result<SocketId> {
        match self.descriptors.object(fd)? {
            Object::Socket(socket) => Ok(socket),
            _ => Err(Errno::NOTSOCK),
        }
    }

    pub fn write(&mut self, fd: RawFd, bytes: Vec<u8>) -> Result<usize> {
        match self.descriptors.object(fd)? {
            Object::Socket(socket) => {
                bytes.hash(&mut self.trace);
                self.tcp.send(socket, bytes, self.threads.now())
            }
            waker @ Object::Waker(_) => {
                self.notify(waker);
                Ok(bytes.len())
            }
            Object::Epoll(_) => Err(Errno::INVAL),
        }
    }

    pub fn close(&mut self, fd: RawFd) {
        if let Some(Object::Socket(socket)) = self.descriptors.close(fd) {
            self.tcp.close(socket, self.threads.now());
        }
    }

    pub fn kill(&mut self, process: Process) {
        self.threads.kill(process);
        for fd in self.descriptors.of(process) {
            self.close(fd);
        }
    }
}
