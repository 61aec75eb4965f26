//! The resources in the request of each change, and their errors in its response.
//!
//! Invariant: no password, token or secret config is named.

use std::fmt::Display;

use super::{Change, Changed};
use crate::api::audit::OpenChange;
use crate::api::authorization::CLUSTER_NAME;
use crate::api::change_results::{self as results, Row};
use crate::api::table::requests::*;
use klamm_base::audit::{Effect, Resource};
use klamm_base::config::secrets;
use klamm_base::metadata::access::AclOperation::{
    Alter, AlterConfigs, Create, CreateTokens, Delete, Read,
};
use klamm_base::metadata::access::AclResourceType::{Cluster, Group, Topic, User};
use klamm_base::metadata::access::{
    AclOperation, AclPermission, AclResourceType, PatternType, ScramMechanism,
};
use klamm_base::metadata::{ResourceType, uuid64};
use klamm_protocol::{ApiRequest, backup, balance, links};

type Response<R> = <R as ApiRequest>::Response;

fn joined<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    // A text in a record has room for no more.
    const MOST: usize = 128;
    Vec::from_iter(items.into_iter().take(MOST).map(|it| it.to_string())).join(",")
}

/// Each line has a request, its names for the request and for [`Changed`], and the rows with the errors in its
/// response. `own` is an error code of the whole response, which is the default.
macro_rules! changes {
    ($( $request:ty, |$asked:pat_param, $changed:ident| $describe:expr
        $(, $($own:ident)? |$answer:ident| $rows:expr)? ; )*) => {$(
        impl Change for $request {
            fn describe(&self, $changed: &mut Changed<'_>) {
                let $asked = self;
                $describe;
            }

            $( fn set_results($answer: &Response<Self>, change: &mut OpenChange) {
                change.set_results($rows);
                $( changes!(@$own change $answer); )?
            } )?
        }
    )*};
    (@own $change:ident $response:ident) => { $change.fail($response.error_code) };
}

/// The rows in a list. `=> name` is the field with the name of the resource; without it, they are about all resources.
/// `/ list.field` are the partitions of an entry, with their number.
macro_rules! rows {
    ($list:expr => $name:ident) => {
        $list
            .iter()
            .map(|it| Row::of(it.$name.as_str(), it.error_code))
    };
    ($list:expr => $name:ident / $partitions:ident . $number:ident) => {
        $list.iter().flat_map(|it| {
            it.$partitions.iter().map(move |one| Row {
                partition: Some(one.$number),
                ..Row::of(it.$name.as_str(), one.error_code)
            })
        })
    };
    ($list:expr) => {
        $list.map(|it| Row {
            code: it.error_code,
            ..Row::default()
        })
    };
}

