//! Who a client is and what it may do: principals, TLS, SASL and access control lists.

pub mod authorizer;
pub mod groups;
pub mod principal;
pub mod sasl;
pub mod tls;

pub use groups::Groups;
pub use principal::Principal;
