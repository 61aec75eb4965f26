//! The authorizer with the current access control lists, and the log of what it denies.

use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use tracing::warn;

use klamm_base::audit;
use klamm_base::config::def::authorizer::AuthorizerConfig;
use klamm_base::metadata::MetadataImage;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_base::time::Mono;
use klamm_network::security::Principal;
use klamm_network::security::authorizer::denials::DenialLog;
use klamm_network::security::authorizer::{Authorizer, Rule};

pub struct Access {
    /// `None` if the broker has no authorizer: every client may do everything.
    authorizer: Option<ArcSwap<Authorizer>>,
    denials: Mutex<DenialLog>,
}

impl Access {
    /// Until the first metadata is applied, only super users have rights.
    pub fn new(config: &AuthorizerConfig) -> Self {
        let authorizer = || ArcSwap::from_pointee(Authorizer::new(config, []));
        Self {
            authorizer: config.is_enabled().then(authorizer),
            denials: Mutex::default(),
        }
    }

    #[inline]
    pub fn authorizer(&self) -> Option<Guard<Arc<Authorizer>>> {
        self.authorizer.as_ref().map(ArcSwap::load)
    }

    /// Applies the ACLs of a metadata image.
    pub fn follow(&self, image: &MetadataImage, config: &AuthorizerConfig) {
        if let Some(authorizer) = &self.authorizer {
            let mut next = Authorizer::with_index(config, image.access().acl_index().clone());
            next.is_audit_name_taken = audit::topic::is_taken(image);
            authorizer.store(Arc::new(next));
        }
    }

    /// Logs a denial, unless the same one was logged recently.
    pub fn log_denial(
        &self,
        now: Mono,
        (principal, host): (&Principal, IpAddr),
        operation: AclOperation,
        (kind, name): (AclResourceType, &str),
        reason: Rule<'_>,
    ) {
        let denial = (principal, host, operation, kind, name);
        let Some(skipped) = self.denials.lock().admit(denial, now) else {
            return;
        };
        let (operation, resource_type) = (operation.name(), kind.name());
        let resource = name.escape_debug();
        warn!(%principal, %host, operation, resource_type, %resource, %reason, skipped, "denied an operation; `klamm acl` shows and changes the ACLs");
    }
}
