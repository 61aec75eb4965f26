//! Tests of the explanations for the errors of cloud stores.

use hyper::HeaderMap;

use super::*;

const SECRET: &str = "THESECRET";

/// Whether the failure is repeated, and its words.
fn parts(failure: Failure) -> (bool, String) {
    let parts = match failure {
        Failure::Passing(words) => (true, words),
        Failure::Lasting(words) => (false, words),
        Failure::Missing => panic!("only a read finds an object missing"),
    };
    assert!(!parts.1.contains(SECRET), "{parts:?}");
    parts
}

fn response(status: u16, code: &str) -> Cause {
    let body = match code {
        "" => format!("<html>{SECRET}</html>"),
        code => format!("<Error><Code>{code}</Code><Message>{SECRET}</Message></Error>"),
    };
    Cause::Rejected(Rejection::of(status, &HeaderMap::new(), body.as_bytes()))
}

#[test]
fn responses_are_explained_and_only_passing_ones_are_repeated() {
    use Provider::{Azure, Google, S3};
    for (provider, status, code, is_repeated, words) in [
        (S3, 503, "SlowDown", true, "throttling requests"),
        (S3, 500, "InternalError", true, "InternalError"),
        (S3, 400, "RequestTimeout", true, "RequestTimeout"),
        (S3, 502, "", true, "502"),
        (S3, 404, "", true, "restarting"),
        (S3, 404, "NoSuchBucket", false, "does not exist"),
        (S3, 404, "NoSuchKey", false, "virtual.hosted"),
        (S3, 403, "AccessDenied", false, "kms:Decrypt"),
        (S3, 403, "QuotaExceeded", false, "quota"),
        (S3, 507, "XMinioStorageFull", false, "free space"),
        (S3, 501, "NotImplemented", false, "NotImplemented"),
        (
            S3,
            400,
            "KMS.DisabledException",
            false,
            "KMS.DisabledException",
        ),
        (S3, 400, "KMS.ThrottlingException", true, "KMS"),
        (S3, 403, "", false, "proxy"),
        (S3, 407, "", false, "proxy requires authentication"),
        (S3, 301, "", false, "rsm.config.region"),
        (Azure, 503, "ServerBusy", true, "throttling requests"),
        (
            Azure,
            404,
            "ContainerNotFound",
            false,
            "container does not exist",
        ),
        (
            Azure,
            403,
            "AuthenticationFailed",
            false,
            "azure.account.key",
        ),
        (
            Azure,
            403,
            "AuthorizationPermissionMismatch",
            false,
            "Blob Data Contributor",
        ),
        (
            Google,
            401,
            "AuthenticationRequired",
            false,
            "gcs.credentials",
        ),
        (Google, 403, "AccessDenied", false, "Storage Object User"),
    ] {
        let found = parts(of_request(provider, &response(status, code)));
        assert!(
            found.0 == is_repeated && found.1.contains(words),
            "{status} {code}: {found:?}"
        );
    }
}

#[test]
fn only_the_store_says_that_an_object_is_missing() {
    assert!(response(404, "NoSuchKey").is_missing() && response(404, "BlobNotFound").is_missing());
    for code in ["", "NoSuchBucket", "ContainerNotFound", "404"] {
        assert!(!response(404, code).is_missing(), "{code}");
    }
}

#[test]
fn errors_without_a_status_are_explained() {
    for (text, is_repeated, words) in [
        (
            "DeleteObjects request failed for key k: THESECRET (code: InternalError)",
            true,
            "InternalError",
        ),
        (
            "DeleteObjects request failed for key k: THESECRET (code: AccessDenied)",
            false,
            "s3:DeleteObject",
        ),
        (
            "Bulk delete request failed for key k: THESECRET (code: 503)",
            true,
            "503",
        ),
        (
            "Server returned error response: <Error><Code>SlowDown</Code>THESECRET",
            true,
            "throttling requests",
        ),
        (
            "client error (Connect)\ntunnel error: proxy authorization required",
            false,
            "proxy requires authentication",
        ),
        (
            "client error (Connect)\ntunnel error: unsuccessful",
            true,
            "proxy does not connect",
        ),
        (
            "http://host?sig=THESECRET\nConnection reset by peer (os error 104)",
            true,
            "connection to the object store has failed",
        ),
    ] {
        let found = parts(of_request(Provider::S3, &Cause::of_text(text.into())));
        assert!(
            found.0 == is_repeated && found.1.contains(words),
            "{text}: {found:?}"
        );
    }
}

#[test]
fn errors_of_roles_name_their_own_cause() {
    let status = "Server returned non-2xx status code:";
    let token = "Error performing PUT http://host/latest/api/token in 1s";
    for (text, is_repeated, words) in [
        (
            format!("{status} 403 Forbidden: <Code>AccessDenied</Code>{SECRET}"),
            false,
            "trusts this service account",
        ),
        (
            format!("{status} 400 Bad Request: {{\"error\": \"{SECRET}\"}}"),
            false,
            "HTTP status 400",
        ),
        (
            format!("{status} 503 Service Unavailable: {SECRET}"),
            true,
            "issues credentials",
        ),
        (
            "Failed to read token file '/t': Permission denied (os error 13)".into(),
            false,
            "token of the role cannot be read",
        ),
        (
            format!("{token}\nclient error (Connect)\noperation timed out"),
            false,
            "has no role",
        ),
        (
            "GET http://host/computeMetadata/v1/\nclient error (Connect)\nConnection refused"
                .into(),
            true,
            "if that lasts",
        ),
        (
            format!("GET http://host/latest/meta-data/iam/ - {status} 404 Not Found"),
            false,
            "has no role",
        ),
        (
            format!("{token}\nerror sending request\noperation timed out"),
            true,
            "hop limit",
        ),
        (
            "client error (Connect)\ndns error".into(),
            true,
            "cannot be reached",
        ),
    ] {
        let found = parts(of_credentials(Provider::S3, &text));
        assert!(
            found.0 == is_repeated && found.1.contains(words),
            "{text}: {found:?}"
        );
    }
}
