//! A job's progress on stderr: a bar for each phase on a terminal, and stalls in any case.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use aether_node_api::jobs::{Job, JobTask};
use aether_node_frame::terminal::output;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

const TASKS: &str = "{prefix:>7} {bar:30.cyan/blue} {pos} of {len}{msg}";
const BYTES: &str = "{prefix:>7} {bar:30.cyan/blue} {bytes} of {total_bytes}";

/// The time without progress after which the command says what the job waits for.
const BLOCKED: Duration = Duration::from_secs(2);
/// The same while tasks are running.
const SLOW: Duration = Duration::from_secs(15);

#[expect(clippy::disallowed_methods, reason = "a command owns its clock")]
pub(super) fn now() -> Instant {
    Instant::now()
}

/// The display. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Progress(Arc<Mutex<Display>>);

#[derive(Default)]
struct Display {
    area: MultiProgress,
    bars: Vec<ProgressBar>,
    last_stall: String,
}

impl Progress {
    fn display(&self) -> MutexGuard<'_, Display> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn bar(&self, name: &str, template: &str, total: u64) -> ProgressBar {
        let mut display = self.display();
        if let Some(bar) = display.bars.iter().find(|bar| bar.prefix() == name) {
            bar.set_length(total);
            return bar.clone();
        }
        let style = ProgressStyle::with_template(template).expect("the template is valid");
        let bar = ProgressBar::new(total).with_style(style).with_prefix(name.to_owned());
        let bar = display.area.add(bar);
        display.bars.push(bar.clone());
        bar
    }

    pub(super) fn phase(&self, name: &str, done: u32, total: u32, running: u32) {
        let bar = self.bar(name, TASKS, total.into());
        bar.set_position(done.into());
        bar.set_message(if running > 0 { format!(", {running} running") } else { String::new() });
    }

    /// Returns a bar that counts bytes from zero.
    pub(super) fn transfer(&self, name: &str, total: u64) -> ProgressBar {
        let bar = self.bar(name, BYTES, total);
        bar.set_position(0);
        bar
    }

    /// Prints why nothing happens, unless that was the last thing printed.
    pub(super) fn stalled(&self, why: &str) {
        let mut display = self.display();
        if display.last_stall != why {
            why.clone_into(&mut display.last_stall);
            display.area.suspend(|| output::note(&output::sanitize(why)));
        }
    }

    /// Shows a job in which no task has finished for the time `idle`.
    pub(super) fn job(&self, job: &Job, idle: Duration) {
        // A bar of no tasks would look full.
        for phase in job.phases.iter().take_while(|phase| phase.total > 0) {
            self.phase(&phase.phase, phase.done, phase.total, phase.running);
        }
        if let Some(why) = stall(job, idle) {
            self.stalled(&why);
        }
    }

    /// Removes the bars, before anything else is printed.
    pub(super) fn clear(&self) {
        self.display().bars.drain(..).for_each(|bar| bar.finish_and_clear());
    }
}

fn stall(job: &Job, idle: Duration) -> Option<String> {
    if idle < BLOCKED {
        return None;
    }
    let running = |task: &JobTask| {
        Some(format!("{} is still running on {}", task.task, task.running.keys().next()?))
    };
    let waiting =
        |task: &JobTask| Some(format!("{} waits for {}", task.task, task.waits_for.as_ref()?));
    job.stall.clone().or_else(|| match job.tasks.iter().find_map(running) {
        Some(slow) => (idle >= SLOW).then_some(slow),
        None => job.tasks.iter().find_map(waiting),
    })
}
