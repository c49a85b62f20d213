//! The log's filter: that of the settings, and a change of it while the node runs.
//!
//! A process has one log, so this state is the process's too.

use std::{
    sync::{LazyLock, OnceLock},
    time::Duration,
};

use aether_node_api::diagnostics::LogLevel;
use aether_node_frame::settings::values::parse_filter;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tracing::level_filters::LevelFilter;

const MAX_FILTER: usize = 1024;

#[derive(Default)]
struct Filters {
    configured: String,
    changed: Option<String>,
    until: Option<Instant>,
}

impl Filters {
    fn current(&self) -> &str {
        self.changed.as_ref().unwrap_or(&self.configured)
    }
}

type Apply = Box<dyn Fn(&str) + Send + Sync>;

static FILTERS: LazyLock<watch::Sender<Filters>> = LazyLock::new(watch::Sender::default);
static APPLY: OnceLock<Apply> = OnceLock::new();

/// Takes charge of the filter of a log that has started, which `apply` replaces.
pub fn install(configured: &str, apply: impl Fn(&str) + Send + Sync + 'static) {
    configure(configured);
    APPLY.get_or_init(|| Box::new(apply));
}

/// Sets the filter of the settings, and ends any change.
pub fn configure(filter: &str) {
    update(|filters| *filters = Filters { configured: filter.to_owned(), ..Filters::default() });
}

/// Applies the result under the lock, so that the log has the filter that is shown.
fn update(change: impl FnOnce(&mut Filters)) {
    FILTERS.send_modify(|filters| {
        change(filters);
        if let Some(apply) = APPLY.get() {
            apply(filters.current());
        }
    });
}

#[expect(clippy::disallowed_methods, reason = "an operator's time limit is by the real clock")]
fn now() -> Instant {
    Instant::now()
}

pub(super) fn get() -> LogLevel {
    let filters = FILTERS.borrow();
    LogLevel {
        filter: filters.current().to_owned(),
        configured: filters.configured.clone(),
        remaining_seconds: filters.until.map(|until| until.duration_since(now()).as_secs_f64()),
    }
}

/// Replaces the configured filter, or with `None` returns to it.
pub(super) fn set(filter: Option<String>, time: Option<Duration>) {
    update(|filters| {
        filters.changed = filter;
        filters.until = time.map(|time| now() + time);
    });
    announce();
}

fn announce() {
    let LogLevel { filter, remaining_seconds, .. } = get();
    tracing::info!(filter, seconds = remaining_seconds.map(f64::round), "the log's filter changed");
}

/// Ends each change at its time limit.
pub(super) async fn expire_until(stop: impl Future<Output = ()>) {
    let mut changes = FILTERS.subscribe();
    let mut stop = std::pin::pin!(stop);
    loop {
        let until = changes.borrow_and_update().until;
        tokio::select! {
            () = &mut stop => return,
            _ = changes.changed() => {}
            () = sleep_until(until.unwrap_or_else(now)), if until.is_some() => {
                update(|filters| {
                    // Another change may have come this very moment.
                    if filters.until == until {
                        filters.changed = None;
                        filters.until = None;
                    }
                });
                announce();
            }
        }
    }
}

/// Validates a filter as the settings do. Also refuses a lone word that is no level: it would be
/// taken for a module, so that a typing error would silence the log.
pub(super) fn parse(text: &str) -> Result<String, String> {
    const EXPECTED: &str = "expected levels (off, error, warn, info, debug, trace), each alone or \
                            after a module, such as warn,aether=debug";
    if text.len() > MAX_FILTER {
        return Err(format!("invalid filter: {} bytes, the limit is {MAX_FILTER}", text.len()));
    }
    let text = text.split(',').map(str::trim).collect::<Vec<_>>().join(",");
    let filter = parse_filter(&text).map_err(|why| format!("invalid filter {why}"))?;
    let is_level = |word: &&str| !word.is_empty() && word.parse::<LevelFilter>().is_ok();
    let mut levels = filter.split(',').filter_map(|directive| directive.rsplit('=').next());
    match levels.find(|word| !is_level(word)) {
        Some(word) => Err(format!("invalid filter {text:?}: {word:?} is no level; {EXPECTED}")),
        None => Ok(filter),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_that_would_silence_the_log_by_mistake_is_refused() {
        assert_eq!(parse("warning, aether_mesh=DEBUG").unwrap(), "warn,aether_mesh=DEBUG");
        for wrong in ["", "dbug", "aether=loud", "aether=", "warn,,", &"info,".repeat(300)] {
            assert!(parse(wrong).unwrap_err().starts_with("invalid filter"), "{wrong}");
        }
    }
}
