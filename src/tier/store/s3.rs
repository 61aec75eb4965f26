//! A store with the interface of S3, and its errors in words.
//!
//! Invariant: no text of a response reaches a message, except for its error code. The body of an error can
//! contain the access key and the session token.

use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path;
use object_store::{ClientConfigKey, GetOptions, ObjectStore, ObjectStoreExt, RetryConfig};

use super::{Answer, Listed, Store, StoreError, Threads};
use klamm_base::config::bucket_url::check_endpoint;
use klamm_base::config::def::bucket::BucketConfig;

/// The library's default is three minutes. Callers try again themselves, and report the error meanwhile.
const RETRY_TIME: Duration = Duration::from_secs(10);
const RETRIES: usize = 4;
/// A part must arrive in this time, also over a slow line.
const REQUEST_TIMEOUT: &str = "110s";

pub(super) struct S3 {
    client: Arc<AmazonS3>,
    prefix: String,
    threads: Threads,
}

impl S3 {
    pub fn open(
        bucket: &str,
        prefix: &str,
        config: &BucketConfig,
        threads: Threads,
    ) -> Result<Self, String> {
        let client = builder(bucket, config)?.build();
        Ok(Self {
            client: Arc::new(client.map_err(|error| explain(&chain_of(&error)))?),
            prefix: prefix.to_owned(),
            threads,
        })
    }

    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }
}

fn builder(bucket: &str, config: &BucketConfig) -> Result<AmazonS3Builder, String> {
    use AmazonS3ConfigKey as Key;
    let retry = RetryConfig {
        max_retries: RETRIES,
        retry_timeout: RETRY_TIME,
        ..RetryConfig::default()
    };
    let mut builder = AmazonS3Builder::from_env()
        .with_bucket_name(bucket)
        .with_retry(retry)
        .with_config(Key::Client(ClientConfigKey::Timeout), REQUEST_TIMEOUT);
    let values = [
        ("aws_endpoint_url_s3", config.endpoint.as_deref()),
        ("region", config.region.as_deref()),
        (
            "access_key_id",
            config.access_key.as_ref().map(|it| it.reveal()),
        ),
        (
            "secret_access_key",
            config.secret_key.as_ref().map(|it| it.reveal()),
        ),
        (
            "virtual_hosted_style_request",
            config.is_virtual_hosted.then_some("true"),
        ),
        ("server_side_encryption", config.encryption.as_deref()),
        ("sse_kms_key_id", config.kms_key.as_deref()),
    ];
    for (name, value) in values {
        if let Some(value) = value {
            builder = builder.with_config(name.parse().expect("a key of the library"), value);
        }
    }
    // The library would panic at the first request.
    for (key, what) in [
        (Key::AccessKeyId, "access key"),
        (Key::Token, "session token"),
        (Key::Region, "region"),
    ] {
        let value = builder.get_config_value(&key).unwrap_or_default();
        if !value.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!(
                "the {what} contains a space, a line break or another special character"
            ));
        }
    }
    let endpoint = builder.get_config_value(&Key::S3Endpoint);
    let Some(endpoint) = endpoint.or_else(|| builder.get_config_value(&Key::Endpoint)) else {
        return Ok(builder);
    };
    check_endpoint(&endpoint)
        .map_err(|why| format!("the endpoint in the environment is wrong: {why}"))?;
    let is_plain = endpoint.starts_with("http://");
    if is_plain && builder.get_config_value(&Key::AccessKeyId).is_some() {
        // The library would fail on a machine without certificates.
        builder = builder.with_config(Key::Client(ClientConfigKey::NoSystemCertificates), "true");
    }
    Ok(builder.with_allow_http(is_plain))
}

impl Store for S3 {
    fn put(&self, name: String, bytes: Bytes) -> Answer<()> {
        let (client, path) = (self.client.clone(), self.path(&name));
        self.threads.run(async move {
            let put = client.put(&path, bytes.into()).await;
            put.map(drop).map_err(failed)
        })
    }

    fn get(&self, name: String, range: Option<Range<u64>>) -> Answer<Bytes> {
        let (client, path) = (self.client.clone(), self.path(&name));
        self.threads.run(async move {
            let options = GetOptions::default().with_range(range);
            let got = async { client.get_opts(&path, options).await?.bytes().await };
            got.await.or_else(|error| {
                let text = chain_of(&error);
                match (&error, error_code(&text)) {
                    (_, Some("InvalidRange")) => Ok(Bytes::new()),
                    (object_store::Error::NotFound { .. }, None | Some("NoSuchKey")) => {
                        Err(StoreError::Missing)
                    }
                    _ => Err(failed(error)),
                }
            })
        })
    }

