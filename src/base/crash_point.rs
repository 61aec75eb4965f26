//! Crash points: places where a test can kill the process like `kill -9`, or cause a panic.
//! Release builds have none.

/// Kills the process if `CRASH_AT` contains this name: `name`, or `name:3` for the third time.
#[cfg(debug_assertions)]
pub fn crash_point(name: &str) {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    static PLACE: OnceLock<Option<(String, u64)>> = OnceLock::new();
    static REACHED: AtomicU64 = AtomicU64::new(0);
    let place = PLACE.get_or_init(|| {
        let wanted = std::env::var("CRASH_AT").ok()?;
        let (name, count) = wanted.split_once(':').unwrap_or((&wanted, "1"));
        Some((name.to_owned(), count.parse().ok()?))
    });
    let Some((wanted, count)) = place else { return };
    if wanted == name && REACHED.fetch_add(1, Ordering::Relaxed) + 1 == *count {
        let _ =
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
    }
}

/// Does nothing in release builds.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub fn crash_point(_name: &str) {}

/// Panics if this name is in the list `PANIC_AT`, and removes it from the list. Commas separate the names.
#[cfg(debug_assertions)]
pub fn panic_point(name: &str) {
    use std::sync::LazyLock;

    use parking_lot::Mutex;

    static PLACES: LazyLock<Mutex<Vec<String>>> = LazyLock::new(|| {
        let list = std::env::var("PANIC_AT").unwrap_or_default();
        Mutex::new(list.split(',').map(str::to_owned).collect())
    });
    let found = PLACES.lock().extract_if(.., |place| place == name).next();
    assert!(found.is_none(), "PANIC_AT names {name}");
}

/// Does nothing in release builds.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub fn panic_point(_name: &str) {}
