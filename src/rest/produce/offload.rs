//! Keeps long computations away from the threads of the runtime.

/// More JSON than this takes over a millisecond.
const QUICK_BYTES: usize = 256 << 10;

/// Runs `work` on `bytes` of JSON. With a schema, even a small record can take long.
pub async fn convert<T: Send + 'static>(
    bytes: usize,
    has_schema: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes <= QUICK_BYTES && !has_schema {
        return work();
    }
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and drops this task next.
        Err(_) => std::future::pending().await,
    }
}
