//! Random records and histories for property tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use uuid::Uuid;

use super::access::*;
use super::balance::{BalanceRecord, BalanceState, MoveCause, PlannedMove};
use super::deleted_topics::{DeletedPartition, DeletedTopic};
use super::links::{Link, Login, MirrorState, MirrorTopic, Patterns};
use super::replica_goal::ReplicaGoal;
use super::restores::{RestoreOrigin, TopicRestore};
use super::testing::*;
use super::trash::{FormerName, FormerRetention, Renaming, TrashRecord, Trim};
use super::uploads::{Claim, Hold, ManifestSummary, OldestEntry, UploadName, Uploads};
use super::*;
use crate::config::retention::Retention;

fn any_text() -> impl Strategy<Value = Arc<str>> {
    "[a-z._]{0,6}".prop_map(Arc::from)
}

fn any_uuid() -> impl Strategy<Value = Uuid> {
    any::<u128>().prop_map(Uuid::from_u128)
}

fn any_replicas() -> impl Strategy<Value = Replicas> {
    proptest::collection::vec(any::<i32>(), 0..6).prop_map(Replicas::from_vec)
}

fn any_partition() -> impl Strategy<Value = PartitionRegistration> {
    let lists = (
        any_replicas(),
        any_replicas(),
        any_replicas(),
        any_replicas(),
    );
    let numbers = (any::<i32>(), any::<i32>(), any::<i32>(), any::<bool>());
    (any_replicas(), any_replicas(), any_uuid(), numbers, lists).prop_map(
        |(replicas, isr, dir, numbers, (elr, last, adding, removing))| {
            let directories = std::iter::repeat_n(dir, replicas.len()).collect();
            let mut p = PartitionRegistration::new(replicas, directories, isr);
            (p.leader, p.leader_epoch, p.partition_epoch, p.recovering) = numbers;
            p.set_rare(elr, last, adding, removing);
            p.set_successors(p.isr.iter().copied().skip(2).collect());
            p.set_uploads(p.recovering.then(|| uploads_of(p.leader)));
            p
        },
    )
}

/// Every field has another value.
fn uploads_of(seed: i32) -> Arc<Uploads> {
    let number = |n| i64::from(seed) + n;
    let manifest = ManifestSummary {
        name: UploadName {
            sequence: number(1),
            leader_epoch: seed,
            random: number(2) as u64,
        },
        start: number(3),
        end: number(4),
        end_epoch: seed / 2,
        is_compacted: seed % 3 == 0,
        entries: number(5),
        bytes: number(6),
        complete_ms: number(7),
        oldest: OldestEntry {
            end: number(8),
            bytes: number(9),
            retained_since: number(10),
        },
    };
    Arc::new(Uploads {
        sequence: number(11),
        released_to: number(12),
        hold: Hold {
            below_sequence: number(13),
            until_ms: number(14),
        },
        manifest: (seed % 5 != 0).then_some(manifest),
    })
}

fn any_change() -> impl Strategy<Value = PartitionChange> {
    let lists = proptest::collection::vec(proptest::option::of(any_replicas()), 7);
    let dirs = proptest::option::of(proptest::collection::vec(any_uuid(), 0..3));
    (
        any_uuid(),
        any::<i32>(),
        lists,
        dirs,
        any::<Option<i32>>(),
        any::<Option<bool>>(),
    )
        .prop_map(
            |(topic_id, partition, mut lists, dirs, leader, recovering)| PartitionChange {
                topic_id,
                partition,
                isr: lists.pop().flatten(),
                leader,
                replicas: lists.pop().flatten(),
                directories: dirs.map(Directories::from_vec),
                removing: lists.pop().flatten(),
                adding: lists.pop().flatten(),
                elr: lists.pop().flatten(),
                last_known_elr: lists.pop().flatten(),
                successors: lists.pop().flatten(),
                recovering,
                deleted_before: leader.map(i64::from),
                trims: leader.map(|it| {
                    vec![Trim {
                        before: it.into(),
                        time: 7,
                    }]
                }),
                uploads: leader.map(uploads_of),
            },
        )
}

