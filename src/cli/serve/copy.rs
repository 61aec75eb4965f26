//! `klamm serve --temporary --from-bucket`: a copy of a cluster, for a rehearsal or a test.
//!
//! Invariant: of the original's configuration, it has only the settings of the store. With its addresses, clients of
//! the copy would reach the original.

use std::path::Path;
use std::sync::Arc;

use crate::backup::access::{self, parse_url};
use crate::backup::restore::{self, Choice};
use crate::error::Result;
use crate::output::note;
use crate::startup::given::Given;
use klamm_base::config::def::bucket::URL;
use klamm_base::config::load::variable_of;
use klamm_base::config::{BrokerConfig, Inputs};
use klamm_client::times::shown;
use klamm_tier::restore::{Plan, Wish};
use klamm_tier::store::Objects;

/// How the keys begin that a copy takes from the file and the environment.
const OF_STORE: &str = "rsm.config.";

/// Removes the other settings, except those on the command line.
pub(super) fn keep_only_store(inputs: &mut Inputs, url: &str) {
    let kept = Given::of(inputs).file_with(|key| key.starts_with(OF_STORE));
    if let Some(((_, text), kept)) = inputs.file.as_mut().zip(kept) {
        *text = kept;
    }
    let (any, of_store) = (variable_of(""), variable_of(OF_STORE));
    inputs
        .environment
        .retain(|(name, _)| !name.starts_with(&any) || name.starts_with(&of_store));
    inputs.set.push(format!("{URL}={url}"));
}

/// What the bucket has for the copy.
pub(super) struct Copy {
    objects: Objects,
    plan: Arc<Plan>,
}

impl Copy {
    pub async fn plan(url: &str, choice: &Choice, config: &BrokerConfig) -> Result<Self> {
        let objects = access::objects(&parse_url(url)?, config)?;
        let wish = Wish {
            is_temporary: true,
            ..choice.wish(config)?
        };
        let plan = restore::plan(&objects, wish, None).await?;
        restore::check_complete(&plan)?;
        Ok(Self {
            objects,
            plan: Arc::new(plan),
        })
    }

    pub fn is_secured(&self) -> bool {
        self.plan.protection().is_secured()
    }

    /// Fills the first data directory.
    pub async fn write(self, config: &BrokerConfig) -> Result {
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
        for object in restored.skipped {
            note(format!("The records of {object} are left out."));
        }
        Ok(())
    }
}
