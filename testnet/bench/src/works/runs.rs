//! Repeated runs of a trial, and the resulting rows.

use crate::report::{Report, Row, median};

/// A benchmark configuration that can be run repeatedly.
pub(super) trait Trial: std::fmt::Debug {
    /// The measurements of one run.
    type Sample: Sample;

    /// Executes one run in its own process, deriving all randomness from `seed`.
    async fn run(&self, seed: u64) -> anyhow::Result<Self::Sample>;

    /// Whether this runs another system, whose faults only keep its runs from counting.
    fn is_peer(&self) -> bool {
        false
    }
}

/// The measurements of one run.
pub(super) trait Sample {
    /// A phrase for the report that says why a run was invalid.
    const TROUBLE: &str;

    /// Whether the run is valid.
    fn is_clean(&self) -> bool;

    /// Whether the run is invalid for a reason other than overload.
    fn is_wrong(&self) -> bool {
        !self.is_clean()
    }

    /// Returns a short summary for progress output.
    fn summary(&self) -> String;
}

/// A metric: its name, its unit, and the function that computes it from a sample.
pub(super) type Figure<S> = (&'static str, &'static str, fn(&S) -> f64);

/// All runs of one trial so far.
pub(super) struct Runs<T: Trial> {
    work: &'static str,
    trial: T,
    samples: Vec<T::Sample>,
    failed: u64,
}

impl<T: Trial> Runs<T> {
    pub(super) fn new(work: &'static str, trial: T) -> Self {
        Self { work, trial, samples: Vec::new(), failed: 0 }
    }

    /// Executes another run with a new seed, and logs the result to stderr. Returns the fault, if
    /// the run failed or was wrong.
    pub(super) async fn run_once(&mut self) -> Option<String> {
        let seed = self.samples.len() as u64 + self.failed;
        eprint!("{}: {:?}: ", self.work, self.trial);
        match self.trial.run(seed).await {
            Ok(sample) => {
                let troubles = if sample.is_clean() { "" } else { " DOESN'T COUNT" };
                eprintln!("{}{troubles}", sample.summary());
                let fault = sample.is_wrong().then(|| format!("a run {}", T::Sample::TROUBLE));
                self.samples.push(sample);
                fault
            }
            Err(error) => {
                eprintln!("{error:#}");
                self.failed += 1;
                Some(format!("{error:#}"))
            }
        }
    }

    /// Returns the parameters shared by all runs.
    pub(super) fn trial(&self) -> &T {
        &self.trial
    }

    /// Returns the samples of all completed runs.
    pub(super) fn samples(&self) -> &[T::Sample] {
        &self.samples
    }

    /// Returns the samples of the valid runs.
    pub(super) fn clean(&self) -> impl Iterator<Item = &T::Sample> {
        self.samples.iter().filter(|sample| sample.is_clean())
    }

    /// Whether more than half of the runs are valid.
    fn has_value(&self) -> bool {
        2 * self.clean().count() as u64 > self.samples.len() as u64 + self.failed
    }

    /// Returns the result row for a metric. Its value is the median of the valid runs, if more than
    /// half are valid. Returns `None` if no run completed.
    pub(super) fn row(
        &self,
        subject: &str,
        metric: &str,
        conditions: &str,
        (_, unit, figure): Figure<T::Sample>,
    ) -> Option<Row> {
        let clean: Vec<f64> = self.clean().map(figure).collect();
        let (ended, count) = (self.samples.len(), clean.len());
        let all = ended as u64 + self.failed;
        if ended == 0 {
            return None;
        }
        let mut conditions = conditions.to_owned();
        if (count as u64) < all {
            let trouble = <T::Sample as Sample>::TROUBLE;
            let troubled = ended - count;
            let failed = self.failed;
            conditions.push_str(&format!(", {troubled} of {all} runs {trouble}, {failed} failed"));
        }
        let value = if self.has_value() { median(clean) } else { None };
        Some(Row::new(self.work, subject, metric, unit, value).under(&conditions))
    }
}

