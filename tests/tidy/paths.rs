//! Finds the names and paths (`std::fs::File`) that the product code of a source file uses, test
//! code left out. Works on tokens, so comments, strings and line breaks do not matter.

use std::collections::HashSet;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// The paths of at least two segments in `source`. Groups are expanded: `a::{b, c::d}` is `a::b`
/// and `a::c::d`.
pub fn paths(source: &str) -> Vec<String> {
    let mut found = Vec::new();
    collect_paths(&product_code(parse(source)), &mut found);
    found
}

/// All identifiers in `source`.
pub fn identifiers(source: &str) -> HashSet<String> {
    let mut found = HashSet::new();
    collect_identifiers(&product_code(parse(source)), &mut found);
    found
}

fn parse(source: &str) -> TokenStream {
    source.parse().expect("source files are valid Rust")
}

/// The tokens without items marked `#[cfg(test)]` or `#[test]`, at this level.
fn product_code(tokens: TokenStream) -> Vec<TokenTree> {
    let mut code = Vec::new();
    let mut tokens = tokens.into_iter().peekable();
    while let Some(token) = tokens.next() {
        if matches!(&token, TokenTree::Punct(hash) if hash.as_char() == '#')
            && tokens.peek().is_some_and(is_test_attribute)
        {
            skip_item(&mut tokens);
        } else {
            code.push(token);
        }
    }
    code
}

fn is_test_attribute(token: &TokenTree) -> bool {
    let text = token.to_string().replace(' ', "");
    text == "[cfg(test)]" || text == "[test]"
}

/// Skips an item, field or statement: up to its body in braces, or its `;` or `,`.
fn skip_item(tokens: &mut impl Iterator<Item = TokenTree>) {
    let mut angles = 0;
    for token in tokens {
        match token {
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => return,
            TokenTree::Punct(punct) => match punct.as_char() {
                ';' => return,
                ',' if angles == 0 => return,
                '<' => angles += 1,
                '>' => angles -= 1,
                _ => {}
            },
            _ => {}
        }
    }
}

fn collect_identifiers(tokens: &[TokenTree], found: &mut HashSet<String>) {
    for token in tokens {
        match token {
            TokenTree::Ident(name) => _ = found.insert(name.to_string()),
            TokenTree::Group(group) => collect_identifiers(&product_code(group.stream()), found),
            _ => {}
        }
    }
}

fn collect_paths(mut tokens: &[TokenTree], found: &mut Vec<String>) {
    while let [token, rest @ ..] = tokens {
        tokens = match token {
            TokenTree::Ident(first) => follow(first.to_string(), rest, found),
            TokenTree::Group(group) => {
                collect_paths(&product_code(group.stream()), found);
                rest
            }
            _ => rest,
        };
    }
}

/// Follows the path that begins with `path`; returns the tokens after it.
fn follow<'a>(
    mut path: String,
    mut rest: &'a [TokenTree],
    found: &mut Vec<String>,
) -> &'a [TokenTree] {
    let is_colon = |token: &TokenTree| matches!(token, TokenTree::Punct(p) if p.as_char() == ':');
    while let [first, second, next, after @ ..] = rest
        && is_colon(first)
        && is_colon(second)
    {
        match next {
            TokenTree::Ident(segment) => path = format!("{path}::{segment}"),
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                let inner = product_code(group.stream());
                for names in
                    inner.split(|token| matches!(token, TokenTree::Punct(p) if p.as_char() == ','))
                {
                    if let [TokenTree::Ident(first), more @ ..] = names {
                        follow(format!("{path}::{first}"), more, found);
                    }
                }
                return after;
            }
            // `::*` and `::<T>` end what can be named.
            _ => break,
        }
        rest = after;
    }
    if path.contains("::") {
        found.push(path);
    }
    rest
}

#[test]
fn paths_are_found_in_groups_and_not_in_tests() {
    let source = r#"
        use std::{fs::File, io}; // std::net
        #[cfg(test)]
        mod tests { use tokio::time; }
        #[cfg(test)]
        use crate::only_for_tests;
        fn open() { crate::base::disk::open("std::thread"); }
    "#;
    assert_eq!(
        paths(source),
        ["std::fs::File", "std::io", "crate::base::disk::open"]
    );
    assert!(!identifiers(source).contains("time"));
}
