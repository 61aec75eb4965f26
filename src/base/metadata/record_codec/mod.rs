//! The encoding of metadata records: type, version, length of the body, body. The body ends with
//! tagged fields.
//!
//! A reader rejects unknown types and versions, because it would lose data, and skips unknown tags,
//! because they only add details. Type numbers are never reused.

mod access;
mod balance;
mod broker;
mod links;
mod partition;

use std::sync::Arc;

use self::access::*;
use self::balance::{read_balance, write_balance};
use self::broker::{read_broker, read_defaults, write_broker, write_defaults};
use self::links::{read_link, read_mirror, write_link, write_mirror};
use self::partition::{
    read_partition, read_partition_change, write_partition, write_partition_change,
};
use super::configs::{ConfigResource, ResourceType};
use super::deleted_topics::DeletedTopic;
use super::record::MetadataRecord;
use super::restores::TopicRestore;
use super::trash::TrashRecord;
use super::uploads::Claim;
use super::wire::{DecodeError, Reader, Writer};

mod kind {
    pub const CLAIM_CONTROLLER: u64 = 1;
    pub const CLUSTER_INIT: u64 = 2;
    pub const FEATURE_LEVEL: u64 = 3;
    pub const REGISTER_BROKER: u64 = 4;
    pub const BROKER_REGISTRATION_CHANGE: u64 = 5;
    pub const UNREGISTER_BROKER: u64 = 6;
    pub const TOPIC: u64 = 7;
    pub const REMOVE_TOPIC: u64 = 8;
    pub const PARTITION: u64 = 9;
    pub const PARTITION_CHANGE: u64 = 10;
    pub const CONFIG: u64 = 11;
    pub const PRODUCER_IDS: u64 = 12;
    pub const ACCESS_CONTROL_ENTRY: u64 = 13;
    pub const REMOVE_ACCESS_CONTROL_ENTRY: u64 = 14;
    pub const USER_SCRAM_CREDENTIAL: u64 = 15;
    pub const CLIENT_QUOTA: u64 = 16;
    pub const DELEGATION_TOKEN: u64 = 17;
    pub const REMOVE_DELEGATION_TOKEN: u64 = 18;
    pub const NODE_DEFAULTS: u64 = 19;
    pub const BALANCE: u64 = 20;
    pub const AWAITED_NODES: u64 = 21;
    pub const SCHEMA_ID: u64 = 22;
    pub const SHARED_PRODUCER_IDS: u64 = 23;
    pub const LINK: u64 = 24;
    pub const MIRROR_TOPIC: u64 = 25;
    pub const BUCKET_CLAIM: u64 = 26;
    pub const DELETED_UPLOADS: u64 = 27;
    pub const TOPIC_RESTORE: u64 = 28;
    pub const DELETED_TOPIC: u64 = 29;
    pub const TRASH: u64 = 30;
}

/// The tagged fields of BucketClaim.
const KNOWN_SNAPSHOT: u64 = 0;
const RESTORED_MS: u64 = 1;

/// All types are still at their first version.
const VERSION: u64 = 0;

