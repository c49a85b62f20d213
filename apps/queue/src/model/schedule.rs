//! Recurring tasks.
//!
//! When clocks change, a fixed time comes once, as in Vixie cron. Lists and ranges such as
//! `30 2,14` count as fixed times. If the minute or the hour begins with `*`, the schedule follows
//! the clock.

use croner::{
    Cron,
    errors::CronError,
    parser::{CronParser, FixedTimeRule},
};
use jiff::{Timestamp, ZonedDateTime};
use minicbor::{Decode, Encode};

use super::task::TaskSpec;
use crate::error::Error;

/// A task that is pushed on a cron schedule, once per run even if the leader changes.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Schedule {
    /// The cron expression, such as `30 2 * * MON-FRI` or `@daily`. With six fields, the first is
    /// seconds. If neither the minute nor the hour starts with `*`, a run that falls on a daylight
    /// saving change happens exactly once: at the first occurrence of a repeated time, or right
    /// after a skipped hour.
    #[n(0)] pub cron: String,
    /// The name of the time zone, such as `Europe/Berlin`. Default: `UTC`.
    #[n(1)] pub zone: String,
    /// Whether every run missed while the broker was down gets a task. Otherwise only the first
    /// missed run does.
    #[n(2)] pub catches_up: bool,
    /// The task to push. If it has a unique key, a run is skipped while an earlier task is
    /// unfinished.
    #[n(3)] pub task: TaskSpec,
}

impl Schedule {
    /// Returns a schedule in UTC.
    pub fn new(cron: impl Into<String>, task: TaskSpec) -> Self {
        Self { cron: cron.into(), zone: "UTC".to_owned(), catches_up: false, task }
    }

    /// Describes the schedule, and lists up to `count` runs after `after` (in milliseconds since
    /// 1970).
    ///
    /// # Errors
    /// The cron expression or the time zone is invalid.
    pub fn preview(&self, after: u64, count: usize) -> Result<Preview, Error> {
        let cron = self.parse()?;
        let describe =
            |time: ZonedDateTime| (millis(&time), time.strftime("%a %F %T %Z").to_string());
        let next = cron.iter_after(self.in_zone(after)?).take(count).map(describe).collect();
        Ok(Preview { meaning: cron.describe(), next, warnings: self.warnings() })
    }

    /// Returns the first run time after `after`, both in milliseconds since 1970.
    pub(crate) fn next(&self, after: u64) -> Result<u64, Error> {
        let next = self.parse()?.find_next_occurrence(&self.in_zone(after)?, false);
        Ok(millis(&next.map_err(|error| self.invalid(&error))?))
    }

    /// Returns the cron fields without the seconds. A name such as `@daily` is one field.
    fn fields(&self) -> Vec<&str> {
        let fields = self.cron.split_whitespace();
        fields.clone().skip(usize::from(fields.count() > 5)).collect()
    }

    fn parse(&self) -> Result<Cron, Error> {
        // Vixie cron's rule for daylight saving changes.
        let rule = match self.fields()[..] {
            [minute, hour, ..] if !minute.starts_with('*') && !hour.starts_with('*') => {
                FixedTimeRule::All
            }
            _ => FixedTimeRule::NoWildcard,
        };
        let parser = CronParser::builder().fixed_time_rule(rule).build();
        parser.parse(&self.cron).map_err(|error| self.invalid(&error))
    }

    fn invalid(&self, error: &CronError) -> Error {
        let form = "expected minute, hour, day, month and weekday, as in `30 2 * * MON-FRI`";
        Error::Invalid(format!("invalid cron expression {:?} ({error}): {form}", self.cron))
    }

    fn in_zone(&self, millis: u64) -> Result<ZonedDateTime, Error> {
        let zone = &self.zone;
        let time = Timestamp::from_second((millis / 1000) as i64).and_then(|time| time.in_tz(zone));
        time.map_err(|_| {
            Error::Invalid(format!("unknown time zone {zone:?}: use a name such as Europe/Berlin"))
        })
    }

    /// Returns warnings for expressions that are valid, but mean something else in other cron
    /// dialects or are common mistakes.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let [minute, hour, day, _, weekday, ..] = self.fields()[..] else { return Vec::new() };
        let has_seconds = self.cron.split_whitespace().count() > 5;
        let is_any = |field| matches!(field, "*" | "?");
        let step = |field: &str| field.strip_prefix("*/")?.parse::<u32>().ok();
        let is_uneven =
            |field, whole: u32| step(field).is_some_and(|step| !whole.is_multiple_of(step));
        let warnings = [
            (has_seconds, "with more than five fields, the first field is seconds, not minutes"),
            (
                has_seconds && weekday.starts_with(|first: char| first.is_ascii_digit()),
                "weekday 1 is Monday, not Sunday as in Quartz: write names such as MON",
            ),
            (
                !is_any(day) && !is_any(weekday) && !weekday.starts_with('+'),
                "the schedule fires if either the day of the month or the weekday matches: put + \
                 before the weekday to require both",
            ),
            (
                is_uneven(minute, 60) || is_uneven(hour, 24),
                "a step restarts every hour or day, so the intervals will be uneven",
            ),
        ];
        warnings.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.into()).collect()
    }
}

