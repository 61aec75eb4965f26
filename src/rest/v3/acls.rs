//! Searches, creates and deletes ACLs.

use std::sync::Arc;

use kafka_protocol::messages::DescribeAclsRequest;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::protocol::StrBytes;
use serde::Deserialize;

use super::call::{Call, CallResult, check};
use super::resource::{List, Object, with_location};
use klamm_base::metadata::access::{
    Acl, AclFilter, AclOperation, AclPermission, AclResource, AclResourceType, PatternType,
};
use klamm_network::connection::ClientError;
use klamm_web::response::{self, escaped};
use klamm_web::{Error, Request, StatusCode};

const KIND: &str = "KafkaAcl";
const SUBJECT: &str = "the ACLs";

/// An ACL or a filter, with Kafka's codes. In a filter, an empty text matches everything.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rule {
    kind: i8,
    name: StrBytes,
    pattern: i8,
    principal: StrBytes,
    host: StrBytes,
    operation: i8,
    permission: i8,
}

#[derive(Deserialize)]
struct NewAcl {
    resource_type: String,
    resource_name: String,
    pattern_type: String,
    principal: String,
    host: String,
    operation: String,
    permission: String,
}

#[derive(Deserialize)]
struct NewAcls {
    data: Vec<NewAcl>,
}

/// A field whose value is one of a few words.
#[derive(Clone, Copy)]
enum Choice {
    ResourceType,
    Pattern,
    Operation,
    Permission,
}

pub async fn search(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let filter = Rule::in_query(&call.request, "ANY")?;
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(filter.kind)
        .with_resource_name_filter(unless_empty(&filter.name))
        .with_pattern_type_filter(filter.pattern)
        .with_principal_filter(unless_empty(&filter.principal))
        .with_host_filter(unless_empty(&filter.host))
        .with_operation(filter.operation)
        .with_permission_type(filter.permission);
    let found = call.client.send_any(&request).await?;
    check(SUBJECT, found.error_code, &found.error_message)?;
    let mut rules = Vec::new();
    for resource in found.resources {
        rules.extend(resource.acls.into_iter().map(|acl| Rule {
            kind: resource.resource_type,
            name: resource.resource_name.clone(),
            pattern: resource.pattern_type,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission: acl.permission_type,
        }));
    }
    listed(&call, List::new(KIND, filter.url(&call)), rules)
}

/// The filter must name all four choices, so that a bare DELETE removes nothing.
pub async fn delete(_: Arc<()>, request: Request) -> CallResult {
    let call = Call::new(request)?;
    let filter = Rule::in_query(&call.request, "unspecified")?;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(filter.kind)
        .with_resource_name_filter(unless_empty(&filter.name))
        .with_pattern_type_filter(filter.pattern)
        .with_principal_filter(unless_empty(&filter.principal))
        .with_host_filter(unless_empty(&filter.host))
        .with_operation(filter.operation)
        .with_permission_type(filter.permission);
    let filters = vec![(SUBJECT.to_owned(), filter)];
    let deleted = call.client.delete_matching_acls(filters).await?.remove(0)?;
    let mut rules = Vec::new();
    for acl in deleted {
        rules.push(Rule {
            kind: acl.resource_type,
            name: acl.resource_name,
            pattern: acl.pattern_type,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission: acl.permission_type,
        });
    }
    listed(&call, List::after(""), rules)
}

pub async fn create(_: Arc<()>, request: Request) -> CallResult {
    let mut call = Call::new(request)?;
    let rule = Rule::new(call.body().await?, false)?;
    let url = rule.url(&call);
    store(&call, vec![rule]).await?;
    let created = response::with_status(StatusCode::CREATED, response::no_content());
    Ok(with_location(&url, created))
}

pub async fn create_batch(_: Arc<()>, request: Request) -> CallResult {
    let mut call = Call::new(request)?;
    let NewAcls { data } = call.body().await?;
    let rules: Result<_, _> = data.into_iter().map(|it| Rule::new(it, false)).collect();
    store(&call, rules?).await?;
    Ok(response::no_content())
}

async fn store(call: &Call, rules: Vec<Rule>) -> Result<(), Error> {
    let acls: Vec<Acl> = rules.iter().map(Rule::acl).collect();
    for (number, result) in (1..).zip(call.client.create_acls(&acls).await?) {
        result.map_err(|mut error| {
            if let ClientError::Refused { subject, .. } = &mut error {
                *subject = format!("ACL {number} of {}", acls.len());
            }
            error
        })?;
    }
    Ok(())
}

