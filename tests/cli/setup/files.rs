//! Mistakes in files, and files as editors save them.

use std::fs;

use super::MATCHES;
use crate::cli::terminal::Terminal;
use crate::support::TestNode;

#[test]
fn all_files_are_checked_and_each_mistake_has_its_place() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    fs::create_dir_all(at.dir().join("setup/team")).unwrap();
    at.file(
        "setup/a.toml",
        "[topics.fine]\n\n[topics.orders]\npartitons = 3\nconfig.retension.ms = 1\n",
    );
    at.file(
        "setup/team/b.toml",
        "[topics.fine]\n[[acls]]\nallow = 'al'\noperations = ['raed']\ntopics = ['x']\n[topic.x]\n[schemas.s]\nfile = 'gone.avsc'\n",
    );
    at.fails(
        1,
        "apply setup",
        &[
            "setup/a.toml:4: unknown key `partitons`; did you mean `partitions`?",
            "setup/a.toml:5: unknown config `retension.ms`; did you mean `retention.ms`?",
            "setup/team/b.toml:1: `fine` is also declared at setup/a.toml:1",
            "setup/team/b.toml:4: operations: unknown operation `raed`; did you mean `read`?",
            "setup/team/b.toml:6: unknown key `topic`; did you mean `topics`?",
            "setup/team/b.toml:8: file: cannot read setup/team/gone.avsc",
        ],
    );
    // Only the cluster knows these mistakes.
    at.file(
        "c.toml",
        "[topics.fine]\n[topics.'a b']\n[topics.c]\nconfig.entirely.unheard.of = 1\n",
    );
    at.fails(
        1,
        "apply c.toml",
        &["c.toml:2: ", "c.toml:3: ", "nothing was changed"],
    );
    at.file("d.toml", "[topics.orders.eu]\npartitions = 1\n");
    at.fails(1, "apply d.toml", &["d.toml:1: ", "needs quotes"]);
    assert_eq!(at.ok("topic list --names"), "");
}

#[test]
fn files_from_windows_give_the_same_result() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    fs::create_dir(at.dir().join("schemas")).unwrap();
    let setup = "# Bestellungen für Köln\n[topics.orders]\npartitions = 2\n[schemas.order]\nfile = 'schemas\\order.proto'\n[schemas.count]\ntext = '''\n{\"type\":\n\"int\"}\n'''\n";
    let schema = "syntax = \"proto3\";\n// Größe\nmessage Order {\n  int32 id = 1;\n}\n";
    at.file("a.toml", setup);
    at.file("schemas/order.proto", schema);
    at.ok("apply a.toml");

    let notepad = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let power_shell =
        |text: &str| Vec::from_iter(notepad(text).encode_utf16().flat_map(u16::to_le_bytes));
    for [setup, schema] in [
        [setup, schema].map(|it| notepad(it).into_bytes()),
        [setup, schema].map(power_shell),
    ] {
        at.file("a.toml", setup);
        at.file("schemas/order.proto", schema);
        assert_eq!(at.ok("apply a.toml"), MATCHES);
    }

    at.file("a.toml", notepad("[topics.a]\n\npartitions = many\n"));
    at.fails(1, "apply a.toml", &["a.toml:3: "]);
    at.file("a.toml", b"# K\xf6ln\n");
    at.fails(1, "apply a.toml", &["a.toml", "UTF-8"]);
}
