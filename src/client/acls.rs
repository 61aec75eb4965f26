//! ACLs in Kafka's requests and responses, and in JSON output.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_acls_response::DescribeAclsResource;
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use crate::Client;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{
    Acl, AclOperation, AclPermission, AclResource, AclResourceType, PatternType,
};
use klamm_base::metadata::features::KLAMM_VERSION;
use klamm_network::connection::ClientError;

/// The number of a filter that everything passes (`ANY`).
const ANY: i8 = 1;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Whether the brokers know ACLs of subjects. Kafka and older versions of klamm do not.
pub async fn knows_subjects(client: &Client) -> Result<bool, ClientError> {
    let broker = client.retrying(async || client.any().await).await?;
    let levels = broker.versions().supported_features.get(KLAMM_VERSION);
    Ok(levels.is_some_and(|it| it.max >= 1))
}

/// All ACLs of the cluster, sorted.
pub async fn all(client: &Client) -> Result<Vec<Acl>, ClientError> {
    let mut acls = of_type(client, ANY).await?;
    // ANY leaves these out, because Kafka's clients cannot read them.
    if knows_subjects(client).await? {
        acls.extend(of_type(client, AclResourceType::Subject as i8).await?);
    }
    acls.sort();
    Ok(acls)
}

async fn of_type(client: &Client, kind: i8) -> Result<Vec<Acl>, ClientError> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(kind)
        // The default is the empty name.
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response: DescribeAclsResponse = client
        .retrying(async || client.send_any(&request).await)
        .await?;
    if let Some(code) = ErrorCode::try_from_code(response.error_code) {
        let message = response.error_message.as_deref();
        return Err(ClientError::refused_with(
            "access control lists",
            code,
            message,
        ));
    }
    let mut acls = Vec::new();
    for resource in &response.resources {
        read(resource, &mut acls)?;
    }
    Ok(acls)
}

fn read(row: &DescribeAclsResource, acls: &mut Vec<Acl>) -> Result<(), ClientError> {
    // Leaving out an unknown rule could hide that it denies something.
    let unknown = |what: &str, code: i8| ClientError::Incomplete {
        api: "DescribeAcls",
        missing: format!("a {what} that klamm knows, but {code}"),
    };
    let resource = AclResource {
        kind: AclResourceType::from_code(row.resource_type)
            .ok_or_else(|| unknown("resource type", row.resource_type))?,
        name: (&*row.resource_name).into(),
        pattern: PatternType::from_code(row.pattern_type)
            .ok_or_else(|| unknown("pattern type", row.pattern_type))?,
    };
    for acl in &row.acls {
        acls.push(Acl {
            resource: resource.clone(),
            principal: (&*acl.principal).into(),
            host: (&*acl.host).into(),
            operation: AclOperation::from_code(acl.operation)
                .ok_or_else(|| unknown("operation", acl.operation))?,
            permission: AclPermission::from_code(acl.permission_type)
                .ok_or_else(|| unknown("permission", acl.permission_type))?,
        });
    }
    Ok(())
}

pub fn creation(acl: &Acl) -> AclCreation {
    AclCreation::default()
        .with_resource_type(acl.resource.kind as i8)
        .with_resource_name(text(&acl.resource.name))
        .with_resource_pattern_type(acl.resource.pattern as i8)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission as i8)
}

/// A filter that only this ACL passes.
pub fn exactly(acl: &Acl) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(acl.resource.kind as i8)
        .with_resource_name_filter(Some(text(&acl.resource.name)))
        .with_pattern_type_filter(acl.resource.pattern as i8)
        .with_principal_filter(Some(text(&acl.principal)))
        .with_host_filter(Some(text(&acl.host)))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission as i8)
}

/// An ACL in JSON, with Kafka's names.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    principal: String,
    permission: &'static str,
    operation: &'static str,
    resource_type: &'static str,
    resource_name: String,
    pattern_type: &'static str,
    host: String,
}

impl From<&Acl> for Row {
    fn from(acl: &Acl) -> Self {
        Self {
            principal: acl.principal.to_string(),
            permission: acl.permission.name(),
            operation: acl.operation.name(),
            resource_type: acl.resource.kind.name(),
            resource_name: acl.resource.name.to_string(),
            pattern_type: acl.resource.pattern.name(),
            host: acl.host.to_string(),
        }
    }
}
