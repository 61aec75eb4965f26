//! The numbers and names that a message or an enum reserves.

use std::collections::HashSet;

use super::tree::{Range, Ranges};

pub struct Reserved<'a> {
    /// The first number of each range, sorted, with the highest last number up to this range.
    ranges: Vec<(i32, i32)>,
    names: HashSet<&'a str>,
}

impl<'a> Reserved<'a> {
    pub fn new(statements: &'a [Ranges]) -> Self {
        let mut ranges = Vec::new();
        let mut names = HashSet::new();
        for item in statements.iter().flat_map(|it| &it.items) {
            match item {
                Range::Numbers(first, last) => ranges.push((*first, last.unwrap_or(*first))),
                Range::Name(name) => _ = names.insert(name.as_str()),
            }
        }
        ranges.sort_unstable();
        let mut highest = i32::MIN;
        for (_, last) in &mut ranges {
            highest = highest.max(*last);
            *last = highest;
        }
        Self { ranges, names }
    }

    /// What is wrong with a field or a constant, as the rest of a sentence about it.
    pub fn problem(&self, name: &str, number: i32) -> Option<String> {
        let begun = self.ranges.partition_point(|(first, _)| *first <= number);
        if self.ranges[..begun].last().is_some_and(|it| number <= it.1) {
            return Some(format!("has the reserved number {number}; use a free one"));
        }
        let is_reserved = self.names.contains(name);
        is_reserved.then(|| "has a reserved name; use another one".into())
    }
}