impl MetadataRecord {
    /// Appends the record to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut w = Writer::new(out);
        let mut framed = |kind: u64, body: &dyn Fn(&mut Writer<'_>)| {
            w.uvarint(kind);
            w.uvarint(VERSION);
            w.sized(|w| body(w));
        };
        match self {
            Self::ClaimController {
                epoch,
                controller_id,
            } => framed(kind::CLAIM_CONTROLLER, &|w| {
                w.i64(i64::from(*epoch));
                w.i64(i64::from(*controller_id));
                w.tagged(&[]);
            }),
            Self::ClusterInit {
                cluster_id,
                created_ms,
            } => framed(kind::CLUSTER_INIT, &|w| {
                w.str(cluster_id);
                w.i64(*created_ms);
                w.tagged(&[]);
            }),
            Self::AwaitedNodes { count } => framed(kind::AWAITED_NODES, &|w| {
                w.uvarint(u64::from(*count));
                w.tagged(&[]);
            }),
            Self::SchemaId { context, id } => framed(kind::SCHEMA_ID, &|w| {
                w.str(context);
                w.i64(i64::from(*id));
                w.tagged(&[]);
            }),
            Self::SharedProducerIds { below } => framed(kind::SHARED_PRODUCER_IDS, &|w| {
                w.i64(*below);
                w.tagged(&[]);
            }),
            Self::Link { name, link } => framed(kind::LINK, &|w| {
                w.str(name);
                w.option(link.as_deref(), write_link);
                w.tagged(&[]);
            }),
            Self::MirrorTopic { topic_id, mirror } => framed(kind::MIRROR_TOPIC, &|w| {
                w.uuid(*topic_id);
                write_mirror(w, mirror);
            }),
            Self::TopicRestore { topic_id, restore } => framed(kind::TOPIC_RESTORE, &|w| {
                w.uuid(*topic_id);
                restore.write(w);
            }),
            Self::BucketClaim(claim) => framed(kind::BUCKET_CLAIM, &|w| {
                w.str(&claim.cluster_id);
                w.uuid(claim.token);
                let (known, restored) = (claim.known_snapshot, claim.restored_ms);
                w.tagged(&[
                    (KNOWN_SNAPSHOT, known > 0, &|w| w.uvarint(known)),
                    (RESTORED_MS, restored > 0, &|w| w.i64(restored)),
                ]);
            }),
            Self::DeletedTopic { topic_id, topic } => framed(kind::DELETED_TOPIC, &|w| {
                w.uuid(*topic_id);
                w.option(topic.as_deref(), |w, topic| topic.write(w));
                w.tagged(&[]);
            }),
            Self::DeletedUploads {
                topic_id,
                deleted_ms,
            } => framed(kind::DELETED_UPLOADS, &|w| {
                w.uuid(*topic_id);
                w.option(*deleted_ms, Writer::i64);
                w.tagged(&[]);
            }),
            Self::FeatureLevel { name, level } => framed(kind::FEATURE_LEVEL, &|w| {
                w.str(name);
                w.i64(i64::from(*level));
                w.tagged(&[]);
            }),
            Self::RegisterBroker(broker) => {
                framed(kind::REGISTER_BROKER, &|w| write_broker(w, broker))
            }
            Self::BrokerRegistrationChange {
                broker_id,
                broker_epoch,
                fenced,
                in_controlled_shutdown,
                log_dirs,
            } => framed(kind::BROKER_REGISTRATION_CHANGE, &|w| {
                w.i64(i64::from(*broker_id));
                w.i64(*broker_epoch);
                w.option(*fenced, Writer::bool);
                w.option(*in_controlled_shutdown, Writer::bool);
                w.option(log_dirs.as_ref(), |w, dirs| {
                    w.list(dirs, |w, dir| w.uuid(*dir))
                });
                w.tagged(&[]);
            }),
            Self::UnregisterBroker {
                broker_id,
                broker_epoch,
            } => framed(kind::UNREGISTER_BROKER, &|w| {
                w.i64(i64::from(*broker_id));
                w.i64(*broker_epoch);
                w.tagged(&[]);
            }),
            Self::Topic { topic_id, name } => framed(kind::TOPIC, &|w| {
                w.uuid(*topic_id);
                w.str(name);
                w.tagged(&[]);
            }),
            Self::RemoveTopic { topic_id } => framed(kind::REMOVE_TOPIC, &|w| {
                w.uuid(*topic_id);
                w.tagged(&[]);
            }),
            Self::Partition {
                topic_id,
                partition,
                registration,
            } => framed(kind::PARTITION, &|w| {
                w.uuid(*topic_id);
                w.i64(i64::from(*partition));
                write_partition(w, registration);
            }),
            Self::PartitionChange(change) => framed(kind::PARTITION_CHANGE, &|w| {
                write_partition_change(w, change)
            }),
            Self::Config {
                resource,
                key,
                value,
            } => framed(kind::CONFIG, &|w| {
                w.i64(i64::from(resource.kind as i8));
                w.str(&resource.name);
                w.str(key);
                w.option(value.as_deref(), Writer::str);
                w.tagged(&[]);
            }),
            Self::ProducerIds {
                broker_id,
                broker_epoch,
                next,
            } => framed(kind::PRODUCER_IDS, &|w| {
                w.i64(i64::from(*broker_id));
                w.i64(*broker_epoch);
                w.i64(*next);
                w.tagged(&[]);
            }),
            Self::AccessControlEntry { id, acl } => framed(kind::ACCESS_CONTROL_ENTRY, &|w| {
                w.uuid(*id);
                write_acl(w, acl);
                w.tagged(&[]);
            }),
            Self::RemoveAccessControlEntry { id } => {
                framed(kind::REMOVE_ACCESS_CONTROL_ENTRY, &|w| {
                    w.uuid(*id);
                    w.tagged(&[]);
                })
            }
            Self::UserScramCredential {
                user,
                mechanism,
                credential,
            } => framed(kind::USER_SCRAM_CREDENTIAL, &|w| {
                w.str(user);
                write_mechanism(w, *mechanism);
                w.option(credential.as_deref(), write_credential);
                w.tagged(&[]);
            }),
            Self::ClientQuota { entity, key, limit } => framed(kind::CLIENT_QUOTA, &|w| {
                write_entity(w, entity);
                w.str(key);
                w.option(*limit, write_limit);
                w.tagged(&[]);
            }),
            Self::DelegationToken(token) => framed(kind::DELEGATION_TOKEN, &|w| {
                write_token(w, token);
                w.tagged(&[]);
            }),
            Self::RemoveDelegationToken { id } => framed(kind::REMOVE_DELEGATION_TOKEN, &|w| {
                w.str(id);
                w.tagged(&[]);
            }),
            Self::Balance(record) => framed(kind::BALANCE, &|w| write_balance(w, record)),
            Self::Trash(record) => framed(kind::TRASH, &|w| record.write(w)),
            Self::NodeDefaults {
                directory,
                defaults,
            } => framed(kind::NODE_DEFAULTS, &|w| {
                w.uuid(*directory);
                w.option(defaults.as_deref(), write_defaults);
                w.tagged(&[]);
            }),
        }
    }

    /// Reads one record from the start of `input`.
    pub fn decode(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let kind = input.uvarint()?;
        let version = input.uvarint()?;
        let len = input.len(1)?;
        let r = &mut Reader::new(input.bytes(len)?);
        if !(kind::CLAIM_CONTROLLER..=kind::TRASH).contains(&kind) {
            return Err(DecodeError::UnknownType(kind));
        }
        if version != VERSION {
            return Err(DecodeError::UnknownVersion { kind, version });
        }
        let record = match kind {
            kind::CLAIM_CONTROLLER => Self::ClaimController {
                epoch: r.i32()?,
                controller_id: r.i32()?,
            },
            kind::CLUSTER_INIT => Self::ClusterInit {
                cluster_id: r.text()?,
                created_ms: r.i64()?,
            },
            kind::AWAITED_NODES => Self::AwaitedNodes {
                count: u16::try_from(r.uvarint()?).map_err(|_| DecodeError::OutOfRange)?,
            },
            kind::SCHEMA_ID => Self::SchemaId {
                context: r.text()?,
                id: r.i32()?,
            },
            kind::SHARED_PRODUCER_IDS => Self::SharedProducerIds { below: r.i64()? },
            kind::LINK => Self::Link {
                name: r.text()?,
                link: r.option(read_link)?.map(Arc::new),
            },
            kind::MIRROR_TOPIC => {
                let record = Self::MirrorTopic {
                    topic_id: r.uuid()?,
                    mirror: Arc::new(read_mirror(r)?),
                };
                return finish(r, record);
            }
            kind::TOPIC_RESTORE => {
                let record = Self::TopicRestore {
                    topic_id: r.uuid()?,
                    restore: Arc::new(TopicRestore::read(r)?),
                };
                return finish(r, record);
            }
            kind::BUCKET_CLAIM => {
                let mut claim = Claim::new(r.text()?, r.uuid()?);
                r.tagged(|tag, r| {
                    match tag {
                        KNOWN_SNAPSHOT => claim.known_snapshot = r.uvarint()?,
                        RESTORED_MS => claim.restored_ms = r.i64()?,
                        _ => {}
                    }
                    Ok(())
                })?;
                return finish(r, Self::BucketClaim(Arc::new(claim)));
            }
            kind::DELETED_TOPIC => Self::DeletedTopic {
                topic_id: r.uuid()?,
                topic: r.option(DeletedTopic::read)?.map(Arc::new),
            },
            kind::DELETED_UPLOADS => Self::DeletedUploads {
                topic_id: r.uuid()?,
                deleted_ms: r.option(Reader::i64)?,
            },
            kind::FEATURE_LEVEL => Self::FeatureLevel {
                name: r.text()?,
                level: r.i16()?,
            },
            kind::REGISTER_BROKER => {
                return read_broker(r).and_then(|b| finish(r, Self::RegisterBroker(Box::new(b))));
            }
            kind::BROKER_REGISTRATION_CHANGE => Self::BrokerRegistrationChange {
                broker_id: r.i32()?,
                broker_epoch: r.i64()?,
                fenced: r.option(Reader::bool)?,
                in_controlled_shutdown: r.option(Reader::bool)?,
                log_dirs: r.option(|r| r.list(16, Reader::uuid))?,
            },
            kind::UNREGISTER_BROKER => Self::UnregisterBroker {
                broker_id: r.i32()?,
                broker_epoch: r.i64()?,
            },
            kind::TOPIC => Self::Topic {
                topic_id: r.uuid()?,
                name: r.text()?,
            },
            kind::REMOVE_TOPIC => Self::RemoveTopic {
                topic_id: r.uuid()?,
            },
            kind::PARTITION => {
                let record = Self::Partition {
                    topic_id: r.uuid()?,
                    partition: r.i32()?,
                    registration: read_partition(r)?,
                };
                return finish(r, record);
            }
            kind::PARTITION_CHANGE => {
                return read_partition_change(r)
                    .and_then(|c| finish(r, Self::PartitionChange(Box::new(c))));
            }
            kind::CONFIG => Self::Config {
                resource: ConfigResource {
                    kind: i8::try_from(r.i16()?)
                        .ok()
                        .and_then(ResourceType::from_code)
                        .ok_or(DecodeError::OutOfRange)?,
                    name: r.text()?,
                },
                key: r.text()?,
                value: r.option(Reader::text)?,
            },
            kind::PRODUCER_IDS => Self::ProducerIds {
                broker_id: r.i32()?,
                broker_epoch: r.i64()?,
                next: r.i64()?,
            },
            kind::ACCESS_CONTROL_ENTRY => Self::AccessControlEntry {
                id: r.uuid()?,
                acl: Arc::new(read_acl(r)?),
            },
            kind::REMOVE_ACCESS_CONTROL_ENTRY => Self::RemoveAccessControlEntry { id: r.uuid()? },
            kind::USER_SCRAM_CREDENTIAL => Self::UserScramCredential {
                user: r.text()?,
                mechanism: read_mechanism(r)?,
                credential: r.option(read_credential)?.map(Arc::new),
            },
            kind::CLIENT_QUOTA => Self::ClientQuota {
                entity: read_entity(r)?,
                key: r.text()?,
                limit: r.option(read_limit)?,
            },
            kind::DELEGATION_TOKEN => Self::DelegationToken(Arc::new(read_token(r)?)),
            kind::REMOVE_DELEGATION_TOKEN => Self::RemoveDelegationToken { id: r.text()? },
            kind::BALANCE => Self::Balance(read_balance(r)?),
            kind::TRASH => Self::Trash(TrashRecord::read(r)?),
            kind::NODE_DEFAULTS => Self::NodeDefaults {
                directory: r.uuid()?,
                defaults: r.option(read_defaults)?.map(Arc::new),
            },
            _ => return Err(DecodeError::UnknownType(kind)),
        };
        r.tagged(|_, _| Ok(()))?;
        finish(r, record)
    }
}

