//! Access control lists (`AclControlManager`, `AclApis`).

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::decision::{MAX_RECORDS_PER_USER_OP, code_and_text};
use crate::{Controller, Decision};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{
    Acl, AclFilter, AclIndex, AclOperation, AclPermission, AclResource, AclResourceType,
    PatternType,
};
use klamm_base::metadata::{MetadataImage, MetadataRecord};
use klamm_network::security::authorizer::is_network;

/// The only name of the resource type CLUSTER (`Resource.CLUSTER_NAME`).
const CLUSTER_NAME: &str = "kafka-cluster";

/// How many ACLs the filters of a request may look at, in addition to one pass over all of them.
const COMPARISONS_MAX: usize = 1_000_000;
/// Maximum size of the matches of all filters. Several filters may match the same ACL.
const MATCHES_MAX_BYTES: usize = 32 << 20;

impl Controller {
    /// An ACL that exists already is not added again.
    pub(crate) fn create_acls(
        &mut self,
        draft: &MetadataImage,
        request: &CreateAclsRequest,
    ) -> Decision<CreateAclsResponse> {
        let existing = draft.access().acl_index();
        let mut new = HashSet::new();
        let mut records = Vec::new();
        let mut results = Vec::with_capacity(request.creations.len());
        for creation in &request.creations {
            let acl = read(creation).map(Arc::new);
            if let Ok(acl) = &acl
                && !existing.contains(acl)
                && new.insert(acl.clone())
            {
                records.push(MetadataRecord::AccessControlEntry {
                    id: self.random.uuid(),
                    acl: acl.clone(),
                });
            }
            if records.len() > MAX_RECORDS_PER_USER_OP {
                records.clear();
                results = vec![Err(ApiError::too_many_records()); request.creations.len()];
                break;
            }
            results.push(acl);
        }
        let results = results.iter().map(|result| {
            let (code, message) = code_and_text(result);
            AclCreationResult::default()
                .with_error_code(code)
                .with_error_message(message)
        });
        let response = CreateAclsResponse::default().with_results(results.collect());
        Decision::atomic(records, response)
    }

    pub(crate) fn delete_acls(
        &self,
        draft: &MetadataImage,
        request: &DeleteAclsRequest,
    ) -> Decision<DeleteAclsResponse> {
        let filters = &request.filters;
        let (deleted, results) = matching(draft.access().acl_index(), filters)
            .unwrap_or_else(|error| (BTreeSet::new(), vec![failed(&error); filters.len()]));
        let records = deleted
            .into_iter()
            .map(|id| MetadataRecord::RemoveAccessControlEntry { id });
        let response = DeleteAclsResponse::default().with_filter_results(results);
        Decision::atomic(records.collect(), response)
    }
}

/// The ids of the ACLs that filters match, and the result of each filter.
fn matching(
    acls: &AclIndex,
    filters: &[DeleteAclsFilter],
) -> Result<(BTreeSet<Uuid>, Vec<DeleteAclsFilterResult>), ApiError> {
    ApiError::check_limit(filters.len(), MAX_RECORDS_PER_USER_OP, "filters")?;
    let (mut ids, mut results) = (BTreeSet::new(), Vec::new());
    let (mut compared, mut bytes) = (0_usize, 0);
    for filter in filters.iter().map(filter_of) {
        if !filter.is_valid() {
            let unknown = ApiError::new(ErrorCode::InvalidRequest, "Unknown filter.");
            results.push(failed(&unknown));
            continue;
        }
        let mut matches = Vec::new();
        for (id, acl) in acls.candidates(&filter) {
            compared += 1;
            let repeated = compared.saturating_sub(acls.count());
            ApiError::check_limit(repeated, COMPARISONS_MAX, "comparisons of ACLs")?;
            if !filter.matches(acl) {
                continue;
            }
            ids.insert(id);
            if ids.len() > MAX_RECORDS_PER_USER_OP {
                return Err(ApiError::too_many_records());
            }
            let texts = acl.resource.name.len() + acl.principal.len() + acl.host.len();
            bytes += size_of::<DeleteAclsMatchingAcl>() + texts;
            ApiError::check_limit(bytes, MATCHES_MAX_BYTES, "bytes of matching ACLs")?;
            matches.push(describe(acl));
        }
        results.push(DeleteAclsFilterResult::default().with_matching_acls(matches));
    }
    Ok((ids, results))
}

fn read(creation: &AclCreation) -> Result<Acl, ApiError> {
    let invalid = |what: &str, code: i8| {
        let message = format!("Invalid {what} {code}");
        ApiError::new(ErrorCode::InvalidRequest, message)
    };
    let refused = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let AclCreation {
        resource_type,
        resource_name,
        resource_pattern_type,
        principal,
        host,
        operation,
        permission_type,
        ..
    } = creation;
    if *resource_type == AclResourceType::Cluster as i8 && **resource_name != *CLUSTER_NAME {
        return refused(format!(
            "The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
        ));
    }
    if resource_name.is_empty() {
        return refused("Invalid empty resource name".into());
    }
    let acl = Acl {
        resource: AclResource {
            kind: AclResourceType::from_code(*resource_type)
                .ok_or_else(|| invalid("resourceType", *resource_type))?,
            name: (&**resource_name).into(),
            pattern: PatternType::from_code(*resource_pattern_type)
                .ok_or_else(|| invalid("patternType", *resource_pattern_type))?,
        },
        principal: (&**principal).into(),
        host: (&**host).into(),
        operation: AclOperation::from_code(*operation)
            .ok_or_else(|| invalid("operation", *operation))?,
        permission: AclPermission::from_code(*permission_type)
            .ok_or_else(|| invalid("permissionType", *permission_type))?,
    };
    if !principal.contains(':') {
        return refused(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the principal name)",
            &**principal
        ));
    }
    // Such an ACL would never apply, which is dangerous if it denies.
    if host.is_empty() || host.contains('/') && !is_network(host) {
        return refused(format!(
            "Invalid host `{}`: expected `*`, an IP address, or a network such as 10.0.0.0/8",
            &**host
        ));
    }
    Ok(acl)
}

