//! Jobs as text for people. All that workers and other people wrote is sanitized here.

use std::time::{Duration, UNIX_EPOCH};

use aether_jobs::{Counters, Key, TaskError};
use aether_mesh::Clock;
use aether_node_api::jobs::{Job, JobLogEntry, JobMessage, JobNode, JobTask};
use aether_node_frame::terminal::output::{self, sanitize};
use comfy_table::{Cell, Color};
use indicatif::{HumanBytes, HumanCount};

/// The number of unfinished tasks that `status` lists.
const MAX_TASKS: usize = 40;
/// The engine's counters of input that it has left out.
const SKIPPED: [&str; 7] = [
    "bad lines",
    "empty rows",
    "missing fields",
    "missing values",
    "repeated headers",
    "rows above headers",
    "unfinished lines",
];
/// The last millisecond that RFC 3339 can express.
const MAX_TIME: u64 = 253_402_300_799_999;

pub(super) fn count(number: usize, noun: &str) -> String {
    format!("{} {noun}{}", HumanCount(number as u64), if number == 1 { "" } else { "s" })
}

fn date(millis: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(millis.min(MAX_TIME));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// Formats the time from `start` to `end`, or to now.
fn span(start: u64, end: Option<u64>) -> String {
    let millis = end.unwrap_or_else(Clock::wall_millis).saturating_sub(start);
    let seconds = Duration::from_millis(millis).as_secs_f64();
    if seconds < 10.0 { format!("{seconds:.1}s") } else { output::duration(seconds) }
}

/// Returns an indented field to append to a message; nothing if it is empty.
fn field(name: &str, text: Option<&str>) -> String {
    let line =
        |(at, line)| format!("\n  {:<7} {}", if at == 0 { name } else { "" }, sanitize(line));
    text.unwrap_or_default().lines().enumerate().map(line).collect()
}

/// Describes what a worker reported, on several lines.
pub(crate) fn message(details: &JobMessage, task: Option<&str>, node: Option<&str>) -> String {
    let headline = if details.message.is_empty() { "succeeded" } else { &details.message };
    // Indenting the further lines of a command would change its quoted text.
    let repeat = details.repeat.as_ref().map(|command| {
        format!("\n  repeat  {}", command.lines().map(sanitize).collect::<Vec<_>>().join("\n"))
    });
    let parts = [
        headline.lines().map(sanitize).collect::<Vec<_>>().join("\n  "),
        field("task", task),
        field("node", node),
        field("split", details.split.as_deref()),
        field("stderr", Some(&details.stderr)),
        repeat.unwrap_or_default(),
    ];
    parts.concat()
}

pub(super) fn entry(entry: &JobLogEntry) -> String {
    message(&entry.details, entry.task.as_deref(), entry.node.as_deref())
}

pub(super) fn task_error(error: TaskError) -> anyhow::Error {
    anyhow::Error::msg(message(&error.into(), None, None))
}

fn counter((name, value): (&String, &u64)) -> String {
    format!("{}: {}", sanitize(name), HumanCount(*value))
}

/// Returns a line for each kind of input that the result doesn't include.
pub(super) fn skipped(counters: &Counters) -> Vec<String> {
    let skips = counters.iter().filter(|(name, _)| SKIPPED.contains(&name.as_str()));
    let mut lines = Vec::from_iter(skips.map(|skip| format!("skipped {}", counter(skip))));
    lines.extend(
        counters
            .get("filtered rows")
            .map(|rows| format!("--where left out {}", count(*rows as usize, "row"))),
    );
    lines
}

/// Names the nodes whose files a result lacks.
pub(super) fn gaps(job: &Job) -> Option<String> {
    let all = job.sharers.len();
    let present = all.saturating_sub(job.left_out.len());
    let line = |(node, why): (_, &String)| format!("\n  without {node}: {}", sanitize(why));
    let absent: String = job.left_out.iter().map(line).collect();
    (!absent.is_empty()).then(|| format!("partial result, from {present} of {all} nodes{absent}"))
}

/// Returns what limits or supports the trust in a result.
fn caveats(job: &Job) -> Vec<String> {
    let mut lines = Vec::from_iter(gaps(job));
    lines.extend(job.result.iter().flat_map(|result| &result.notes).map(|note| sanitize(note)));
    for (node, tasks) in &job.outvoted {
        lines.push(format!("node {node} was outvoted in {}", count(*tasks as usize, "task")));
    }
    lines.extend(job.promise.as_deref().map(sanitize));
    if let Some(last) = job.log.last().filter(|_| job.failure.is_none()) {
        let (what, text) = match last.details.message.as_str() {
            "" => ("said", last.details.stderr.lines().last()),
            message => ("had a failed attempt", message.lines().next()),
        };
        let task = last.task.as_deref().unwrap_or("a task");
        let text = text.unwrap_or_default();
        lines.push(sanitize(&format!("{task} {what}: {text} (see `aether job logs {}`)", job.id)));
    }
    lines
}

/// Returns what is printed after a result.
pub(super) fn summary(job: &Job) -> String {
    let mut headline = format!("job {} took {}", job.id, span(job.submitted, job.ended));
    if !job.sharers.is_empty() && job.left_out.is_empty() {
        headline += &format!(", with the files of {}", count(job.sharers.len(), "node"));
    }
    if job.result.as_ref().is_some_and(|result| result.bytes == 0) {
        headline += "; its result is empty";
    }
    [vec![headline], skipped(&job.counters), caveats(job)].concat().join("\n")
}

fn state(job: &Job) -> Cell {
    let phase = job.phases.iter().find(|phase| phase.done < phase.total);
    match (job.state.as_str(), phase) {
        ("running", Some(now)) => Cell::new(format!("{} {} of {}", now.phase, now.done, now.total)),
        ("succeeded", _) if !job.left_out.is_empty() => Cell::new("partial").fg(Color::Yellow),
        ("succeeded", _) => Cell::new(&job.state).fg(Color::Green),
        ("failed", _) => Cell::new(&job.state).fg(Color::Red),
        _ => Cell::new(&job.state),
    }
}

pub(super) fn list(jobs: &[Job]) -> anyhow::Result<()> {
    if jobs.is_empty() {
        output::note("no jobs yet; `aether job run --help` has examples");
        return Ok(());
    }
    let mut table = output::table(&["JOB", "STATE", "SUBMITTED", "TIME", "RESULT", "NAME"]);
    for job in jobs {
        let size = job.result.as_ref().map(|result| HumanBytes(result.bytes).to_string());
        table.add_row([
            Cell::new(&job.id),
            state(job),
            Cell::new(date(job.submitted)),
            Cell::new(span(job.submitted, job.ended)),
            Cell::new(size.as_deref().unwrap_or("-")),
            Cell::new(sanitize(&job.name)),
        ]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

pub(super) fn status(job: &Job) -> anyhow::Result<()> {
    let word = if job.has_ended() { "after" } else { "for" };
    let mut fields = vec![
        ("job", job.id.clone()),
        ("name", sanitize(&job.name)),
        ("state", format!("{} {word} {}", job.state, span(job.submitted, job.ended))),
        ("submitted", date(job.submitted)),
        ("key", job.key.clone()),
    ];
    fields.extend(job.coordinator.clone().map(|node| ("run by", node)));
    fields.extend(job.stall.as_deref().map(|why| ("stalled", sanitize(why))));
    for phase in &job.phases {
        fields.push((&phase.phase, format!("{} of {}", phase.done, phase.total)));
    }
    fields.extend(job.counters.iter().map(|entry| ("counter", counter(entry))));
    if let Some(result) = &job.result {
        let size = HumanBytes(result.bytes);
        let holders = count(result.holders.len(), "node");
        fields.push((
            "result",
            format!("{size}, written to {holders}, kept until {}", date(result.expires)),
        ));
    } else if job.state == "succeeded" {
        fields.push(("result", "expired or deleted".to_owned()));
    }
    fields.extend(caveats(job).into_iter().map(|line| ("note", line)));
    fields.extend(job.failure.as_ref().map(|failure| ("failure", entry(failure))));
    output::fields(fields)?;
    if job.tasks.is_empty() {
        return Ok(());
    }
    let mut table = output::table(&["TASK", "FAILURES", "STATE"]);
    table.add_rows(job.tasks.iter().take(MAX_TASKS).map(task_row));
    output::line(&format!("\n{}", table.trim_fmt()))?;
    if job.tasks.len() > MAX_TASKS {
        output::note("more tasks are unfinished: see -o json");
    }
    Ok(())
}

fn task_row(task: &JobTask) -> [String; 3] {
    let running =
        |(node, since): (_, &u64)| format!("running for {} on {node}", span(*since, None));
    let waiting = task.waits_for.as_deref().map(|what| format!("waits for {}", sanitize(what)));
    let states: Vec<String> = task.running.iter().map(running).chain(waiting).collect();
    [sanitize(&task.task), task.failures.to_string(), states.join("\n")]
}

pub(super) fn log(entries: &[JobLogEntry]) -> anyhow::Result<()> {
    if entries.is_empty() {
        output::note("no attempt has failed, and no finished command has written to stderr");
    }
    for logged in entries {
        output::line(&format!("{} {}", date(logged.time), entry(logged)))?;
    }
    Ok(())
}

pub(super) fn nodes(nodes: &[JobNode], key: Option<Key>) -> anyhow::Result<()> {
    if nodes.is_empty() {
        output::note("no node runs jobs; start one with --allow-commands \"$(aether job key)\"");
        return Ok(());
    }
    let has_key = |keys: &[String]| key.is_some_and(|key| keys.contains(&key.to_string()));
    let mut table = output::table(&["NODE", "STATE", "SLOTS", "ALLOWS YOU", "SHARES"]);
    for node in nodes {
        let allows = match (has_key(&node.allow_commands), has_key(&node.allow_jobs)) {
            (true, _) => "commands",
            (false, true) => "built-ins",
            (false, false) => "nothing",
        };
        let offer = match node.is_up {
            true => [Cell::new("up").fg(Color::Green), node.slots.into(), allows.into()],
            false => [Cell::new("absent").fg(Color::Red), "-".into(), "-".into()],
        };
        let shares = Cell::new(sanitize(&node.shares.join(" ")));
        table.add_row([Cell::new(&node.node)].into_iter().chain(offer).chain([shares]));
    }
    Ok(output::line(&table.trim_fmt())?)
}
