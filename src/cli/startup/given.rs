//! Which keys the user has set, before the configuration is loaded: the security of a data directory
//! completes the configuration, and must not replace values of the user. Pure.

use std::collections::BTreeMap;
use std::path::PathBuf;

use klamm_base::config::load::variable_of;
use klamm_base::config::{BrokerConfig, Inputs, load};

const DATA: [&str; 2] = ["log.dirs", "log.dir"];
const NODES: &str = "controller.quorum.bootstrap.servers";

pub struct Given<'a> {
    inputs: &'a Inputs,
    /// The values of the file, by the whole name of their key.
    file: BTreeMap<String, toml::Value>,
}

impl<'a> Given<'a> {
    /// A file that is not TOML has no keys here. Loading the configuration reports it.
    pub fn of(inputs: &'a Inputs) -> Self {
        let mut file = BTreeMap::new();
        if let Some((_, text)) = &inputs.file
            && let Ok(table) = text.parse::<toml::Table>()
        {
            flatten("", table, &mut file);
        }
        Self { inputs, file }
    }

    /// Whether the user has set a key.
    pub fn has(&self, key: &str) -> bool {
        let variable = variable_of(key);
        self.file.contains_key(key)
            || self
                .inputs
                .environment
                .iter()
                .any(|(name, _)| *name == variable)
            || self.is_on_command_line(key)
            || self.inputs.translated.iter().any(|it| it.key == key)
    }

    /// The file with only the chosen keys; `None` if it has no keys, or is not TOML.
    pub fn file_with(&self, is_chosen: impl Fn(&str) -> bool) -> Option<String> {
        let chosen = self.file.iter().filter(|(key, _)| is_chosen(key));
        let lines = chosen.map(|(key, value)| format!("\"{key}\" = {value}\n"));
        (!self.file.is_empty()).then(|| lines.collect())
    }

    pub fn is_on_command_line(&self, key: &str) -> bool {
        self.set(key).next().is_some()
    }

    fn set(&self, key: &str) -> impl Iterator<Item = &'a String> {
        let is_of_key = move |text: &&String| {
            text.split_once('=')
                .is_some_and(|(name, _)| name.trim() == key)
        };
        self.inputs.set.iter().filter(is_of_key)
    }

    /// Whether the node has other nodes in its configuration.
    pub fn joins(&self) -> bool {
        self.has(NODES)
    }

    /// Whether the user has chosen the data directories.
    pub fn has_data_dirs(&self) -> bool {
        DATA.iter().any(|key| self.has(key))
    }

    /// The first data directory. `None` if the values for it are not valid.
    pub fn data_dir(&self) -> Option<PathBuf> {
        let in_file = DATA.iter().filter_map(|key| {
            let value = self.file.get(*key)?;
            Some(format!("\"{key}\" = {value}\n"))
        });
        let variables = DATA.map(variable_of);
        let environment = self.inputs.environment.iter();
        let inputs = Inputs {
            file: Some((String::new(), in_file.collect())),
            providers: self.inputs.providers,
            environment: environment
                .filter(|(name, _)| name == "HOME" || variables.contains(name))
                .cloned()
                .collect(),
            set: DATA.iter().flat_map(|key| self.set(key)).cloned().collect(),
            ..Inputs::default()
        };
        let settings = load(inputs).ok()?;
        BrokerConfig::of(&settings)
            .node
            .data_dirs()
            .first()
            .map(PathBuf::from)
    }
}

fn flatten(prefix: &str, table: toml::Table, into: &mut BTreeMap<String, toml::Value>) {
    for (name, value) in table {
        let name = format!("{prefix}{name}");
        match value {
            toml::Value::Table(inner) => flatten(&format!("{name}."), inner, into),
            value => {
                into.insert(name, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs(file: &str, environment: &[(&str, &str)], set: &[&str]) -> Inputs {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Inputs {
            file: Some(("klamm.toml".into(), file.to_owned())),
            environment: environment.iter().map(owned).collect(),
            set: set.iter().map(|text| (*text).to_owned()).collect(),
            ..Inputs::default()
        }
    }

    #[test]
    fn keys_of_all_sources_are_found() {
        let inputs = inputs(
            "cluster.secret = 'x'\n[log]\nretention.hours = 3\n",
            &[("KLAMM_LISTENERS", "SSL://:9092")],
            &["super.users=User:a"],
        );
        let given = Given::of(&inputs);
        for key in [
            "cluster.secret",
            "log.retention.hours",
            "listeners",
            "super.users",
        ] {
            assert!(given.has(key), "{key}");
        }
        assert!(!given.has("log.dirs") && !given.joins());
    }

    #[test]
    fn data_directory_is_found_in_all_sources() {
        let home = ("HOME", "/home/alice");
        for (inputs, dir) in [
            (inputs("", &[home], &[]), "klamm-data"),
            (inputs("[log]\ndirs = ['/a', '/b']\n", &[home], &[]), "/a"),
            (
                inputs("log.dirs = '/a'\n", &[home, ("KLAMM_LOG_DIRS", "~/b")], &[]),
                "/home/alice/b",
            ),
            (
                inputs(
                    "log.dirs = '/a'\nnonsense = 3",
                    &[],
                    &["x=y", "log.dirs=/c"],
                ),
                "/c",
            ),
        ] {
            assert_eq!(Given::of(&inputs).data_dir(), Some(PathBuf::from(dir)));
        }
        assert_eq!(Given::of(&inputs("", &[], &["log.dirs="])).data_dir(), None);
    }
}
