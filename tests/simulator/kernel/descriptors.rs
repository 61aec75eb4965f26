//! File descriptors, and the edge-triggered epoll that tokio uses.

use std::collections::{BTreeMap, VecDeque};
use std::os::fd::RawFd;

use rustix::io::{Errno, Result};

use super::tcp::SocketId;
use super::threads::Process;

/// Real descriptors are lower. A call that is not simulated therefore fails with `EBADF`.
pub(crate) const FIRST: RawFd = 1 << 30;

/// Wakers and epoll instances are named by their first descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Object {
    Socket(SocketId),
    /// An `eventfd`. Only its writes matter.
    Waker(RawFd),
    Epoll(RawFd),
}

#[derive(Clone, Copy)]
pub(crate) struct Watch {
    pub epoll: Object,
    pub token: u64,
    pub interests: u32,
}

struct Descriptor {
    object: Object,
    owner: Process,
    watch: Option<Watch>,
}

#[derive(Default)]
pub(crate) struct Descriptors {
    /// From [`FIRST`] on. No number is used twice.
    all: Vec<Option<Descriptor>>,
    by_object: BTreeMap<Object, Vec<RawFd>>,
    /// For each epoll instance, the descriptors that have changed.
    ready: BTreeMap<Object, VecDeque<RawFd>>,
}

fn index(fd: RawFd) -> usize {
    (fd - FIRST) as usize
}

impl Descriptors {
    pub fn open(&mut self, owner: Process, object: impl FnOnce(RawFd) -> Object) -> RawFd {
        let fd = FIRST + self.all.len() as RawFd;
        let object = object(fd);
        self.all.push(Some(Descriptor {
            object,
            owner,
            watch: None,
        }));
        self.by_object.entry(object).or_default().push(fd);
        fd
    }

    fn get(&self, fd: RawFd) -> Option<&Descriptor> {
        self.all.get(index(fd))?.as_ref()
    }

    pub fn object(&self, fd: RawFd) -> Result<Object> {
        self.get(fd).map(|it| it.object).ok_or(Errno::BADF)
    }

    pub fn of(&self, process: Process) -> Vec<RawFd> {
        let open = self.by_object.values().flatten().copied();
        open.filter(|fd| self.get(*fd).is_some_and(|it| it.owner == process))
            .collect()
    }

    /// Returns the object if this was its last descriptor.
    pub fn close(&mut self, fd: RawFd) -> Option<Object> {
        let object = self.all[index(fd)].take()?.object;
        let others = self.by_object.get_mut(&object).expect("it was open");
        others.retain(|other| *other != fd);
        if !others.is_empty() {
            return None;
        }
        self.by_object.remove(&object);
        self.ready.remove(&object);
        Some(object)
    }

    /// A descriptor is in at most one epoll instance.
    pub fn set_watch(&mut self, fd: RawFd, watch: Option<Watch>) -> Result<Object> {
        let descriptor = self.all[index(fd)].as_mut().ok_or(Errno::BADF)?;
        if let Some((old, new)) = descriptor.watch.zip(watch) {
            assert_eq!(old.epoll, new.epoll);
        }
        descriptor.watch = watch;
        Ok(descriptor.object)
    }

    pub fn mark_ready(&mut self, object: Object, mut wake: impl FnMut(Object)) {
        for &fd in self.by_object.get(&object).into_iter().flatten() {
            if let Some(watch) = self.get(fd).and_then(|it| it.watch) {
                let ready = self.ready.entry(watch.epoll).or_default();
                if !ready.contains(&fd) {
                    ready.push_back(fd);
                }
                wake(watch.epoll);
            }
        }
    }

    pub fn take_ready(&mut self, epoll: Object) -> Option<(Object, Watch)> {
        loop {
            let fd = self.ready.get_mut(&epoll)?.pop_front()?;
            if let Some(descriptor) = self.get(fd)
                && let Some(watch) = descriptor.watch.filter(|it| it.epoll == epoll)
            {
                return Some((descriptor.object, watch));
            }
        }
    }
}
