//! `klamm serve --temporary --from-bucket`: a copy of a cluster, for a rehearsal or a test.
//!
//! Invariant: of the original's configuration, it has only the settings of the store. With its addresses, clients of
//! the copy would reach the original.

use std::path::Path;
use std::sync::Arc;

use super::first_users;
use super::secure::{COPY_ADMINISTRATOR, MECHANISM};
use crate::backup::access::{self, parse_url};
use crate::backup::report::Report;
use crate::backup::restore::{self, Choice};
use crate::error::Result;
use crate::output::note;
use klamm_base::config::def::bucket::URL;
use klamm_base::config::protection::DOWNGRADE;
use klamm_base::config::{BrokerConfig, Inputs};
use klamm_client::bucket::Contents;
use klamm_client::times::shown;
use klamm_network::peer::secret::Secret;
use klamm_tier::restore::{Plan, RestoreOptions};
use klamm_tier::store::Objects;

/// Removes the other settings, except those on the command line.
pub(super) fn keep_only_store(inputs: &mut Inputs, url: &str) {
    access::keep_only(inputs, &[]);
    inputs.set.push(format!("{URL}={url}"));
}

/// The values for `--set` with which the super user of a secured copy can connect, whatever else `config` has.
///
/// The passwords, keys and certificates of the original's users need not be in the bucket, so the copy has a user of
/// its own. The copy also has other listeners than the original, so their security is not compared.
pub(super) fn admit_super_user(config: &BrokerConfig) -> [String; 3] {
    let own = format!("User:{COPY_ADMINISTRATOR}");
    let others = config.authorizer.super_users().filter(|it| *it != own);
    let users = Vec::from_iter(others.chain([&*own]));
    let others = config
        .sasl
        .sasl_enabled_mechanisms
        .iter()
        .map(String::as_str);
    let mechanisms = Vec::from_iter(others.filter(|it| *it != MECHANISM).chain([MECHANISM]));
    [
        format!("super.users={}", users.join(";")),
        format!("sasl.enabled.mechanisms={}", mechanisms.join(",")),
        format!("{DOWNGRADE}=true"),
    ]
}

/// Both are options of a command.
pub(super) fn explain_login(of_super_user: &str, of_others: &str) {
    note(format!(
        "The copy is secured, and has the ACLs of its original. To connect as its super user {COPY_ADMINISTRATOR}, use {of_super_user}"
    ));
    note(format!(
        "To connect as a SCRAM user of the original, use {of_others}"
    ));
}

/// What the bucket has for the copy.
pub(super) struct Copy {
    objects: Objects,
    plan: Plan,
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
            plan,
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

    /// Returns the random password of the user.
    pub fn add_super_user(&mut self) -> String {
        let password = Secret::random().reveal().to_owned();
        self.plan.added = first_users::with_password(COPY_ADMINISTRATOR, &password);
        password
    }

    /// Fills the first data directory.
    pub async fn write(mut self, config: &BrokerConfig) -> Result {
        let dir = Path::new(&config.node.data_dirs()[0]);
        let time = shown(self.plan.at);
        let state = match self.plan.basis.takes_all {
            true => format!("all uploads up to {time}"),
            false => format!("the restore point {time}"),
        };
        let restored = restore::write(
            self.objects,
            Arc::new(self.plan),
            restore::target(dir, config),
        )
        .await?;
        note(format!(
            "This is a temporary copy of {state}. It only reads the bucket, and its links are paused."
        ));
        self.report.add(restored);
        self.report.warnings().lines().for_each(note);
        Ok(())
    }
}
