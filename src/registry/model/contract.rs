//! The metadata and the rules of a schema. Clients execute the rules; the registry keeps and merges them.
//!
//! The order of the fields is that of Confluent's records, and the guid of a schema depends on it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

/// The property that names the version for which a schema was registered.
pub const VERSION_PROPERTY: &str = "confluent:version";
const RULE_NAME_LENGTH: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    #[serde(deserialize_with = "or_empty", skip_serializing_if = "is_empty")]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "or_empty", skip_serializing_if = "is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_empty", skip_serializing_if = "is_empty")]
    sensitive: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    #[serde(deserialize_with = "or_empty", skip_serializing_if = "is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_empty", skip_serializing_if = "is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_empty", skip_serializing_if = "is_empty")]
    encoding_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_empty", skip_serializing_if = "is_empty")]
    enable_at: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    #[serde(default, deserialize_with = "or_empty")]
    name: String,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "is_empty"
    )]
    doc: String,
    #[serde(default = "default_kind", deserialize_with = "kind")]
    kind: String,
    #[serde(default = "default_mode", deserialize_with = "mode")]
    mode: String,
    #[serde(default, deserialize_with = "or_empty")]
    r#type: String,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "is_empty"
    )]
    tags: BTreeSet<String>,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "is_empty"
    )]
    params: BTreeMap<String, String>,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "is_empty"
    )]
    expr: String,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "is_empty"
    )]
    on_success: String,
    #[serde(
        default,
        deserialize_with = "or_empty",
        skip_serializing_if = "is_empty"
    )]
    on_failure: String,
    #[serde(default, deserialize_with = "or_empty")]
    disabled: bool,
}

/// Clients send `null` for what they do not have.
pub fn or_empty<'a, D: Deserializer<'a>, T: Default + Deserialize<'a>>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

fn is_empty<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn default_kind() -> String {
    "TRANSFORM".into()
}

fn default_mode() -> String {
    "WRITEREAD".into()
}

fn kind<'a, D: Deserializer<'a>>(from: D) -> Result<String, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_else(default_kind))
}

fn mode<'a, D: Deserializer<'a>>(from: D) -> Result<String, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_else(default_mode))
}

impl Metadata {
    /// Later layers replace the entries of earlier ones.
    pub fn merged(layers: &[Option<&Self>]) -> Option<Self> {
        let mut layers = layers.iter().flatten().map(|it| (*it).clone());
        let mut merged = layers.next()?;
        for layer in layers {
            merged.tags.extend(layer.tags);
            merged.properties.extend(layer.properties);
            merged.sensitive.extend(layer.sensitive);
        }
        Some(merged)
    }

    pub fn hash(&self, add: &mut dyn FnMut(&str)) {
        for (path, tags) in &self.tags {
            add(path);
            tags.iter().for_each(|tag| add(tag));
        }
        hash_pairs(&self.properties, add);
        self.sensitive.iter().for_each(|name| add(name));
    }
}

impl RuleSet {
    /// Later layers replace the rules of the same name.
    pub fn merged(layers: &[Option<&Self>]) -> Option<Self> {
        let mut layers = layers.iter().flatten().map(|it| (*it).clone());
        let mut merged = layers.next()?;
        for mut layer in layers {
            for (rules, later) in merged.phases().into_iter().zip(layer.phases()) {
                let names: BTreeSet<_> = later.iter().map(|it| it.name.as_str()).collect();
                rules.retain(|rule| !names.contains(rule.name.as_str()));
                rules.append(later);
            }
            if !layer.enable_at.is_empty() {
                merged.enable_at = layer.enable_at;
            }
        }
        Some(merged)
    }

    pub fn remove(&mut self, names: &BTreeSet<String>) {
        for rules in self.phases() {
            rules.retain(|rule| !names.contains(&rule.name));
        }
    }

    pub fn has_type(&self, rule_type: &str) -> bool {
        self.rules().any(|rule| rule.r#type == rule_type)
    }

    pub fn validate(&self) -> Result<(), String> {
        let mut names = BTreeSet::new();
        for (at, rule) in self.rules().enumerate() {
            let name = &rule.name;
            if !names.insert(name.as_str()) {
                return Err(format!("Found rule with duplicate name '{name}'"));
            }
            let modes = match at < self.migration_rules.len() {
                true => ["UPGRADE", "DOWNGRADE", "UPDOWN"],
                false => ["WRITE", "READ", "WRITEREAD"],
            };
            let checked = rule.validate(&modes);
            checked.map_err(|problem| format!("Invalid rule '{name}': {problem}"))?;
        }
        let places = ["", "ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"];
        check_choice("enableAt", &self.enable_at, &places)
    }

    pub fn hash(&self, add: &mut dyn FnMut(&str)) {
        for rule in self.rules() {
            for part in [&rule.name, &rule.doc, &rule.kind, &rule.mode, &rule.r#type] {
                add(part);
            }
            rule.tags.iter().for_each(|tag| add(tag));
            hash_pairs(&rule.params, add);
            for part in [&rule.expr, &rule.on_success, &rule.on_failure] {
                add(part);
            }
            add(if rule.disabled { "\u{1}" } else { "" });
        }
        add(&self.enable_at);
    }

    fn rules(&self) -> impl Iterator<Item = &Rule> {
        let first = self.migration_rules.iter().chain(&self.domain_rules);
        first.chain(&self.encoding_rules)
    }

    fn phases(&mut self) -> [&mut Vec<Rule>; 3] {
        [
            &mut self.migration_rules,
            &mut self.domain_rules,
            &mut self.encoding_rules,
        ]
    }
}

impl Rule {
    fn validate(&self, modes: &[&str]) -> Result<(), String> {
        let is_allowed = |c: char| c.is_alphanumeric() || "_-".contains(c);
        if !self
            .name
            .starts_with(|c: char| c.is_alphabetic() || c == '_')
            || !self.name.chars().all(is_allowed)
            || self.name.chars().count() > RULE_NAME_LENGTH
        {
            return Err(format!(
                "a name has 1 to {RULE_NAME_LENGTH} letters, digits, `_` or `-`, and begins with a letter or `_`"
            ));
        }
        if self.r#type.is_empty() {
            return Err("the type is missing".into());
        }
        check_choice("kind", &self.kind, &["TRANSFORM", "CONDITION"])?;
        check_choice("mode", &self.mode, modes)?;
        let directions = if self.mode == modes[2] { 2 } else { 1 };
        let actions = [&self.on_success, &self.on_failure].map(|it| it.split(',').count());
        match actions.into_iter().all(|count| count <= directions) {
            true => Ok(()),
            false => Err("onSuccess and onFailure take one action for each direction".into()),
        }
    }
}

fn check_choice(field: &str, value: &str, allowed: &[&str]) -> Result<(), String> {
    if allowed.contains(&value) {
        return Ok(());
    }
    let allowed = allowed.join(" ");
    Err(format!("{field} is {value}; use one of {}", allowed.trim()))
}

fn hash_pairs(pairs: &BTreeMap<String, String>, add: &mut dyn FnMut(&str)) {
    for (key, value) in pairs {
        add(key);
        add(value);
    }
}
