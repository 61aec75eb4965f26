//! The errors of a store in words, and whether a repeat can help. Pure.
//!
//! Invariant: the text of an error is only searched. A message takes nothing from a response, except for its
//! error code and its region.

mod cause;
#[cfg(test)]
mod tests;

use std::io;

pub(super) use self::cause::Cause;
use super::response::{Rejection, word_after};
use crate::store::{Failure, WRONG_RANGE};
use klamm_base::config::bucket_url::Provider;

const ADDRESS_STYLE: &str = "check rsm.config.endpoint, which must contain the name of the bucket only with rsm.config.virtual.hosted.style.request=true";

pub(super) fn of_request(provider: Provider, cause: &Cause) -> Failure {
    let words = match cause {
        Cause::Rejected(Rejection::Error { status, code: Some(code), region }) => {
            of_code(provider, code, *status, region.as_deref())
        }
        Cause::Rejected(Rejection::Error { status, region, .. }) => of_status(*status, region.as_deref()),
        Cause::Rejected(Rejection::Redirect { is_to_tls: true }) => {
            "the object store redirects to an address with https://; put that address into rsm.config.endpoint".into()
        }
        Cause::Rejected(Rejection::Redirect { .. }) => {
            "the object store redirects to another address, for which the signature is not valid; check rsm.config.endpoint and rsm.config.region".into()
        }
        Cause::Rejected(Rejection::ListOfBuckets) => {
            format!("the object store lists its buckets instead of objects; {ADDRESS_STYLE}")
        }
        Cause::Rejected(Rejection::OldListing) => {
            "the object store cannot continue a listing; it must support ListObjectsV2".into()
        }
        Cause::Rejected(Rejection::WrongRange) => WRONG_RANGE.into(),
        Cause::Rejected(Rejection::Foreign) => {
            "the response is not that of an object store; check rsm.config.endpoint, and any proxy in front of the object store".into()
        }
        Cause::OfObject { code } => match code.parse() {
            Ok(401 | 403) => denied(provider),
            Ok(status) => of_status(status, None),
            Err(_) => of_code(provider, code, 200, None),
        },
        Cause::Tls { why, .. } => of_tls(why),
        Cause::Other(text) => of_connection(text),
    };
    if cause.is_passing() {
        Failure::Passing(words)
    } else {
        Failure::Lasting(words)
    }
}

fn of_code(provider: Provider, code: &str, status: u16, region: Option<&str>) -> String {
    let configs = provider.credential_configs();
    let words = match code {
        "InvalidAccessKeyId"
        | "InvalidToken"
        | "ExpiredToken"
        | "AuthenticationRequired"
        | "InvalidAuthenticationInfo"
        | "NoAuthenticationInformation" => {
            return format!(
                "the object store does not accept the access key, or its token has expired; check {configs}"
            );
        }
        "SignatureDoesNotMatch" => {
            "the secret of the access key is wrong; check rsm.config.secret.access.key"
        }
        "AuthenticationFailed" => {
            return format!(
                "the object store does not accept the credentials, or they have expired; check {configs}, and the clock of this machine"
            );
        }
        "RequestTimeTooSkewed" => {
            "the clock of this machine differs too much from that of the object store; synchronize it, for example with NTP"
        }
        "NoSuchBucket" => "the bucket does not exist; create it, or correct the URL",
        "ContainerNotFound" => "the container does not exist; create it, or correct the URL",
        // A read of an object does not get here.
        "NoSuchKey" => {
            return format!(
                "the object store treats the bucket name as an object name; {ADDRESS_STYLE}"
            );
        }
        "InvalidObjectState" | "BlobArchived" => {
            "the object has been archived; restore it, and remove the bucket's lifecycle rule that archives objects"
        }
        "AccessDenied" | "InsufficientAccountPermissions" | "AuthorizationPermissionMismatch" => {
            return denied(provider);
        }
        "AuthorizationFailure" => {
            return format!(
                "the object store denies access; check {configs}, and the network rules of the storage account"
            );
        }
        "RetentionPolicyNotMet"
        | "ObjectUnderActiveHold"
        | "BlobImmutableDueToPolicy"
        | "BlobImmutableDueToLegalHold" => {
            "the object store keeps the object because of a retention policy or a hold; protect old versions instead of current objects"
        }
        "PermanentRedirect" | "AuthorizationHeaderMalformed" | "InvalidRegion" => {
            return wrong_region(region);
        }
        _ if code.starts_with("KMS.") => {
            return format!(
                "the object store cannot use the KMS key, with the error {code}; check the state and the policy of the key"
            );
        }
        _ if cause::is_about_space(code) => {
            return format!(
                "the object store has answered with the error {code}; raise the quota of the bucket, or free space in it"
            );
        }
        "SlowDown" | "ServerBusy" => return of_status(429, None),
        _ if status == 429 => return of_status(429, None),
        _ => return format!("the object store has answered with the error {code}"),
    };
    words.to_owned()
}

