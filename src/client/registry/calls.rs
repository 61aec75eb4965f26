//! The calls of a schema registry.

use bytes::Bytes;
use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::error::RegistryError;
use super::exchange::Call;
use super::failover::Registry;
use super::stored::{Definition, Pending, Registered, Stored, Verdict, Version};
use klamm_schema::framing::SchemaId;

type Result<T> = std::result::Result<T, RegistryError>;

/// Schemas in one response of a list.
const PAGE: usize = 100;
const MOST_PAGES: usize = 10_000;

#[derive(Deserialize)]
struct Config {
    #[serde(rename = "compatibilityLevel")]
    level: Option<String>,
    normalize: Option<bool>,
    alias: Option<String>,
}

#[derive(Deserialize)]
struct Mode {
    mode: String,
}

#[derive(Serialize)]
struct Checked<'a> {
    #[serde(flatten)]
    schema: &'a Definition,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    imports: &'a [Pending],
}

#[derive(Deserialize)]
struct Identified {
    subject: Option<String>,
    #[serde(flatten)]
    definition: Definition,
}

impl Registry {
    /// The subjects of all contexts.
    pub async fn subjects(&self, deleted: bool) -> Result<Vec<String>> {
        self.get(&format!("/subjects?deleted={deleted}")).await
    }

    /// The subjects that begin with this text. Some registries return all.
    pub async fn subjects_with(&self, prefix: &str) -> Result<Vec<String>> {
        self.get(&format!("/subjects?subjectPrefix={}", encoded(prefix)))
            .await
    }

    /// Passes the versions of all subjects, or only the latest ones, to `take`.
    pub async fn each_version(
        &self,
        latest_only: bool,
        deleted: bool,
        take: &mut dyn FnMut(Stored),
    ) -> Result<()> {
        let query = format!("subjectPrefix=%3A*%3A&latestOnly={latest_only}&deleted={deleted}");
        let mut first = None;
        for offset in (0..MOST_PAGES).map(|page| page * PAGE) {
            let target = format!("/schemas?{query}&offset={offset}&limit={PAGE}");
            let page: Vec<Stored> = match self.get(&target).await {
                Err(error) if error.is_unknown_path() && offset == 0 => {
                    return self
                        .each_version_by_subject(latest_only, deleted, take)
                        .await;
                }
                page => page?,
            };
            // A registry without paging returns everything at once, and again for each further page.
            let name = page.first().map(|it| (it.subject.clone(), it.version));
            if offset > 0 && name == first {
                return Ok(());
            }
            if offset == 0 {
                first = name;
            }
            let is_last = page.len() != PAGE;
            page.into_iter().for_each(&mut *take);
            if is_last {
                return Ok(());
            }
        }
        Err(self.unexpected("its list of schemas does not end".into()))
    }

    /// For registries without `/schemas`.
    async fn each_version_by_subject(
        &self,
        latest_only: bool,
        deleted: bool,
        take: &mut dyn FnMut(Stored),
    ) -> Result<()> {
        for subject in self.subjects(deleted).await? {
            let live = self.versions_if_any(&subject, false).await?;
            let mut numbers = self.versions_if_any(&subject, deleted).await?;
            if latest_only {
                numbers = Vec::from_iter(numbers.into_iter().max());
            }
            for number in numbers {
                let mut stored = self.version(&subject, Version::Number(number)).await?;
                stored.deleted = !live.contains(&number);
                take(stored);
            }
        }
        Ok(())
    }

    /// Karapace also lists the subjects that have only a compatibility level.
    pub(super) async fn versions_if_any(&self, subject: &str, deleted: bool) -> Result<Vec<i32>> {
        match self.versions(subject, deleted).await {
            // Every registry has this call, so an unknown path comes from a proxy, and proves nothing.
            Err(error) if error.is_not_found() && !error.is_unknown_path() => Ok(Vec::new()),
            versions => versions,
        }
    }

    pub async fn versions(&self, subject: &str, deleted: bool) -> Result<Vec<i32>> {
        let target = format!("/subjects/{}/versions?deleted={deleted}", encoded(subject));
        self.get(&target).await
    }

