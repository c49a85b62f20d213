//! The test runner: seed selection and reporting.

use std::{
    any::Any,
    fmt,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    time::{Duration, Instant, SystemTime},
};

use aether_core::Hash;

use crate::{Draw, Sometimes};

/// One run of a test: its seed and random number generator.
///
/// `Display` prints the command that replays the run.
#[derive(Clone, Debug)]
pub struct Run {
    /// The seed.
    pub seed: u64,
    /// The run's generator. Draw the scenario from it, then pass the run to a world.
    pub draw: Draw,
    replay: String,
}

impl Run {
    /// Creates a run outside of a [`Runner`].
    pub fn new(seed: u64) -> Self {
        Self { seed, draw: Draw::new(seed), replay: format!("seed {seed}") }
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "replay: {}", self.replay)
    }
}

/// The result of a run. Two runs with the same seed must have equal outcomes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Number of events.
    pub events: u64,
    /// The hash of all events.
    pub trace: Hash,
    /// The coverage counters.
    pub sometimes: Sometimes,
}

/// Runs a test over seeds.
///
/// By default it runs the regression seeds, then seeds 0, 1, 2 and so on. The first seed is run
/// twice, to check that the traces match. Four environment variables change this:
///
/// | variable | effect |
/// |---|---|
/// | `AETHER_SEEDS` | overrides the test's number of seeds |
/// | `AETHER_SECONDS` | continues with fresh seeds until this many seconds have passed |
/// | `AETHER_SEED` | runs only this seed, twice, and requires no counters |
/// | `FULL_SIZE=1` | runs all seeds of [`seeds_up_to`](Self::seeds_up_to) |
#[derive(Clone, Debug)]
pub struct Runner {
    package: String,
    target: String,
    test: String,
    seeds: u64,
    until_covered: bool,
    regressions: Vec<u64>,
    required: Vec<&'static str>,
}

impl Runner {
    /// Creates a runner for the function `test` in the `sim` test target of `package`, usually
    /// `env!("CARGO_PKG_NAME")`. The default is five seeds.
    pub fn new(package: &str, test: &str) -> Self {
        Self {
            package: package.into(),
            target: "--test sim".into(),
            test: test.into(),
            seeds: 5,
            until_covered: false,
            regressions: Vec::new(),
            required: Vec::new(),
        }
    }

    /// Sets the test target, as written on cargo's command line, such as `--lib`.
    #[must_use]
    pub fn target(mut self, target: &str) -> Self {
        self.target = target.into();
        self
    }

    /// Sets the number of seeds, unless `AETHER_SEEDS` overrides it.
    #[must_use]
    pub fn seeds(mut self, seeds: u64) -> Self {
        self.seeds = seeds;
        self.until_covered = false;
        self
    }

    /// Like [`seeds`](Self::seeds), but stops once all [counters](Self::sometimes) are hit.
    ///
    /// All regression seeds run, and at least one seed in total. The run doesn't stop early if
    /// `FULL_SIZE=1` or `AETHER_SEEDS` is set.
    #[must_use]
    pub fn seeds_up_to(mut self, seeds: u64) -> Self {
        self.seeds = seeds;
        self.until_covered = true;
        self
    }

    /// Sets the seeds that failed in the past, which always run first.
    #[must_use]
    pub fn regressions(mut self, seeds: &[u64]) -> Self {
        self.regressions = seeds.into();
        self
    }