fn listed(call: &Call, list: List, mut rules: Vec<Rule>) -> CallResult {
    rules.sort();
    Ok(list.response(rules.iter().map(|rule| rule.shown(call))))
}

fn unless_empty(text: &StrBytes) -> Option<StrBytes> {
    Some(text.clone()).filter(|text| !text.is_empty())
}

impl Rule {
    fn new(acl: NewAcl, is_filter: bool) -> Result<Self, Error> {
        Ok(Self {
            kind: Choice::ResourceType.code(&acl.resource_type, is_filter)?,
            name: acl.resource_name.into(),
            pattern: Choice::Pattern.code(&acl.pattern_type, is_filter)?,
            principal: acl.principal.into(),
            host: acl.host.into(),
            operation: Choice::Operation.code(&acl.operation, is_filter)?,
            permission: Choice::Permission.code(&acl.permission, is_filter)?,
        })
    }

    /// # Panics
    /// For a filter.
    fn acl(&self) -> Acl {
        const CHECKED: &str = "the codes of a new rule were checked";
        Acl {
            resource: AclResource {
                kind: AclResourceType::from_code(self.kind).expect(CHECKED),
                name: self.name.as_str().into(),
                pattern: PatternType::from_code(self.pattern).expect(CHECKED),
            },
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: AclOperation::from_code(self.operation).expect(CHECKED),
            permission: AclPermission::from_code(self.permission).expect(CHECKED),
        }
    }

    /// `default` is the word for a missing choice.
    fn in_query(request: &Request, default: &'static str) -> Result<Self, Error> {
        let text = |name| request.query(name).unwrap_or_default().into_owned();
        let word = |it: Choice| {
            request
                .non_empty_query(it.field())
                .unwrap_or(default.into())
                .into_owned()
        };
        let filter = NewAcl {
            resource_type: word(Choice::ResourceType),
            resource_name: text("resource_name"),
            pattern_type: word(Choice::Pattern),
            principal: text("principal"),
            host: text("host"),
            operation: word(Choice::Operation),
            permission: word(Choice::Permission),
        };
        Self::new(filter, true)
    }

    fn fields(&self) -> [(&'static str, &str); 7] {
        let word = |it: Choice, code| (it.field(), it.word(code).unwrap_or("UNKNOWN"));
        [
            word(Choice::ResourceType, self.kind),
            ("resource_name", &self.name),
            word(Choice::Pattern, self.pattern),
            ("principal", &self.principal),
            ("host", &self.host),
            word(Choice::Operation, self.operation),
            word(Choice::Permission, self.permission),
        ]
    }

    /// The search for this rule, escaped as in Java.
    fn url(&self, call: &Call) -> String {
        let pairs = self
            .fields()
            .map(|(field, value)| format!("{field}={}", escaped(value)));
        let query = pairs.join("&").replace("%2A", "*").replace("%20", "+");
        call.cluster.below(&format!("acls?{query}"))
    }

    fn shown(&self, call: &Call) -> Object {
        let mut place = call.cluster.clone();
        (place.url, place.crn) = (self.url(call), String::new());
        let fields = self.fields().into_iter();
        fields.fold(place.object(KIND), |object, it| object.with(it.0, it.1))
    }
}

impl Choice {
    fn field(self) -> &'static str {
        match self {
            Self::ResourceType => "resource_type",
            Self::Pattern => "pattern_type",
            Self::Operation => "operation",
            Self::Permission => "permission",
        }
    }

    fn word(self, code: i8) -> Option<&'static str> {
        Some(match self {
            _ if code == AclFilter::ANY => "ANY",
            Self::Pattern if code == AclFilter::MATCH => "MATCH",
            Self::ResourceType => AclResourceType::from_code(code)?.name(),
            Self::Pattern => PatternType::from_code(code)?.name(),
            Self::Operation => AclOperation::from_code(code)?.name(),
            Self::Permission => AclPermission::from_code(code)?.name(),
        })
    }

    fn code(self, given: &str, is_filter: bool) -> Result<i8, Error> {
        let all = (0..=i8::MAX).filter_map(|code| Some((code, self.word(code)?)));
        let all = all.filter(|(_, word)| is_filter || !["ANY", "MATCH"].contains(word));
        let found = all
            .clone()
            .find(|(_, word)| word.eq_ignore_ascii_case(given));
        found.map(|(code, _)| code).ok_or_else(|| {
            let (field, words) = (self.field(), Vec::from_iter(all.map(|it| it.1)).join(", "));
            Error::new(
                400,
                format!("{field} cannot be {given}; use one of {words}"),
            )
        })
    }
}
