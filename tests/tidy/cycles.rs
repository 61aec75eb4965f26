//! Finds files and folders that import each other in a circle.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::paths;

/// The imports between the files and subfolders of one folder.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// The module of a file: `a/b.rs` and `a/b/mod.rs` are both `a::b`, where `a` is the crate.
fn module(file: &str) -> Vec<&str> {
    let file = file.strip_suffix(".rs").unwrap_or(file);
    let file = file.strip_suffix("/mod").unwrap_or(file);
    let file = file.strip_suffix("/lib").unwrap_or(file);
    file.split('/').collect()
}

/// Resolves `crate`, `self` and `super` at the beginning of a path. `None` for other paths.
fn absolute<'a>(own: &[&'a str], path: &'a str) -> Option<Vec<&'a str>> {
    let mut segments = path.split("::").peekable();
    let mut base = match *segments.peek()? {
        "crate" => own[..1].to_vec(),
        "self" | "super" => own.to_vec(),
        _ => return None,
    };
    while let Some(first) = segments.next_if(|s| matches!(*s, "crate" | "self" | "super")) {
        if first == "super" {
            base.pop();
        }
    }
    base.extend(segments);
    Some(base)
}

/// The folders whose files import each other in a circle, with these files. `sources` are the names
/// of all files below `src` and their texts.
pub fn circles(sources: &[(String, String)]) -> BTreeMap<String, Vec<String>> {
    let product = sources
        .iter()
        .filter(|(file, _)| !file.contains("/tests") && !file.ends_with("/testing.rs"));
    let modules: BTreeSet<Vec<&str>> = sources
        .iter()
        .flat_map(|(file, _)| {
            let module = module(file);
            (1..=module.len()).map(move |len| module[..len].to_vec())
        })
        .collect();
    let mut folders: BTreeMap<String, Imports> = BTreeMap::new();
    for (file, text) in product {
        let own = module(file);
        // Tests may use what lies above the file that they test.
        let found = paths(
            text.split("#[cfg(test)]\nmod tests {")
                .next()
                .unwrap_or(text),
        );
        for target in found.iter().filter_map(|path| absolute(&own, path)) {
            let shared = own.iter().zip(&target).take_while(|(a, b)| a == b).count();
            let (Some(from), Some(to)) = (own.get(shared), target.get(shared)) else {
                continue;
            };
            // Other names are items that the folder itself declares or exports.
            if modules.contains(&target[..=shared]) {
                let imports = folders.entry(own[..shared].join("/")).or_default();
                imports
                    .entry((*from).to_owned())
                    .or_default()
                    .insert((*to).to_owned());
            }
        }
    }
    let circles = folders.into_iter().map(|(folder, imports)| {
        let files = in_circles(imports);
        (folder, files)
    });
    circles.filter(|(_, files)| !files.is_empty()).collect()
}

/// Removes everything that imports nothing or is not imported, until only circles are left.
fn in_circles(mut imports: Imports) -> Vec<String> {
    loop {
        let before = imports.len();
        let imported: BTreeSet<String> = imports.values().flatten().cloned().collect();
        imports.retain(|file, _| imported.contains(file));
        let left: BTreeSet<String> = imports.keys().cloned().collect();
        for targets in imports.values_mut() {
            targets.retain(|target| left.contains(target));
        }
        imports.retain(|_, targets| !targets.is_empty());
        if imports.len() == before {
            return imports.into_keys().collect();
        }
    }
}

#[test]
fn circles_are_found() {
    let source = |(file, text): (&str, &str)| (file.to_owned(), text.to_owned());
    let sources = [
        ("a/lib.rs", "pub mod b; use self::b::Name;"),
        ("a/b.rs", "use super::c::Name;"),
        ("a/c/mod.rs", "fn f() { crate::d::f() }"),
        ("a/d.rs", "use crate::b::Name;"),
        ("a/e.rs", "use super::b::Name; use std::fs::File;"),
    ]
    .map(source);
    let found = circles(&sources);
    assert_eq!(
        found,
        BTreeMap::from([("a".into(), vec!["b".into(), "c".into(), "d".into()])])
    );
    assert!(circles(&sources[..3]).is_empty());
}