    /// Sets the counters that must each be hit at least once across all seeds.
    #[must_use]
    pub fn sometimes(mut self, names: &[&'static str]) -> Self {
        self.required = names.into();
        self
    }

    /// Runs the test over its seeds and prints a summary to standard output, which the test
    /// harness shows if a test fails or with `-- --nocapture`.
    ///
    /// # Panics
    /// Panics with the run's message and replay command if a run panics. Also panics if a seed
    /// produces different traces, a required counter stays at zero, or an environment variable
    /// isn't a number.
    pub fn run(&self, body: impl Fn(Run) -> Outcome) -> Summary {
        let plan = Plan::read(self.seeds, |name| std::env::var(name).ok());
        let plan = plan.unwrap_or_else(|error| panic!("{error}"));
        let started = monotonic();
        let mut summary = Summary::new(&self.test);
        let result = self.run_plan(&plan, &mut summary, started, &body);
        summary.elapsed = monotonic().duration_since(started);
        println!("{summary}");
        if let Err(failure) = result {
            // The panic payload is rethrown unchanged, so print the replay command here.
            eprintln!("{}", failure.replay);
            resume_unwind(failure.payload);
        }
        if plan.replay.is_none() {
            self.check_coverage(&summary);
        }
        summary
    }

    fn check_coverage(&self, summary: &Summary) {
        let missing = summary.sometimes.missing(&self.required);
        let seeds = summary.seeds;
        assert!(
            missing.is_empty(),
            "never happened in {seeds} seeds: {missing:?}; take more seeds, or see why it can't"
        );
    }

    fn run_plan(
        &self,
        plan: &Plan,
        summary: &mut Summary,
        started: Instant,
        body: &impl Fn(Run) -> Outcome,
    ) -> Result<(), Failure> {
        if let Some(seed) = plan.replay {
            return self.run_twice(seed, body).map(|outcome| summary.add(&outcome));
        }
        for (index, seed) in self.regressions.iter().copied().chain(0..plan.seeds).enumerate() {
            let outcome =
                if index == 0 { self.run_twice(seed, body) } else { self.run_once(seed, body) };
            summary.add(&outcome?);
            let may_stop = self.until_covered && !plan.full && index + 1 >= self.regressions.len();
            if may_stop && summary.sometimes.missing(&self.required).is_empty() {
                break;
            }
        }
        let mut fresh = unseen_seed();
        while monotonic().duration_since(started) < plan.time {
            summary.add(&self.run_once(fresh, body)?);
            fresh = fresh.wrapping_add(1);
        }
        Ok(())
    }

    fn run_twice(&self, seed: u64, body: &impl Fn(Run) -> Outcome) -> Result<Outcome, Failure> {
        let (first, second) = (self.run_once(seed, body)?, self.run_once(seed, body)?);
        if first == second {
            return Ok(first);
        }
        let replay = self.replay(seed).to_string();
        let text = format!(
            "seed {seed} gave two traces, {} and {}: something draws on a clock, entropy, a \
             hash map's order or a global\n{replay}",
            first.trace, second.trace
        );
        Err(Failure { replay, payload: Box::new(text) })
    }

    fn run_once(&self, seed: u64, body: &impl Fn(Run) -> Outcome) -> Result<Outcome, Failure> {
        let run = self.replay(seed);
        let replay = run.to_string();
        // After a panic, only the payload is used.
        catch_unwind(AssertUnwindSafe(|| body(run))).map_err(|payload| Failure { replay, payload })
    }

    fn replay(&self, seed: u64) -> Run {
        let Self { package, target, test, .. } = self;
        let replay =
            format!("AETHER_SEED={seed} cargo test --release -p {package} {target} {test}");
        Run { replay, ..Run::new(seed) }
    }
}

struct Failure {
    replay: String,
    payload: Box<dyn Any + Send>,
}

/// The totals over a runner's seeds.
#[derive(Clone, Debug)]
pub struct Summary {
    test: String,
    /// Number of seeds that ran to completion.
    pub seeds: u64,
    /// Total number of events.
    pub events: u64,
    /// Total real time taken.
    pub elapsed: Duration,
    /// The merged coverage counters.
    pub sometimes: Sometimes,
}

impl Summary {
    fn new(test: &str) -> Self {
        let sometimes = Sometimes::default();
        Self { test: test.into(), seeds: 0, events: 0, elapsed: Duration::ZERO, sometimes }
    }

    fn add(&mut self, outcome: &Outcome) {
        self.seeds += 1;
        self.events += outcome.events;
        self.sometimes.merge(&outcome.sometimes);
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.elapsed.as_millis().max(1);
        let rate = u128::from(self.events) * 1000 / millis;
        let Self { test, seeds, events, sometimes, .. } = self;
        writeln!(f, "{test}: {seeds} seeds, {events} events in {millis} ms, {rate} events/s")?;
        write!(f, "{sometimes}")
    }
}

/// The seeds to run, as configured by the environment.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Plan {
    seeds: u64,
    /// Whether all seeds run, even if fewer hit the required counters.
    full: bool,
    time: Duration,
    replay: Option<u64>,
}