fn filter_of(filter: &DeleteAclsFilter) -> AclFilter<'_> {
    AclFilter {
        kind: filter.resource_type_filter,
        name: filter.resource_name_filter.as_deref(),
        pattern: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: filter.operation,
        permission: filter.permission_type,
    }
}

fn failed(error: &ApiError) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default()
        .with_error_code(error.code.code())
        .with_error_message(error.text())
}

fn describe(acl: &Acl) -> DeleteAclsMatchingAcl {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    DeleteAclsMatchingAcl::default()
        .with_resource_type(acl.resource.kind as i8)
        .with_resource_name(text(&acl.resource.name))
        .with_pattern_type(acl.resource.pattern as i8)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission as i8)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, text};

    fn creation(kind: i8, name: &str, principal: &str, operation: i8) -> AclCreation {
        AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_resource_pattern_type(3)
            .with_principal(text(principal))
            .with_host(text("*"))
            .with_operation(operation)
            .with_permission_type(3)
    }

    fn create(world: &mut World, creations: Vec<AclCreation>) -> Vec<i16> {
        let request = CreateAclsRequest::default().with_creations(creations);
        let decision = world.controller.create_acls(&world.image, &request);
        let results = world.take(decision).results;
        results.iter().map(|result| result.error_code).collect()
    }

    /// Returns the error code and the number of deleted ACLs of each filter.
    fn delete(world: &mut World, filters: Vec<DeleteAclsFilter>) -> Vec<(i16, usize)> {
        let request = DeleteAclsRequest::default().with_filters(filters);
        let decision = world.controller.delete_acls(&world.image, &request);
        let results = world.take(decision).filter_results;
        let counts = results
            .iter()
            .map(|one| (one.error_code, one.matching_acls.len()));
        counts.collect()
    }

    #[test]
    fn same_acl_is_stored_once() {
        let mut world = World::new(&[1]);
        let one = || creation(2, "t", "User:alice", 3);
        assert_eq!(create(&mut world, vec![one(), one()]), [0, 0]);
        assert_eq!(create(&mut world, vec![one()]), [0]);
        assert_eq!(world.image.access().acls().count(), 1);
    }

    #[test]
    fn invalid_acls_do_not_stop_others() {
        let mut world = World::new(&[1]);
        let codes = create(
            &mut world,
            vec![
                creation(1, "t", "User:alice", 3),
                creation(2, "", "User:alice", 3),
                creation(4, "other", "User:alice", 3),
                creation(2, "t", "alice", 3),
                creation(2, "t", "User:alice", 1),
                creation(2, "t", "User:alice", 3).with_host(text("")),
                creation(2, "t", "User:alice", 3).with_host(text("10.0.0.0/33")),
                creation(4, "kafka-cluster", "User:alice", 5).with_host(text("2001:db8::/32")),
            ],
        );
        assert_eq!(codes, [42, 42, 42, 42, 42, 42, 42, 0]);
        assert_eq!(world.image.access().acls().count(), 1);
    }

    #[test]
    fn filters_delete_what_they_match() {
        let mut world = World::new(&[1]);
        let rules = ["a", "b", "b"].iter().zip([3, 3, 4]);
        let rules = rules.map(|(name, operation)| creation(2, name, "User:alice", operation));
        create(&mut world, rules.collect());
        let filter = |name: &str, operation| {
            DeleteAclsFilter::default()
                .with_resource_type_filter(2)
                .with_resource_name_filter(Some(text(name)))
                .with_pattern_type_filter(3)
                .with_principal_filter(None)
                .with_host_filter(None)
                .with_operation(operation)
                .with_permission_type(1)
        };
        // The second filter matches an ACL that the first one deletes, too.
        let filters = vec![
            filter("b", 1),
            filter("b", 4),
            filter("c", 1),
            filter("a", 99),
        ];
        assert_eq!(
            delete(&mut world, filters),
            [(0, 2), (0, 1), (0, 0), (42, 0)]
        );
        assert_eq!(world.image.access().acls().count(), 1);
    }

    #[test]
    fn filters_that_multiply_the_work_delete_nothing() {
        let mut world = World::new(&[1]);
        let rules = (0..1000).map(|n| creation(2, &format!("t{n}"), "User:alice", 3));
        create(&mut world, rules.collect());
        let all = DeleteAclsFilter::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1);
        let none = all.clone().with_host_filter(Some(text("10.0.0.1")));
        let one = all.clone().with_resource_name_filter(Some(text("t7")));
        let refused = (ErrorCode::PolicyViolation.code(), 0);
        for (filter, count) in [(&all, 500), (&none, 2000), (&one, 10_001)] {
            let results = delete(&mut world, vec![filter.clone(); count]);
            assert_eq!(results, vec![refused; count]);
        }
        assert_eq!(world.image.access().acls().count(), 1000);
        assert_eq!(delete(&mut world, vec![one; 2000]), [(0, 1); 2000]);
    }
}
