//! What has happened after the snapshot of a restore, as far as the newest snapshot knows. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_base::ids::TimestampMs;
use klamm_base::metadata::access::{Acl, AclPermission};
use klamm_base::metadata::uploads::Claim;
use klamm_base::metadata::{ConfigResource, MetadataImage, MetadataRecord, ResourceType};

/// The last schemas may be in no snapshot, but running producers and uploaded records have their ids.
const SKIPPED_SCHEMA_IDS: i32 = 1000;
const DEFAULT_CONTEXT: &str = ".";

/// Access that was taken away after the snapshot of a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevokedAccess {
    pub deleted_users: Vec<Arc<str>>,
    pub old_passwords: Vec<Arc<str>>,
    pub removed_grants: Vec<Arc<Acl>>,
    pub added_denials: Vec<Arc<Acl>>,
}

impl RevokedAccess {
    pub(super) fn between(restored: &MetadataImage, newest: &MetadataImage) -> Self {
        let (restored, newest) = (restored.access(), newest.access());
        let users: BTreeSet<&Arc<str>> = newest.credentials().map(|(user, ..)| user).collect();
        let changed = restored
            .credentials()
            .filter(|(user, mechanism, credential)| {
                newest.credential(user, *mechanism) != Some(credential)
            });
        let changed: BTreeSet<Arc<str>> = changed.map(|(user, ..)| user.clone()).collect();
        let (old_passwords, deleted_users) =
            changed.into_iter().partition(|user| users.contains(user));
        let [restored, newest] = [restored, newest].map(|access| {
            access
                .acls()
                .map(|(_, acl)| acl.clone())
                .collect::<BTreeSet<_>>()
        });
        let only_in =
            |own: &BTreeSet<Arc<Acl>>, other: &BTreeSet<Arc<Acl>>, permission: AclPermission| {
                own.difference(other)
                    .filter(|acl| acl.permission == permission)
                    .cloned()
                    .collect()
            };
        Self {
            deleted_users,
            old_passwords,
            removed_grants: only_in(&restored, &newest, AclPermission::Allow),
            added_denials: only_in(&newest, &restored, AclPermission::Deny),
        }
    }
}

/// The records that give the `restored` metadata the users, ACLs and delegation tokens of the `newest`. Added ones
/// count, too, because they may have replaced the only administrator.
pub(super) fn newest_access(
    restored: &MetadataImage,
    newest: &MetadataImage,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    let (old, new) = (restored.access(), newest.access());
    records.extend(
        old.acls()
            .map(|(id, _)| MetadataRecord::RemoveAccessControlEntry { id }),
    );
    records.extend(
        new.acls()
            .map(|(id, acl)| MetadataRecord::AccessControlEntry {
                id,
                acl: acl.clone(),
            }),
    );
    records.extend(
        old.tokens()
            .map(|it| MetadataRecord::RemoveDelegationToken { id: it.id.clone() }),
    );
    records.extend(new.tokens().cloned().map(MetadataRecord::DelegationToken));
    let credentials = old.credentials().chain(new.credentials());
    records.extend(
        credentials.map(|(user, mechanism, _)| MetadataRecord::UserScramCredential {
            user: user.clone(),
            mechanism,
            credential: new.credential(user, mechanism).cloned(),
        }),
    );
    // A dynamic `sasl.jaas.config` has users, and others of these configs admit clients.
    let resource = ConfigResource {
        kind: ResourceType::Broker,
        name: "".into(),
    };
    let (old, new) = (restored.configs_of(&resource), newest.configs_of(&resource));
    let keys = old.iter().chain(new.iter()).map(|(key, _)| key);
    let keys = keys.filter(|key| key.starts_with("sasl.") || key.starts_with("ssl."));
    records.extend(keys.map(|key| MetadataRecord::Config {
        resource: resource.clone(),
        key: key.clone(),
        value: new.get(key).map(Arc::from),
    }));
    records
}

/// The records that give the `restored` metadata the counters of the `newest`, and its deleted topics.
/// `last_number` is that of the last snapshot in the bucket.
pub(super) fn carried_over(
    restored: &MetadataImage,
    newest: &MetadataImage,
    last_number: u64,
    now: TimestampMs,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    let ids = restored
        .schema_ids()
        .iter()
        .chain(newest.schema_ids().iter());
    let ids = ids
        .map(|(context, id)| (context.clone(), id))
        .chain([(DEFAULT_CONTEXT.into(), 0)]);
    records.extend(ids.map(|(context, id)| MetadataRecord::SchemaId {
        context,
        id: id.saturating_add(SKIPPED_SCHEMA_IDS),
    }));
    if newest.next_producer_id() > restored.next_producer_id() {
        records.push(MetadataRecord::ProducerIds {
            broker_id: -1,
            broker_epoch: -1,
            next: newest.next_producer_id(),
        });
    }
    if let Some(claim) = restored.bucket().claim() {
        records.push(MetadataRecord::BucketClaim(Arc::new(Claim {
            known_snapshot: last_number,
            restored_ms: now,
            ..Claim::clone(claim)
        })));
    }
    let deleted = newest.bucket().restorable_topics();
    for (topic_id, topic) in deleted
        .filter(|(id, _)| restored.klamm_version() >= 4 && restored.topic_by_id(*id).is_none())
    {
        records.push(MetadataRecord::DeletedUploads {
            topic_id,
            deleted_ms: newest.bucket().deleted_at(topic_id),
        });
        let topic = Some(topic.clone());
        records.push(MetadataRecord::DeletedTopic { topic_id, topic });
    }
    records
}