impl Plan {
    fn read(seeds: u64, get: impl Fn(&str) -> Option<String>) -> Result<Self, EnvError> {
        let number = |name: &'static str| {
            let parse = |text: String| text.trim().parse().map_err(|_| EnvError { name, text });
            get(name).map(parse).transpose()
        };
        let requested = number("AETHER_SEEDS")?;
        Ok(Self {
            seeds: requested.unwrap_or(seeds),
            full: requested.is_some() || get("FULL_SIZE").is_some_and(|value| value == "1"),
            time: Duration::from_secs(number("AETHER_SECONDS")?.unwrap_or(0)),
            replay: number("AETHER_SEED")?,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} is '{text}'; give it a whole number")]
struct EnvError {
    name: &'static str,
    text: String,
}

#[expect(clippy::disallowed_methods, reason = "the runner is the driver: it measures real time")]
fn monotonic() -> Instant {
    Instant::now()
}

/// Returns a starting seed that no earlier run has used.
#[expect(clippy::disallowed_methods, reason = "a soak explores; the seed that fails is printed")]
fn unseen_seed() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    fn outcome(run: &Run) -> Outcome {
        let mut sometimes = Sometimes::default();
        if run.seed == 3 {
            sometimes.hit("third");
        }
        let trace = Hash::from_bytes(run.draw.clone().seed());
        Outcome { events: 10, trace, sometimes }
    }

    fn follow(
        runner: &Runner,
        plan: &Plan,
        body: impl Fn(Run) -> Outcome,
    ) -> (Result<(), Failure>, Summary) {
        let mut summary = Summary::new("t");
        (runner.run_plan(plan, &mut summary, monotonic(), &body), summary)
    }

    const FIVE: Plan = Plan { seeds: 5, full: false, time: Duration::ZERO, replay: None };

    #[test]
    fn the_environment_overrides_the_test() {
        let read = |pairs: &'static [(&str, &str)]| {
            let get = |name: &str| pairs.iter().find(|(key, _)| *key == name);
            Plan::read(5, |name| get(name).map(|(_, value)| (*value).into()))
        };
        assert_eq!(read(&[]), Ok(FIVE));
        assert_eq!(read(&[("AETHER_SEEDS", "70")]), Ok(Plan { seeds: 70, full: true, ..FIVE }));
        assert_eq!(read(&[("FULL_SIZE", "1")]), Ok(Plan { full: true, ..FIVE }));
        assert_eq!(read(&[("FULL_SIZE", "0")]), Ok(FIVE));
        let minute = Plan { time: Duration::from_secs(60), ..FIVE };
        assert_eq!(read(&[("AETHER_SECONDS", "60")]), Ok(minute));
        assert_eq!(read(&[("AETHER_SEED", " 17\n")]), Ok(Plan { replay: Some(17), ..FIVE }));
        let error = read(&[("AETHER_SEEDS", "many")]).unwrap_err();
        assert_eq!(error.to_string(), "AETHER_SEEDS is 'many'; give it a whole number");
    }

    #[test]
    fn regressions_come_first_and_the_first_seed_runs_twice() {
        let runner = Runner::new("p", "t").regressions(&[99]);
        let taken = RefCell::new(Vec::new());
        let (result, summary) = follow(&runner, &Plan { seeds: 2, ..FIVE }, |run| {
            taken.borrow_mut().push(run.seed);
            outcome(&run)
        });
        assert!(result.is_ok());
        assert_eq!(*taken.borrow(), [99, 99, 0, 1]);
        assert_eq!((summary.seeds, summary.events), (3, 30));
    }

