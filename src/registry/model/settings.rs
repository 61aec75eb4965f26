//! The configuration and the mode of a scope.

use serde::{Deserialize, Serialize};

use super::contract::{Metadata, RuleSet};

/// In the order of Confluent's records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias_for_deks: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_fields: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_new_schemas: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_rules: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_level: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_policy: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_rule_set: Option<RuleSet>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_rule_set: Option<RuleSet>,
}

pub const DEFAULT_LEVEL: &str = "BACKWARD";
pub const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "FORWARD",
    "FULL",
    "BACKWARD_TRANSITIVE",
    "FORWARD_TRANSITIVE",
    "FULL_TRANSITIVE",
];

impl Config {
    /// Fills the gaps from an enclosing scope. The alias, the defaults and the overrides stay.
    pub fn inherit(&mut self, outer: &Self) {
        self.normalize = self.normalize.or(outer.normalize);
        self.validate_fields = self.validate_fields.or(outer.validate_fields);
        self.validate_new_schemas = self.validate_new_schemas.or(outer.validate_new_schemas);
        self.validate_rules = self.validate_rules.or(outer.validate_rules);
        for (own, outer) in [
            (&mut self.compatibility_level, &outer.compatibility_level),
            (&mut self.compatibility_policy, &outer.compatibility_policy),
            (&mut self.compatibility_group, &outer.compatibility_group),
        ] {
            if own.is_none() {
                own.clone_from(outer);
            }
        }
    }

    pub fn level(&self) -> &str {
        self.compatibility_level.as_deref().unwrap_or(DEFAULT_LEVEL)
    }

    pub fn has_defaults_or_overrides(&self) -> bool {
        self.default_metadata.is_some()
            || self.override_metadata.is_some()
            || self.default_rule_set.is_some()
            || self.override_rule_set.is_some()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    ReadOnlyOverride,
    Import,
    Forward,
}

impl Mode {
    pub fn name(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::ReadOnlyOverride => "READONLY_OVERRIDE",
            Self::Import => "IMPORT",
            Self::Forward => "FORWARD",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        use Mode::*;
        let mut all = [ReadWrite, ReadOnly, ReadOnlyOverride, Import, Forward].into_iter();
        all.find(|mode| mode.name().eq_ignore_ascii_case(name))
    }

    pub fn is_read_only(self) -> bool {
        matches!(self, Self::ReadOnly | Self::ReadOnlyOverride)
    }

    /// Whether ids come from the client.
    pub fn imports(self) -> bool {
        matches!(self, Self::Import | Self::Forward)
    }
}