fn finish(r: &Reader<'_>, record: MetadataRecord) -> Result<MetadataRecord, DecodeError> {
    match r.remaining() {
        0 => Ok(record),
        n => Err(DecodeError::TrailingBytes(n)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::metadata::strategies::any_record;

    proptest! {
        #[test]
        fn records_round_trip(record in any_record()) {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            let mut reader = Reader::new(&bytes);
            prop_assert_eq!(MetadataRecord::decode(&mut reader), Ok(record));
            prop_assert!(reader.is_empty());
        }

        #[test]
        fn damaged_bytes_never_panic(record in any_record(), at in any::<prop::sample::Index>(), byte in any::<u8>()) {
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _ = MetadataRecord::decode(&mut Reader::new(&bytes));
            prop_assert!(MetadataRecord::decode(&mut Reader::new(&bytes[..at])).is_err(), "a truncated record is rejected");
        }
    }

    #[test]
    fn unknown_types_and_versions_are_rejected_and_unknown_tags_skipped() {
        assert_eq!(
            MetadataRecord::decode(&mut Reader::new(&[99, 0, 0])),
            Err(DecodeError::UnknownType(99))
        );
        assert_eq!(
            MetadataRecord::decode(&mut Reader::new(&[3, 1, 0])),
            Err(DecodeError::UnknownVersion {
                kind: 3,
                version: 1
            })
        );
        // FeatureLevel "f" at 2 with a tagged field 77 of one byte.
        let newer = [3, 0, 7, 1, b'f', 4, 1, 77, 1, 0];
        assert_eq!(
            MetadataRecord::decode(&mut Reader::new(&newer)),
            Ok(MetadataRecord::FeatureLevel {
                name: "f".into(),
                level: 2
            })
        );
    }
}