    #[test]
    fn seeds_up_to_stops_once_the_counters_are_hit() {
        let taken = |runner: &Runner, plan: &Plan| {
            let taken = RefCell::new(Vec::new());
            let (result, _) = follow(runner, plan, |run| {
                taken.borrow_mut().push(run.seed);
                outcome(&run)
            });
            assert!(result.is_ok());
            taken.into_inner()
        };
        let runner = || Runner::new("p", "t").seeds_up_to(5).sometimes(&["third"]);
        assert_eq!(taken(&runner(), &FIVE), [0, 0, 1, 2, 3]);
        assert_eq!(taken(&runner().regressions(&[3, 99]), &FIVE), [3, 3, 99]);
        assert_eq!(taken(&runner().sometimes(&[]), &FIVE), [0, 0]);

        let all = [0, 0, 1, 2, 3, 4];
        assert_eq!(taken(&runner().sometimes(&["third", "never"]), &FIVE), all);
        assert_eq!(taken(&runner(), &Plan { full: true, ..FIVE }), all);
        assert_eq!(taken(&runner().seeds(5), &FIVE), all);
    }

    #[test]
    fn a_replay_takes_one_seed() {
        let runner = Runner::new("p", "t").regressions(&[99]);
        let taken = RefCell::new(Vec::new());
        let (result, summary) = follow(&runner, &Plan { replay: Some(3), ..FIVE }, |run| {
            taken.borrow_mut().push(run.seed);
            outcome(&run)
        });
        assert!(result.is_ok());
        assert_eq!((taken.into_inner(), summary.seeds), (vec![3, 3], 1));
    }

    #[test]
    fn time_left_goes_to_seeds_beyond_the_first() {
        let plan = Plan { seeds: 1, time: Duration::from_secs(86_400), ..FIVE };
        let taken = RefCell::new(Vec::new());
        let (result, summary) = follow(&Runner::new("p", "t"), &plan, |run| {
            taken.borrow_mut().push(run.seed);
            assert!(taken.borrow().len() < 5, "enough");
            outcome(&run)
        });
        assert!(result.is_err(), "only a failure ends a day this early");
        let taken = taken.into_inner();
        assert_eq!((&taken[..2], summary.seeds), (&[0, 0][..], 3));
        assert!(taken[2] > 1_000_000_000, "{taken:?}");
        assert_eq!(taken[3], taken[2] + 1);
    }

    #[test]
    fn any_panic_leaves_with_the_line_that_replays_it() {
        let runner = Runner::new("some-crate", "some_test");
        let (result, _) = follow(&runner, &FIVE, |run| {
            assert!(run.seed < 4, "broken");
            outcome(&run)
        });
        let failure = result.unwrap_err();
        let line = "AETHER_SEED=4 cargo test --release -p some-crate --test sim some_test";
        assert_eq!(failure.replay, format!("replay: {line}"));
        assert_eq!(failure.payload.downcast_ref(), Some(&"broken"));
    }

    #[test]
    fn what_never_happened_is_a_failure() {
        let (_, four) = follow(&Runner::new("p", "t"), &Plan { seeds: 4, ..FIVE }, |r| outcome(&r));
        Runner::new("p", "t").sometimes(&["third"]).check_coverage(&four);
        let runner = Runner::new("p", "t").sometimes(&["third", "fourth"]);
        let payload = catch_unwind(|| runner.check_coverage(&four)).unwrap_err();
        let text = payload.downcast_ref::<String>().unwrap();
        assert!(text.starts_with("never happened in 4 seeds: [\"fourth\"]"), "{text}");
        assert_eq!(four.to_string().lines().last(), Some("           1  third"));
    }

    #[test]
    fn two_traces_of_one_seed_are_a_failure() {
        let global = Cell::new(0);
        let (result, _) = follow(&Runner::new("p", "t"), &FIVE, |run| {
            global.set(global.get() + 1);
            Outcome { events: global.get(), ..outcome(&run) }
        });
        let failure = result.unwrap_err();
        let text = failure.payload.downcast_ref::<String>().unwrap();
        assert!(text.contains("seed 0 gave two traces"), "{text}");
        assert!(text.contains("AETHER_SEED=0 "), "{text}");
    }

    impl fmt::Debug for Failure {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(&self.replay)
        }
    }
}
