//! Tasks that recur.

use croner::Cron;
use jiff::Timestamp;
use minicbor::{Decode, Encode};

use super::TaskSpec;
use crate::error::Error;

/// A task that is pushed at each of some times: once, whichever member leads.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Schedule {
    /// The times, as in a crontab: `30 2 * * MON-FRI` or `@daily`. A sixth field goes in front, and
    /// is the second.
    #[n(0)] pub cron: String,
    /// The name of the time zone, such as `Europe/Berlin`. Default: `UTC`.
    #[n(1)] pub zone: String,
    /// Whether each time that passed while the broker was down gets a task. If not, the first does.
    #[n(2)] pub catches_up: bool,
    /// The task. With a unique key, a time is skipped while an earlier task is unfinished.
    #[n(3)] pub task: TaskSpec,
}

impl Schedule {
    /// Returns a schedule in UTC.
    pub fn new(cron: impl Into<String>, task: TaskSpec) -> Self {
        Self { cron: cron.into(), zone: "UTC".to_owned(), catches_up: false, task }
    }

    /// Returns the first of its times after one, in milliseconds since 1970.
    pub(crate) fn next(&self, after: u64) -> Result<u64, Error> {
        let Self { cron, zone, .. } = self;
        let form = "write minute, hour, day, month and weekday, as in `30 2 * * MON-FRI`";
        let wrong = |error| Error::Invalid(format!("{cron:?} is no schedule ({error}): {form}"));
        let start = Timestamp::from_second((after / 1000) as i64).and_then(|it| it.in_tz(zone));
        let start = start.map_err(|_| {
            Error::Invalid(format!("{zone:?} is no time zone: write one like Europe/Berlin"))
        })?;
        let next = cron.parse::<Cron>().and_then(|it| it.find_next_occurrence(&start, false));
        Ok(next.map_err(wrong)?.timestamp().as_millisecond().unsigned_abs())
    }
}

/// A schedule in the broker. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct ScheduleStatus {
    /// Its name.
    #[n(0)] pub name: String,
    /// What was set.
    #[n(1)] pub schedule: Schedule,
    /// Its next time, unless it has none or the leader has yet to work that out.
    #[n(2)] pub next: Option<u64>,
    /// Its last time.
    #[n(3)] pub last: Option<u64>,
    /// The times that got a task.
    #[n(4)] pub fired: u64,
    /// The times that got none: the unique key was held, or the queue or the broker was full.
    #[n(5)] pub skipped: u64,
    /// The time after which the next is looked for, and the number of that search.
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
    fn what_never_comes_is_refused() {
        for (cron, zone) in [("0 0 30 2 *", "UTC"), ("daily", "UTC"), ("@daily", "Berlin")] {
            assert!(times(cron, zone, "2026-01-01T00:00:00Z").is_err(), "{cron} {zone}");
        }
    }
}
