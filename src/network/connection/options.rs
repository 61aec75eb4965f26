//! Options of a client.

use std::time::Duration;

use super::admission::Admission;
use super::credentials::Credentials;
use super::resolver::Resolver;
use crate::security::tls::TlsClient;

/// Name, timeouts and limits of a client.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    pub client_id: String,
    /// Whom the client claims to be; `None` if it does not authenticate itself.
    pub credentials: Option<Credentials>,
    /// `None` if connections are not encrypted.
    pub tls: Option<TlsClient>,
    pub resolver: Resolver,
    /// Maximum time to open a connection. The first look-up of a name has `request_timeout` before that.
    pub connect_timeout: Duration,
    /// Maximum time for the response to one request.
    pub request_timeout: Duration,
    /// Maximum time for one operation with all its retries, for example during leader elections.
    pub operation_timeout: Duration,
    /// Maximum size of a response in bytes.
    pub max_response_bytes: usize,
    /// Size up to which a response gets all its memory at once, so that it is not copied while it
    /// grows. The memory of larger ones grows with the received bytes.
    pub reserved_bytes: usize,
    pub admission: Option<Admission>,
    /// Checks the counts in each response before it is decoded. Only the APIs that links use work then.
    pub checks_responses: bool,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            client_id: "klamm".into(),
            credentials: None,
            tls: None,
            resolver: Resolver::default(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            operation_timeout: Duration::from_secs(60),
            max_response_bytes: 256 << 20,
            reserved_bytes: 64 << 10,
            admission: None,
            checks_responses: false,
        }
    }
}
