//! The value of `remote.log.storage.url`. Pure.

use std::fmt;
use std::path::PathBuf;

use crate::urls::{InvalidUrl, Url, web_url};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketUrl {
    /// `prefix` has no slash at either end, and may be empty.
    Cloud {
        provider: Provider,
        bucket: String,
        prefix: String,
    },
    Directory(PathBuf),
}

/// The interface of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    S3,
    Azure,
    Google,
}

impl Provider {
    fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Azure => "az",
            Self::Google => "gs",
        }
    }

    /// The configs with its credentials, as part of a sentence.
    pub fn credential_configs(self) -> &'static str {
        match self {
            Self::S3 => "rsm.config.access.key.id and rsm.config.secret.access.key",
            Self::Azure => "rsm.config.azure.account.key or rsm.config.azure.sas.token",
            Self::Google => "rsm.config.gcs.credentials.path or rsm.config.gcs.credentials.json",
        }
    }
}

const NO_CREDENTIALS: &str = "it must have no user, password or options";

impl BucketUrl {
    pub(super) const FORM: &str =
        "s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, gs://BUCKET/PREFIX or file:///PATH";

    pub(super) fn check(text: &str) -> Result<(), String> {
        Self::parse(text).map(drop)
    }

    pub fn parse(text: &str) -> Result<Self, String> {
        let expected = || format!("expected {}", Self::FORM);
        let (scheme, rest) = text.split_once("://").ok_or_else(expected)?;
        match &*scheme.to_ascii_lowercase() {
            "s3" => Self::of_cloud(Provider::S3, rest),
            "az" => Self::of_cloud(Provider::Azure, rest),
            "gs" => Self::of_cloud(Provider::Google, rest),
            "file" if rest.starts_with('/') => {
                Ok(Self::Directory(PathBuf::from(rest).components().collect()))
            }
            "file" => Err("the path must be absolute, as in file:///mnt/backup/klamm".into()),
            "http" | "https" => Err(format!(
                "{}; set the address of the object store in rsm.config.endpoint",
                expected()
            )),
            _ => Err(expected()),
        }
    }

    fn of_cloud(provider: Provider, rest: &str) -> Result<Self, String> {
        if rest.contains(['@', '?']) {
            return Err(format!(
                "{NO_CREDENTIALS}; use {}",
                provider.credential_configs()
            ));
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = |name: &str| {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.=".contains(c);
            !matches!(name, "" | "." | "..") && name.chars().all(is_plain)
        };
        if provider == Provider::Azure && (!is_name(bucket) || bucket.contains('.')) {
            return Err("az:// must be followed by the name of a container; set the storage account in rsm.config.azure.account.name".into());
        }
        if !is_name(bucket) {
            return Err(format!(
                "{}:// must be followed by the name of a bucket; set the address of the object store in rsm.config.endpoint",
                provider.scheme()
            ));
        }
        let prefix = prefix.trim_end_matches('/');
        if !prefix.is_empty() && !prefix.split('/').all(is_name) {
            return Err(
                "the parts of the prefix may contain only ASCII letters, digits and - _ . =".into(),
            );
        }
        Ok(Self::Cloud {
            provider,
            bucket: bucket.into(),
            prefix: prefix.into(),
        })
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cloud {
                provider,
                bucket,
                prefix,
            } => {
                let slash = if prefix.is_empty() { "" } else { "/" };
                write!(f, "{}://{bucket}{slash}{prefix}", provider.scheme())
            }
            Self::Directory(path) => write!(f, "file://{}", path.display()),
        }
    }
}

pub fn check_endpoint(text: &str) -> Result<(), String> {
    endpoint(text).map(drop)
}

/// The value of `rsm.config.endpoint`.
pub fn endpoint(text: &str) -> Result<Url, String> {
    match web_url(text) {
        Ok(url) if url.query().is_none() && url.fragment().is_none() => Ok(url),
        Ok(_) | Err(InvalidUrl::Credentials) => Err(format!(
            "{NO_CREDENTIALS}; use {}, or the configs for Azure or Google",
            Provider::S3.credential_configs()
        )),
        Err(error) => Err(error.to_string()),
    }
}

/// The name becomes part of a host name.
pub fn check_azure_account(text: &str) -> Result<(), String> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if !(3..=24).contains(&text.len()) || !text.chars().all(is_plain) {
        return Err("expected 3 to 24 lower-case letters and digits".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_url_are_equal() {
        for (text, plain) in [
            ("s3://b", "s3://b"),
            ("S3://b/", "s3://b"),
            ("s3://b/p/q/", "s3://b/p/q"),
            ("AZ://c/p/", "az://c/p"),
            ("gs://b.example.com/", "gs://b.example.com"),
            ("file:///mnt//a b/", "file:///mnt/a b"),
        ] {
            assert_eq!(BucketUrl::parse(text).unwrap().to_string(), plain);
        }
    }

    #[test]
    fn wrong_urls_name_their_cause() {
        for (text, cause) in [
            ("bucket/klamm", "expected s3://"),
            ("ftp://bucket", "expected s3://"),
            ("az://a.blob.core.windows.net/c", "azure.account.name"),
            ("az://c/p?sig=secret", "azure.sas.token"),
            ("gs://", "gs:// must be followed"),
            ("https://s3.example.com/b", "rsm.config.endpoint"),
            ("s3://host:9000/b", "rsm.config.endpoint"),
            ("s3://key:secret@b", "no user"),
            ("s3://b/../c", "prefix"),
            ("file://backup", "absolute"),
        ] {
            assert!(
                BucketUrl::parse(text).unwrap_err().contains(cause),
                "{text}"
            );
        }
        for wrong in [
            "host:9000",
            "http://",
            "http://h:port",
            "http://a b",
            "http://k:s@h",
        ] {
            assert!(check_endpoint(wrong).is_err(), "{wrong}");
        }
        assert_eq!(check_endpoint("http://[::1]:9000/"), Ok(()));
        assert!(check_azure_account("example.com/").is_err());
    }
}
