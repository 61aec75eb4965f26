//! Settings for the tests of this folder.

use super::problem::Place;
use super::settings::{Fixed, Overrides, Settings};

pub fn overrides(pairs: &[(&str, &str)]) -> Overrides {
    let owned = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
    pairs.iter().map(owned).collect()
}

/// Settings with these values on the command line.
pub fn started(pairs: &[(&'static str, &str)]) -> Settings {
    let fixed = |value: &str| Fixed {
        value: value.to_owned(),
        place: Place::CommandLine {
            argument: String::new(),
        },
    };
    let fixed = pairs.iter().map(|(name, value)| (*name, fixed(value)));
    Settings::started_with(fixed.collect())
}