changes! {
    CreateTopicsRequest, |asked, changed| for topic in asked.topics.iter().filter(|_| !asked.validate_only) {
        // So many fit into one text of a record.
        for some in topic.configs.chunks(4).chain(topic.configs.is_empty().then_some(&[][..])) {
            let configs = some.iter().map(|it| setting(&it.name, it.value.as_deref()));
            changed.add_with(Create, Topic, &topic.name, &joined(configs));
        }
    }, |answer| rows!(answer.topics => name);
    CreatePartitionsRequest, |asked, changed| for topic in asked.topics.iter().filter(|_| !asked.validate_only) {
        changed.add_with(Alter, Topic, &topic.name, &format!("{} partitions", topic.count));
    }, |answer| rows!(answer.results => name);
    DeleteRecordsRequest, |asked, changed| for topic in &asked.topics {
        let ends = topic.partitions.iter().map(|it| match it.offset {
            -1 => format!("{} before its end", it.partition_index),
            offset => format!("{} before {offset}", it.partition_index),
        });
        changed.add_with(Delete, Topic, &topic.name, &format!("partition {}", joined(ends)));
    }, |answer| rows!(answer.topics => name / partitions.partition_index);
    AlterConfigsRequest, |asked, changed| for it in asked.resources.iter().filter(|_| !asked.validate_only) {
        changed.add_config(it.resource_type, &it.resource_name, "all configs are replaced");
        for config in &it.configs {
            changed.add_config(it.resource_type, &it.resource_name, &setting(&config.name, config.value.as_deref()));
        }
    }, |answer| answer.responses.iter().map(|it| config_row(it.resource_type, &it.resource_name, it.error_code));
    IncrementalAlterConfigsRequest, |asked, changed| for it in asked.resources.iter().filter(|_| !asked.validate_only) {
        for config in &it.configs {
            let verb = ["set", "delete", "append", "subtract"].get(config.config_operation as usize).unwrap_or(&"?");
            let change = format!("{verb} {}", setting(&config.name, config.value.as_deref()));
            changed.add_config(it.resource_type, &it.resource_name, &change);
        }
    }, |answer| answer.responses.iter().map(|it| config_row(it.resource_type, &it.resource_name, it.error_code));
    AlterReplicaLogDirsRequest, |asked, changed| for dir in &asked.dirs {
        for topic in &dir.topics {
            changed.add("topic", &topic.name, &format!("to {}: {}", &*dir.path, joined(&topic.partitions)));
        }
    }, |answer| rows!(answer.results => topic_name / partitions.partition_index);
    AlterPartitionReassignmentsRequest, |asked, changed| for topic in &asked.topics {
        for it in &topic.partitions {
            let replicas = it.replicas.as_ref().map_or("cancel".into(), |all| joined(all.iter().map(|id| id.0)));
            changed.add_partition(&topic.name, it.partition_index, &replicas);
        }
    }, own |answer| rows!(answer.responses => name / partitions.partition_index);
    ElectLeadersRequest, |asked, changed| {
        let kind = if asked.election_type == 0 { "preferred" } else { "unclean" };
        match &asked.topic_partitions {
            None => changed.add("cluster", CLUSTER_NAME, kind),
            Some(all) => all.iter().for_each(|it| changed.add("topic", &it.topic, &format!("{kind}: {}", joined(&it.partitions)))),
        }
    }, own |answer| rows!(answer.replica_election_results => topic / partition_result.partition_id);
    WriteTxnMarkersRequest, |asked, changed| for marker in &asked.markers {
        let end = if marker.transaction_result { "commit" } else { "abort" };
        marker.topics.iter().for_each(|it| changed.add("topic", &it.name, &format!("{end} producer {}", marker.producer_id.0)));
    }, |answer| answer.markers.iter().flat_map(|marker| rows!(marker.topics => name / partitions.partition_index));

    DeleteGroupsRequest, |asked, changed| for group in &asked.groups_names {
        changed.add_with(Delete, Group, group, "");
    }, |answer| rows!(answer.results => group_id);
    OffsetDeleteRequest, |asked, changed| {
        changed.add_with(Delete, Group, &asked.group_id, &joined(asked.topics.iter().map(|it| it.name.as_str())));
    }, own |answer| rows!(answer.topics.iter().flat_map(|it| &it.partitions));
    AlterShareGroupOffsetsRequest, |asked, changed| {
        changed.add_with(Read, Group, &asked.group_id, &joined(asked.topics.iter().map(|it| it.topic_name.as_str())));
    }, own |answer| rows!(answer.responses.iter().flat_map(|it| &it.partitions));
    DeleteShareGroupOffsetsRequest, |asked, changed| {
        changed.add_with(Delete, Group, &asked.group_id, &joined(asked.topics.iter().map(|it| it.topic_name.as_str())));
    }, own |answer| rows!(answer.responses.iter());
    SkipJobRequest, |asked, changed| {
        let job = format!("{}:{} offset {}", &*asked.topic, asked.partition, asked.offset);
        changed.add_with(Read, Group, &asked.group, &job);
    };
    InitializeShareGroupStateRequest, |asked, changed| changed.add("group", &asked.group_id, ""),
        |answer| rows!(answer.results.iter().flat_map(|it| &it.partitions));
    WriteShareGroupStateRequest, |asked, changed| changed.add("group", &asked.group_id, ""),
        |answer| rows!(answer.results.iter().flat_map(|it| &it.partitions));
    DeleteShareGroupStateRequest, |asked, changed| changed.add("group", &asked.group_id, ""),
        |answer| rows!(answer.results.iter().flat_map(|it| &it.partitions));

    AlterUserScramCredentialsRequest, |asked, changed| {
        asked.deletions.iter().for_each(|it| changed.add("user", &it.name, &format!("delete {}", password(it.mechanism))));
        asked.upsertions.iter().for_each(|it| changed.add("user", &it.name, &format!("set {}", password(it.mechanism))));
    }, |answer| rows!(answer.results => user);
    CloseConnectionsRequest, |asked, changed| if !asked.is_dry_run {
        changed.add("user", &asked.user, "close the connections with an earlier password");
    };
    CreateDelegationTokenRequest, |asked, changed| match asked.owner_principal_name.as_deref() {
        Some(owner) if !owner.is_empty() && owner != changed.session.principal().name() => {
            let kind = asked.owner_principal_type.as_deref().unwrap_or("User");
            changed.add_with(CreateTokens, User, &format!("{kind}:{owner}"), "");
        }
        _ => changed.add_own_token(),
    };
    // Only its secret names the token in these two.
    RenewDelegationTokenRequest, |_, changed| changed.add_own_token();
    ExpireDelegationTokenRequest, |_, changed| changed.add_own_token();

    UpdateFeaturesRequest, |asked, changed| for it in asked.feature_updates.iter().filter(|_| !asked.validate_only) {
        changed.add("feature", &it.feature, &format!("level {}", it.max_version_level));
    }, own |answer| rows!(answer.results => feature);
    UnregisterBrokerRequest, |asked, changed| changed.add("node", &asked.broker_id.0.to_string(), "");
    AddRaftVoterRequest, |asked, changed| changed.add("node", &asked.voter_id.to_string(), "");
    RemoveRaftVoterRequest, |asked, changed| changed.add("node", &asked.voter_id.to_string(), "");
    AlterVoterRequest, |asked, changed| if !asked.validate_only {
        changed.add("node", &asked.node_id.to_string(), &format!("voting {}", asked.voting));
    };
    JoinTokenRequest, |_, changed| changed.add_with(Alter, Cluster, CLUSTER_NAME, "hand out the cluster secret");
    JoinClusterRequest, |asked, changed| {
        let is_proven = changed.session.node().is_some();
        let is_open = !changed.session.is_limited() && !changed.session.must_log_in();
        let rule = if is_proven { Some("the cluster secret") } else { is_open.then_some("no authorizer") };
        let node = Resource::new("node", &format!("{}:{}", &*asked.host, asked.port));
        changed.push(node, rule.map(str::to_owned));
    };
    BalanceRequest, |asked, changed| match balance::Action::from_code(asked.action) {
        None | Some(balance::Action::Describe) => {}
        Some(action) => changed.add_balance(action, asked),
    };
    AlterLinksRequest, |asked, changed| if let Some(action) = links::Action::from_code(asked.action) && !asked.is_dry_run {
        let lists = [("from", &asked.servers), ("topics", &asked.topics), ("groups", &asked.groups)];
        let named = lists.iter().filter_map(|(name, all)| Some(format!(" {name} {}", joined(all.as_ref()?))));
        let paused = asked.is_paused.map(|it| format!(" paused={it}"));
        changed.add("link", &asked.link, &format!("{action:?}{}", String::from_iter(named.chain(paused))));
    };
    TakeBucketRequest, |_, changed| changed.add("cluster", CLUSTER_NAME, "take over the bucket");
    // Requests with a ticket only ask for the progress.
    RunBackupRequest, |asked, changed| match backup::Action::from_code(asked.action) {
        Some(action @ (backup::Action::Now | backup::Action::Purge)) if asked.ticket.is_nil() => {
            changed.add("cluster", CLUSTER_NAME, &format!("{action:?}"));
        }
        _ => {}
    };
    // The key is what must not be kept. The node that the client has asked records the change.
    EraseRequest, |asked, changed| if asked.local_at.is_none() || changed.session.node().is_none() {
        let ends = joined(asked.partitions.iter().map(|it| format!("{} before {}", it.partition, it.before)));
        match (&asked.key, asked.partitions.is_empty()) {
            (None, true) => changed.add_with(Delete, Topic, &asked.topic, "erase the deleted topics"),
            (None, false) => changed.add_with(Delete, Topic, &asked.topic, &format!("erase partition {ends}")),
            (Some(_), false) => changed.add_with(Delete, Topic, &asked.topic, "erase a key"),
            (Some(_), true) => {}
        }
    };
    RestoreTopicRequest, |asked, changed| if !asked.is_dry_run {
        let replaces = if asked.replaces { ", replacing it" } else { "" };
        changed.add("topic", &asked.name, &format!("from {}{replaces}", asked.source));
        if asked.source != asked.name {
            changed.add("topic", &asked.source, &format!("as {}", asked.name));
        }
    };
}

