//! Rules that the compiler does not check: files do not import each other in a circle, files that
//! decide do no I/O, every file has a header, and the code map is true.

mod cycles;
mod paths;
mod purity;

use std::collections::HashSet;
use std::fs;
use std::path::Path;

use paths::identifiers;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn manifest(folder: &str) -> toml::Table {
    let text = fs::read_to_string(root().join(folder).join("Cargo.toml"));
    text.unwrap().parse().unwrap()
}

/// The folders of the crates in `src/`, as the workspace lists them.
fn crates() -> Vec<String> {
    let workspace = manifest(".");
    let members = workspace["workspace"]["members"].as_array().unwrap().iter();
    let folders = members.filter_map(|member| member.as_str().unwrap().strip_prefix("src/"));
    folders.map(str::to_owned).collect()
}

/// The other crates of klamm that a crate uses.
fn dependencies(folder: &str) -> Vec<String> {
    let manifest = manifest(&format!("src/{folder}"));
    let names = manifest["dependencies"].as_table().unwrap().keys();
    let own = names.filter_map(|name| name.strip_prefix("klamm-"));
    own.map(str::to_owned).collect()
}

/// All Rust files, by their path below `src/`.
fn sources() -> Vec<(String, String)> {
    fn walk(dir: &Path, into: &mut Vec<(String, String)>) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                walk(&path, into);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let name = path.strip_prefix(root().join("src")).unwrap();
                let text = fs::read_to_string(&path).unwrap();
                into.push((name.to_string_lossy().into_owned(), text));
            }
        }
    }
    let mut all = Vec::new();
    walk(&root().join("src"), &mut all);
    assert!(all.len() > 10, "the sources were found");
    all
}

#[test]
fn crates_are_listed_in_dependency_order() {
    let crates = crates();
    for (place, name) in crates.iter().enumerate() {
        for used in dependencies(name) {
            assert!(crates[..place].contains(&used), "{name} uses {used}");
        }
    }
}

#[test]
fn files_of_a_folder_import_each_other_in_one_direction() {
    let found = cycles::circles(&sources());
    assert!(found.is_empty(), "files that import each other: {found:#?}");
}

#[test]
fn the_code_map_lists_every_crate_in_order() {
    let page = fs::read_to_string(root().join("docs/ARCHITECTURE.md")).unwrap();
    let listed: Vec<&str> = page
        .lines()
        .filter_map(|line| line.strip_prefix("| **`")?.split_once("/`** |"))
        .map(|(folder, _)| folder)
        .collect();
    assert_eq!(listed, crates());
}