fn any_broker() -> impl Strategy<Value = BrokerRegistration> {
    let flags = (
        any::<bool>(),
        any::<bool>(),
        proptest::option::of(0..i64::MAX),
    );
    let dirs = proptest::collection::vec(any_uuid(), 0..3);
    (
        any::<i32>(),
        any::<i64>(),
        any_uuid(),
        any_text(),
        proptest::option::of(any_text()),
        dirs,
        any::<u16>(),
        flags,
    )
        .prop_map(
            |(
                id,
                epoch,
                incarnation_id,
                text,
                rack,
                log_dirs,
                port,
                (fenced, in_controlled_shutdown, registered_at),
            )| {
                BrokerRegistration {
                    id,
                    epoch,
                    incarnation_id,
                    endpoints: vec![Endpoint {
                        name: text.clone(),
                        host: text.clone(),
                        port,
                        security_protocol: 3,
                    }],
                    features: BTreeMap::from([(
                        text,
                        VersionRange {
                            min: -1,
                            max: i16::MAX,
                        },
                    )]),
                    rack,
                    log_dirs,
                    fenced,
                    in_controlled_shutdown,
                    registered_at: registered_at.unwrap_or(-1),
                    last_served_epoch: fenced.then_some(epoch / 2),
                    roles: super::Roles::from_code((port % 3) as u8).unwrap(),
                    voting: super::Voting::from_code((port / 3 % 3) as u8).unwrap(),
                }
            },
        )
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let kinds = proptest::sample::select(AclResourceType::ALL);
    let patterns = proptest::sample::select(PatternType::ALL);
    let operations = proptest::sample::select(AclOperation::ALL);
    let permissions = proptest::sample::select(AclPermission::ALL);
    let texts = (any_text(), any_text(), any_text());
    (kinds, patterns, operations, permissions, texts).prop_map(
        |(kind, pattern, operation, permission, (name, principal, host))| Acl {
            resource: AclResource {
                kind,
                name,
                pattern,
            },
            principal,
            host,
            operation,
            permission,
        },
    )
}

fn any_entity() -> impl Strategy<Value = QuotaEntity> {
    let part = || {
        let name = proptest::option::of(any_text());
        proptest::option::of(name.prop_map(|n| n.map_or(QuotaName::Default, QuotaName::Named)))
    };
    (part(), part(), part()).prop_map(|(user, client_id, ip)| QuotaEntity {
        user,
        client_id,
        ip,
    })
}

/// Any record about access, valid or not.
fn any_access_record() -> impl Strategy<Value = MetadataRecord> {
    let bytes = || proptest::collection::vec(any::<u8>(), 0..5);
    let credential = (bytes(), bytes(), bytes(), any::<i32>()).prop_map(
        |(salt, stored_key, server_key, iterations)| ScramCredential {
            salt,
            stored_key,
            server_key,
            iterations,
        },
    );
    let mechanism = proptest::sample::select(&ScramMechanism::ALL);
    let texts = (any_text(), any_text(), any_text());
    let renewers = proptest::collection::vec(any_text(), 0..3);
    prop_oneof![
        (any_uuid(), any_acl()).prop_map(|(id, acl)| MetadataRecord::AccessControlEntry {
            id,
            acl: Arc::new(acl)
        }),
        any_uuid().prop_map(|id| MetadataRecord::RemoveAccessControlEntry { id }),
        (any_text(), mechanism, proptest::option::of(credential)).prop_map(
            |(user, mechanism, credential)| MetadataRecord::UserScramCredential {
                user,
                mechanism,
                credential: credential.map(Arc::new),
            }
        ),
        (any_entity(), any_text(), proptest::option::of(-1e9..1e9)).prop_map(
            |(entity, key, limit)| MetadataRecord::ClientQuota {
                entity,
                key,
                limit: limit.map(QuotaLimit),
            }
        ),
        (texts, renewers, any::<(i64, i64, i64)>()).prop_map(
            |((id, owner, requester), renewers, (issued_ms, expires_ms, max_ms))| {
                MetadataRecord::DelegationToken(Arc::new(DelegationToken {
                    id,
                    owner,
                    requester,
                    renewers,
                    issued_ms,
                    expires_ms,
                    max_ms,
                }))
            }
        ),
        any_text().prop_map(|id| MetadataRecord::RemoveDelegationToken { id }),
        any_balance_record().prop_map(MetadataRecord::Balance),
        (any::<i32>(), any_text(), any::<bool>()).prop_map(|(broker_id, text, is_set)| {
            let values = BTreeMap::from([(text.to_string(), broker_id.to_string())]);
            MetadataRecord::NodeDefaults {
                directory: Uuid::from_u128(500),
                defaults: is_set.then(|| Arc::new(NodeDefaults { broker_id, values })),
            }
        }),
    ]
}

