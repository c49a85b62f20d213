//! Soak test: writes for minutes to detect stalls, unbounded growth and slowdowns.
//!
//! Each writer writes as fast as it can, one write at a time: to the bare store, to a map of a
//! space, and to a group and a ledger of four members in one process. Every ten seconds a line
//! reports writes per second, the slowest write, process memory and the size of the engine's
//! journals. There is no baseline, so `all` skips this workload.

pub mod trial;

use std::time::Duration;

use trial::{LONGEST, MOST_JOURNALS, MOST_MEMORY, Sample, Subject, Trial};

use crate::process::fresh_within;

/// The time allowed for a run in addition to its write phase.
const EXTRA_TIME: Duration = Duration::from_secs(300);

/// Writes to each subject for `length`, and returns whether all stayed within the limits.
pub async fn measure(length: Duration) -> bool {
    let mut is_steady = true;
    for subject in [Subject::Store, Subject::Space, Subject::Group, Subject::Ledger] {
        let trial = Trial { subject, seconds: length.as_secs(), seed: 1 };
        let name = format!("{subject:?}").to_lowercase();
        eprintln!("{name}: {} minutes", length.as_secs_f64() / 60.0);
        match fresh_within(length + EXTRA_TIME, "soak", &trial).await {
            Ok(sample) => {
                let found = violations(&sample);
                is_steady &= found.is_empty();
                println!("{name}: {}{}", sample.summary(), found.concat());
            }
            Err(error) => {
                println!("{name}: {error:#}");
                is_steady = false;
            }
        }
    }
    is_steady
}

fn violations(sample: &Sample) -> Vec<String> {
    let mut wrongs = Vec::new();
    if sample.longest > LONGEST.as_secs_f64() {
        wrongs.push(format!("; WRONG: a write took more than {LONGEST:?}"));
    }
    for (what, bytes, most) in
        [("memory", sample.memory, MOST_MEMORY), ("a journal", sample.journal, MOST_JOURNALS)]
    {
        if bytes > most {
            wrongs.push(format!("; WRONG: {what} had more than {} MiB", most >> 20));
        }
    }
    wrongs
}
