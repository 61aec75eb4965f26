//! The commands for schemas, with the real binary.

mod access;
mod other_registries;
mod records;
mod schemas;

use crate::cli::terminal::Terminal;
use crate::support::TestNode;

const ORDER: &str = r#"{"type": "record", "name": "Order", "doc": "Größe",
  "fields": [{"name": "id", "type": "long"}]}"#;
const ORDER_WITH_NOTE: &str = r#"{"type": "record", "name": "Order", "doc": "Größe",
  "fields": [{"name": "id", "type": "long"},
    {"name": "note", "type": ["null", "string"], "default": null}]}"#;

/// A node, and a terminal with the files `1.avsc` and `2.avsc`.
fn start() -> (TestNode, Terminal) {
    let node = TestNode::start(&["group.initial.rebalance.delay.ms=0"]);
    let at = with_files(Terminal::at(&node));
    (node, at)
}

fn with_files(at: Terminal) -> Terminal {
    at.file("1.avsc", ORDER);
    at.file("2.avsc", ORDER_WITH_NOTE);
    at
}
