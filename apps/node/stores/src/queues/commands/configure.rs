//! `aether queue configure`.

use std::time::Duration;

use aether_node_api::queues::QueueSettings;
use aether_node_frame::terminal::{Common, Connected, output, unchanged};

use super::{settings, show};
use crate::queues::cli::QueueArgs;

pub(super) async fn run(common: &Common, node: &Connected, args: &QueueArgs) -> anyhow::Result<()> {
    let queue = &args.queue;
    let old = settings(node, queue).await?;
    let was = old.unwrap_or_default();
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
    let new = QueueSettings {
        lease_seconds: seconds(args.lease).or(was.lease_seconds),
        max_attempts: args.max_attempts.or(was.max_attempts),
        backoff_seconds: seconds(args.backoff).or(was.backoff_seconds),
        max_backoff_seconds: seconds(args.max_backoff).or(was.max_backoff_seconds),
        retention_seconds: seconds(args.retention).or(was.retention_seconds),
        max_depth: args.max_depth.unwrap_or(was.max_depth),
        concurrency: args.concurrency.unwrap_or(was.concurrency),
        rate: args.rate.unwrap_or(was.rate),
        key_concurrency: args.key_concurrency.unwrap_or(was.key_concurrency),
        key_rate: args.key_rate.unwrap_or(was.key_rate),
    };
    if old != Some(new) {
        node.explain(node.client.configure_queue(queue, &new).await)?;
    }
    unchanged::note_if(old == Some(new), "the queue already has these settings");
    if old.is_none() {
        output::note(&format!("created the queue {queue}, which did not exist"));
    }
    let present = node.explain(node.client.queue(queue).await)?.settings;
    warnings(&present).for_each(|warning| output::note(&format!("warning: {warning}")));
    show::settings(common, &present)
}

/// Returns warnings for settings that are valid but probably unintended.
fn warnings(settings: &QueueSettings) -> impl Iterator<Item = &'static str> {
    let warnings = [
        (
            settings.max_depth == Some(0),
            "a max-depth of 0 rejects every push; use `none` for no limit",
        ),
        (
            settings.retention_seconds == Some(0.0),
            "a retention of 0 deletes a finished task immediately, with its id and result",
        ),
        (
            settings.lease_seconds.is_some_and(|lease| lease < 1.0),
            "a lease below 1s can expire before it is renewed, so a task may run twice",
        ),
        (
            settings.backoff_seconds > settings.max_backoff_seconds,
            "backoff exceeds max-backoff, so every retry waits max-backoff",
        ),
    ];
    warnings.into_iter().filter_map(|(applies, warning)| applies.then_some(warning))
}
