//! Command parsing, and the mapping between job and task priorities.

use std::time::Duration;

use crate::tasks::TaskState;

/// The maximum length of a command's line.
pub(super) const MAX_LINE: usize = 224;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command<'a> {
    Put { priority: u32, delay: Duration, ttr: Duration, len: u32 },
    Use(&'a str),
    Watch(&'a str),
    Ignore(&'a str),
    Reserve(Option<Duration>),
    ReserveJob(u64),
    Delete(u64),
    Release(u64, u32, Duration),
    Bury(u64, u32),
    Touch(u64),
    Peek(u64),
    PeekNext(TaskState),
    Kick(u32),
    KickJob(u64),
    Stats,
    StatsJob(u64),
    StatsTube(&'a str),
    ListTubes,
    ListUsed,
    ListWatched,
    Pause(&'a str, Duration),
    Quit,
}

pub(super) const VERBS: &str = "put peek peek-ready peek-delayed peek-buried reserve \
    reserve-with-timeout delete release use watch ignore bury kick touch stats stats-job \
    stats-tube list-tubes list-tube-used list-tubes-watched pause-tube";

fn tube(name: &str) -> Option<&str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-+/;.$_()".contains(&byte);
    (name.len() <= 200 && !name.starts_with('-') && name.bytes().all(is_plain)).then_some(name)
}

fn seconds(text: &str) -> Option<Duration> {
    text.parse::<u32>().ok().map(|seconds| Duration::from_secs(seconds.into()))
}

fn read<'a>(words: &[&'a str]) -> Option<Command<'a>> {
    Some(match *words {
        ["put", priority, delay, ttr, len] => Command::Put {
            priority: priority.parse().ok()?,
            delay: seconds(delay)?,
            ttr: seconds(ttr)?.max(Duration::from_secs(1)),
            len: len.parse().ok()?,
        },
        ["use", name] => Command::Use(tube(name)?),
        ["watch", name] => Command::Watch(tube(name)?),
        ["ignore", name] => Command::Ignore(tube(name)?),
        ["reserve"] => Command::Reserve(None),
        ["reserve-with-timeout", wait] => Command::Reserve(Some(seconds(wait)?)),
        ["reserve-job", id] => Command::ReserveJob(id.parse().ok()?),
        ["delete", id] => Command::Delete(id.parse().ok()?),
        ["release", id, priority, delay] => {
            Command::Release(id.parse().ok()?, priority.parse().ok()?, seconds(delay)?)
        }
        ["bury", id, priority] => Command::Bury(id.parse().ok()?, priority.parse().ok()?),
        ["touch", id] => Command::Touch(id.parse().ok()?),
        ["peek", id] => Command::Peek(id.parse().ok()?),
        ["peek-ready"] => Command::PeekNext(TaskState::Ready),
        ["peek-delayed"] => Command::PeekNext(TaskState::Delayed),
        ["peek-buried"] => Command::PeekNext(TaskState::Dead),
        ["kick", most] => Command::Kick(most.parse().ok()?),
        ["kick-job", id] => Command::KickJob(id.parse().ok()?),
        ["stats"] => Command::Stats,
        ["stats-job", id] => Command::StatsJob(id.parse().ok()?),
        ["stats-tube", name] => Command::StatsTube(tube(name)?),
        ["list-tubes"] => Command::ListTubes,
        ["list-tube-used"] => Command::ListUsed,
        ["list-tubes-watched"] => Command::ListWatched,
        ["pause-tube", name, time] => Command::Pause(tube(name)?, seconds(time)?),
        ["quit"] => Command::Quit,
        _ => return None,
    })
}

/// Parses a line into its verb and command, or returns the error reply.
pub(super) fn parse(line: &[u8]) -> Result<(&str, Command<'_>), &'static str> {
    let words: Vec<_> =
        str::from_utf8(line).or(Err("BAD_FORMAT"))?.split_ascii_whitespace().collect();
    let verb = words.first().copied().unwrap_or_default();
    let is_known =
        || VERBS.split(' ').chain(["reserve-job", "kick-job"]).any(|known| known == verb);
    let refusal = || if is_known() { "BAD_FORMAT" } else { "UNKNOWN_COMMAND" };
    read(&words).map(|command| (verb, command)).ok_or_else(refusal)
}

/// Whether a line is part of an HTTP request head. A web page can make the request line and the
/// `Host` header exceed the line limit, so that they are skipped, but it can't do so with the
/// `Content-Length` header.
pub(super) fn is_http(line: &[u8]) -> bool {
    let line = line.to_ascii_lowercase();
    [b" http/1.0", b" http/1.1"].iter().any(|version| line.ends_with(*version))
        || ["host:", "content-length:"].iter().any(|name| line.starts_with(name.as_bytes()))
}

/// Maps a job priority (lower is more urgent) to a task priority (higher is more urgent). Job
/// priorities below 128 stay distinct. Larger ones are distinguished only by their three most
/// significant bits.
pub(super) const fn to_priority(job: u32) -> i8 {
    let level = match job.checked_ilog2() {
        Some(log @ 7..) => 128 + 4 * (log - 7) + (job >> (log - 2) & 3),
        _ => job,
    };
    (127 - level as i32) as i8
}

/// Returns the lowest job priority that maps to a task priority.
pub(super) fn from_priority(task: i8) -> u32 {
    match (127 - i32::from(task)).unsigned_abs() {
        level @ ..128 => level,
        level => u32::try_from(u64::from(4 + level % 4) << (level / 4 - 27)).unwrap_or(u32::MAX),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn priorities_keep_their_order(one: u32, shift in 0..32_u32, step: u8) {
            let one = one >> shift;
            let other = one.saturating_add(u32::from(step));
            prop_assert!(to_priority(one) >= to_priority(other));
            prop_assert!(from_priority(to_priority(one)) <= one);
            prop_assert_eq!(to_priority(from_priority(to_priority(one))), to_priority(one));
        }

        #[test]
        fn no_line_panics(line in "(put|use|bury|release|kick|.)( (-?[0-9]{1,21}|.{0,3})){0,5}") {
            prop_assert!(parse(line.as_bytes()).is_err() || line.is_ascii());
        }
    }
}
