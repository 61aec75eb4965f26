//! Access control lists, credentials, quotas and delegation tokens.

mod acls;
mod client_quotas;
mod delegation_tokens;
mod scram;
pub(super) mod token_index;
