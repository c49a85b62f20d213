//! Measurement helpers and output types for the peer programs. Each prints one JSON object to
//! stdout for the bench; programs for [groups](group) serve several requests.

pub mod group;

use std::{
    fs::{self, File},
    io::{self, BufReader, Read as _, Write as _},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
#[cfg(unix)]
use rustix::{
    param::clock_ticks_per_second,
    time::{ClockId, clock_gettime},
};
use serde::Serialize;

/// The number of bytes per read or write.
pub const BLOCK: usize = 256 * 1024;

/// The measurements of a request-reply run.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Calls {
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

/// The measurements of a file transfer.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Transfer {
    /// The size of the file, in bytes.
    pub bytes: u64,
    /// Bytes that the downloader received, including protocol but not transport framing.
    pub received: u64,
    /// Whether the received file equals the original.
    pub is_intact: bool,
    /// The time from the first request until the last byte is in the downloader's file.
    pub seconds: f64,
    /// CPU time of all processes during the transfer, in seconds.
    pub cpu_seconds: f64,
    /// Peak resident memory of all processes over the whole run, in bytes.
    pub peak: u64,
}

/// Prints a sample as the program's final output.
pub fn print(sample: &impl Serialize) -> anyhow::Result<()> {
    println!("{}", serde_json::to_string(sample)?);
    Ok(())
}

/// A histogram of call latencies.
#[derive(Clone, Debug)]
pub struct Latencies {
    /// The latencies, in nanoseconds.
    histogram: Histogram<u64>,
}

impl Latencies {
    /// Creates an empty histogram.
    pub fn new() -> anyhow::Result<Self> {
        Ok(Self { histogram: Histogram::new(3).context("three significant digits are supported")? })
    }

    /// Records one call.
    pub fn record(&mut self, took: Duration) -> anyhow::Result<()> {
        Ok(self.histogram.record(u64::try_from(took.as_nanos())?)?)
    }

    /// Returns the number of recorded calls.
    pub fn count(&self) -> u64 {
        self.histogram.len()
    }

    /// Returns the histogram as `(nanoseconds, count)` pairs.
    pub fn counts(&self) -> Vec<(u64, u64)> {
        let recorded = self.histogram.iter_recorded();
        recorded.map(|step| (step.value_iterated_to(), step.count_at_value())).collect()
    }

    /// Merges counts from another histogram.
    pub fn add(&mut self, counts: &[(u64, u64)]) -> anyhow::Result<()> {
        let mut counts = counts.iter();
        Ok(counts.try_for_each(|(nanos, count)| self.histogram.record_n(*nanos, *count))?)
    }

    /// Returns the latency at the quantile `share`, in milliseconds.
    pub fn millis(&self, share: f64) -> f64 {
        self.histogram.value_at_quantile(share) as f64 / 1e6
    }
}

/// Returns the current time, for measurements.
#[expect(clippy::disallowed_methods, reason = "the programs measure time")]
pub fn now() -> Instant {
    Instant::now()
}

/// Returns the CPU time of this process: user plus system, over all threads.
#[cfg(unix)]
pub fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u32::try_from(time.tv_nsec).unwrap_or(0);
    Duration::new(seconds, nanos)
}

/// Returns zero: nothing is measured on Windows.
#[cfg(windows)]
pub fn cpu_time() -> Duration {
    Duration::ZERO
}

/// Converts a time that `/proc` gives in clock ticks.
pub fn from_ticks(ticks: u64) -> Duration {
    #[cfg(unix)]
    let per_second = clock_ticks_per_second() as f64;
    #[cfg(windows)]
    let per_second = 100.0;
    Duration::from_secs_f64(ticks as f64 / per_second)
}

/// Returns the CPU time of another process, which Linux reports in ticks of about 10 ms.
pub fn cpu_time_of(pid: u32) -> anyhow::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let ticks = ticks(&stat).context("/proc/PID/stat has no utime or stime")?;
    Ok(from_ticks(ticks))
}

