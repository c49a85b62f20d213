//! The limits of the dead-letter stream.
//!
//! The state machine creates the stream without limits, and stores dead letters even beyond the
//! quota. The leader sets the limits as ordinary stream settings.
//!
//! An update without `max_bytes` keeps the limits that it doesn't name. The default size rises with
//! the quota. If you lower the quota to less than twice the configured size, the size returns to
//! the default. No other stream can have the name or the subjects of `DEAD_LETTERS`.

use crate::{
    error::Error,
    machine::{
        log::Log,
        op::{Mode, Op, StreamOp},
        rows::Rows,
        streams::{StreamRow, find},
    },
    model::stream::{DEAD_LETTERS, StreamConfig},
};

fn default_max_bytes(quota: u64) -> u64 {
    (quota / 4).max(1)
}

/// Returns the highest allowed `max_bytes`, which leaves room for the other streams.
fn highest_max_bytes(quota: u64) -> u64 {
    (quota / 2).max(1)
}

/// Returns the rows of the dead-letter stream, if it exists.
pub(crate) fn letters(rows: &dyn Rows) -> Option<(StreamRow, Log)> {
    find(rows, &DEAD_LETTERS.to_owned()).ok()
}

/// Returns the settings with `max_bytes` set to its default.
fn with_defaults(config: StreamConfig, quota: u64) -> StreamConfig {
    StreamConfig { max_bytes: Some(default_max_bytes(quota)), ..config }
}

fn update(config: StreamConfig) -> Op {
    Op::Stream(DEAD_LETTERS.to_owned(), StreamOp::Put(Box::new(config), Mode::Update))
}

/// Returns an operation that sets the dead-letter stream's default size limit, if the stream has no
/// limit or its limit exceeds its allowed share of the quota.
pub(super) fn bound(rows: &dyn Rows) -> Option<Op> {
    let (stream, log) = letters(rows)?;
    let meta = rows.meta();
    // If the data outside the dead-letter stream already exceeds the quota, the quota may have been
    // set by mistake, and dropping dead letters wouldn't make room.
    let would_help = meta.size - log.bytes < meta.quota;
    let is_too_high = |max| max > highest_max_bytes(meta.quota) && would_help;
    let needs_limit = stream.config.max_bytes.is_none_or(is_too_high);
    needs_limit.then(|| update(with_defaults(stream.config, meta.quota)))
}

/// Returns the operation that raises the default limit along with the quota.
pub(super) fn follow_quota(rows: &dyn Rows, new_quota: u64) -> Option<Op> {
    let config = letters(rows)?.0.config;
    let quota = rows.meta().quota;
    let follows = new_quota > quota && config.max_bytes == Some(default_max_bytes(quota));
    follows.then(|| update(with_defaults(config, new_quota)))
}

/// Validates a user's settings for the dead-letter stream. If the settings have no `max_bytes`, the
/// current limits are kept.
pub(crate) fn complete(rows: &dyn Rows, config: StreamConfig) -> Result<StreamConfig, Error> {
    let quota = rows.meta().quota;
    let old = letters(rows).map(|(stream, _)| stream.config).filter(|old| old.max_bytes.is_some());
    match (config.max_bytes, old) {
        (Some(max), _) if max > highest_max_bytes(quota) => Err(Error::Invalid(format!(
            "max_bytes of {DEAD_LETTERS} is {max}, more than half of the broker's quota of {quota} \
             bytes: lower it, or raise the quota"
        ))),
        (Some(_), _) => Ok(config),
        (None, None) => Ok(with_defaults(config, quota)),
        (None, Some(old)) => {
            let max_age = config.max_age.or(old.max_age);
            Ok(StreamConfig { max_bytes: old.max_bytes, max_age, ..config })
        }
    }
}
