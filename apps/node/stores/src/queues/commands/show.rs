//! Table output of `aether queue`.

use aether_mesh::Clock;
use aether_node_api::queues::{
    MessageStream, Queue, QueueSettings, Schedule, Task, TaskContent, TaskState, Worker,
};
use aether_node_frame::terminal::{
    Common, Output,
    output::{self, sanitize},
};
use indicatif::HumanBytes;
use serde::Serialize;

/// Prints rows under a header of space-separated column names.
pub(super) fn table<const N: usize>(
    header: &str,
    rows: impl Iterator<Item = [String; N]>,
) -> anyhow::Result<()> {
    let mut table = output::table(&header.split(' ').collect::<Vec<_>>());
    table.add_rows(rows.map(|row| row.map(|cell| sanitize(&cell))));
    Ok(output::line(&table.trim_fmt())?)
}

/// Formats a timestamp relative to now, such as `5m 3s ago`.
pub(super) fn relative(millis: u64) -> String {
    let now = Clock::wall_millis();
    let time = output::duration(now.abs_diff(millis) as f64 / 1000.0);
    if millis > now { format!("in {time}") } else { format!("{time} ago") }
}

/// Formats a duration setting in the syntax that its flag accepts.
pub(super) fn time(seconds: Option<f64>) -> Option<String> {
    let time = std::time::Duration::try_from_secs_f64(seconds?).ok()?;
    Some(humantime::format_duration(time).to_string())
}

fn word(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").to_lowercase()
}

pub(super) fn text(content: &TaskContent) -> String {
    let len = || content.clone().into_bytes().unwrap_or_default().len();
    content.text.clone().unwrap_or_else(|| format!("({} of binary data)", HumanBytes(len() as u64)))
}

/// Truncates a text to fit a table cell.
pub(super) fn short(text: &str) -> String {
    let line: String = text.lines().next().unwrap_or_default().chars().take(60).collect();
    if line.len() < text.trim_end().len() { line + "…" } else { line }
}

/// What `aether queue list` shows.
#[derive(Serialize)]
pub(super) struct Overview {
    pub(super) queues: Vec<Queue>,
    pub(super) streams: Vec<MessageStream>,
}

pub(super) fn overview(Overview { queues, streams }: &Overview) -> anyhow::Result<()> {
    if queues.is_empty() && streams.is_empty() {
        output::note("no queues or streams yet: try `aether queue push mail hello`");
    }
    let rows = queues.iter().map(|queue| {
        let oldest =
            if queue.ready > 0 { output::duration(queue.oldest_seconds) } else { String::new() };
        [
            queue.name.clone(),
            (queue.ready + queue.waiting).to_string(),
            queue.delayed.to_string(),
            queue.leased.to_string(),
            queue.dead.to_string(),
            queue.completed.to_string(),
            oldest,
            queue.stall.clone().unwrap_or_default(),
        ]
    });
    if !queues.is_empty() {
        table("QUEUE READY DELAYED LEASED DEAD DONE OLDEST STALL", rows)?;
    }
    let rows = streams.iter().flat_map(|stream| {
        let mut head: [String; 8] = Default::default();
        head[0].clone_from(&stream.name);
        head[1] = stream.messages.to_string();
        head[2] = HumanBytes(stream.bytes).to_string();
        [head].into_iter().chain(stream.consumers.iter().map(|consumer| {
            let pending = consumer.pending.to_string();
            let unacked = consumer.unacked.to_string();
            let dead = consumer.dead.to_string();
            let idle =
                (consumer.pending > 0).then(|| format!("last used {}", relative(consumer.active)));
            let stall = consumer.stall.clone().or(idle).unwrap_or_default();
            let name = consumer.name.clone();
            [String::new(), String::new(), String::new(), name, pending, unacked, dead, stall]
        }))
    });
    if !streams.is_empty() {
        table("STREAM MESSAGES SIZE CONSUMER PENDING UNACKED DEAD STALL", rows)?;
    }
    Ok(())
}