/// Stores name their errors, so these mostly come from a proxy.
fn of_status(status: u16, region: Option<&str>) -> String {
    let advice = match status {
        301 => return wrong_region(region),
        407 => return PROXY_LOGIN.into(),
        429 => {
            return "the object store is throttling requests; that usually ends within minutes"
                .into();
        }
        401 | 403 => {
            "a proxy or a firewall probably denies access. Check the variables HTTPS_PROXY, HTTP_PROXY and NO_PROXY"
        }
        404 | 500.. => {
            "if the object store is restarting, wait. Otherwise, check the object store, any proxy in front of it, and rsm.config.endpoint"
        }
        _ => "check rsm.config.endpoint",
    };
    format!("the object store or a proxy has answered with HTTP status {status}; {advice}")
}

const PROXY_LOGIN: &str = "the proxy requires authentication; add the credentials to the URL in the variable HTTPS_PROXY or HTTP_PROXY, or list the object store in NO_PROXY";

fn denied(provider: Provider) -> String {
    let needs = match provider {
        Provider::S3 => {
            "the key needs s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject, and for a KMS key also kms:Decrypt and kms:GenerateDataKey"
        }
        Provider::Azure => {
            "an identity needs the role Storage Blob Data Contributor, and a signature the permissions to read, write, delete and list"
        }
        Provider::Google => "the service account needs the role Storage Object User",
    };
    format!("the object store denies access; {needs}")
}

fn wrong_region(region: Option<&str>) -> String {
    match region {
        Some(region) => format!("the bucket is in another region; set rsm.config.region={region}"),
        None => "the bucket is in another region; set rsm.config.region".into(),
    }
}

/// `why` comes from [`klamm_network::security::tls::reason`].
fn of_tls(why: &str) -> String {
    // The second is the reason for a self-signed certificate on a machine without authorities.
    if why.contains("unknown CA") || why.ends_with("is not valid") {
        "the certificate of the object store is not trusted; install its CA certificate on this machine, or specify that file in the variable SSL_CERT_FILE".into()
    } else if why.contains("does not use TLS") {
        "the object store does not use TLS; rsm.config.endpoint must begin with http://".into()
    } else {
        format!("TLS with the object store has failed: {why}")
    }
}

fn of_connection(text: &str) -> String {
    let has = |part: &str| text.contains(part);
    let words = if has("proxy authorization required") {
        PROXY_LOGIN
    } else if has("tunnel error: failed to create") {
        "the proxy cannot be reached; check the variable HTTPS_PROXY"
    } else if has("tunnel error") {
        "the proxy does not connect to the object store; check its rules, or list the object store in the variable NO_PROXY"
    } else if has("dns error") {
        "the name of the object store cannot be resolved; check rsm.config.endpoint, and the region or the storage account"
    } else if has("Connection refused") {
        "the object store refuses connections; check rsm.config.endpoint, and that the object store runs"
    } else if has("timed out") || has("deadline has elapsed") {
        "the object store has not answered in time; check rsm.config.endpoint and the network"
    } else if let Some(error) = os_error(text) {
        return format!("the connection to the object store has failed: {error}");
    } else {
        "the answer of the object store is incomplete, or not that of an object store; check rsm.config.endpoint"
    };
    words.to_owned()
}

