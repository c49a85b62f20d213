//! Child processes, which isolate each run's memory use and crashes, and process resource
//! statistics.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::Context as _;
pub use peer_sample::cpu_time;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
};

/// The default time limit for a run, including startup and shutdown.
pub(crate) const DEADLINE: Duration = Duration::from_secs(180);

/// Runs `trial` in a fresh process of this program and returns its sample.
///
/// A run that fails, crashes or hangs for 3 minutes returns an error without affecting other runs.
/// The child inherits stderr.
pub async fn fresh<T: Serialize, S: DeserializeOwned>(work: &str, trial: &T) -> anyhow::Result<S> {
    fresh_within(DEADLINE, work, trial).await
}

/// Like `fresh`, but for longer runs: the process is killed after `deadline`.
pub async fn fresh_within<T: Serialize, S: DeserializeOwned>(
    deadline: Duration,
    work: &str,
    trial: &T,
) -> anyhow::Result<S> {
    let program = std::env::current_exe().context("failed to find the current executable")?;
    let arguments = [work.to_owned(), "--trial".to_owned(), serde_json::to_string(trial)?];
    output_within(deadline, &program, &arguments).await
}

/// Returns the path of a `testnet/peers` program, if it is built. Searches the folder in
/// `AETHER_PEERS`, or else the output folder of `testnet/peers/build.sh`.
pub fn peer(name: &str) -> Option<PathBuf> {
    let built = concat!(env!("CARGO_MANIFEST_DIR"), "/../peers/target/release");
    let folder = std::env::var_os("AETHER_PEERS").map_or_else(|| built.into(), PathBuf::from);
    Some(folder.join(name)).filter(|program| program.is_file())
}

/// Returns the path in a variable, or else that of a file beside this program.
pub(crate) fn configured(variable: &str, name: &str) -> std::io::Result<PathBuf> {
    let beside = std::env::current_exe()?.with_file_name(name);
    std::path::absolute(std::env::var_os(variable).map_or(beside, PathBuf::from))
}

/// Runs a program and parses its JSON output. Failures and stderr are handled as in [`fresh`].
pub async fn output<S: DeserializeOwned>(
    program: &Path,
    arguments: &[String],
) -> anyhow::Result<S> {
    output_within(DEADLINE, program, arguments).await
}

pub(crate) async fn output_within<S: DeserializeOwned>(
    deadline: Duration,
    program: &Path,
    arguments: &[String],
) -> anyhow::Result<S> {
    let child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("can't start a fresh process")?;
    let output = tokio::time::timeout(deadline, child.wait_with_output())
        .await
        .with_context(|| format!("the run timed out after {deadline:?} and was killed"))??;
    anyhow::ensure!(output.status.success(), "the run failed: {}", output.status);
    serde_json::from_slice(&output.stdout).context("the run printed no sample")
}

/// A child process that exchanges requests and responses as JSON lines.
///
/// The child inherits stderr and is killed on drop.
#[derive(Debug)]
pub struct JsonProcess {
    child: Child,
    input: ChildStdin,
    responses: Lines<BufReader<ChildStdout>>,
}

impl JsonProcess {
    /// Starts a program.
    pub fn start(command: &mut Command) -> anyhow::Result<Self> {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().context("can't start a fresh process")?;
        let input = child.stdin.take().context("the child has no stdin pipe")?;
        let output = child.stdout.take().context("the child has no stdout pipe")?;
        Ok(Self { child, input, responses: BufReader::new(output).lines() })
    }

    /// Returns the process id, until the process has ended.
    pub(crate) fn id(&self) -> Option<u32> {
        self.child.id()
    }

    /// Sends a message to the process.
    pub async fn tell(&mut self, what: &impl Serialize) -> anyhow::Result<()> {
        let line = serde_json::to_string(what)? + "\n";
        self.input.write_all(line.as_bytes()).await.context("failed to write to a child process")
    }

