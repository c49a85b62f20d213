//! A single run: starts two nodes, has one call the other, and stops both.

use std::{
    future::Future,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use tokio::{task::JoinSet, time::Instant};

use super::{aether::Aether, plain::Plain};
use crate::{
    process::{cpu_time, memory},
    subjects::Transport,
};

/// The unmeasured period before the measurement.
const WARM_UP: Duration = Duration::from_millis(500);

/// The time limit for the first call, during which the nodes discover each other.
const FORM_TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The system under test.
    pub subject: Subject,
    /// The transport between the nodes.
    pub transport: Transport,
    /// The number of calls in flight.
    pub depth: usize,
    /// The size of each request and reply, in bytes.
    pub size: usize,
    /// The duration in seconds, after which the run waits for the calls in flight.
    pub seconds: f64,
    /// The seed for the requests.
    pub seed: u64,
}

/// The system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subject {
    /// Aether's services.
    Aether,
    /// libp2p's request-response.
    RequestResponse {
        /// Whether streams are used before the remote has confirmed their protocol.
        is_lazy: bool,
    },
    /// Request-reply through a NATS server, run by a `testnet/peers` program.
    Nats,
}

/// The measurements of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The number of calls whose reply matched the request.
    pub calls: u64,
    /// The number of calls that failed or got a wrong reply.
    pub failed: u64,
    /// The time from the end of the warm-up to the last reply, in seconds.
    pub seconds: f64,
    /// The median latency, in milliseconds.
    pub p50: f64,
    /// The 99th percentile latency, in milliseconds.
    pub p99: f64,
    /// CPU time of all processes during the load, in seconds.
    pub cpu_seconds: f64,
    /// Peak resident memory of all processes over the whole run, in bytes.
    pub peak: u64,
}

impl Sample {
    /// Whether every call succeeded.
    pub fn is_clean(&self) -> bool {
        self.failed == 0 && self.calls > 0
    }
}

impl Trial {
    /// Returns the trial as arguments for `peer-nats`.
    pub(super) fn arguments(&self) -> Vec<String> {
        let Self { depth, size, seconds, seed, .. } = self;
        let arguments = format!("--depth {depth} --size {size} --seconds {seconds} --seed {seed}");
        arguments.split(' ').map(str::to_owned).collect()
    }
}

/// A client node and a server node.
pub(super) trait Pair: Send + Sync + 'static {
    /// Makes a call and returns the reply.
    fn call(&self, payload: Vec<u8>) -> impl Future<Output = anyhow::Result<Vec<u8>>> + Send;

    /// Stops both nodes.
    async fn stop(self);
}

/// Runs one trial in this process.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    match trial.subject {
        Subject::Aether => run_on(Aether::start(trial.transport).await?, trial).await,
        Subject::RequestResponse { is_lazy } => {
            run_on(Plain::start(trial.transport, is_lazy).await?, trial).await
        }
        Subject::Nats => anyhow::bail!("NATS runs in a program of its own"),
    }
}

async fn run_on<P: Pair>(pair: P, trial: &Trial) -> anyhow::Result<Sample> {
    let pair = Arc::new(pair);
    tokio::time::timeout(FORM_TIMEOUT, pair.call(vec![0; trial.size])).await.with_context(
        || format!("timed out after {FORM_TIMEOUT:?} waiting for the first reply"),
    )??;
    #[expect(clippy::disallowed_methods, reason = "the bench measures time")]
    let begin = Instant::now() + WARM_UP;
    let window = Window { begin, end: begin + Duration::from_secs_f64(trial.seconds) };
    let stats = Arc::new(Mutex::new(CallStats::new(begin)?));
    let mut callers = JoinSet::new();
    for caller in 0..trial.depth {
        let mut rng = ChaCha8Rng::seed_from_u64(trial.seed);
        rng.set_stream(caller as u64);
        callers.spawn(run_caller(pair.clone(), stats.clone(), window, trial.size, rng));
    }
    tokio::time::sleep_until(begin).await;
    let before = cpu_time();
    while let Some(ended) = callers.join_next().await {
        ended??;
    }
    let cpu = cpu_time().saturating_sub(before);
    let sample = stats.lock().unwrap_or_else(PoisonError::into_inner).sample(window, cpu)?;
    if let Some(pair) = Arc::into_inner(pair) {
        pair.stop().await;
    }
    Ok(sample)
}

/// The measurement window: calls that start within it are counted.
#[derive(Clone, Copy)]
struct Window {
    begin: Instant,
    end: Instant,
}

/// The combined statistics of all callers.
struct CallStats {
    /// The latencies of successful calls, in nanoseconds.
    latencies: Histogram<u64>,
    failed: u64,
    last: Instant,
}

impl CallStats {
    fn new(begin: Instant) -> anyhow::Result<Self> {
        let latencies = Histogram::new(3).context("failed to create the latency histogram")?;
        Ok(Self { latencies, failed: 0, last: begin })
    }

    fn sample(&self, window: Window, cpu: Duration) -> anyhow::Result<Sample> {
        let millis = |quantile| self.latencies.value_at_quantile(quantile) as f64 / 1e6;
        Ok(Sample {
            calls: self.latencies.len(),
            failed: self.failed,
            seconds: self.last.saturating_duration_since(window.begin).as_secs_f64(),
            p50: millis(0.5),
            p99: millis(0.99),
            cpu_seconds: cpu.as_secs_f64(),
            peak: memory()?.peak,
        })
    }
}

/// Makes sequential calls, stopping at the first failure.
#[expect(clippy::disallowed_methods, reason = "the bench measures time")]
async fn run_caller<P: Pair>(
    pair: Arc<P>,
    stats: Arc<Mutex<CallStats>>,
    window: Window,
    size: usize,
    mut rng: ChaCha8Rng,
) -> anyhow::Result<()> {
    let mut payload = vec![0; size];
    let mut start = Instant::now();
    while start < window.end {
        rng.fill_bytes(&mut payload);
        start = Instant::now();
        let reply = pair.call(payload.clone()).await;
        let now = Instant::now();
        let problem = match reply {
            Ok(reply) if reply == payload => None,
            Ok(_) => Some("another reply".to_owned()),
            Err(error) => Some(format!("{error:#}")),
        };
        let mut stats = stats.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(problem) = problem {
            eprintln!("a call failed: {problem}");
            stats.failed += 1;
            break;
        }
        if start >= window.begin {
            stats.latencies.record(u64::try_from((now - start).as_nanos())?)?;
            stats.last = now;
        }
        drop(stats);
        start = now;
    }
    Ok(())
}