fn setting(key: &str, value: Option<&str>) -> String {
    value.map_or(key.to_owned(), |value| secrets::shown_config(key, value))
}

fn password(mechanism: i8) -> String {
    let name = ScramMechanism::from_code(mechanism).map_or("?", ScramMechanism::name);
    format!("the password for {name}")
}

/// The type of a resource with configs, as the audit log names it.
fn config_kind(code: i8) -> &'static str {
    match ResourceType::from_code(code) {
        Some(ResourceType::Topic) => "topic",
        Some(ResourceType::Group) => "group",
        Some(ResourceType::ClientMetrics) => "client_metrics",
        _ => "node",
    }
}

fn config_row(kind: i8, name: &str, code: i16) -> Row<'_> {
    Row {
        kind: Some(config_kind(kind)),
        ..Row::of(name, code)
    }
}

impl Changed<'_> {
    fn add_config(&mut self, kind: i8, name: &str, change: &str) {
        match ResourceType::from_code(kind) {
            Some(ResourceType::Topic) => self.add_with(AlterConfigs, Topic, name, change),
            Some(ResourceType::Group) => self.add_with(AlterConfigs, Group, name, change),
            _ => {
                let rule = self.rule(AlterConfigs, Cluster, CLUSTER_NAME);
                self.push(
                    Resource::new(config_kind(kind), name).changing(change),
                    rule,
                );
            }
        }
    }

    fn add_partition(&mut self, topic: &str, partition: i32, change: &str) {
        let resource = Resource {
            partition: Some(partition),
            ..Resource::new("topic", topic).changing(&format!("partition {partition}: {change}"))
        };
        self.push(resource, self.api_rule.clone().flatten());
    }

    fn add_balance(&mut self, action: balance::Action, asked: &BalanceRequest) {
        let rule = self.rule(Alter, Cluster, CLUSTER_NAME);
        let image = self.session.broker.metadata.image();
        let topic = |id| match image.live_topic(id) {
            Some(topic) => Resource::new("topic", &topic.name),
            None => Resource::new("topic", &uuid64::to_string(id)),
        };
        let of_moves = asked.moves.iter().map(|it| {
            let (partition, replicas) = (it.partition, joined(&it.replicas));
            topic(it.topic_id).changing(&format!("{action:?} partition {partition}: {replicas}"))
        });
        let of_topics = asked.chosen_topics.iter().map(|id| topic(*id));
        let of_nodes = asked
            .nodes
            .iter()
            .map(|id| Resource::new("node", &id.to_string()));
        let is_general =
            asked.moves.is_empty() && asked.nodes.is_empty() && asked.chosen_topics.is_empty();
        let of_cluster = is_general.then(|| Resource::new("cluster", CLUSTER_NAME));
        let others = of_nodes
            .chain(of_topics)
            .chain(of_cluster)
            .map(|it| it.changing(&format!("{action:?}")));
        for resource in of_moves.chain(others) {
            self.push(resource, rule.clone());
        }
    }

    fn add_own_token(&mut self) {
        let rule = self
            .session
            .may_use_delegation_tokens()
            .then(|| "a login".to_owned());
        self.push(
            Resource::new("user", &self.session.principal().to_string()),
            rule,
        );
    }
}

