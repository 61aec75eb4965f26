//! Gives a conversion a thread if it can take long.

use klamm_web::{Error, compute};

/// More JSON than this takes over a millisecond.
const QUICK_BYTES: usize = 256 << 10;

/// Runs `work` on `bytes` of JSON. With a schema, even a small record can take long.
pub async fn convert<T: Send + 'static>(
    bytes: usize,
    has_schema: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    if bytes <= QUICK_BYTES && !has_schema {
        return Ok(work());
    }
    compute(work).await
}
