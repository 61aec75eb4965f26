//! A private network for the nodes of a cluster, whose links a test can cut in each direction, and
//! whose ports it can close.
//!
//! Each node has a network namespace. The test's thread moves to a further one, which routes between
//! the nodes and from which clients reach all of them. The namespaces have no connection to the
//! machine's network, and disappear with the test.

#![allow(unsafe_code)]

use std::fs::File;
use std::io::{self};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Arc;

use crate::support::skip::skip;

/// The namespace and address of one node.
#[derive(Clone)]
pub struct Host {
    namespace: Arc<File>,
    pub address: Ipv4Addr,
}

impl Host {
    /// Makes a command run on this host.
    pub fn runs(&self, command: &mut Command) {
        let namespace = self.namespace.clone();
        // SAFETY: one system call, without allocation or locks.
        unsafe { command.pre_exec(move || enter(&namespace)) };
    }
}

pub struct Network {
    pub hosts: Vec<Host>,
    /// The namespace to which the thread returns.
    outside: File,
}

impl Network {
    /// Moves this thread, and the threads that it starts later, into a new network. Says why and
    /// returns `None` if that is impossible: it needs root and the command `ip`.
    pub fn enter(hosts: usize) -> Option<Self> {
        Self::create(hosts)
            .inspect_err(|error| {
                skip(&format!(
                    "network faults need Linux, root and the command `ip`: {error}"
                ))
            })
            .ok()
    }

    fn create(hosts: usize) -> io::Result<Self> {
        let mut network = Self {
            hosts: Vec::new(),
            outside: own_namespace()?,
        };
        let router = enter_new_namespace()?;
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
        // This filter would also drop packets against the direction of a cut.
        for links in ["all", "default"] {
            std::fs::write(format!("/proc/sys/net/ipv4/conf/{links}/rp_filter"), "0")?;
        }
        let router_path = format!("/proc/{}/fd/{}", std::process::id(), router.as_raw_fd());
        for n in 1..=hosts as u8 {
            let (gateway, address) = (Ipv4Addr::new(10, 77, n, 1), Ipv4Addr::new(10, 77, n, 2));
            let namespace = Arc::new(enter_new_namespace()?);
            ip(&format!(
                "link add name eth0 type veth peer name host{n} netns {router_path}"
            ))?;
            ip(&format!("address add {address}/24 dev eth0"))?;
            ip("link set eth0 up")?;
            ip(&format!("route add default via {gateway}"))?;
            enter(&router)?;
            ip(&format!("address add {gateway}/24 dev host{n}"))?;
            ip(&format!("link set host{n} up"))?;
            network.hosts.push(Host { namespace, address });
        }
        Ok(network)
    }

    /// From now on, the connections of the test come from 198.51.100.7, and those of each host from an address in
    /// 203.0.113.0/24. These ranges are reserved for documentation, and count as public.
    pub fn use_public_addresses(&self) {
        let change = || {
            let router = own_namespace()?;
            ip("address add 198.51.100.7/32 dev lo")?;
            for (host, n) in self.hosts.iter().zip(1..) {
                ip(&format!(
                    "route replace 10.77.{n}.0/24 dev host{n} src 198.51.100.7"
                ))?;
                ip(&format!("route add 203.0.113.{n} via {}", host.address))?;
                enter(&host.namespace)?;
                ip(&format!("address add 203.0.113.{n}/32 dev eth0"))?;
                ip(&format!(
                    "route replace default via 10.77.{n}.1 src 203.0.113.{n}"
                ))?;
                enter(&router)?;
            }
            io::Result::Ok(())
        };
        change().expect("addresses and routes");
    }

    /// Silently drops the packets of these links, each `(from, to)`, while `during` runs.
    pub fn cut(&self, links: &[(usize, usize)], during: impl FnOnce()) {
        let rules = |verb| {
            for (from, to) in links {
                let (from, to) = (self.hosts[*from].address, self.hosts[*to].address);
                ip(&format!("rule {verb} from {from} to {to} blackhole")).expect("a routing rule");
            }
        };
        rules("add");
        during();
        rules("delete");
    }

    /// Applies a firewall rule of `nft`, such as `drop`, to the packets that nodes send to this port of
    /// a host, while `during` runs. Those of the test still pass. Skips `during` without `nft`.
    pub fn close(&self, host: usize, port: u16, rule: &str, during: impl FnOnce()) {
        let nft = |commands: &str| {
            let mut command = Command::new("nft");
            self.hosts[host].runs(&mut command);
            let output = command.arg(commands).stdin(Stdio::null()).output()?;
            assert!(output.status.success(), "nft {commands}: {output:?}");
            io::Result::Ok(())
        };
        let test = Ipv4Addr::new(10, 77, host as u8 + 1, 1);
        let closed = nft(&format!(
            "add table ip wall; add chain ip wall in {{ type filter hook input priority 0; }}; \
             add rule ip wall in ip saddr != {test} tcp dport {port} {rule}"
        ));
        if let Err(error) = closed {
            return skip(&format!("closed ports need the command `nft`: {error}"));
        }
        during();
        nft("delete table ip wall").expect("it has run before");
    }

    /// Limits the bandwidth towards a host, for example to `8mbit`, while `during` runs.
    pub fn narrow(&self, host: usize, rate: &str, during: impl FnOnce()) {
        let link = format!("dev host{} root", host + 1);
        if let Err(error) = run(
            "tc",
            &format!("qdisc add {link} tbf rate {rate} burst 32kb latency 50ms"),
        ) {
            return skip(&format!("narrow links need the command `tc`: {error}"));
        }
        during();
        run("tc", &format!("qdisc delete {link}")).expect("it has run before");
    }

    /// Silently drops the large packets that a host sends to other hosts, while `during` runs.
    pub fn lose_large_packets(&self, from: usize, during: impl FnOnce()) {
        let from = self.hosts[from].address;
        let rules = format!(
            "add table ip mtu; add chain ip mtu between {{ type filter hook forward priority 0; }}; \
             add rule ip mtu between ip saddr {from} meta length > 1400 drop"
        );
        match run("nft", &rules) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return skip("lost packets need the command `nft`");
            }
            added => added.unwrap(),
        }
        during();
        run("nft", "delete table ip mtu").expect("it has run before");
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let _ = enter(&self.outside);
    }
}

fn own_namespace() -> io::Result<File> {
    File::open("/proc/thread-self/ns/net")
}

#[cfg(target_os = "linux")]
fn enter(namespace: &File) -> io::Result<()> {
    use std::os::fd::AsFd;
    Ok(rustix::thread::move_into_link_name_space(
        namespace.as_fd(),
        None,
    )?)
}

#[cfg(not(target_os = "linux"))]
fn enter(_namespace: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

fn enter_new_namespace() -> io::Result<File> {
    #[cfg(target_os = "linux")]
    // SAFETY: this flag changes no memory and no file descriptors.
    if unsafe { libc::unshare(libc::CLONE_NEWNET) } != 0 {
        return Err(io::Error::last_os_error());
    }
    ip("link set lo up")?;
    own_namespace()
}

fn ip(words: &str) -> io::Result<()> {
    run("ip", words)
}

fn run(program: &str, words: &str) -> io::Result<()> {
    let output = Command::new(program)
        .args(words.split(' '))
        .stdin(Stdio::null())
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    let reason = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{program} {words}: {reason}")))
}