    fn list(&self, folder: String) -> Answer<Vec<Listed>> {
        let (client, path) = (self.client.clone(), self.path(&folder));
        self.threads.run(async move {
            let prefix = format!("{path}/");
            let listed = client.list(Some(&path)).try_filter_map(|object| {
                let name = object.location.as_ref().strip_prefix(&prefix);
                let listed = name.map(|name| Listed {
                    name: name.to_owned(),
                    bytes: object.size,
                });
                std::future::ready(Ok(listed))
            });
            listed.try_collect().await.map_err(failed)
        })
    }

    fn delete(&self, names: Vec<String>) -> Answer<()> {
        let client = self.client.clone();
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        self.threads.run(async move {
            let mut results = client.delete_stream(stream::iter(paths).boxed());
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(failed(error)),
                }
            }
            Ok(())
        })
    }
}

fn failed(error: object_store::Error) -> StoreError {
    StoreError::Failed(explain(&chain_of(&error)))
}

/// The texts of an error and its causes, one in each line.
fn chain_of(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.map(|cause| format!("{cause}\n")).collect()
}

/// The word between `before` and the next character that is not part of a name.
fn word_after<'a>(text: &'a str, before: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    let mut words = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    words.next().filter(|word| (1..=64).contains(&word.len()))
}

fn error_code(text: &str) -> Option<&str> {
    word_after(text, "<Code>").or_else(|| word_after(text, "(code: "))
}

/// `text` is the result of [`chain_of`].
fn explain(text: &str) -> String {
    const KEYS: &str = "rsm.config.access.key.id and rsm.config.secret.access.key";
    let has = |part: &str| text.contains(part);
    let status = word_after(text, "status code: ").filter(|it| it.len() == 3);
    let words = match (error_code(text), status) {
        _ if has("/latest/api/token") || has("/latest/meta-data") => {
            return format!("no credentials were found, and the machine has no role; set {KEYS}");
        }
        (Some("InvalidAccessKeyId" | "InvalidToken" | "ExpiredToken"), _) => {
            return format!(
                "the store does not accept the access key, or its token has expired; check {KEYS}"
            );
        }
        (Some("SignatureDoesNotMatch"), _) => {
            "the secret of the access key is wrong; check rsm.config.secret.access.key"
        }
        (Some("RequestTimeTooSkewed"), _) => {
            "the clock of this machine differs too much from that of the store; set it right, for example with NTP"
        }
        (Some("NoSuchBucket"), _) => "the bucket does not exist; create it, or correct the URL",
        (Some("InvalidObjectState"), _) => {
            "the object has been archived; restore it, and remove the bucket's rule that archives objects"
        }
        (Some("AccessDenied"), _) | (None, Some("401" | "403")) => {
            "the store denies access; the key needs s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject"
        }
        (Some("SlowDown"), _) | (_, Some("429")) => {
            "the store asks for fewer requests; that usually passes within minutes"
        }
        (Some("PermanentRedirect" | "AuthorizationHeaderMalformed" | "InvalidRegion"), _) => {
            return wrong_region(text);
        }
        _ if has("redirect without LOCATION") => return wrong_region(text),
        (Some(code), _) => return format!("the store has answered with the error {code}"),
        (None, Some(status)) => {
            return format!(
                "the store has answered with HTTP status {status}; check rsm.config.endpoint"
            );
        }
        _ if has("Missing SecretAccessKey") || has("Missing AccessKeyId") => {
            return format!("only one of {KEYS} is set");
        }
        _ if has("certificate") => {
            "the certificate of the store is not trusted; install its authority on this machine, or name it in the variable SSL_CERT_FILE"
        }
        _ if has("dns error") => {
            "the name of the store cannot be resolved; check rsm.config.endpoint and rsm.config.region"
        }
        _ if has("Connection refused") => {
            "the store refuses connections; check rsm.config.endpoint, and that the store runs"
        }
        _ if has("timed out") => {
            "the store has not answered in time; check rsm.config.endpoint and the network"
        }
        _ if has("InvalidContentType") => {
            "the store does not use TLS; rsm.config.endpoint must begin with http://"
        }
        _ => match word_after(text, "(os error ").and_then(|number| number.parse().ok()) {
            Some(number) => {
                return format!(
                    "the connection to the store has failed: {}",
                    std::io::Error::from_raw_os_error(number)
                );
            }
            None => {
                "the answer of the store is incomplete, or not that of S3; check rsm.config.endpoint"
            }
        },
    };
    words.to_owned()
}

fn wrong_region(text: &str) -> String {
    match word_after(text, "<Region>") {
        Some(region) => format!("the bucket is in another region; set rsm.config.region={region}"),
        None => "the bucket is in another region; set rsm.config.region".into(),
    }
}