fn any_balance_record() -> impl Strategy<Value = BalanceRecord> {
    let topic_id = Uuid::from_u128(1000);
    let ids = || proptest::collection::vec(0..5, 0..3);
    (0..4, ids(), ids(), any::<Option<i64>>()).prop_map(move |(variant, a, b, number)| {
        let partition = a.len() as i32;
        match variant {
            0 => BalanceRecord::State(Arc::new(BalanceState {
                is_automatic_by_default: partition == 0,
                leaving: a.iter().skip(1).chain(b.iter().skip(1)).copied().collect(),
                retired: a.iter().skip(1).copied().collect(),
                drained: a.into_iter().collect(),
                newcomers: b.into_iter().collect(),
                rate: number,
            })),
            1 => BalanceRecord::Move {
                topic_id,
                partition,
                planned: number.map(|bytes| {
                    Arc::new(PlannedMove {
                        cause: [MoveCause::Growth, MoveCause::Remove, MoveCause::Replicate]
                            [b.len()],
                        before: a.into(),
                        replicas: b.into(),
                        bytes,
                    })
                }),
            },
            2 => BalanceRecord::ReplicaGoal {
                topic_id,
                goal: ReplicaGoal::from_code(partition as i16 - 1),
            },
            _ => BalanceRecord::AssignedByHand {
                topic_id,
                partition,
            },
        }
    })
}

