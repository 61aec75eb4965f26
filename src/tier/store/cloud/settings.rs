//! The settings for the library, from `rsm.config.*` and the variables of the environment. Pure.
//!
//! Invariant: credentials in the configuration are never mixed with other credentials from the environment.

use std::collections::HashMap;
use std::hash::Hash;
use std::str::FromStr;

use object_store::ClientConfigKey;
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;

use klamm_base::config::bucket_url::{self, check_azure_account};
use klamm_base::config::def::bucket::BucketConfig;
use klamm_base::urls::is_tls;

pub(super) type Variables = [(String, String)];

/// An empty value counts as not set, because templates often leave variables empty.
pub(super) struct Settings<K>(pub HashMap<K, String>);

impl<K: FromStr + Hash + Eq> Settings<K> {
    fn of(variables: &Variables, prefix: &str) -> Self {
        let mut settings = Self(HashMap::new());
        for (name, value) in variables.iter().filter(|it| it.0.starts_with(prefix)) {
            if let Ok(key) = name.to_ascii_lowercase().parse() {
                settings.set(key, Some(value));
            }
        }
        settings
    }

    pub fn get(&self, key: K) -> Option<&str> {
        self.0.get(&key).map(String::as_str)
    }

    fn set(&mut self, key: K, value: Option<&str>) {
        if let Some(value) = given(value) {
            self.0.insert(key, value.to_owned());
        }
    }

    /// `allow_http` is the key that permits an endpoint without TLS.
    fn set_endpoint(
        &mut self,
        key: K,
        allow_http: K,
        endpoint: Option<String>,
    ) -> Result<(), String> {
        let Some(endpoint) = endpoint else {
            return Ok(());
        };
        let url = bucket_url::endpoint(&endpoint)
            .map_err(|why| format!("the endpoint in the environment is wrong: {why}"))?;
        self.set(key, Some(url.as_str().trim_end_matches('/')));
        self.set(allow_http, Some(&(!is_tls(&url)).to_string()));
        Ok(())
    }

    /// Such a value cannot be in a header, and the library may panic at the first request.
    fn check_plain(&self, key: K, what: &str) -> Result<(), String> {
        let value = self.get(key).unwrap_or_default();
        if !value.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(format!(
                "the {what} contains a space, a line break or another special character"
            ));
        }
        Ok(())
    }
}

/// The library's spellings of true.
pub(super) fn is_true(text: &str) -> bool {
    ["1", "true", "on", "yes", "y"].contains(&&*text.to_ascii_lowercase())
}

fn given(value: Option<&str>) -> Option<&str> {
    value.filter(|it| !it.is_empty())
}

pub(super) fn of_s3(
    config: &BucketConfig,
    variables: &Variables,
) -> Result<Settings<AmazonS3ConfigKey>, String> {
    use AmazonS3ConfigKey as Key;
    // The library does not export the type of these two.
    let key = |name: &str| name.parse::<Key>().expect("a key of the library");
    let encryption = key("server_side_encryption");
    let kms_key = key("sse_kms_key_id");
    let mut settings = Settings::of(variables, "AWS_");
    let access_key = given(config.access_key.as_ref().map(|it| it.reveal()));
    if access_key.is_some() && access_key != settings.get(Key::AccessKeyId) {
        settings.0.remove(&Key::Token);
    }
    settings.set(Key::AccessKeyId, access_key);
    settings.set(
        Key::SecretAccessKey,
        given(config.secret_key.as_ref().map(|it| it.reveal())),
    );
    settings.set(Key::Region, config.region.as_deref());
    settings.set(
        Key::VirtualHostedStyleRequest,
        config.is_virtual_hosted.then_some("true"),
    );
    settings.set(encryption, config.encryption.as_deref());
    settings.set(kms_key, config.kms_key.as_deref());
    match (settings.get(kms_key), settings.get(encryption)) {
        // The library would ignore the key.
        (Some(_), None) => settings.set(encryption, Some("aws:kms")),
        (Some(_), Some("AES256")) => {
            return Err("AES256 does not use rsm.config.sse.kms.key.id; set rsm.config.server.side.encryption=aws:kms, or remove the key".into());
        }
        _ => {}
    }
    settings.check_plain(Key::AccessKeyId, "access key")?;
    settings.check_plain(Key::Token, "session token")?;
    settings.check_plain(Key::Region, "region")?;
    settings.check_plain(Key::DefaultRegion, "region")?;
    let of_environment = settings
        .get(Key::S3Endpoint)
        .or(settings.get(Key::Endpoint));
    let endpoint = config
        .endpoint
        .as_deref()
        .or(of_environment)
        .map(String::from);
    settings.set_endpoint(
        Key::S3Endpoint,
        Key::Client(ClientConfigKey::AllowHttp),
        endpoint,
    )?;
    Ok(settings)
}