impl Change for DeleteTopicsRequest {
    fn describe(&self, changed: &mut Changed<'_>) {
        let image = changed.session.broker.metadata.image();
        for name in &self.topic_names {
            changed.add_with(Delete, Topic, name, "");
        }
        for topic in &self.topics {
            match (&topic.name, image.live_topic(topic.topic_id)) {
                (Some(name), _) => changed.add_with(Delete, Topic, name, ""),
                (None, Some(found)) => changed.add_with(Delete, Topic, &found.name, ""),
                (None, None) => changed.add_with(
                    Delete,
                    Topic,
                    &uuid64::to_string(topic.topic_id),
                    "by its id",
                ),
            }
        }
    }

    fn set_results(response: &Response<Self>, change: &mut OpenChange) {
        // A failure for an id has no name.
        let named = response.responses.iter().map(|it| {
            let name = it.name.as_ref().map(|name| name.to_string());
            (
                name.unwrap_or_else(|| uuid64::to_string(it.topic_id)),
                it.error_code,
            )
        });
        change.set_results(
            Vec::from_iter(named)
                .iter()
                .map(|(name, code)| Row::of(name, *code)),
        );
        if let Some(first) = response.responses.first()
            && response.responses.iter().all(|row| row.error_code != 0)
        {
            change.fail(first.error_code);
        }
    }
}

/// For responses that have one result for each entry of the request. All entries need the same right.
fn set_errors_in_order(change: &mut OpenChange, codes: impl Iterator<Item = i16>) {
    for (resource, code) in change.resources().into_iter().flatten().zip(codes) {
        results::set(resource, code);
    }
}

