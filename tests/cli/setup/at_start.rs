//! `klamm serve --apply`.

use super::MATCHES;
use crate::cli::served::Served;
use crate::cli::terminal::Terminal;

#[test]
fn everything_exists_when_the_node_is_ready() {
    let at = Terminal::without_broker();
    at.file(
        "a.toml",
        "[topics.orders]\npartitions = 3\n[schemas.orders-value]\ntext = '\"int\"'\n[[acls]]\nallow = 'alice'\noperations = ['read']\ntopics = ['orders']\n",
    );
    let node = Served::start(
        &at,
        "--secure --listen 127.0.0.1:0 --data data --apply a.toml",
    );
    assert_eq!(
        at.ok("apply a.toml --dry-run --profile ./.config/klamm/secure.toml"),
        MATCHES,
        "{}",
        node.said()
    );
}

#[test]
fn mistakes_stop_a_temporary_node() {
    let at = Terminal::without_broker();
    let node = "--temporary --listen 127.0.0.1:0 --apply a.toml";
    at.file("a.toml", "[topics.orders]\npartitons = 3");
    Served::refused(&at, node, &["a.toml:2: "]);
    at.file("a.toml", "[topics.orders]\nreplication-factor = 3");
    Served::refused(&at, node, &["a.toml:1: "]);
}

#[test]
fn restart_neither_deletes_records_nor_fails() {
    let at = Terminal::without_broker();
    let arguments = "--listen 127.0.0.1:0 --data data --apply a.toml";
    at.file("a.toml", "[topics.orders]\nconfig.retention.ms = -1");
    let node = Served::start(&at, arguments);
    at.ok_with(
        "a\n",
        &format!("produce orders --timestamp '3d ago' -b {}", node.address()),
    );
    node.stop();

    at.file("a.toml", "[topics.orders]\nconfig.retention.ms = '1d'");
    let node = Served::start(&at, arguments);
    let described = at.ok(&format!("topic describe orders -b {}", node.address()));
    assert!(described.contains("retention.ms=-1"), "{described}");
    let status = at.run(&format!("cluster status -b {}", node.address()));
    assert!(status.stdout.contains("needs a confirmation"), "{status:?}");
}