fn millis(time: &ZonedDateTime) -> u64 {
    time.timestamp().as_millisecond().unsigned_abs()
}

/// A description of a schedule, for a person to check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Preview {
    /// The cron expression in words.
    pub meaning: String,
    /// The next run times: in milliseconds since 1970, and as text in the schedule's zone.
    pub next: Vec<(u64, String)>,
    /// Warnings about likely mistakes in the expression.
    pub warnings: Vec<String>,
}

/// A schedule in the broker. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct ScheduleStatus {
    /// The schedule's name.
    #[n(0)] pub name: String,
    /// The schedule's definition.
    #[n(1)] pub schedule: Schedule,
    /// The next run time. `None` if there is none, or if the leader hasn't computed it yet.
    #[n(2)] pub next: Option<u64>,
    /// The last run time.
    #[n(3)] pub last: Option<u64>,
    /// The number of runs that pushed a task.
    #[n(4)] pub fired: u64,
    /// The number of runs skipped because the unique key was taken, or the queue or the broker was
    /// full.
    #[n(5)] pub skipped: u64,
    /// The pending request for the leader to compute the next run time: the time to search from,
    /// and the request's serial number.
    #[n(6)] pub(crate) plan: (u64, u64),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(cron: &str, zone: &str, after: &str) -> Result<[String; 3], Error> {
        let schedule = Schedule { zone: zone.into(), ..Schedule::new(cron, TaskSpec::default()) };
        let mut time = after.parse::<Timestamp>().unwrap().as_millisecond() as u64;
        schedule.next(time)?;
        Ok([(); 3].map(|()| {
            time = schedule.next(time).unwrap();
            Timestamp::from_millisecond(time as i64).unwrap().to_string()[5..16].to_owned()
        }))
    }

    #[test]
    fn a_daily_time_comes_once_on_the_days_when_clocks_change() {
        let spring = times("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00:00Z").unwrap();
        assert_eq!(spring, ["03-28T01:30", "03-29T01:00", "03-30T00:30"]);
        let autumn = times("30 2 * * *", "Europe/Berlin", "2026-10-24T00:00:00.5Z").unwrap();
        assert_eq!(autumn, ["10-24T00:30", "10-25T00:30", "10-26T01:30"]);
    }

    #[test]
    fn lists_and_ranges_of_fixed_times_come_once_when_clocks_change() {
        let berlin = |cron, after| times(cron, "Europe/Berlin", after).unwrap();
        let autumn = "2026-10-24T23:45:00Z";
        let spring = "2026-03-29T00:45:00Z";
        assert_eq!(berlin("30 2,14 * * *", autumn), ["10-25T00:30", "10-25T13:30", "10-26T01:30"]);
        assert_eq!(berlin("30 2,14 * * *", spring), ["03-29T01:00", "03-29T12:30", "03-30T00:30"]);
        assert_eq!(berlin("30 2-4 * * *", autumn), ["10-25T00:30", "10-25T02:30", "10-25T03:30"]);
        assert_eq!(berlin("30 2-4 * * *", spring), ["03-29T01:00", "03-29T01:30", "03-29T02:30"]);
        assert_eq!(
            berlin("0 0 0-8/2 * * *", autumn),
            ["10-25T00:00", "10-25T03:00", "10-25T05:00"]
        );
    }

    #[test]
    fn times_with_a_wildcard_follow_the_clock_through_both_hours() {
        for cron in ["0 * * * *", "0 0 * * * *", "@hourly"] {
            let autumn = times(cron, "Europe/Berlin", "2026-10-24T23:45:00Z").unwrap();
            assert_eq!(autumn, ["10-25T00:00", "10-25T01:00", "10-25T02:00"], "{cron}");
        }
    }

    #[test]
    fn ambiguous_expressions_get_a_warning() {
        let preview = |cron| Schedule::new(cron, TaskSpec::default()).preview(0, 1).unwrap();
        for (cron, warning) in [
            ("30 2 * * * *", "the first field is seconds"),
            ("0 30 2 ? * 1", "Quartz"),
            ("0 0 */2 * MON", "or the weekday"),
            ("*/45 * * * *", "step restarts"),
            ("0 */5 * * *", "step restarts"),
        ] {
            assert!(preview(cron).warnings.concat().contains(warning), "{cron}");
        }
        for cron in ["30 2 * * 1-5", "*/15 */6 1 * *", "0 0 1-7 * +MON", "@daily"] {
            assert_eq!(preview(cron).warnings, [""; 0], "{cron}");
        }
        for sunday in ["0 0 * * 0", "0 0 * * 7"] {
            assert_eq!(preview(sunday).next, [(259_200_000, "Sun 1970-01-04 00:00:00 UTC".into())]);
        }
    }

    #[test]
    fn invalid_and_impossible_schedules_are_rejected() {
        for (cron, zone) in [("0 0 30 2 *", "UTC"), ("daily", "UTC"), ("@daily", "Berlin")] {
            assert!(times(cron, zone, "2026-01-01T00:00:00Z").is_err(), "{cron} {zone}");
        }
    }
}
