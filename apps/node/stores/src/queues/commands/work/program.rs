//! One run of a worker's program: its environment, input and output.
//!
//! If the program exits with 0, processes that it left in the background go on, and their output is
//! read for one more second. After any other status, the worker stops those processes. The attempt
//! then fails, with the end of stderr as the reason.
//!
//! If the worker crashes or gets SIGKILL, a `/bin/sh` that watches the worker kills the program.
//! The task starts again when its lease ends.

use std::{
    ffi::OsString,
    io,
    pin::pin,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use aether_node_api::queues::Task;
use aether_node_frame::terminal::output;
use aether_process::{ProcessGroup, read_until_exit};
use aether_queue::MAX_PAYLOAD;
use futures::future::maybe_done;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    process::{ChildStderr, ChildStdout, Command},
};

/// The number of bytes at the end of stderr that are kept as the reason for a failure.
const REASON: usize = 4096;

/// The length at which a line of stderr is printed without waiting for its end.
const MAX_LINE: usize = 16 << 10;

/// How a run has ended.
pub(super) enum End<R> {
    Exited(ExitStatus),
    /// The worker stopped the program, for this reason.
    Stopped(R),
}

/// The outcome and output of a run.
pub(super) struct Run<R> {
    pub(super) end: End<R>,
    /// The program's stdout, or `None` if it exceeds the size limit for a task's result.
    pub(super) result: Option<Vec<u8>>,
    /// The end of the program's stderr.
    pub(super) stderr: String,
}

fn command(program: &[OsString], task: &Task, traceparent: Option<&str>) -> Command {
    let mut command = aether_process::command(&program[0]);
    command.args(&program[1..]);
    command.env("TASK_NUMBER", task.task.to_string());
    command.env("TASK_TOKEN", task.token.to_string());
    command.env("TASK_ATTEMPT", task.attempts.to_string());
    command.env("TASK_QUEUE", &task.queue);
    let labels = [("TASK_ID", &task.id), ("TASK_KIND", &task.kind), ("TASK_KEY", &task.key)];
    for (name, label) in labels {
        match label {
            // Replace NUL, which is invalid in a variable and would make the spawn fail.
            Some(label) => command.env(name, label.replace('\0', "\u{fffd}")),
            None => command.env_remove(name),
        };
    }
    match traceparent {
        Some(context) => command.env("TRACEPARENT", context),
        // The worker's own trace isn't the task's.
        None => command.env_remove("TRACEPARENT"),
    };
    command.env_remove("TRACESTATE");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs the program until it exits or `stop` completes. Unless it succeeded, all of its processes
/// are stopped before this returns: they get SIGTERM, and SIGKILL after `patience`.
pub(super) async fn run<R>(
    program: &[OsString],
    task: &Task,
    traceparent: Option<&str>,
    patience: Duration,
    stop: impl Future<Output = R>,
) -> io::Result<Run<R>> {
    let mut group = ProcessGroup::spawn(&mut command(program, task, traceparent))?;
    let mut stdin = group.leader.stdin.take().expect("stdin is piped");
    let stdout = group.leader.stdout.take().expect("stdout is piped");
    let stderr = group.leader.stderr.take().expect("stderr is piped");
    let payload = task.payload.clone().into_bytes().unwrap_or_default();
    let mut result = Vec::new();
    let mut log = Log { task: task.task, line: Vec::new(), tail: Vec::new() };
    let end = {
        // A program need not read its input.
        let feed = async move { stdin.write_all(&payload).await.or(Ok(())) };
        let pipes =
            async { tokio::try_join!(feed, collect(stdout, &mut result), log.copy(stderr)) };
        // Keep reading the pipes until exit: a program may print while it shuts down.
        let mut pipes = pin!(maybe_done(pipes));
        let end = alongside(&mut pipes, supervise(&mut group, patience, stop)).await?;
        read_until_exit(&mut group.leader, &mut pipes).await;
        pipes.take_output().transpose()?;
        end
    };
    log.print_line();
    let result = Some(result).filter(|result| result.len() <= MAX_PAYLOAD);
    Ok(Run { end, result, stderr: String::from_utf8_lossy(&log.tail).trim().to_owned() })
}

/// Runs `main` to completion, polling `background` concurrently until then.
pub(super) async fn alongside<F: Future>(background: impl Future, main: F) -> F::Output {
    let mut main = pin!(main);
    tokio::select! {
        biased;
        _ = background => main.await,
        output = &mut main => output,
    }
}

async fn supervise<R>(
    group: &mut ProcessGroup,
    patience: Duration,
    stop: impl Future<Output = R>,
) -> io::Result<End<R>> {
    let end = tokio::select! {
        biased;
        status = group.leader.wait() => End::Exited(status?),
        reason = stop => End::Stopped(reason),
    };
    match end {
        End::Exited(status) if status.success() => group.detach(),
        _ => group.stop(patience).await,
    }
    Ok(end)
}

/// Reads stdout to EOF, keeping at most one byte more than the result size limit.
async fn collect(mut stdout: ChildStdout, result: &mut Vec<u8>) -> io::Result<()> {
    let mut kept = (&mut stdout).take(MAX_PAYLOAD as u64 + 1);
    while kept.read_buf(result).await? > 0 {}
    tokio::io::copy(&mut stdout, &mut tokio::io::sink()).await.map(drop)
}

/// A program's stderr, copied line by line to the worker's stderr, prefixed with the task number.
struct Log {
    task: u64,
    /// The partial line that has not been printed yet.
    line: Vec<u8>,
    /// The last [`REASON`] bytes that were printed.
    tail: Vec<u8>,
}

impl Log {
    async fn copy(&mut self, stderr: ChildStderr) -> io::Result<()> {
        let mut stderr = BufReader::new(stderr);
        while (&mut stderr).take(MAX_LINE as u64).read_until(b'\n', &mut self.line).await? > 0 {
            self.print_line();
            // A flood of short lines must not hold up the renewal of leases.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn print_line(&mut self) {
        if self.line.is_empty() {
            return;
        }
        let text = output::sanitize(String::from_utf8_lossy(&self.line).trim_end());
        output::note(&format!("task {} | {text}", self.task));
        self.tail.append(&mut self.line);
        self.tail.drain(..self.tail.len().saturating_sub(REASON));
    }
}