/// Runs each trial `rounds` times, round-robin. Any fault of Aether fails the report. A peer is
/// reported as left out unless most of its runs so far are valid.
pub(super) async fn interleave<T: Trial>(rounds: u32, all: &mut [Runs<T>], report: &mut Report) {
    for _ in 0..rounds {
        for runs in &mut *all {
            if let Some(fault) = runs.run_once().await
                && !runs.trial.is_peer()
            {
                report.fail(format!("{}: {:?}: {fault}", runs.work, runs.trial));
            }
        }
    }
    for runs in all.iter().filter(|runs| runs.trial.is_peer()) {
        let name = format!("{}-peer", runs.work);
        let reason = format!("too few valid runs of {:?}", runs.trial);
        if runs.has_value() {
            report.withdraw_omission(&name, &reason);
        } else {
            report.omit(&name, &reason);
        }
    }
}

/// Runs a trial once, only to see that its result is right.
pub(super) async fn check(work: &'static str, trial: impl Trial, report: &mut Report) {
    interleave(1, &mut [Runs::new(work, trial)], report).await;
}

/// Adds the rows to the report, each compared with the baseline, followed by the baseline's row.
pub(super) fn compare(
    report: &mut Report,
    base: Option<Row>,
    rows: impl IntoIterator<Item = Option<Row>>,
) {
    for row in rows.into_iter().flatten() {
        report.push(match &base {
            Some(base) => row.against(base),
            None => row,
        });
    }
    if let Some(base) = base {
        report.push(base);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Doubled;

    struct Even(u64);

    impl Sample for Even {
        const TROUBLE: &str = "were odd";

        fn is_clean(&self) -> bool {
            self.0.is_multiple_of(2)
        }

        fn summary(&self) -> String {
            self.0.to_string()
        }
    }

    /// The first run fails, the second is valid, the third is invalid, and so on.
    impl Trial for Doubled {
        type Sample = Even;

        async fn run(&self, seed: u64) -> anyhow::Result<Even> {
            anyhow::ensure!(seed > 0, "the first run fails");
            Ok(Even(seed * 3 - 1))
        }
    }

    const FIGURE: Figure<Even> = ("number", "u", |sample| sample.0 as f64);

    async fn row(rounds: u32) -> Option<Row> {
        let mut all = [Runs::new("gossip", Doubled)];
        interleave(rounds, &mut all, &mut Report::default()).await;
        all[0].row("aether", "number", "so", FIGURE)
    }

    #[tokio::test]
    async fn runs_that_do_not_count_are_reported_and_not_quoted() {
        assert_eq!(row(1).await, None, "no run came to its end");
        let half = row(2).await.unwrap();
        assert_eq!(
            (half.value, half.conditions.as_str()),
            (None, "so, 0 of 2 runs were odd, 1 failed")
        );
        let most = row(4).await.unwrap();
        assert_eq!(most.value, None, "two of four are no majority");
        assert_eq!(most.conditions, "so, 1 of 4 runs were odd, 1 failed");
    }

    #[derive(Debug)]
    struct Peer;

    impl Trial for Peer {
        type Sample = Even;

        async fn run(&self, seed: u64) -> anyhow::Result<Even> {
            Doubled.run(seed).await
        }

        fn is_peer(&self) -> bool {
            true
        }
    }

    #[tokio::test]
    async fn each_wrong_or_failed_run_fails_the_report_unless_it_is_a_peers() {
        let mut report = Report::default();
        interleave(4, &mut [Runs::new("gossip", Peer)], &mut report).await;
        assert!(report.failures().is_empty());
        interleave(4, &mut [Runs::new("gossip", Doubled)], &mut report).await;
        let [failed, wrong] = report.failures() else { panic!("{report:?}") };
        assert!(failed.ends_with("the first run fails") && wrong.ends_with("odd"), "{report:?}");
    }

    #[tokio::test]
    async fn a_peer_is_left_out_until_most_of_its_runs_are_valid() {
        let mut report = Report::default();
        let mut all = [Runs::new("gossip", Peer)];
        interleave(1, &mut all, &mut report).await;
        assert_eq!(report.omissions().first().unwrap().0, "gossip-peer");
        all[0].samples.extend([Even(2), Even(4)]);
        interleave(1, &mut all, &mut report).await;
        assert!(report.omissions().is_empty(), "{report:?}");
    }

    #[test]
    fn a_median_is_of_the_runs_that_count() {
        let runs = Runs {
            work: "gossip",
            trial: Doubled,
            samples: [2, 4, 5, 8].map(Even).into(),
            failed: 0,
        };
        let row = runs.row("aether", "number", "so", FIGURE).unwrap();
        assert_eq!((row.value, row.unit.as_str()), (Some(4.0), "u"));
    }
}
