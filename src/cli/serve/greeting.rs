//! What `klamm serve` prints when it serves: where it listens, where its data is, and what to do
//! next.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::secure::Access;
use crate::connect;
use klamm_base::config::listeners::{AdvertisedHost, Protocol};
use klamm_base::metrics::http::Part;
use klamm_network::connection::Address;
use klamm_node::{Node, Standing};

/// The listeners by name, each with all its addresses.
pub(super) fn listening(node: &Node) -> Vec<(&str, String)> {
    let same = node
        .listening()
        .chunk_by(|(one, _), (other, _)| one == other);
    same.map(|bound| {
        let addresses: Vec<String> = bound.iter().map(|(_, at)| at.to_string()).collect();
        (&*bound[0].0, addresses.join(" and "))
    })
    .collect()
}

pub(super) fn greet(
    node: &Node,
    standing: Option<Standing>,
    access: Option<Access>,
    is_in_image: bool,
) {
    let mut text = place(node, standing);
    if is_in_image {
        text += &ways_into_container(node, access);
    } else if let Some(address) = own_address(node) {
        text += &ways_in(node, address, access);
    }
    say_in_background(text);
}

/// Prints one line for a program: the value for `bootstrap.servers`.
pub(super) fn say_address(node: &Node) {
    if let Some(address) = own_address(node) {
        say_in_background(format!("{address}\n"));
    }
}

/// A terminal or pipe that is not read must not keep the broker from stopping.
fn say_in_background(text: String) {
    let _ = std::thread::Builder::new().spawn(move || say(&text));
}

fn place(node: &Node, standing: Option<Standing>) -> String {
    let dirs: Vec<String> = node
        .data_dirs()
        .iter()
        .map(|d| d.display().to_string())
        .collect();
    let mut text = String::new();
    for (name, addresses) in listening(node) {
        text += &format!(
            "klamm {} listens on {addresses} ({name}), data in {}\n",
            env!("CARGO_PKG_VERSION"),
            dirs.join(", ")
        );
    }
    if let Some(standing) = standing {
        text += &format!("Node {} of a cluster with {standing}\n", node.broker().id);
    }
    if let Some(address) = node.http() {
        text += &format!("Metrics and health: http://{address}/\n");
    }
    text
}

/// The node does not know which of its ports are published, so it names all listeners.
fn ways_into_container(node: &Node, access: Option<Access>) -> String {
    let advertised = node.broker().config().network.advertised_listeners();
    let mut text = String::new();
    for bound in node
        .listening()
        .chunk_by(|(one, _), (other, _)| one == other)
    {
        let (name, address) = &bound[0];
        let own = advertised.iter().find(|it| it.name == *name);
        let host = match own.map(|it| &it.host) {
            Some(AdvertisedHost::Named(host)) => host,
            Some(AdvertisedHost::AsReached) | None => "HOST",
        };
        let port = own.and_then(|it| it.port).unwrap_or(address.port());
        let address = Address::new(host, port);
        text += &format!("Clients of {name} connect with bootstrap.servers={address}\n");
    }
    if node.broker().config().http.has_console {
        text += "A browser finds the console at the same address. ";
    }
    text += &access.map(|access| access.text).unwrap_or_default();
    text + "To try it:\n  docker exec CONTAINER klamm topic create greetings\n"
}

fn ways_in(node: &Node, address: SocketAddr, access: Option<Access>) -> String {
    let mut text = http_addresses(node, address);
    let program = std::env::args().next().unwrap_or_else(|| "klamm".into());
    let (options, access) = match access {
        Some(access) => (format!(" {}", access.options), access.text),
        None => open_access(node, address),
    };
    text += &format!("{access}To try it in another terminal:\n");
    text + &format!(
        "  {program} topic create greetings{options}\n  \
         echo hello | {program} produce greetings{options}\n  \
         {program} consume greetings --from-beginning --exit-at-end{options}\n\
         Ctrl-C stops it.\n"
    )
}

/// Where the console, the schema registry and the REST proxy are.
fn http_addresses(node: &Node, address: SocketAddr) -> String {
    let config = node.broker().config();
    let scheme = |listener: usize| {
        let security = config.listener(&config.network.listeners()[listener].name);
        match security.is_some_and(|one| one.protocol.has_tls()) {
            true => "https",
            false => "http",
        }
    };
    let parts = [
        (config.http.has_console, "console"),
        (config.http.has_registry, "schema registry"),
        (config.http.has_rest_proxy, "REST proxy"),
    ];
    let parts: Vec<_> = parts.iter().filter(|it| it.0).map(|it| it.1).collect();
    let mut text = match parts.is_empty() {
        true => String::new(),
        false => format!("Also at {}://{address}/: {}\n", scheme(0), parts.join(", ")),
    };
    let scheme = scheme(config.http_security_listener().unwrap_or(0));
    for (part, address) in node.parts() {
        let name = match part {
            Part::Registry => "Schema registry",
            Part::Rest => "REST proxy",
            Part::Console => "Console",
        };
        text += &format!("{name}: {scheme}://{address}/\n");
    }
    text
}

/// The options of commands for a node that the user has configured, and what clients need.
fn open_access(node: &Node, address: SocketAddr) -> (String, String) {
    let config = node.broker().config();
    let security = config.listener(&node.listening()[0].0);
    let protocol = security.map_or(Protocol::Plaintext, |one| one.protocol);
    let mut options = String::new();
    if address.to_string() != connect::DEFAULT_BROKER {
        // Without quotes, zsh treats the brackets of an IPv6 address as a pattern.
        let quote = if address.is_ipv6() { "'" } else { "" };
        options = format!(" -b {quote}{address}{quote}");
    }
    options += if protocol.has_sasl() {
        " --user NAME"
    } else {
        ""
    };
    options += if protocol.has_tls() { " --ca FILE" } else { "" };
    let protocol = match protocol {
        Protocol::Plaintext => String::new(),
        _ => format!(" and security.protocol={}", protocol.name()),
    };
    let access =
        format!("Any Kafka client can connect with bootstrap.servers={address}{protocol}. ");
    (options, access)
}

/// The address at which programs on this machine reach the node.
pub(super) fn own_address(node: &Node) -> Option<SocketAddr> {
    let (_, address) = node.listening().first()?;
    Some(match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => {
            SocketAddr::new(Ipv4Addr::LOCALHOST.into(), address.port())
        }
        _ => *address,
    })
}

/// Prints a text. The broker continues if the reader has closed the output.
pub(super) fn say(text: &str) {
    let mut stdout = std::io::stdout().lock();
    let _ = stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush());
}