/// Any record, valid or not.
pub fn any_record() -> impl Strategy<Value = MetadataRecord> {
    let kind = proptest::sample::select(vec![
        ResourceType::Topic,
        ResourceType::Broker,
        ResourceType::BrokerLogger,
        ResourceType::ClientMetrics,
        ResourceType::Group,
    ]);
    prop_oneof![
        any_access_record(),
        any::<(i32, i32)>().prop_map(|(epoch, controller_id)| MetadataRecord::ClaimController {
            epoch,
            controller_id
        }),
        (any_text(), any::<i64>()).prop_map(|(cluster_id, created_ms)| {
            MetadataRecord::ClusterInit {
                cluster_id,
                created_ms,
            }
        }),
        any::<u16>().prop_map(|count| MetadataRecord::AwaitedNodes { count }),
        (any_text(), any_uuid()).prop_map(|(cluster_id, token)| {
            MetadataRecord::BucketClaim(Arc::new(Claim {
                cluster_id,
                token,
                known_snapshot: token.as_u64_pair().0 % 3,
                restored_ms: (token.as_u64_pair().1 % 3) as i64,
            }))
        }),
        (any_uuid(), prop::option::of(any_deleted_topic()))
            .prop_map(|(topic_id, topic)| MetadataRecord::DeletedTopic { topic_id, topic }),
        (any_uuid(), any::<Option<i64>>()).prop_map(|(topic_id, deleted_ms)| {
            MetadataRecord::DeletedUploads {
                topic_id,
                deleted_ms,
            }
        }),
        (any_text(), any::<i32>())
            .prop_map(|(context, id)| MetadataRecord::SchemaId { context, id }),
        any::<i64>().prop_map(|below| MetadataRecord::SharedProducerIds { below }),
        (any_text(), prop::option::of(any_link()))
            .prop_map(|(name, link)| MetadataRecord::Link { name, link }),
        (any_uuid(), any_restore())
            .prop_map(|(topic_id, restore)| MetadataRecord::TopicRestore { topic_id, restore }),
        (any::<u128>(), any_mirror()).prop_map(|(id, mirror)| MetadataRecord::MirrorTopic {
            topic_id: Uuid::from_u128(id),
            mirror
        }),
        (any_text(), any::<i16>())
            .prop_map(|(name, level)| MetadataRecord::FeatureLevel { name, level }),
        any_broker().prop_map(|b| MetadataRecord::RegisterBroker(Box::new(b))),
        any_trash_record().prop_map(MetadataRecord::Trash),
        (
            any::<(i32, i64, Option<bool>, Option<bool>)>(),
            proptest::option::of(proptest::collection::vec(any_uuid(), 0..3))
        )
            .prop_map(
                |((broker_id, broker_epoch, fenced, in_controlled_shutdown), log_dirs)| {
                    MetadataRecord::BrokerRegistrationChange {
                        broker_id,
                        broker_epoch,
                        fenced,
                        in_controlled_shutdown,
                        log_dirs,
                    }
                }
            ),
        any::<(i32, i64)>().prop_map(|(broker_id, broker_epoch)| {
            MetadataRecord::UnregisterBroker {
                broker_id,
                broker_epoch,
            }
        }),
        (any_uuid(), any_text())
            .prop_map(|(topic_id, name)| MetadataRecord::Topic { topic_id, name }),
        any_uuid().prop_map(|topic_id| MetadataRecord::RemoveTopic { topic_id }),
        (any_uuid(), any::<i32>(), any_partition()).prop_map(
            |(topic_id, partition, registration)| MetadataRecord::Partition {
                topic_id,
                partition,
                registration
            }
        ),
        any_change().prop_map(|c| MetadataRecord::PartitionChange(Box::new(c))),
        (
            kind,
            any_text(),
            any_text(),
            proptest::option::of(any_text())
        )
            .prop_map(|(kind, name, key, value)| MetadataRecord::Config {
                resource: ConfigResource { kind, name },
                key,
                value
            }),
        any::<(i32, i64, i64)>().prop_map(|(broker_id, broker_epoch, next)| {
            MetadataRecord::ProducerIds {
                broker_id,
                broker_epoch,
                next,
            }
        }),
    ]
}

#[derive(Clone, Debug)]
enum Step {
    Create(u8),
    Grow(u8),
    Change(u8, bool),
    Remove(u8),
    Configure(u8, bool),
    Register(i32),
    Fence(i32, bool),
    Unregister(i32),
    Feature(i16),
    Ids,
    Claim,
    Access(MetadataRecord),
}