pub(super) fn tasks(tasks: &[Task]) -> anyhow::Result<()> {
    let rows = tasks.iter().map(|task| {
        let number = task.task.to_string();
        let attempts = task.attempts.to_string();
        let payload = text(&task.payload);
        let worker = task.worker.clone().unwrap_or_default();
        let error = task.error.as_deref().map(short).unwrap_or_default();
        [number, relative(task.since), attempts, worker, short(&payload), error]
    });
    table("TASK SINCE ATTEMPTS WORKER PAYLOAD ERROR", rows)
}

pub(super) fn task(common: &Common, task: &Task) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(task)?);
    }
    let is_due = task.due > Clock::wall_millis() && task.state != TaskState::Dead;
    let due = if is_due { format!(", ends {}", relative(task.due)) } else { String::new() };
    let fields = [
        ("queue", Some(task.queue.clone())),
        ("state", Some(format!("{} since {}{due}", word(&task.state), relative(task.since)))),
        ("attempts", Some(task.attempts.to_string())),
        ("id", task.id.clone()),
        ("kind", task.kind.clone()),
        ("key", task.key.clone()),
        ("worker", task.worker.clone()),
        ("payload", Some(text(&task.payload))),
        ("error", task.error.clone()),
        ("result", task.result.as_ref().map(text)),
    ];
    let lines = fields.iter().flat_map(|(name, text)| {
        let lines = text.iter().flat_map(|text| text.lines()).enumerate();
        lines.map(|(at, line)| (if at == 0 { *name } else { "" }, sanitize(line)))
    });
    Ok(output::fields(lines)?)
}

pub(super) fn settings(common: &Common, settings: &QueueSettings) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(settings)?);
    }
    let count = |count: Option<u32>| count.map(|count| count.to_string());
    let rate = |rate: Option<f64>| rate.map(|rate| format!("{} per second", rate as f32));
    let rows = [
        ("lease", time(settings.lease_seconds)),
        ("max-attempts", count(settings.max_attempts)),
        ("backoff", time(settings.backoff_seconds)),
        ("max-backoff", time(settings.max_backoff_seconds)),
        ("retention", time(settings.retention_seconds)),
        ("max-depth", settings.max_depth.map(|depth| depth.to_string())),
        ("concurrency", count(settings.concurrency)),
        ("rate", rate(settings.rate)),
        ("key-concurrency", count(settings.key_concurrency)),
        ("key-rate", rate(settings.key_rate)),
    ];
    let rows = rows.map(|(name, value)| [name.to_owned(), value.unwrap_or_else(|| "none".into())]);
    table("SETTING VALUE", rows.into_iter())
}

pub(super) fn workers(workers: &[Worker]) -> anyhow::Result<()> {
    let rows = workers.iter().map(|worker| {
        let queues = worker.queues.join(" ");
        let task = worker.last_lease.map(relative).unwrap_or_default();
        [
            worker.name.clone(),
            short(&queues),
            word(&worker.signal),
            relative(worker.seen),
            task,
            short(&worker.about),
        ]
    });
    table("WORKER QUEUES SIGNAL SEEN LAST-TASK ABOUT", rows)
}

pub(super) fn schedules(schedules: &[Schedule]) -> anyhow::Result<()> {
    let rows = schedules.iter().map(|schedule| {
        let times = format!("{} {}", schedule.cron, schedule.zone);
        let next = schedule.next.map(relative);
        let [fired, skipped] = [schedule.fired, schedule.skipped].map(|count| count.to_string());
        [
            schedule.name.clone(),
            times,
            schedule.queue.clone(),
            next.unwrap_or_default(),
            fired,
            skipped,
        ]
    });
    table("SCHEDULE TIMES QUEUE NEXT FIRED SKIPPED", rows)
}
