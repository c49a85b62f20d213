//! Schedules.
//!
//! A schedule fires inside the state machine, so each run happens once. The leader computes the
//! next run time and writes it to the log. If each member computed it, members with different time
//! zone data would diverge.

use super::{
    rows::{Key, Row},
    timers::Timer,
    tx::Tx,
};
use crate::{
    error::{Error, Kind, missing, require},
    model::{
        schedule::{Schedule, ScheduleStatus},
        task::{TaskSpec, check_name},
    },
};

const MAX_SCHEDULES: u64 = 4096;

impl Row for ScheduleStatus {
    type Id = String;

    fn key(name: &String) -> Key {
        Key::new(b'z').name(name)
    }
}

impl Tx<'_> {
    pub(super) fn set_schedule(
        &mut self,
        name: &String,
        schedule: Option<Box<Schedule>>,
    ) -> Result<(), Error> {
        let old = self.view().load::<ScheduleStatus>(name);
        let Some(schedule) = schedule.map(|boxed| *boxed) else {
            old.ok_or_else(|| missing(Kind::Schedule, name))?;
            self.meta.schedules -= 1;
            self.meta.unplanned.retain(|other| other != name);
            self.rows.set(&ScheduleStatus::key(name), None);
            return Ok(());
        };
        check_name(name)?;
        schedule.task.check()?;
        require(schedule.task.len() <= 64 << 10, "scheduled task too large: the limit is 64 KiB")?;
        require(
            schedule.task.id.is_none(),
            "a scheduled task can't have an id: it would be pushed only once",
        )?;
        require(
            schedule.cron.len() + schedule.zone.len() <= 1024,
            "cron expression and time zone too long: the limit is 1 KiB",
        )?;
        let row = match old {
            // Keep the next run time: setting the schedule on every program start must not skip a
            // run that is due.
            Some(old)
                if (&old.schedule.cron, &old.schedule.zone) == (&schedule.cron, &schedule.zone) =>
            {
                self.rows.write(&ScheduleStatus::key(name), &ScheduleStatus { schedule, ..old });
                return Ok(());
            }
            Some(old) => ScheduleStatus { schedule, ..old },
            None => {
                require(
                    self.meta.schedules < MAX_SCHEDULES,
                    "too many schedules: the limit is 4,096",
                )?;
                self.meta.schedules += 1;
                ScheduleStatus {
                    name: name.clone(),
                    schedule,
                    next: None,
                    last: None,
                    fired: 0,
                    skipped: 0,
                    plan: (0, 0),
                }
            }
        };
        self.ask_for_plan(row, self.now());
        Ok(())
    }

    fn ask_for_plan(&mut self, mut row: ScheduleStatus, after: u64) {
        row.next = None;
        row.plan = (after, self.next_serial());
        self.rows.write(&ScheduleStatus::key(&row.name), &row);
        if !self.meta.unplanned.contains(&row.name) {
            self.meta.unplanned.push(row.name);
        }
    }

    pub(super) fn plan(&mut self, name: &String, number: u64, next: Option<u64>) {
        let row = self.view().load::<ScheduleStatus>(name);
        let Some(row) = row.filter(|row| row.plan.1 == number) else { return };
        self.meta.unplanned.retain(|other| other != name);
        let next = next.filter(|next| *next > row.plan.0);
        self.rows.write(&ScheduleStatus::key(name), &ScheduleStatus { next, plan: (0, 0), ..row });
        self.set_timer(next.unwrap_or(u64::MAX), Timer::Schedule(name.clone()));
    }

    pub(super) fn on_schedule_timer(&mut self, name: &String) {
        let Some(mut row) = self.view().load::<ScheduleStatus>(name) else { return };
        let Some(time) = row.next.filter(|next| *next <= self.now()) else { return };
        match self.push(TaskSpec { at: Some(time), ..row.schedule.task.clone() }) {
            Ok(pushed) if !pushed.is_duplicate => row.fired += 1,
            _ => row.skipped += 1,
        }
        row.last = Some(time);
        let after = if row.schedule.catches_up { time } else { self.now() };
        self.ask_for_plan(row, after);
    }
}