#[test]
fn the_version_is_the_same_everywhere() {
    let version = env!("CARGO_PKG_VERSION");
    let release = version.trim_end_matches(".0");
    for (path, expected) in [
        ("CHANGELOG.md", format!("\n## {release}\n")),
        ("docs/openapi.json", format!(r#""version": "{version}""#)),
        (
            "packaging/helm/klamm/Chart.yaml",
            format!("\nversion: {version}\n"),
        ),
    ] {
        let text = fs::read_to_string(root().join(path)).unwrap();
        assert!(text.contains(&expected), "{path} lacks {expected:?}");
    }
}

#[test]
fn every_file_says_what_it_is() {
    let silent: Vec<String> = sources()
        .iter()
        .filter(|(_, text)| !text.starts_with("//! "))
        .map(|(path, _)| path.clone())
        .collect();
    assert!(
        silent.is_empty(),
        "files without a //! header:\n{}",
        silent.join("\n")
    );
}

#[test]
fn tests_that_headers_name_for_their_invariants_exist() {
    let all = sources();
    let mut named = Vec::new();
    for (_, text) in &all {
        let header = text.lines().map_while(|line| line.strip_prefix("//!"));
        let header = Vec::from_iter(header.map(str::trim)).join(" ");
        let names = header.split("(test `").skip(1);
        named.extend(names.map(|rest| rest.split('`').next().unwrap().to_owned()));
    }
    assert!(named.len() > 5, "{named:?}");
    named.retain(|name| {
        !all.iter()
            .any(|(_, text)| text.contains(&format!("fn {name}(")))
    });
    assert!(named.is_empty(), "tests that do not exist: {named:?}");
}

#[test]
fn every_key_of_the_configuration_is_read() {
    let all = sources();
    let (declarations, readers): (Vec<_>, Vec<_>) = all
        .iter()
        .partition(|(path, _)| path.starts_with("base/config/def/"));
    let topic = &declarations
        .iter()
        .find(|(path, _)| path.ends_with("/topic.rs"))
        .expect("topics have keys")
        .1;
    let read: Vec<HashSet<String>> = readers.iter().map(|(_, text)| identifiers(text)).collect();
    let mut decorative = Vec::new();
    for (path, text) in &declarations {
        let keys = text
            .split("\n        \"")
            .skip(1)
            .filter_map(|declaration| declaration.split_once("\" = "));
        for (key, rest) in keys {
            // A default of a key of topics is read by its name.
            if topic.contains(&format!("\"{key}\"")) {
                continue;
            }
            // A key without a field is documented as having no effect.
            let Some((_, field)) = rest.split_once("=> ") else {
                continue;
            };
            let field = field.split(':').next().unwrap_or_default();
            let has_accessor = text.contains(&format!("self.{field}"));
            if !has_accessor && !read.iter().any(|names| names.contains(field)) {
                decorative.push(format!("{path}: {key}"));
            }
        }
    }
    assert!(
        decorative.is_empty(),
        "keys that change nothing:\n{}",
        decorative.join("\n")
    );
}

#[test]
fn nodes_start_work_only_through_base_tasks() {
    let exempt = [
        "base/tasks/",
        // A panic there ends the command, or becomes that of the client's owner.
        "cli/",
        "client/",
        // Implements openraft's `spawn` with `spawn_vital`.
        "controller/quorum/runtime.rs",
        // Scoped threads pass their panics on.
        "storage/log_manager/threads.rs",
    ];
    let banned = [
        "spawn",
        "spawn_blocking",
        "spawn_local",
        "spawn_on",
        "JoinSet",
        "catch_unwind",
    ];
    let mut found = Vec::new();
    for (path, text) in sources() {
        if banned.iter().any(|it| text.contains(it))
            && !path.contains("/tests")
            && !exempt.iter().any(|it| path.starts_with(it))
        {
            let names = identifiers(&text);
            found.extend(
                banned
                    .iter()
                    .filter(|it| names.contains(**it))
                    .map(|it| format!("{path}: {it}")),
            );
        }
    }
    assert!(
        found.is_empty(),
        "use a function of base/tasks, which says what a panic means: {found:#?}"
    );
}

#[test]
fn what_differs_by_system_is_in_one_folder() {
    let exempt = [
        "base/system/",
        // Only the binary can choose the allocator.
        "main.rs",
        // An option that reqwest has only on Linux.
        "tier/store/cloud/http.rs",
        // It runs only in Docker.
        "broker/cluster_view/endpoints/container.rs",
    ];
    let marks = ["target_os", "\"/proc", "\"/sys/"];
    let mut found = Vec::new();
    for (path, text) in sources() {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let mut lines = code.lines().filter(|line| !line.contains("all(test,"));
        if lines.any(|line| marks.iter().any(|it| line.contains(it)))
            && !exempt.iter().any(|it| path.starts_with(it))
        {
            found.push(path);
        }
    }
    assert!(found.is_empty(), "use a method of base/system: {found:#?}");
}

#[test]
fn nothing_is_left_unfinished() {
    // Written so that this list is not one of them.
    let marks = [
        ("to", "do!("),
        ("unimple", "mented!("),
        ("db", "g!("),
        ("TO", "DO"),
        ("FIX", "ME"),
        ("allow(", "dead_code"),
    ];
    let marks = marks.map(|(begin, end)| [begin, end].concat());
    let mut found = Vec::new();
    for (path, text) in sources() {
        found.extend(
            marks
                .iter()
                .filter(|m| text.contains(m.as_str()))
                .map(|m| format!("{path}: {m}")),
        );
    }
    assert!(
        found.is_empty(),
        "marks of unfinished work:\n{}",
        found.join("\n")
    );
}

/// The compiler does not report these.
#[test]
fn public_functions_are_used_outside_of_tests() {
    let for_tests = [
        "test",
        "simulated",
        "strategies",
        "memory_log",
        "invariants",
    ];
    let all = sources();
    let product = all
        .iter()
        .filter(|(path, _)| !for_tests.iter().any(|it| path.contains(it)));
    let (mut declared, mut used) = (Vec::new(), HashSet::new());
    for (path, text) in product {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let mut previous = "";
        for line in code
            .lines()
            .map(str::trim)
            .filter(|it| !it.starts_with("//"))
        {
            let mut words = line.split(|it: char| !it.is_alphanumeric() && it != '_');
            while let Some(word) = words.next() {
                if word != "fn" {
                    used.insert(word);
                } else if let Some(name) = words.next().filter(|it| !it.is_empty())
                    && line.starts_with("pub ")
                    && !previous.starts_with("#[cfg(")
                {
                    declared.push((path, name));
                }
            }
            previous = line;
        }
    }
    declared.retain(|(_, name)| !used.contains(name));
    assert!(
        declared.is_empty(),
        "call or delete them, or mark them with #[cfg]: {declared:#?}"
    );
}
