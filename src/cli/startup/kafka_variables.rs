//! Decides whether a node applies the variables of Kafka's images (decision 0038).
//!
//! Invariants:
//! - a data directory that was created without them keeps its configuration, unless the user chooses
//! - the node does not start if it is more open than the variables ask for, unless the user has turned
//!   them off
//! - an upgrade opens nothing: a directory in which klamm has denied clients without an ACL keeps doing so

use std::fs;
use std::path::PathBuf;

use super::given::Given;
use super::unwritable_data;
use crate::config_import::variables::{self, ALLOW_EVERYONE, Translation};
use klamm_base::config::load::variable_of;
use klamm_base::config::protection::{DOWNGRADE, Protection};
use klamm_base::config::{BrokerConfig, Inputs, Settings};
use klamm_base::image;
use klamm_base::replace_file::replace_file;
use klamm_broker::cluster_view::first_topics::FirstTopic;
use klamm_network::peer::kept_secret::KeptSecret;
use klamm_network::peer::secret::Secrets;
use klamm_node::METADATA_DIR;
use klamm_storage::checkpoint::meta_properties;

pub const SWITCH: &str = "KLAMM_KAFKA_VARIABLES";

/// A file in the first data directory of a node that has applied the variables.
const MARKER: &str = ".klamm-kafka-variables";
/// Its text, if the directory was created with them by release 0.6 or later. Otherwise it is empty.
const FOLLOWS_ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found applies\n";

pub struct KafkaVariables {
    translation: Translation,
    /// The first data directory.
    data: PathBuf,
    /// Whether no node has used that directory.
    is_new: bool,
    /// Whether the security that the variables ask for is binding.
    is_binding: bool,
    /// `None` if the variables are applied.
    why_not_applied: Option<&'static str>,
}

impl KafkaVariables {
    /// Adds the values of the variables to the inputs, if they apply. `choice` is the value of [`SWITCH`].
    pub fn add_to(inputs: &mut Inputs, choice: Option<bool>) -> Result<Self, String> {
        let mut chosen = inputs.clone();
        let is_in_image = image::has(&inputs.environment, image::LISTENERS);
        image::forget(&mut chosen.environment, image::LISTENERS);
        let given = Given::of(&chosen);
        let mut translation = variables::translate(&chosen.environment, &|key| given.has(key));
        let data = given.data_dir().unwrap_or_default();
        let is_marked = data.join(MARKER).exists();
        let is_new = !data.join(meta_properties::FILE_NAME).exists();
        let marker = fs::read(data.join(MARKER)).unwrap_or_default();
        if !is_new && marker != FOLLOWS_ALLOW_EVERYONE.as_bytes() {
            keep_denying(&mut translation);
        }
        let is_meant = is_in_image || translation.describes_broker;
        let why_not_applied = match choice {
            Some(true) => None,
            Some(false) => Some("they are turned off"),
            None if is_marked => None,
            None if !is_meant => Some("they may be meant for another program"),
            None if inputs.file.is_some() => Some("this node has a configuration file"),
            None if !is_new => Some("the data directory was created without them"),
            None => None,
        };
        if why_not_applied.is_none() {
            if !translation.refusals.is_empty() {
                let errors = translation.refusals.iter().map(|it| format!("error: {it}"));
                return Err(errors.collect::<Vec<_>>().join("\n"));
            }
            if translation.values.iter().any(|it| it.key == "listeners") {
                inputs.environment = chosen.environment;
            }
            inputs.translated.clone_from(&translation.values);
        }
        let is_binding =
            choice.unwrap_or(why_not_applied.is_none() || translation.describes_broker);
        Ok(Self {
            translation,
            data,
            is_new,
            is_binding,
            why_not_applied,
        })
    }

    /// Fails if the loaded configuration is more open than the variables ask for, or if strangers
    /// could guess the cluster secret of a secured node.
    pub fn check(&self, settings: &Settings) -> Result<(), String> {
        let config = BrokerConfig::of(settings);
        let is_secured = Protection::of(settings).is_secured();
        if self.is_binding
            && !config.cluster.security_downgrade_enable
            && let Some(unmet) = self.translation.demands.unmet(&config, is_secured)
        {
            let help = match self.why_not_applied {
                None => {
                    "secure the node as docs/security.md describes, or remove the variable".into()
                }
                Some(why) => format!(
                    "klamm does not apply Kafka's variables, because {why}; set {SWITCH}=true to apply them, or false to start without them"
                ),
            };
            return Err(format!("error: {unmet}\n = help: {help}"));
        }
        if is_secured && self.has_open_secret(&config) {
            return Err(
                "error: the nodes of a secured cluster need a cluster secret, which Kafka's variables do not have\n \
                 = help: set KLAMM_CLUSTER_SECRET to the same value on all nodes, such as the output of 'openssl rand -hex 32'"
                    .into(),
            );
        }
        Ok(())
    }

    /// The data directory keeps the secret of an earlier start, when the cluster was still open.
    fn has_open_secret(&self, config: &BrokerConfig) -> bool {
        let kept = || {
            let kept = KeptSecret::open(&self.data.join(METADATA_DIR), None).ok()?;
            kept.get().cloned()
        };
        let secrets = Secrets::configured(&config.cluster).or_else(kept);
        secrets.is_some_and(|all| all.iter().any(|it| variables::is_open_secret(it.reveal())))
    }

    /// One line for each variable or group of variables that does not have its effect in Kafka.
    pub fn warnings(&self) -> Vec<String> {
        let Translation { notes, known, .. } = &self.translation;
        match self.why_not_applied {
            None => notes.clone(),
            Some(_) if known.is_empty() => Vec::new(),
            Some(why) => vec![format!(
                "ignoring {}: {why}; {SWITCH}=true applies the variables of Kafka's images",
                known.join(", ")
            )],
        }
    }

    /// The topics of `KAFKA_CREATE_TOPICS`.
    pub fn topics(&self) -> &[FirstTopic] {
        match self.why_not_applied {
            None => &self.translation.topics,
            Some(_) => &[],
        }
    }

    /// Marks the data directory, so that later starts apply the variables, too.
    pub fn mark_directory(&self) -> Result<(), String> {
        let path = self.data.join(MARKER);
        let has_effect = !self.translation.values.is_empty() || !self.translation.topics.is_empty();
        if self.why_not_applied.is_some() || !has_effect || (path.exists() && !self.is_new) {
            return Ok(());
        }
        let text = if self.is_new {
            FOLLOWS_ALLOW_EVERYONE
        } else {
            ""
        };
        let written =
            fs::create_dir_all(&self.data).and_then(|()| replace_file(&path, text, 0o640));
        written.map_err(|error| unwritable_data(&self.data, &error))
    }
}

/// Release 0.5 has replaced `true` by `false`, and clients may rely on that since.
fn keep_denying(translation: &mut Translation) {
    let mut values = translation.values.iter_mut();
    let Some(allowing) = values.find(|it| it.key == ALLOW_EVERYONE && it.value == "true") else {
        return;
    };
    allowing.value = "false".into();
    translation.notes.push(format!(
        "ignoring {}: this data directory was created without it, or by release 0.5, which denied clients without an ACL. To let them in, set {}=true, and {}=true for one start",
        allowing.variable,
        variable_of(ALLOW_EVERYONE),
        variable_of(DOWNGRADE)
    ));
}
