//! `klamm serve --temporary --from-bucket`: a copy of a cluster, for a rehearsal or a test.
//!
//! Invariant: of the original's configuration, it has only the settings of the store. With its addresses, clients of
//! the copy would reach the original.

use std::path::Path;
use std::sync::Arc;

use crate::backup::access::{self, parse_url};
use crate::backup::report::Report;
use crate::backup::restore::{self, Choice};
use crate::error::Result;
use crate::output::note;
use klamm_base::config::def::bucket::URL;
use klamm_base::config::{BrokerConfig, Inputs};
use klamm_client::bucket::Contents;
use klamm_client::times::shown;
use klamm_tier::restore::{Plan, RestoreOptions};
use klamm_tier::store::Objects;

/// Removes the other settings, except those on the command line.
pub(super) fn keep_only_store(inputs: &mut Inputs, url: &str) {
    access::keep_only(inputs, &[]);
    inputs.set.push(format!("{URL}={url}"));
}

/// `options` are those of a command.
pub(super) fn explain_login(options: &str, config: &BrokerConfig) {
    note(format!(
        "The copy is secured, and has the SCRAM users and ACLs of its original. To connect, use {options}"
    ));
    if config.authorizer.super_users.is_empty() {
        note("It has no super user. To name one, add --set super.users=User:NAME.");
    }
}

/// What the bucket has for the copy.
pub(super) struct Copy {
    objects: Objects,
    plan: Arc<Plan>,
    report: Report,
}

impl Copy {
    pub async fn plan(url: &str, choice: &Choice, config: &BrokerConfig) -> Result<Self> {
        let url = parse_url(url)?;
        let objects = access::objects(&url, config)?;
        let options = RestoreOptions {
            is_temporary: true,
            ..choice.options(config)?
        };
        let plan = restore::plan(&objects, options, None).await?;
        restore::check_complete(&plan)?;
        Ok(Self {
            objects,
            report: Report::of(&plan, &Contents::default(), &url),
            plan: Arc::new(plan),
        })
    }

    /// As `key=value`. `None` if the original is open.
    pub fn rights(&self) -> Option<[String; 2]> {
        let protection = self.plan.protection();
        let rights = protection
            .rights()
            .map(|(key, value)| format!("{key}={value}"));
        protection.is_secured().then_some(rights)
    }

    /// Fills the first data directory.
    pub async fn write(mut self, config: &BrokerConfig) -> Result {
        let dir = Path::new(&config.node.data_dirs()[0]);
        let time = shown(self.plan.at);
        let state = match self.plan.basis.takes_all {
            true => format!("all uploads up to {time}"),
            false => format!("the restore point {time}"),
        };
        let restored =
            restore::write(self.objects, self.plan, restore::target(dir, config)).await?;
        note(format!(
            "This is a temporary copy of {state}. It only reads the bucket, and its links are paused."
        ));
        self.report.add(restored);
        self.report.warnings().lines().for_each(note);
        Ok(())
    }
}
