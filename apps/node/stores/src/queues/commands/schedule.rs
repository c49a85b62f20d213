//! `aether queue schedule`.

use std::iter::{once, repeat};

use aether_mesh::Clock;
use aether_node_api::queues::NewSchedule;
use aether_node_frame::terminal::{Common, Connected, Output, output};
use aether_queue::tasks::{Schedule, TaskSpec};
use serde_json::json;

use super::{new_task, settings};
use crate::queues::cli::ScheduleArgs;

/// The number of upcoming run times to show.
const SHOWN: usize = 3;

pub(super) async fn run(
    common: &Common,
    node: &Connected,
    args: ScheduleArgs,
) -> anyhow::Result<()> {
    let ScheduleArgs { name, cron, task, zone, catch_up } = args;
    let mut times = Schedule::new(&cron, TaskSpec::default());
    times.zone = zone.clone().unwrap_or(times.zone);
    let preview = times.preview(Clock::wall_millis(), SHOWN)?;
    let new = NewSchedule { cron, zone, catches_up: Some(catch_up), task: new_task(task)? };
    let schedules = node.explain(node.client.schedules().await)?;
    let old = schedules.into_iter().find(|schedule| schedule.name == name);
    let queue = &new.task.queue;
    let is_queue_new = settings(node, queue).await?.is_none();
    node.explain(node.client.set_schedule(&name, &new).await)?;
    if let Some(old) = &old {
        let was = output::sanitize(&format!("'{}' in {} for {}", old.cron, old.zone, old.queue));
        output::note(&format!("replaced the schedule {name}, which was {was}"));
    }
    if is_queue_new {
        output::note(&format!("queue {queue} doesn't exist yet: the first task creates it"));
    }
    preview.warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
    let (millis, texts): (Vec<_>, Vec<_>) = preview.next.into_iter().unzip();
    match common.output {
        Output::Json => output::json(&json!({
            "meaning": preview.meaning,
            "next": millis,
            "replaced": old,
            "warnings": preview.warnings,
        }))?,
        Output::Table => {
            let next = once("next").chain(repeat("")).zip(texts);
            output::fields(once(("times", preview.meaning)).chain(next))?;
        }
    }
    Ok(())
}
