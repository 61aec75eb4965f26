//! A client's login as texts, so that a command can hand it to the nodes. It has the contents of files: a node reads
//! a file for a client only if its own configuration names that file (decision 0028).

use super::credentials::{Credentials, token};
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

/// The path of the file from which the command has read the token.
pub fn token_file(login: &Login) -> Option<&str> {
    login.0.get(token::FILE).map(String::as_str)
}

/// Whether the tokens come from a server.
pub fn has_provider(login: &Login) -> bool {
    login.0.contains_key(token::URL)
}

impl ClientOptions {
    /// Unless it `reads_file`, the client keeps the token that the command has read. The error shows no secret.
    pub fn with_login(self, login: &Login, reads_file: bool) -> Result<Self, String> {
        let text = |key: &str| {
            login
                .0
                .get(key)
                .map(String::as_str)
                .filter(|_| reads_file || key != token::FILE)
        };
        Ok(Self {
            credentials: Credentials::from_texts(text)?,
            tls: TlsClient::from_texts(text)?,
            ..self
        })
    }
}
