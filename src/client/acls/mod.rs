//! Reads, creates and deletes ACLs. [`review`] says beforehand whether a change is a mistake.

pub mod mistakes;
pub mod names;
pub mod review;
pub mod settings;
pub mod words;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::DeleteAclsMatchingAcl;
use kafka_protocol::messages::describe_acls_response::DescribeAclsResource;
use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeAclsResponse,
};
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use crate::Client;
use crate::problem::outcome;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::{
    Acl, AclOperation, AclPermission, AclResource, AclResourceType, PatternType,
};
use klamm_network::connection::ClientError;

/// The number of a filter that everything passes (`ANY`).
const ANY: i8 = 1;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Whether the brokers know ACLs of subjects. Kafka and older versions of klamm do not.
pub async fn knows_subjects(client: &Client) -> Result<bool, ClientError> {
    let broker = client.retrying(async || client.any().await).await?;
    Ok(broker.versions().is_klamm())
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

impl Client {
    /// Returns one result for each ACL, in their order.
    pub async fn create_acls(
        &self,
        acls: &[Acl],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let creations = acls.iter().map(creation).collect();
        let request = CreateAclsRequest::default().with_creations(creations);
        let rows = self.send_controller(&request).await?.results;
        check_count("CreateAcls", rows.len(), acls.len())?;
        let results = acls.iter().zip(rows);
        let results =
            results.map(|(acl, row)| outcome(&acl.to_string(), row.error_code, &row.error_message));
        Ok(results.collect())
    }

    /// Deletes what passes each filter, and returns it. A filter comes with its name for errors.
    pub async fn delete_matching_acls(
        &self,
        filters: Vec<(String, DeleteAclsFilter)>,
    ) -> Result<Vec<Result<Vec<DeleteAclsMatchingAcl>, ClientError>>, ClientError> {
        let (names, filters): (Vec<String>, _) = filters.into_iter().unzip();
        let request = DeleteAclsRequest::default().with_filters(filters);
        let rows = self.send_controller(&request).await?.filter_results;
        check_count("DeleteAcls", rows.len(), names.len())?;
        let results = names.iter().zip(rows).map(|(name, row)| {
            outcome(name, row.error_code, &row.error_message)?;
            for acl in &row.matching_acls {
                outcome(name, acl.error_code, &acl.error_message)?;
            }
            Ok(row.matching_acls)
        });
        Ok(results.collect())
    }

    /// Deletes exactly these ACLs. Returns one result for each, in their order.
    pub async fn delete_acls(
        &self,
        acls: &[Acl],
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let filters = acls.iter().map(|acl| (acl.to_string(), exactly(acl)));
        let results = self.delete_matching_acls(filters.collect()).await?;
        Ok(results.into_iter().map(|it| it.map(drop)).collect())
    }
}

fn check_count(api: &'static str, rows: usize, asked: usize) -> Result<(), ClientError> {
    if rows == asked {
        return Ok(());
    }
    let missing = "a result for each rule".into();
    Err(ClientError::Incomplete { api, missing })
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
