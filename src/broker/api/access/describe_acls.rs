//! DescribeAcls v1–3: the access control lists that match a filter.
//!
//! - v1: patterns (KIP-290)
//! - v2: flexible
//! - v3: rights on users (KIP-373)
//!
//! Without an authorizer, the APIs for ACLs return SECURITY_DISABLED. MirrorMaker relies on it.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{Acl, AclFilter, AclResource};

pub fn handle(cx: &Context, request: DescribeAclsRequest) -> Reply<DescribeAclsResponse> {
    let denied = || cx.check_api().err().map(ApiError::from);
    if let Some(error) = without_authorizer(cx).or_else(denied) {
        let response = DescribeAclsResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(error.text());
        return Reply::Now(response);
    }
    let filter = AclFilter {
        kind: request.resource_type_filter,
        name: request.resource_name_filter.as_deref(),
        pattern: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission: request.permission_type,
    };
    let image = cx.broker().metadata.image();
    let mut resources: BTreeMap<&AclResource, Vec<&Acl>> = BTreeMap::new();
    let candidates = image.access().acl_index().candidates(&filter);
    for (_, acl) in candidates.filter(|(_, acl)| filter.matches(acl)) {
        resources.entry(&acl.resource).or_default().push(acl);
    }
    let resources = resources.into_iter().map(|(resource, acls)| {
        DescribeAclsResource::default()
            .with_resource_type(resource.kind as i8)
            .with_resource_name(text(&resource.name))
            .with_pattern_type(resource.pattern as i8)
            .with_acls(acls.into_iter().map(describe).collect())
    });
    Reply::Now(DescribeAclsResponse::default().with_resources(resources.collect()))
}

/// The error of a broker without an authorizer.
pub fn without_authorizer(cx: &Context) -> Option<ApiError> {
    let message = "No Authorizer is configured on the broker";
    let error = || ApiError::new(ErrorCode::SecurityDisabled, message);
    cx.broker().access.authorizer().is_none().then(error)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn describe(acl: &Acl) -> AclDescription {
    AclDescription::default()
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission as i8)
}