impl Change for AlterClientQuotasRequest {
    fn describe(&self, changed: &mut Changed<'_>) {
        for entry in self.entries.iter().filter(|_| !self.validate_only) {
            let names = entry
                .entity
                .iter()
                .map(|it| (&*it.entity_type, it.entity_name.as_deref()));
            let limits = entry.ops.iter().map(|it| match it.remove {
                true => format!("delete {}", &*it.key),
                false => format!("{}={}", &*it.key, it.value),
            });
            changed.add("quota", &quota_name(names), &joined(limits));
        }
    }

    fn set_results(response: &Response<Self>, change: &mut OpenChange) {
        let named = Vec::from_iter(response.entries.iter().map(|entry| {
            let names = entry
                .entity
                .iter()
                .map(|it| (&*it.entity_type, it.entity_name.as_deref()));
            (quota_name(names), entry.error_code)
        }));
        change.set_results(named.iter().map(|(name, code)| Row::of(name, *code)));
    }
}

fn quota_name<'a>(parts: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let mut parts =
        Vec::from_iter(parts.map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>"))));
    parts.sort();
    joined(parts)
}

/// A rule counts as a change of its resource, so that a search for a topic finds it. The codes are those of its
/// resource type, pattern, operation and permission; any unknown one matches all.
fn rule_of(
    codes: [i8; 4],
    name: Option<&str>,
    principal: Option<&str>,
    host: Option<&str>,
) -> Resource {
    let [kind, pattern, operation, permission] = codes;
    let kind = AclResourceType::from_code(kind).map_or("any", crate::api::audit::kind_name);
    let star = if PatternType::from_code(pattern) == Some(PatternType::Prefixed) {
        "*"
    } else {
        ""
    };
    let change = format!(
        "{} {} from {} to {}",
        AclPermission::from_code(permission).map_or("ANY", AclPermission::name),
        AclOperation::from_code(operation).map_or("ANY", AclOperation::name),
        host.unwrap_or("any host"),
        principal.unwrap_or("any principal"),
    );
    Resource::new(kind, &format!("{}{star}", name.unwrap_or("(any)"))).changing(&change)
}

impl Change for CreateAclsRequest {
    fn describe(&self, changed: &mut Changed<'_>) {
        for it in &self.creations {
            let codes = [
                it.resource_type,
                it.resource_pattern_type,
                it.operation,
                it.permission_type,
            ];
            let rule = rule_of(
                codes,
                Some(&it.resource_name),
                Some(&it.principal),
                Some(&it.host),
            );
            changed.add(rule.kind, &rule.name, &rule.change);
        }
    }

    fn set_results(response: &Response<Self>, change: &mut OpenChange) {
        set_errors_in_order(change, response.results.iter().map(|it| it.error_code));
    }
}

impl Change for DeleteAclsRequest {
    fn describe(&self, changed: &mut Changed<'_>) {
        for it in &self.filters {
            let codes = [
                it.resource_type_filter,
                it.pattern_type_filter,
                it.operation,
                it.permission_type,
            ];
            let texts = [
                &it.resource_name_filter,
                &it.principal_filter,
                &it.host_filter,
            ]
            .map(|it| it.as_deref());
            let rule = rule_of(codes, texts[0], texts[1], texts[2]);
            changed.add(rule.kind, &rule.name, &rule.change);
        }
    }

    /// The deleted rules replace their filters.
    fn set_results(response: &Response<Self>, change: &mut OpenChange) {
        set_errors_in_order(
            change,
            response.filter_results.iter().map(|it| it.error_code),
        );
        let Some(resources) = change.resources() else {
            return;
        };
        for (filter, result) in std::mem::take(resources)
            .into_iter()
            .zip(&response.filter_results)
        {
            resources.extend(result.matching_acls.iter().map(|it| {
                let codes = [
                    it.resource_type,
                    it.pattern_type,
                    it.operation,
                    it.permission_type,
                ];
                let deleted = rule_of(
                    codes,
                    Some(&it.resource_name),
                    Some(&it.principal),
                    Some(&it.host),
                );
                let mut deleted = deleted.by_rule(&filter.rule);
                results::set(&mut deleted, it.error_code);
                deleted
            }));
            if result.matching_acls.is_empty() {
                let unmatched = resources.push_mut(filter);
                if unmatched.effect == Effect::Done {
                    (unmatched.effect, unmatched.error) =
                        (Effect::Failed, "no rule matches".into());
                }
            }
        }
    }
}