    /// A number also finds a soft-deleted version.
    pub async fn version(&self, subject: &str, version: Version) -> Result<Stored> {
        let (subject, deleted) = (encoded(subject), version != Version::Latest);
        let target = format!("/subjects/{subject}/versions/{version}?deleted={deleted}");
        self.get(&target).await
    }

    /// `subject` selects the context. Also returns a subject in whose context the references are.
    pub async fn schema(&self, id: SchemaId, subject: &str) -> Result<(Definition, String)> {
        let target = match id {
            SchemaId::Number(id) if subject.is_empty() => format!("/schemas/ids/{id}"),
            SchemaId::Number(id) => format!("/schemas/ids/{id}?subject={}", encoded(subject)),
            SchemaId::Guid(guid) => format!("/schemas/guids/{guid}"),
        };
        let found: Identified = self.get(&target).await?;
        let own = found.subject.filter(|it| it.starts_with(":."));
        Ok((found.definition, own.unwrap_or_else(|| subject.into())))
    }

    /// The subjects that have a schema, also in soft-deleted versions, as far as the registry shows them.
    /// `subject` selects the context.
    pub async fn subjects_of(&self, id: i32, subject: &str) -> Result<Vec<String>> {
        let subject = encoded(subject);
        let target = format!("/schemas/ids/{id}/subjects?subject={subject}&deleted=true");
        Ok(if_shown(self.get(&target).await)?.unwrap_or_default())
    }

    /// The ids of the schemas that refer to a version, as far as the registry shows them.
    pub async fn referenced_by(&self, subject: &str, version: i32) -> Result<Vec<i32>> {
        let target = format!(
            "/subjects/{}/versions/{version}/referencedby",
            encoded(subject)
        );
        Ok(if_shown(self.get(&target).await)?.unwrap_or_default())
    }

    /// The version of the subject that has this schema.
    pub async fn find(
        &self,
        subject: &str,
        schema: &Definition,
        normalize: bool,
    ) -> Result<Option<Stored>> {
        let target = format!("/subjects/{}?normalize={normalize}", encoded(subject));
        optional(self.post(&target, schema).await)
    }

    pub async fn register(
        &self,
        subject: &str,
        schema: &Definition,
        normalize: bool,
    ) -> Result<Registered> {
        let subject = encoded(subject);
        let target = format!("/subjects/{subject}/versions?normalize={normalize}");
        self.post(&target, schema).await
    }

    /// Without a version, it checks what a registration would check. Only klamm's registry knows
    /// `imports`; [`Verdict::is_dry_run`] shows that.
    pub async fn check(
        &self,
        subject: &str,
        version: Option<Version>,
        schema: &Definition,
        imports: &[Pending],
        normalize: bool,
    ) -> Result<Verdict> {
        let version = version.map(|it| format!("/{it}")).unwrap_or_default();
        let target = format!(
            "/compatibility/subjects/{}/versions{version}?verbose=true&dryRun=true&normalize={normalize}",
            encoded(subject)
        );
        self.post(&target, &Checked { schema, imports }).await
    }

    /// The mode that applies to a subject, such as `READONLY`. `None` if the registry does not show it.
    pub async fn mode(&self, subject: &str) -> Result<Option<String>> {
        let target = format!("/mode/{}?defaultToGlobal=true", encoded(subject));
        let mode: Option<Mode> = if_shown(self.get(&target).await)?;
        Ok(mode.map(|it| it.mode))
    }

    /// Whether the settings of a subject normalize every schema, as far as the registry shows them.
    pub async fn normalizes(&self, subject: &str) -> Result<bool> {
        let target = format!("{}?defaultToGlobal=true", config_path(Some(subject)));
        let config: Option<Config> = if_shown(self.get(&target).await)?;
        Ok(config.and_then(|it| it.normalize) == Some(true))
    }

