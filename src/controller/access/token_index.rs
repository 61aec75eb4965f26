//! Finds a delegation token by its HMAC, which the metadata does not store.

use std::collections::HashMap;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use klamm_base::metadata::access::{DelegationToken, TokensById};
use klamm_network::security::sasl::token_hmac;

#[derive(Default)]
pub struct TokenIndex {
    secret_key: String,
    tokens: TokensById,
    /// The ids of `tokens` by a digest of their HMACs, so that the time of a search reveals no HMAC.
    ids: HashMap<[u8; 32], Arc<str>>,
}

impl TokenIndex {
    /// Computes HMACs only for tokens that were added or removed since the last call.
    pub fn find<'a>(
        &mut self,
        tokens: &'a TokensById,
        secret_key: &str,
        hmac: &[u8],
    ) -> Option<&'a Arc<DelegationToken>> {
        if self.secret_key != secret_key {
            *self = Self::default();
            self.secret_key = secret_key.to_owned();
        }
        let old = std::mem::replace(&mut self.tokens, tokens.clone());
        for (id, before, after) in tokens.changes_since(&old) {
            let key = || digest(&token_hmac(secret_key, id));
            match (before, after) {
                (None, _) => drop(self.ids.insert(key(), id.clone())),
                (_, None) => drop(self.ids.remove(&key())),
                _ => {}
            }
        }
        tokens.get(self.ids.get(&digest(hmac))?)
    }
}

fn digest(hmac: &[u8]) -> [u8; 32] {
    Sha256::digest(hmac).into()
}