pub(super) fn of_azure(
    config: &BucketConfig,
    variables: &Variables,
) -> Result<Settings<AzureConfigKey>, String> {
    use AzureConfigKey as Key;
    check_no_encryption(config)?;
    let mut settings = Settings::of(variables, "AZURE_");
    let identity = variables.iter().find(|it| it.0 == "IDENTITY_ENDPOINT");
    settings.set(Key::MsiEndpoint, identity.map(|it| &*it.1));
    // The variables of Azure's own command. The library knows other names.
    let variable = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| &*it.1);
    let connection = variable("AZURE_STORAGE_CONNECTION_STRING").unwrap_or_default();
    let part = |name: &str| {
        let mut parts = connection
            .split(';')
            .filter_map(|part| part.trim().split_once('='));
        parts
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    };
    let of_suffix = part("AccountName").zip(part("EndpointSuffix"));
    let of_suffix = of_suffix.map(|(account, suffix)| format!("https://{account}.blob.{suffix}"));
    let others = [
        (
            Key::AccountName,
            given(variable("AZURE_STORAGE_ACCOUNT")).or(part("AccountName")),
        ),
        (
            Key::AccessKey,
            given(variable("AZURE_STORAGE_KEY")).or(part("AccountKey")),
        ),
        (Key::SasKey, part("SharedAccessSignature")),
        (Key::Endpoint, part("BlobEndpoint").or(of_suffix.as_deref())),
    ];
    // A connection string for another account says nothing about the configured one.
    let is_of_other_account = config
        .azure_account
        .as_deref()
        .zip(part("AccountName"))
        .is_some_and(|(own, other)| own != other);
    for (key, value) in others.into_iter().filter(|_| !is_of_other_account) {
        if settings.get(key).is_none() {
            settings.set(key, value);
        }
    }
    settings.set(Key::AccountName, config.azure_account.as_deref());
    let account = settings.get(Key::AccountName);
    let account = account
        .ok_or("az:// needs the name of the storage account; set rsm.config.azure.account.name")?;
    check_azure_account(account)
        .map_err(|why| format!("the storage account in the environment is wrong: {why}"))?;
    let key = given(config.azure_key.as_ref().map(|it| it.reveal()));
    let signature = given(config.azure_sas.as_ref().map(|it| it.reveal()));
    if key.is_some() && signature.is_some() {
        return Err(
            "set only one of rsm.config.azure.account.key and rsm.config.azure.sas.token".into(),
        );
    }
    settings.set(Key::AccessKey, key);
    settings.set(Key::SasKey, signature);
    settings.set(Key::CredentialType, key.and(Some("access_key")));
    settings.set(Key::CredentialType, signature.and(Some("sas_token")));
    settings.check_plain(Key::Token, "token")?;
    let endpoint = config
        .endpoint
        .as_deref()
        .or(settings.get(Key::Endpoint))
        .map(String::from);
    settings.set_endpoint(
        Key::Endpoint,
        Key::Client(ClientConfigKey::AllowHttp),
        endpoint,
    )?;
    Ok(settings)
}

pub(super) fn of_google(
    config: &BucketConfig,
    variables: &Variables,
) -> Result<Settings<GoogleConfigKey>, String> {
    use GoogleConfigKey as Key;
    check_no_encryption(config)?;
    let mut settings = Settings::of(variables, "GOOGLE_");
    let file = given(config.google_key_file.as_deref());
    let key = given(config.google_key.as_ref().map(|it| it.reveal()));
    if file.is_some() && key.is_some() {
        return Err(
            "set only one of rsm.config.gcs.credentials.path and rsm.config.gcs.credentials.json"
                .into(),
        );
    }
    if file.or(key).is_some() {
        for other in [
            Key::ServiceAccount,
            Key::ServiceAccountKey,
            Key::BearerToken,
        ] {
            settings.0.remove(&other);
        }
    }
    settings.set(Key::ServiceAccount, file);
    settings.set(Key::ServiceAccountKey, key);
    settings.set(Key::DisableBulkDelete, Some("true"));
    settings.check_plain(Key::BearerToken, "token")?;
    let endpoint = config
        .endpoint
        .as_deref()
        .or(settings.get(Key::BaseUrl))
        .map(String::from);
    settings.set_endpoint(
        Key::BaseUrl,
        Key::Client(ClientConfigKey::AllowHttp),
        endpoint,
    )?;
    Ok(settings)
}

