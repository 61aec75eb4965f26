//! A data directory of one cluster, and a `--join` that leads to another.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};

use super::served::Served;
use super::terminal::Terminal;
use crate::support::process::own_port;

const ADVICE: &str = "move this node's data directory away";

#[test]
fn node_with_data_does_not_start_with_the_address_of_another_cluster() {
    let at = Terminal::without_broker();
    let node = "--listen 127.0.0.1:0 --data trial";
    Served::start(&at, node).stop();
    let address = format!("127.0.0.1:{}", own_port());
    let _other = Served::start(&at, &format!("--secure --listen {address} --data secured"));
    at.fails(
        2,
        &format!("serve --check {node} --join {address}"),
        &[ADVICE],
    );
    Served::refused(
        &at,
        &format!("{node} --join {address}"),
        &["leads to the cluster", ADVICE],
    );
}

#[test]
fn node_with_data_does_not_start_if_the_other_cluster_answers_only_once() {
    let at = Terminal::without_broker();
    let node = "--listen 127.0.0.1:0 --data trial";
    Served::start(&at, node).stop();
    let other = Served::start(&at, "--listen 127.0.0.1:0 --data other");
    let server = TcpStream::connect(other.address()).unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    std::thread::scope(|threads| {
        threads.spawn(|| {
            let (client, _) = proxy.accept().unwrap();
            std::thread::scope(|threads| {
                threads.spawn(|| io::copy(&mut &server, &mut &client));
                let _ = io::copy(&mut &client, &mut &server);
                server.shutdown(Shutdown::Both).unwrap();
            });
        });
        let joining = format!("{node} --join {}", proxy.local_addr().unwrap());
        Served::refused(&at, &joining, &["leads to the cluster"]);
    });
}

#[test]
fn running_node_reports_another_cluster_that_appears_at_the_address() {
    let at = Terminal::without_broker();
    let node = "--listen 127.0.0.1:0 --data trial";
    Served::start(&at, node).stop();
    let address = format!("127.0.0.1:{}", own_port());
    let node = Served::start(&at, &format!("{node} --join {address}"));
    let _other = Served::start(&at, &format!("--listen {address} --data other"));
    crate::support::waiting::eventually("the problem", || {
        let status = at.run(&format!("cluster status -b {}", node.address()));
        (status.stdout + &status.stderr)
            .contains(ADVICE)
            .then_some(())
    });
}
