//! The forms in which tools and editors write keys and certificates.

use super::*;

/// An authority `root`, an intermediate authority `team`, and `localhost`.
fn files() -> Files {
    let files = Files::new();
    files.sign("root", "root", AUTHORITY);
    files.sign("team", "root", AUTHORITY);
    files.sign("localhost", "team", LEAF);
    files
}

fn open(files: &Files, password: &str) -> Result<ServerTls, String> {
    ServerTls::open(&files.config(&[(KEY_STORE, "store"), ("ssl.key.password", password)]))
}

async fn assert_works(files: &Files, trusted: &str, case: &str) {
    let server = open(files, "secret").unwrap_or_else(|why| panic!("{case}: {why}"));
    let client = TlsClient::new(&files.config(&[(TRUST_STORE, trusted)]), true).unwrap();
    assert_eq!(meet(&server, &client).await, Ok(None), "{case}");
}

#[tokio::test]
async fn keys_are_read_with_the_usual_ciphers() {
    let files = files();
    for command in [
        "pkcs8 -topk8 -v1 PBE-SHA1-3DES",
        "pkcs8 -topk8 -v2 des3",
        "pkcs8 -topk8 -v2 aes-128-cbc -v2prf hmacWithSHA1",
        "ec -aes256",
        "ec -des3",
    ] {
        files.openssl(&format!(
            "{command} -in localhost.key -out key -passout pass:secret"
        ));
        files.join("store", "key localhost.crt team.crt");
        assert_works(&files, "root.crt", command).await;
        files.write("store", &files.read("store").replace('\n', " "));
        assert_works(&files, "root.crt", command).await;
        let error = open(&files, "hunter2").err().unwrap();
        assert!(
            error.ends_with("does not decrypt the private key"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn stores_are_read_in_any_order_and_encoding() {
    let files = files();
    for parts in [
        "root.crt team.crt localhost.crt localhost.key",
        "team.crt localhost.key ca.pem localhost.crt localhost.crt localhost.key",
    ] {
        files.join("store", parts);
        assert_works(&files, "root.crt", parts).await;
    }
    let text = format!("\u{feff}{}", files.read("store").replace('\n', "\r\n"));
    for (case, bytes) in [
        ("a mark and CRLF", text.clone().into_bytes()),
        (
            "UTF-16",
            text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ),
        (
            "Latin-1",
            [b"friendlyName: M\xfcller\n", text.as_bytes()].concat(),
        ),
    ] {
        fs::write(files.path("store"), bytes).unwrap();
        assert_works(&files, "root.crt", case).await;
    }
}

#[tokio::test]
async fn trust_stores_are_read_in_other_forms() {
    let files = files();
    files.join("store", "localhost.key localhost.crt team.crt");
    files.openssl("x509 -in root.crt -outform DER -out root.cer");
    files.openssl("x509 -in root.crt -addtrust serverAuth -out marked.pem");
    files.openssl("pkcs8 -topk8 -in team.key -out key -passout pass:secret");
    files.join("with-key.pem", "key root.crt");
    for store in ["root.cer", "marked.pem", "with-key.pem"] {
        assert_works(&files, store, store).await;
    }
    files.openssl("x509 -in root.crt -addreject anyExtendedKeyUsage -out distrusted.pem");
    files.openssl("crl2pkcs7 -nocrl -certfile root.crt -out root.p7b");
    files.openssl("crl2pkcs7 -nocrl -certfile root.crt -outform DER -out root.p7c");
    for (store, why) in [
        ("distrusted.pem", "no certificate"),
        ("root.p7b", "`openssl pkcs7"),
        ("root.p7c", "`openssl pkcs7"),
    ] {
        let error = TlsClient::new(&files.config(&[(TRUST_STORE, store)]), true).unwrap_err();
        assert!(error.contains(why), "{store}: {error}");
    }
}

#[test]
fn unsupported_keys_are_named_with_a_command() {
    let files = files();
    files.openssl("pkcs8 -topk8 -v1 PBE-SHA1-2DES -in localhost.key -out key -passout pass:secret");
    files.request("small", "-newkey rsa:1024 -subj /CN=small");
    files.sign_request("small", "root", LEAF, "");
    for (parts, form, command) in [
        ("key localhost.crt", "is encrypted with", "`openssl pkcs8"),
        (
            "small.key small.crt",
            "RSA key with 1024 bits",
            "`openssl req",
        ),
    ] {
        files.join("store", parts);
        let error = open(&files, "secret").err().unwrap();
        assert!(error.contains(form) && error.contains(command), "{error}");
    }
}
