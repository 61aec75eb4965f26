//! Lets the owner of a connection count large responses before they take memory.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;

/// Larger responses need admission. That leaves room for a fetch of 2 MiB.
pub(super) const LARGE_RESPONSE: usize = 3 << 20;

/// Memory that is returned on drop.
pub type Admitted = Box<dyn Send>;

/// Waits until there is memory for a response of this size. The connection reads nothing meanwhile, so a caller
/// must not keep a large response while it waits for another.
#[derive(Clone)]
pub struct Admission(pub Arc<dyn Fn(usize) -> BoxFuture<'static, Admitted> + Send + Sync>);

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Admission")
    }
}