/// A sequence of valid batches, as a controller would write them.
pub fn any_history() -> impl Strategy<Value = Vec<RecordBatch>> {
    let step = prop_oneof![
        3 => (0u8..8).prop_map(Step::Create),
        3 => (0u8..8).prop_map(Step::Grow),
        3 => (0u8..8, any::<bool>()).prop_map(|(t, lead)| Step::Change(t, lead)),
        1 => (0u8..8).prop_map(Step::Remove),
        2 => (0u8..8, any::<bool>()).prop_map(|(t, set)| Step::Configure(t, set)),
        1 => (1i32..4).prop_map(Step::Register),
        1 => (1i32..4, any::<bool>()).prop_map(|(b, fenced)| Step::Fence(b, fenced)),
        1 => (1i32..4).prop_map(Step::Unregister),
        1 => (0i16..3).prop_map(Step::Feature),
        1 => Just(Step::Ids),
        1 => Just(Step::Claim),
        3 => any_access_record().prop_map(Step::Access),
    ];
    proptest::collection::vec(step, 0..40).prop_map(|steps| {
        let mut image = MetadataImage::default();
        let mut history = Vec::new();
        for (n, step) in steps.into_iter().enumerate() {
            let name: fn(u8) -> String =
                |t| ["a.b", "a-b", "c", "d_e", "f", "g", "h", "i"][t as usize].to_owned();
            let id_of = |image: &MetadataImage, t| image.topics().id_of(&name(t));
            let records: Vec<MetadataRecord> = match step {
                Step::Create(t) if id_of(&image, t).is_none() => {
                    let id = 1000 + n as u128;
                    vec![topic(id, &name(t)), partition(id, 0)]
                }
                Step::Grow(t) => image
                    .topic(&name(t))
                    .map(|found| partition(found.id.as_u128(), found.partitions.len() as i32))
                    .into_iter()
                    .collect(),
                Step::Change(t, lead) => id_of(&image, t)
                    .map(|topic_id| {
                        let change = PartitionChange {
                            topic_id,
                            leader: lead.then_some(1),
                            recovering: Some(!lead),
                            ..Default::default()
                        };
                        MetadataRecord::PartitionChange(Box::new(change))
                    })
                    .into_iter()
                    .collect(),
                Step::Remove(t) => id_of(&image, t)
                    .map(|topic_id| MetadataRecord::RemoveTopic { topic_id })
                    .into_iter()
                    .collect(),
                Step::Configure(t, set) => vec![MetadataRecord::Config {
                    resource: ConfigResource::topic(name(t)),
                    key: "retention.ms".into(),
                    value: set.then(|| n.to_string().into()),
                }],
                Step::Register(id) => {
                    let registration = BrokerRegistration {
                        epoch: image.next_broker_epoch(),
                        ..broker(id)
                    };
                    vec![MetadataRecord::RegisterBroker(Box::new(registration))]
                }
                Step::Fence(id, fenced) => image
                    .broker(id)
                    .map(|b| MetadataRecord::BrokerRegistrationChange {
                        broker_id: id,
                        broker_epoch: b.epoch,
                        fenced: Some(fenced),
                        in_controlled_shutdown: None,
                        log_dirs: None,
                    })
                    .into_iter()
                    .collect(),
                Step::Unregister(id) => image
                    .broker(id)
                    .map(|b| MetadataRecord::UnregisterBroker {
                        broker_id: id,
                        broker_epoch: b.epoch,
                    })
                    .into_iter()
                    .collect(),
                Step::Feature(level) => vec![MetadataRecord::FeatureLevel {
                    name: "f".into(),
                    level,
                }],
                Step::Ids => {
                    vec![MetadataRecord::ProducerIds {
                        broker_id: 1,
                        broker_epoch: 1,
                        next: image.next_producer_id() + 1000,
                    }]
                }
                Step::Access(ref record) => vec![record.clone()],
                Step::Create(_) | Step::Claim => vec![],
            };
            let batch = match (&step, records.is_empty()) {
                (Step::Claim, _) => claim(image.claim_epoch() + 1),
                (_, true) => continue,
                (_, false) => RecordBatch {
                    claim_epoch: image.claim_epoch(),
                    seq: image.last_seq() + 1,
                    records,
                },
            };
            image = replay_all(image, std::slice::from_ref(&batch));
            history.push(batch);
        }
        history
    })
}

fn any_link() -> impl Strategy<Value = Arc<Link>> {
    let texts = || prop::collection::vec(".{0,8}", 0..3);
    let patterns =
        || (texts(), texts()).prop_map(|(included, excluded)| Patterns { included, excluded });
    let login = prop::collection::btree_map(".{0,8}", ".{0,8}", 0..3);
    let plain = any::<(String, i64, [bool; 3])>();
    (texts(), login, patterns(), patterns(), plain).prop_map(
        |(servers, login, topics, groups, (source_cluster_id, rate, flags))| {
            Arc::new(Link {
                servers,
                source_cluster_id,
                login: Login(login),
                topics,
                groups,
                rate,
                is_paused: flags[0],
                forwards_writes: flags[1],
                is_closing: flags[2],
            })
        },
    )
}

