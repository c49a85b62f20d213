//! Soak test: writes for minutes to detect stalls, unbounded growth and slowdowns.
//!
//! Each writer writes as fast as it can, one write at a time: to the bare store, to a map of a
//! space, and to a group and a ledger of four members in one process. Every ten seconds a line
//! reports writes per second, the slowest write, process memory and the size of the engine's
//! journals. There is no baseline, so `all` skips this workload.

pub mod trial;

use std::time::Duration;

use trial::{LONGEST, MOST_JOURNALS, MOST_MEMORY, Sample, Subject, Trial};

use crate::{
    process::fresh_within,
    report::{Report, Row},
};

/// The time allowed for a run in addition to its write phase.
const EXTRA_TIME: Duration = Duration::from_secs(300);

/// Writes to each subject for `length`, and returns whether all stayed within the limits.
pub async fn measure(length: Duration) -> bool {
    let mut report = Report::default();
    run(length, &mut report).await;
    report.is_all_met()
}

pub(crate) async fn run(length: Duration, report: &mut Report) {
    for subject in [Subject::Store, Subject::Space, Subject::Group, Subject::Ledger] {
        let trial = Trial { subject, seconds: length.as_secs(), seed: 1 };
        let name = format!("{subject:?}").to_lowercase();
        eprintln!("{name}: {length:.0?}");
        match fresh_within::<_, Sample>(length + EXTRA_TIME, "soak", &trial).await {
            Ok(sample) => {
                println!("{name}: {}", sample.summary());
                judge(&name, &sample, report);
            }
            Err(error) => {
                println!("{name}: {error:#}");
                report.fail(format!("soak: {name}: {error:#}"));
            }
        }
    }
}

fn judge(name: &str, sample: &Sample, report: &mut Report) {
    let metric = format!("slowest-write/{name}");
    let row = Row::new("soak", "aether", &metric, "s", Some(sample.longest));
    report.push_limited(row.under("at full speed, durable, one run"), LONGEST.as_secs_f64());
    for (what, bytes, most) in
        [("memory", sample.memory, MOST_MEMORY), ("a journal", sample.journal, MOST_JOURNALS)]
    {
        if bytes > most {
            report.fail(format!("soak: {name}: {what} had more than {} MiB", most >> 20));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_write_misses_a_goal_and_unbounded_memory_fails() {
        let mut report = Report::default();
        judge("store", &Sample { longest: 3.0, ..Sample::default() }, &mut report);
        assert_eq!(report.rows()[0].met, Some(false));
        assert!(report.failures().is_empty());
        judge("space", &Sample { memory: MOST_MEMORY + 1, ..Sample::default() }, &mut report);
        assert_eq!(report.failures().len(), 1);
    }
}
