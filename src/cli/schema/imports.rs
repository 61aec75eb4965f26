//! The imports of a `.proto` file. Pure.

use std::path::{Component, Path};

use regex::Regex;

/// Every registry knows the files in these directories.
const BUILT_IN: [&str; 3] = ["google/protobuf/", "google/type/", "confluent/"];

/// The paths of the imports that need a reference.
pub fn of(text: &str) -> Vec<String> {
    // Comments and strings are matched, too, so that nothing in them counts.
    let pattern = r#"//.*|/\*(?s:.*?)\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|(?-u:\b)import\s*(?:public|weak)?\s*["']([^"'\n]+)["']"#;
    let pattern = Regex::new(pattern).expect("it is well-formed");
    let paths = pattern.captures_iter(text).filter_map(|it| it.get(1));
    let paths = paths.map(|path| path.as_str().to_owned());
    paths
        .filter(|path| !BUILT_IN.iter().any(|it| path.starts_with(it)))
        .collect()
}

/// Whether a path stays in the directory that is searched. Otherwise a schema could have any file of
/// this machine sent to the registry.
pub fn stays_inside(path: &str) -> bool {
    let mut parts = Path::new(path).components();
    parts.all(|it| matches!(it, Component::Normal(_) | Component::CurDir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_strings_and_built_in_files_are_no_imports() {
        let text = r#"import "a.proto"; import public 'b/c.proto';
            // import "d.proto";
            /* import "e.proto";
            */ option x = "import 'f.proto'";
            import "google/protobuf/timestamp.proto";"#;
        assert_eq!(of(text), ["a.proto", "b/c.proto"]);
    }
}