    /// Receives the next message, waiting at most `within`.
    pub async fn hear<S: DeserializeOwned>(&mut self, within: Duration) -> anyhow::Result<S> {
        let line = tokio::time::timeout(within, self.responses.next_line()).await;
        let line =
            line.with_context(|| format!("no output from a child process for {within:?}"))??;
        let line = line.context("a child process exited unexpectedly")?;
        serde_json::from_str(&line).context("unexpected output from a child process")
    }

    /// Kills the process, and waits until it is gone.
    pub async fn kill(mut self) -> anyhow::Result<()> {
        Ok(self.child.kill().await?)
    }

    /// Closes the process's stdin and waits for it to exit.
    pub async fn end(mut self) -> anyhow::Result<()> {
        drop(self.input);
        let ended = tokio::time::timeout(DEADLINE, self.child.wait()).await;
        let status = ended
            .with_context(|| format!("a child process did not exit within {DEADLINE:?}"))??;
        anyhow::ensure!(status.success(), "a process failed: {status}");
        Ok(())
    }
}

/// Returns the CPU time of another process and its descendants, to a hundredth of a second.
pub fn cpu_time_of(process: u32) -> anyhow::Result<Duration> {
    let folder = format!("/proc/{process}");
    let status = std::fs::read_to_string(format!("{folder}/stat"))?;
    let ticks = parse_ticks(&status).context("/proc/PID/stat has no times")?;
    let own = peer_sample::from_ticks(ticks);
    let children = std::fs::read_to_string(format!("{folder}/task/{process}/children"))?;
    let mut children = children.split_whitespace();
    children.try_fold(own, |sum, child| Ok(sum + cpu_time_of(child.parse()?)?))
}

/// Sums fields 14 and 15. Field 2 is a name in parentheses, which may contain spaces.
fn parse_ticks(status: &str) -> Option<u64> {
    let mut fields = status.rsplit_once(')')?.1.split_whitespace().skip(11);
    Some(fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?)
}

/// The memory usage of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// The current resident set size, in bytes.
    pub resident: u64,
    /// The peak resident set size, in bytes.
    pub peak: u64,
}

/// Returns the memory usage of this process, as reported by Linux.
pub fn memory() -> anyhow::Result<Memory> {
    memory_of(std::process::id())
}

/// Returns the memory usage of any process, without its children.
pub(crate) fn memory_of(process: u32) -> anyhow::Result<Memory> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))
        .context("memory is read from /proc, so the bench needs Linux")?;
    parse_status(&status).context("/proc/PID/status has no VmRSS or VmHWM")
}

fn parse_status(status: &str) -> Option<Memory> {
    let kibibytes = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()
    };
    let (resident, peak) = (kibibytes("VmRSS:")?, kibibytes("VmHWM:")?);
    Some(Memory { resident: resident * 1024, peak: peak * 1024 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_read_in_bytes() {
        let status = "Name:\tx\nVmHWM:\t    2048 kB\nVmRSS:\t    1024 kB\n";
        let memory = Memory { resident: 1 << 20, peak: 2 << 20 };
        assert_eq!(parse_status(status), Some(memory));
        assert_eq!(parse_status("VmRSS:\t 1 kB\n"), None, "half of it is none of it");
    }

    #[test]
    fn processor_time_of_others_is_in_two_fields() {
        let status = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 30 12 13 14";
        assert_eq!(parse_ticks(status), Some(42));
        assert_eq!(parse_ticks("7 (a) S 1"), None);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
    fn processor_time_counts_work_and_memory_counts_pages() {
        let before = (cpu_time(), memory().unwrap());
        let pages = std::hint::black_box(vec![1u8; 32 << 20]);
        let sum: u64 = pages.iter().map(|byte| u64::from(*byte)).sum();
        assert_eq!(sum, 32 << 20);
        assert!(cpu_time() > before.0);
        // Child processes are included.
        assert!(cpu_time_of(std::process::id()).unwrap() + Duration::from_millis(20) > before.0);
        assert!(memory().unwrap().peak >= before.1.resident + (24 << 20));
    }
}