    /// The subject that this name stands for, as far as the registry shows it.
    pub async fn alias(&self, subject: &str) -> Result<Option<String>> {
        let config: Option<Config> = if_shown(self.get(&config_path(Some(subject))).await)?;
        Ok(config.and_then(|it| it.alias).filter(|it| !it.is_empty()))
    }

    /// Deletes one version, or all. `latest` is not offered, because a retry would delete another one.
    pub async fn delete(&self, subject: &str, version: Option<i32>, permanent: bool) -> Result<()> {
        let version = version.map(|it| format!("/versions/{it}"));
        let (subject, version) = (encoded(subject), version.unwrap_or_default());
        let target = format!("/subjects/{subject}{version}?permanent={permanent}");
        self.change(Method::DELETE, &target, Bytes::new()).await
    }

    /// The compatibility level of a subject, or the global one. Without `inherited`, a subject has a
    /// level only if one was set for it.
    pub async fn level(&self, subject: Option<&str>, inherited: bool) -> Result<Option<String>> {
        let target = format!("{}?defaultToGlobal={inherited}", config_path(subject));
        let config: Option<Config> = optional(self.get(&target).await)?;
        Ok(config.and_then(|it| it.level))
    }

    /// All that is set for a subject, or for the registry.
    pub async fn config(
        &self,
        subject: Option<&str>,
    ) -> Result<serde_json::Map<String, serde_json::Value>> {
        let target = format!("{}?defaultToGlobal=false", config_path(subject));
        Ok(optional(self.get(&target).await)?.unwrap_or_default())
    }

    pub async fn set_level(&self, subject: Option<&str>, level: &str) -> Result<()> {
        let body = json!({ "compatibility": level }).to_string();
        let target = config_path(subject);
        self.change(Method::PUT, &target, body.into()).await
    }

    /// Makes a subject inherit its level again. A registry can only delete all settings of a subject.
    pub async fn unset_level(&self, subject: &str) -> Result<()> {
        let mut others = self.config(Some(subject)).await?;
        others.remove("compatibilityLevel");
        self.delete_config(Some(subject)).await?;
        if others.is_empty() {
            return Ok(());
        }
        self.change(
            Method::PUT,
            &config_path(Some(subject)),
            json!(others).to_string().into(),
        )
        .await
    }

    /// Removes all settings of a subject, or the global ones.
    pub async fn delete_config(&self, subject: Option<&str>) -> Result<()> {
        let target = config_path(subject);
        optional(self.change(Method::DELETE, &target, Bytes::new()).await).map(drop)
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, target: &str) -> Result<T> {
        self.call(Method::GET, target, Bytes::new()).await
    }

    pub(super) async fn post<T: DeserializeOwned>(
        &self,
        target: &str,
        body: &impl Serialize,
    ) -> Result<T> {
        let body = serde_json::to_vec(body).expect("it has only texts and numbers");
        self.call(Method::POST, target, body.into()).await
    }

    pub(super) async fn change(&self, method: Method, target: &str, body: Bytes) -> Result<()> {
        let answer: Result<IgnoredAny> = self.call(method, target, body).await;
        answer.map(drop)
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        target: &str,
        body: Bytes,
    ) -> Result<T> {
        let call = Call {
            method,
            target,
            body,
        };
        let answer = serde_json::from_slice(&self.send(&call).await?);
        answer.map_err(|error| self.unexpected(format!("the answer is not as expected: {error}")))
    }

    fn unexpected(&self, why: String) -> RegistryError {
        let url = self.url();
        RegistryError::NoRegistry { url, why }
    }
}

pub(super) fn optional<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(error) if error.is_not_found() => Ok(None),
        answer => answer.map(Some),
    }
}

/// A setting may need a further right, and not every registry has it.
pub(super) fn if_shown<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(RegistryError::Refused { status: ..500, .. }) => Ok(None),
        answer => answer.map(Some),
    }
}

pub(super) fn encoded(subject: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(subject, RESERVED)
}

pub(super) fn config_path(subject: Option<&str>) -> String {
    subject.map_or("/config".into(), |it| format!("/config/{}", encoded(it)))
}