fn any_deleted_topic() -> impl Strategy<Value = Arc<DeletedTopic>> {
    let partition =
        any::<(i32, i64, bool)>().prop_map(|(leader_epoch, bytes, is_whole)| DeletedPartition {
            leader_epoch,
            bytes,
            is_whole,
        });
    let partitions = prop::collection::vec(partition, 0..3);
    (any_text(), any::<(i64, i16)>(), partitions).prop_map(
        |(name, (deleted_ms, replicas), partitions)| {
            Arc::new(DeletedTopic {
                configs: [(name.to_string(), "value".to_owned())].into(),
                name,
                deleted_ms,
                replicas,
                partitions,
            })
        },
    )
}

fn any_trash_record() -> impl Strategy<Value = TrashRecord> {
    let fields = (
        0..4,
        any_uuid(),
        any_text(),
        any::<[i64; 3]>(),
        any::<[bool; 4]>(),
    );
    fields.prop_map(|(kind, topic_id, name, [ms, bytes, until_ms], flags)| {
        let retention = Retention {
            ms,
            bytes,
            deletes: flags[0],
            compacts: flags[1],
            keeps_unread: flags[2],
        };
        match kind {
            0 => TrashRecord::Rename { topic_id, name },
            1 => TrashRecord::Renaming {
                topic_id,
                renaming: flags[3].then(|| {
                    Arc::new(Renaming {
                        former_names: vec![FormerName { name, until_ms }],
                        since_ms: ms,
                        is_replaced: flags[0],
                        was_name_reused: flags[1],
                    })
                }),
            },
            2 => TrashRecord::FormerRetention {
                topic_id,
                former: flags[3].then_some(FormerRetention {
                    retention,
                    until_ms,
                }),
            },
            _ => TrashRecord::DefaultRetention(retention),
        }
    })
}

fn any_restore() -> impl Strategy<Value = Arc<TopicRestore>> {
    let ends = prop::collection::vec(any::<i64>(), 0..4);
    let pending = prop::collection::btree_set(any::<i32>(), 0..4);
    (
        any_text(),
        any_uuid(),
        any::<i64>(),
        ends,
        pending,
        any::<bool>(),
    )
        .prop_map(|(source, source_id, at_ms, ends, pending, has_offsets)| {
            Arc::new(TopicRestore {
                source,
                source_id,
                at_ms,
                last_snapshot: at_ms / 3,
                ends,
                pending,
                has_offsets,
                has_members: at_ms % 2 == 0,
                origin: match at_ms % 3 {
                    0 => RestoreOrigin::Bucket,
                    1 => RestoreOrigin::Copy,
                    _ => RestoreOrigin::Trash {
                        appended: has_offsets.then_some(source_id),
                        read_to: vec![at_ms],
                    },
                },
                accepts_missing: at_ms % 3 == 0,
            })
        })
}

fn any_mirror() -> impl Strategy<Value = Arc<MirrorTopic>> {
    let state = prop_oneof![
        Just(MirrorState::Mirroring),
        any::<(i64, i64)>()
            .prop_map(|(since_ms, quiet_ms)| MirrorState::Promoting { since_ms, quiet_ms }),
        Just(MirrorState::Promoted),
    ];
    let stop = any::<(i64, bool)>().prop_map(|(diverged_at, missed_tombstones)| {
        super::links::StoredStop {
            diverged_at,
            missed_tombstones,
        }
    });
    let stops = proptest::collection::btree_map(any::<i32>(), stop, 0..3);
    let tagged = any::<(Option<i64>, Option<u128>, i64)>();
    (
        any_text(),
        state,
        any::<(u128, i64, Vec<i64>)>(),
        stops,
        tagged,
    )
        .prop_map(
            |(link, state, (id, began_ms, ends), stops, (forced, replaced, purged_to_ms))| {
                Arc::new(MirrorTopic {
                    link,
                    source_id: Uuid::from_u128(id),
                    began_ms,
                    state,
                    ends,
                    stops,
                    forced_ends: Vec::from_iter(forced),
                    replaced: Vec::from_iter(replaced.map(Uuid::from_u128)),
                    purged_to_ms,
                })
            },
        )
}
