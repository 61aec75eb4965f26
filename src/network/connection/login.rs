//! A client's login as texts, so that a command can hand it to the nodes. It has the contents of files and
//! no paths: a node must not read files for a client (decision 0028).

use super::credentials::Credentials;
use super::options::ClientOptions;
use crate::security::tls::TlsClient;
use klamm_base::metadata::links::Login;

pub fn login_of(credentials: Option<&Credentials>, tls: Option<&TlsClient>) -> Login {
    let mut login = Login::default();
    login
        .0
        .extend(credentials.into_iter().flat_map(Credentials::texts));
    login.0.extend(tls.into_iter().flat_map(TlsClient::texts));
    login
}

impl ClientOptions {
    /// The error shows no secret.
    pub fn with_login(self, login: &Login) -> Result<Self, String> {
        let text = |key: &str| login.0.get(key).map(String::as_str);
        Ok(Self {
            credentials: Credentials::from_texts(text)?,
            tls: TlsClient::from_texts(text)?,
            ..self
        })
    }
}
