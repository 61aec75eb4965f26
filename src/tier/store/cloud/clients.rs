//! Creates the clients of the library. Only this file and `settings.rs` know their types.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::list::PaginatedListStore;
use object_store::{ClientOptions, CredentialProvider, ObjectStore, RetryConfig};

use super::explain::{self, Cause};
use super::http::Connector;
use super::settings::{self, Settings, is_true};
use klamm_base::config::bucket_url::Provider;
use klamm_base::config::def::bucket::BucketConfig;

/// It includes the handshake of TLS, on a line that may be full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) trait Client: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Client for T {}

type FetchCredentials = Box<dyn Fn() -> BoxFuture<'static, object_store::Result<()>> + Send + Sync>;

pub(super) struct Clients {
    pub usual: Box<dyn Client>,
    /// For S3: sends checksums, and deletes objects one by one.
    pub fallback: Option<Box<dyn Client>>,
    pub fetch_credentials: FetchCredentials,
}

impl Clients {
    pub fn new(provider: Provider, bucket: &str, config: &BucketConfig) -> Result<Self, String> {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let variables: Vec<_> = variables.collect();
        let clients = match provider {
            Provider::S3 => s3(bucket, settings::of_s3(config, &variables)?),
            Provider::Azure => azure(bucket, settings::of_azure(config, &variables)?),
            Provider::Google => google(bucket, settings::of_google(config, &variables)?),
        };
        clients.map_err(|error| explain::of_settings(provider, &Cause::text_of(&error)))
    }
}

/// [`Objects`](crate::store::Objects) repeats requests.
fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

fn options() -> ClientOptions {
    ClientOptions::new().with_connect_timeout(CONNECT_TIMEOUT)
}

/// With `skip_signature`, a machine must not be asked for its role.
fn fetching<T: 'static>(
    provider: &Arc<dyn CredentialProvider<Credential = T>>,
    skip_signature: Option<&str>,
) -> FetchCredentials {
    if skip_signature.is_some_and(is_true) {
        return Box::new(|| Box::pin(async { Ok(()) }));
    }
    let provider = provider.clone();
    Box::new(move || {
        let provider = provider.clone();
        Box::pin(async move { provider.get_credential().await.map(drop) })
    })
}

fn s3(bucket: &str, settings: Settings<AmazonS3ConfigKey>) -> object_store::Result<Clients> {
    let mut builder = AmazonS3Builder::new().with_client_options(options());
    for (key, value) in &settings.0 {
        builder = builder.with_config(*key, value);
    }
    let builder = builder
        .with_bucket_name(bucket)
        .with_retry(no_retries())
        .with_http_connector(Connector::new());
    let usual = builder.clone().build()?;
    let fallback = builder
        .with_credentials(usual.credentials().clone())
        .with_checksum_algorithm(Checksum::SHA256)
        .with_disable_bulk_delete(true)
        .build()?;
    Ok(Clients {
        fetch_credentials: fetching(
            usual.credentials(),
            settings.get(AmazonS3ConfigKey::SkipSignature),
        ),
        usual: Box::new(usual),
        fallback: Some(Box::new(fallback)),
    })
}

fn azure(container: &str, settings: Settings<AzureConfigKey>) -> object_store::Result<Clients> {
    let mut builder = MicrosoftAzureBuilder::new().with_client_options(options());
    for (key, value) in &settings.0 {
        builder = builder.with_config(*key, value);
    }
    let usual = builder
        .with_container_name(container)
        .with_retry(no_retries())
        .with_http_connector(Connector::new())
        .build()?;
    Ok(Clients {
        fetch_credentials: fetching(
            usual.credentials(),
            settings.get(AzureConfigKey::SkipSignature),
        ),
        usual: Box::new(usual),
        fallback: None,
    })
}

fn google(bucket: &str, settings: Settings<GoogleConfigKey>) -> object_store::Result<Clients> {
    let mut builder = GoogleCloudStorageBuilder::new().with_client_options(options());
    for (key, value) in &settings.0 {
        builder = builder.with_config(*key, value);
    }
    let usual = builder
        .with_bucket_name(bucket)
        .with_retry(no_retries())
        .with_http_connector(Connector::new())
        .build()?;
    Ok(Clients {
        fetch_credentials: fetching(
            usual.credentials(),
            settings.get(GoogleConfigKey::SkipSignature),
        ),
        usual: Box::new(usual),
        fallback: None,
    })
}
