//! Time that passes more slowly on a crowded machine.
//!
//! A thread counts its own short sleeps, and not what it waits for a processor in between. So
//! deadlines stretch while the nodes are starved too, and stand still while the machine does.

use std::{
    io,
    sync::{
        LazyLock, Once,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    thread,
    time::{Duration, Instant, UNIX_EPOCH},
};

use anyhow::Result;

const TICK: Duration = Duration::from_millis(20);
/// The limit of any wait for which no time is promised. Only a fault exceeds it.
pub(crate) const PATIENCE: Duration = Duration::from_secs(90);

static HAS_HISTORY_ENDED: AtomicBool = AtomicBool::new(false);

/// Returns the time since the first call.
pub(crate) fn now() -> Duration {
    static TICKS: AtomicU32 = AtomicU32::new(0);
    static TICKER: Once = Once::new();
    TICKER.call_once(|| {
        thread::spawn(|| {
            loop {
                thread::sleep(TICK);
                // Schedulers favour a thread that wakes up. At times this one queues like others.
                if TICKS.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) {
                    thread::yield_now();
                }
            }
        });
    });
    TICK * TICKS.load(Ordering::Relaxed)
}

/// Returns the real time since the first call, for measurements and for what nodes promise.
#[expect(clippy::disallowed_methods, reason = "this module owns the clock")]
pub(crate) fn real() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// Returns the date and time, as in RFC 3339.
#[expect(clippy::disallowed_methods, reason = "this module owns the clock")]
pub(crate) fn date() -> String {
    humantime::format_rfc3339_millis(std::time::SystemTime::now()).to_string()
}

/// Prints a line of the history, with this time and that of the nodes' logs.
pub(crate) fn note(event: &str) {
    let utc = UNIX_EPOCH.elapsed().unwrap_or_default();
    let minutes = utc.as_secs() / 60;
    let seconds = utc.as_secs_f64() % 60.0;
    let utc = format!("{:02}:{:02}:{seconds:05.2}", minutes / 60 % 24, minutes % 60);
    let _in_order = io::stdout().lock();
    if !HAS_HISTORY_ENDED.load(Ordering::Relaxed) {
        println!("  {:6.2} {utc} {event}", now().as_secs_f64());
    }
}

/// Drops later notes, so that threads which still run print nothing after the verdict.
pub(crate) fn end_history() {
    HAS_HISTORY_ENDED.store(true, Ordering::Relaxed);
}

/// Waits until a condition holds, asking ever less often. Returns `false` after `limit`.
pub(crate) fn wait(limit: Duration, holds: impl FnMut() -> bool) -> bool {
    poll(limit, TICK, holds)
}

/// Like [`wait`], for a question that is much work for the nodes.
pub(crate) fn wait_slowly(limit: Duration, holds: impl FnMut() -> bool) -> bool {
    poll(limit, Duration::from_secs(1), holds)
}

/// Repeats an attempt until it succeeds, and fails with its last error.
pub(crate) fn until<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last = None;
    wait(PATIENCE, || last.insert(attempt()).is_ok());
    last.expect("a wait makes at least one attempt")
}

fn poll(limit: Duration, least_pause: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let began = now();
    loop {
        let waited = now() - began;
        if holds() {
            return true;
        }
        if waited >= limit {
            return false;
        }
        thread::sleep((waited / 8).min(25 * TICK).max(least_pause));
    }
}

/// Lets real time pass, where no verdict depends on it.
pub(crate) fn pass(seconds: u64) {
    thread::sleep(Duration::from_secs(seconds));
}