/// Sums fields 14 and 15 (proc(5)). Field 2 may contain spaces, but is the last in parentheses.
fn ticks(stat: &str) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(") ")?;
    let mut fields = rest.split(' ').skip(11);
    let mut next = || fields.next()?.parse::<u64>().ok();
    Some(next()? + next()?)
}

/// Returns a process's peak resident memory, in bytes. Pass `self` for this process.
pub fn peak_memory_of(pid: &str) -> anyhow::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kibibytes =
        line.and_then(|line| line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok());
    Ok(kibibytes.context("/proc/PID/status has no VmHWM")? * 1024)
}

/// Writes a file of random bytes, and reads it once to load it into the page cache.
pub fn random_file(path: &Path, bytes: u64, seed: u64) -> anyhow::Result<()> {
    let mut draw = ChaCha8Rng::seed_from_u64(seed);
    let mut file = File::create_new(path)?;
    let mut block = vec![0; BLOCK];
    let mut left = bytes;
    while left > 0 {
        let length = usize::try_from(left).map_or(BLOCK, |left| left.min(BLOCK));
        draw.fill_bytes(&mut block[..length]);
        file.write_all(&block[..length])?;
        left -= length as u64;
    }
    io::copy(&mut File::open(path)?, &mut io::sink())?;
    Ok(())
}

/// Writes and removes a file of twice `bytes` bytes, so that the OS need not request memory from a
/// hypervisor, for the measured file or for buffers. That can cost more than the whole transfer.
pub fn warm(folder: &Path, bytes: u64) -> anyhow::Result<()> {
    let path = folder.join("warm");
    let copied = io::copy(&mut io::repeat(0).take(2 * bytes), &mut File::create_new(&path)?);
    // Linux hands free memory back in rounds, two seconds after some was freed. Waiting for the
    // next round gives every subject the same two seconds before the one after it.
    std::thread::sleep(Duration::from_millis(2500));
    fs::remove_file(&path)?;
    copied?;
    Ok(())
}

/// Whether two files have the same content.
pub fn is_same(a: &Path, b: &Path) -> anyhow::Result<bool> {
    if fs::metadata(a)?.len() != fs::metadata(b)?.len() {
        return Ok(false);
    }
    let open = |path| File::open(path).map(|file| BufReader::with_capacity(BLOCK, file));
    let (mut a, mut b) = (open(a)?.bytes(), open(b)?.bytes());
    while let (Some(x), Some(y)) = (a.next(), b.next()) {
        if x? != y? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Splits a file into equal byte ranges, one per provider, each starting at a multiple of `align`.
/// Omits empty ranges.
pub fn shares(bytes: u64, providers: u64, align: u64) -> Vec<std::ops::Range<u64>> {
    let share = bytes.div_ceil(providers.max(1)).next_multiple_of(align).max(align);
    (0..bytes.div_ceil(share)).map(|n| n * share..bytes.min((n + 1) * share)).collect()
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    #[test]
    fn ticks_are_found_behind_any_name() {
        let stat = "7 (a ) (b) S 1 2 3 4 5 6 7 8 9 10 40 2 0 0 20";
        assert_eq!(ticks(stat), Some(42));
        assert_eq!(ticks("7 (a) S 1"), None);
        assert!(cpu_time_of(std::process::id()).unwrap() < Duration::from_secs(60));
    }

    #[test]
    fn shares_are_the_whole_and_aligned() {
        assert_eq!(shares(100, 4, 16), [0..32, 32..64, 64..96, 96..100]);
        assert_eq!(shares(10, 4, 16), vec![Range { start: 0, end: 10 }]);
        assert_eq!(shares(0, 4, 16), []);
    }

    #[test]
    fn files_are_random_and_compared() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name| folder.path().join(name);
        random_file(&path("a"), BLOCK as u64 + 3, 1).unwrap();
        random_file(&path("b"), BLOCK as u64 + 3, 1).unwrap();
        random_file(&path("c"), BLOCK as u64 + 3, 2).unwrap();
        assert!(is_same(&path("a"), &path("b")).unwrap());
        assert!(!is_same(&path("a"), &path("c")).unwrap());
        assert!(peak_memory_of("self").unwrap() > 0);
    }
}