fn os_error(text: &str) -> Option<io::Error> {
    let number = word_after(text, "(os error ")?.parse().ok()?;
    Some(io::Error::from_raw_os_error(number))
}

/// Why the credentials of a role or an identity cannot be fetched. `text` comes from [`Cause::text_of`].
pub(super) fn of_credentials(provider: Provider, text: &str) -> Failure {
    let has = |part: &str| text.contains(part);
    let configs = provider.credential_configs();
    if has("token file") {
        let why = os_error(text)
            .map(|error| format!(": {error}"))
            .unwrap_or_default();
        return Failure::Lasting(format!(
            "the file with the token of the role cannot be read{why}; check the service account of the pod, and that the user of klamm may read the file"
        ));
    }
    let of_machine = [
        "/latest/api/token",
        "/latest/meta-data",
        "/metadata/identity",
        "/computeMetadata",
    ];
    let is_of_machine = of_machine.into_iter().any(has);
    let no_role = || {
        Failure::Lasting(format!(
            "no credentials were found, and the machine has no role; set {configs}"
        ))
    };
    let status = word_after(text, "status code: ").and_then(|it| it.parse::<u16>().ok());
    let code = word_after(text, "<Code>");
    match status {
        Some(status) if cause::is_passing(status, code) && status != 404 => {
            Failure::Passing(format!(
                "the service that issues credentials has answered with HTTP status {status}; that usually passes within minutes"
            ))
        }
        Some(_) if is_of_machine => no_role(),
        Some(status) => {
            let error = code.map_or(format!("HTTP status {status}"), |code| {
                format!("the error {code}")
            });
            Failure::Lasting(format!(
                "the service that issues credentials refuses them, with {error}; check the role or identity, and that it trusts this service account"
            ))
        }
        // Google's service refuses connections in the first seconds of a pod.
        None if has("/computeMetadata") && has("Connection refused") => Failure::Passing(format!(
            "the metadata service refuses the connection; if that lasts, the machine has no role, so set {configs}"
        )),
        None if is_of_machine && has("(Connect)") => no_role(),
        // Only the response to this request has the limit, so the connection succeeds.
        None if has("/latest/api/token") && has("timed out") => Failure::Passing(format!(
            "the metadata service of the machine does not answer; in a container, raise the machine's hop limit to 2, or set {configs}"
        )),
        None => Failure::Passing(format!(
            "the service that issues credentials cannot be reached, or its answer is not valid; check the network and the certificates of this machine, or set {configs}"
        )),
    }
}

/// Why the library rejects its settings. Its text can contain them.
pub(super) fn of_settings(provider: Provider, text: &str) -> String {
    let has = |part: &str| text.contains(part);
    let configs = provider.credential_configs();
    match provider {
        _ if has("HTTP client") => {
            "the variables for the proxy or its certificate are not valid".into()
        }
        Provider::S3 if has("Missing SecretAccessKey") || has("Missing AccessKeyId") => {
            format!("only one of {configs} is set")
        }
        Provider::S3 => "a variable AWS_… or a config rsm.config.* is not valid".into(),
        Provider::Azure if has("Invalid Access Key") => {
            "the key of the storage account is not base64; check rsm.config.azure.account.key"
                .into()
        }
        Provider::Azure if has("SAS") => {
            "the shared access signature is not valid; check rsm.config.azure.sas.token".into()
        }
        Provider::Azure => "a variable AZURE_… or a config rsm.config.* is not valid".into(),
        Provider::Google if has("external_account") => format!(
            "credentials of the type external_account are not supported; use the identity of the pod or machine, or set {configs} to the key of a service account"
        ),
        Provider::Google => match os_error(text) {
            Some(error) => format!(
                "the file with the key of the service account cannot be read: {error}; check rsm.config.gcs.credentials.path"
            ),
            None => format!(
                "the credentials are not the key of a service account in JSON; check {configs}, and the variables GOOGLE_…"
            ),
        },
    }
}