/// Objects must not be written without the key that the operator has named.
fn check_no_encryption(config: &BucketConfig) -> Result<(), String> {
    if config.encryption.is_some() || config.kms_key.is_some() {
        return Err("rsm.config.server.side.encryption and rsm.config.sse.kms.key.id apply only to s3://; remove them, and choose the key in the settings of the object store".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::config::{BrokerConfig, Inputs, load};

    fn config(settings: &str) -> BucketConfig {
        let set = settings
            .split_whitespace()
            .map(|it| format!("rsm.config.{it}"));
        let inputs = Inputs {
            set: set.collect(),
            ..Inputs::default()
        };
        BrokerConfig::of(&load(inputs).unwrap()).bucket.clone()
    }

    fn variables(text: &str) -> Vec<(String, String)> {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs
            .map(|(name, value)| (name.into(), value.into()))
            .collect()
    }

    fn s3(settings: &str, environment: &str, key: &str) -> Option<String> {
        let settings = of_s3(&config(settings), &variables(environment)).unwrap();
        settings.get(key.parse().unwrap()).map(String::from)
    }

    #[test]
    fn a_session_token_is_sent_only_with_its_own_key() {
        let environment = "AWS_ACCESS_KEY_ID=A AWS_SESSION_TOKEN=T";
        assert_eq!(s3("access.key.id=B", environment, "token"), None);
        assert_eq!(s3("access.key.id=A", environment, "token").unwrap(), "T");
        assert_eq!(s3("", environment, "token").unwrap(), "T");
    }

    #[test]
    fn empty_keys_do_not_hide_the_role() {
        let environment = "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= AWS_ROLE_ARN=role";
        assert_eq!(s3("", environment, "access_key_id"), None);
        assert_eq!(s3("", environment, "secret_access_key"), None);
        assert_eq!(s3("", environment, "role_arn").unwrap(), "role");
    }

    #[test]
    fn the_variables_of_azures_command_count_unless_another_account_is_configured() {
        let azure = |settings, environment, key| {
            let settings = of_azure(&config(settings), &variables(environment)).unwrap();
            settings.get(key).map(String::from)
        };
        let key = AzureConfigKey::AccessKey;
        let connection = "AZURE_STORAGE_CONNECTION_STRING=AccountName=abc;AccountKey=a2V5==;EndpointSuffix=core.chinacloudapi.cn";
        assert_eq!(
            azure("", "AZURE_STORAGE_ACCOUNT=abc AZURE_STORAGE_KEY=k", key).unwrap(),
            "k"
        );
        assert_eq!(azure("", connection, key).unwrap(), "a2V5==");
        assert_eq!(
            azure("", connection, AzureConfigKey::Endpoint).unwrap(),
            "https://abc.blob.core.chinacloudapi.cn"
        );
        assert_eq!(azure("azure.account.name=other", connection, key), None);
    }

    #[test]
    fn a_kms_key_is_used_or_rejected() {
        let encryption = |settings| s3(settings, "", "server_side_encryption");
        assert_eq!(encryption(""), None);
        assert_eq!(encryption("sse.kms.key.id=k").unwrap(), "aws:kms");
        let twice = "sse.kms.key.id=k server.side.encryption=aws:kms:dsse";
        assert_eq!(encryption(twice).unwrap(), "aws:kms:dsse");
        assert!(
            of_s3(
                &config("sse.kms.key.id=k server.side.encryption=AES256"),
                &[]
            )
            .is_err()
        );
        assert!(of_azure(&config("sse.kms.key.id=k azure.account.name=abc"), &[]).is_err());
        assert!(of_google(&config("sse.kms.key.id=k"), &[]).is_err());
    }

    #[test]
    fn configured_credentials_replace_those_of_the_environment() {
        let environment = variables(
            "AZURE_STORAGE_ACCOUNT_NAME=abc AZURE_STORAGE_TOKEN=t GOOGLE_SERVICE_ACCOUNT=f",
        );
        let azure = of_azure(&config("azure.sas.token=sig=s"), &environment).unwrap();
        assert_eq!(azure.get(AzureConfigKey::CredentialType), Some("sas_token"));
        let google = of_google(&config("gcs.credentials.json=k"), &environment).unwrap();
        assert_eq!(google.get(GoogleConfigKey::ServiceAccount), None);

        assert!(
            of_azure(
                &config("azure.sas.token=s azure.account.key=k"),
                &environment
            )
            .is_err()
        );
        assert!(of_azure(&config("azure.account.key=k"), &[]).is_err());
        assert!(
            of_google(
                &config("gcs.credentials.json=k gcs.credentials.path=f"),
                &[]
            )
            .is_err()
        );
    }
}
