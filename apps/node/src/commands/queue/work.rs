//! `aether queue work`: a worker whose handler is a program.

use std::{io, process::Stdio, time::Duration};

use aether_mesh::Clock;
use aether_queue::MAX_PAYLOAD;
use anyhow::Context as _;
use futures::future::join_all;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    process::Command,
    sync::watch,
    time::sleep,
};

use super::status;
use crate::{
    api::{Task, TaskDemand, TaskOutcome, TaskReport, WorkerBeat, WorkerSignal},
    cli::WorkArgs,
    commands::Connected,
    output,
    system::{ProcessGroup, Signals},
};

/// The status with which a program says that its input is wrong (`EX_DATAERR`).
const REJECTED: i32 = 65;
/// The bytes at the end of stderr that are kept as the reason for a failure.
const REASON: usize = 4096;
const RETRY: Duration = Duration::from_millis(500);
const BEAT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Running,
    Quiet,
    Stopping,
    /// The grace is over.
    Late,
}

struct Worker<'a> {
    node: &'a Connected,
    args: &'a WorkArgs,
    name: String,
    phase: watch::Sender<Phase>,
}

pub(super) async fn run(node: &Connected, args: &WorkArgs) -> anyhow::Result<()> {
    let name = format!("program-{}-{:x}", std::process::id(), Clock::wall_millis());
    let (worker, mut signals) =
        (Worker { node, args, name, phase: watch::Sender::new(Phase::Running) }, Signals::catch()?);
    let about = Some(args.program[0].to_string_lossy().chars().take(200).collect());
    let beat = WorkerBeat { queues: args.queues.clone(), about };
    node.explain(node.client.beat_worker(&worker.name, &beat).await)?;
    let supervise = async {
        tokio::select! {
            _ = signals.next() => {}
            () = worker.beat(&beat) => {}
            () = worker.reaches(Phase::Stopping) => {}
        }
        worker.phase.send_replace(Phase::Stopping);
        sleep(args.grace).await;
        worker.phase.send_replace(Phase::Late);
        std::future::pending().await
    };
    let slot = async |_| worker.work().await.inspect_err(|_| worker.stop());
    tokio::select! {
        ended = join_all((0..args.concurrency).map(slot)) => ended.into_iter().collect(),
        never = supervise => never,
    }
}

/// Reads to the end, and returns at least the last `kept` bytes.
async fn tail(mut reader: impl AsyncRead + Unpin, kept: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while (&mut reader).take(kept as u64).read_to_end(&mut bytes).await? > 0 {
        bytes.drain(..bytes.len().saturating_sub(kept));
    }
    Ok(bytes)
}

impl Worker<'_> {
    async fn reaches(&self, phase: Phase) {
        let _ = self.phase.subscribe().wait_for(|it| *it >= phase).await;
    }

    fn stop(&self) {
        self.phase.send_modify(|it| *it = Phase::Stopping.max(*it));
    }

    /// Sends heartbeats until it is told to terminate.
    async fn beat(&self, beat: &WorkerBeat) {
        loop {
            sleep(BEAT).await;
            let phase =
                match self.node.client.beat_worker(&self.name, beat).await.map(|it| it.signal) {
                    Ok(WorkerSignal::Terminate) => return,
                    Ok(WorkerSignal::Quiet) => Phase::Quiet,
                    Ok(WorkerSignal::Run) => Phase::Running,
                    Err(_) => continue,
                };
            self.phase.send_modify(|it| *it = if *it < Phase::Stopping { phase } else { *it });
        }
    }

    /// Works on one task after the other.
    async fn work(&self) -> anyhow::Result<()> {
        let (worker, queues) = (self.name.clone(), self.args.queues.clone());
        let (demand, mut is_down) =
            (TaskDemand { worker, queues, limit: None, wait_seconds: Some(1.0) }, false);
        while *self.phase.subscribe().wait_for(|it| *it != Phase::Quiet).await? == Phase::Running {
            match self.node.client.lease_tasks(&demand).await {
                Ok(tasks) => {
                    is_down = false;
                    for task in tasks {
                        self.attend(task).await?;
                    }
                }
                Err(error) if status(&error).is_some_and(|it| it < 500) => return Err(error.into()),
                Err(error) => {
                    if !std::mem::replace(&mut is_down, true) {
                        output::note(&format!("can't get tasks, and keeps trying: {error}"));
                    }
                    sleep(RETRY).await;
                }
            }
        }
        Ok(())
    }

    /// Reports until that is answered. Returns whether it was accepted.
    async fn report(&self, task: &Task, report: &TaskReport) -> bool {
        loop {
            match self.node.client.report_task(task.task, report).await {
                Ok(()) => return true,
                Err(error)
                    if status(&error).is_some_and(|it| it < 500)
                        || *self.phase.borrow() == Phase::Late =>
                {
                    output::note(&format!("task {} is given up: {error}", task.task));
                    return false;
                }
                Err(_) => sleep(RETRY).await,
            }
        }
    }

    async fn attend(&self, task: Task) -> anyhow::Result<()> {
        let says = |outcome| TaskReport {
            token: task.token,
            outcome,
            result: None,
            error: None,
            delay_seconds: None,
        };
        let renew = async {
            let pause = Duration::from_millis(task.due.saturating_sub(task.since) / 3);
            sleep(pause).await;
            while self.report(&task, &says(TaskOutcome::Renew)).await {
                sleep(pause).await;
            }
        };
        let ended = tokio::select! {
            ended = self.execute(&task) => ended.map(Some),
            () = renew => return Ok(()),
            () = self.reaches(Phase::Late) => Ok(None),
        };
        let report = match &ended {
            Ok(Some((TaskOutcome::Complete, result))) => {
                TaskReport { result: Some(result.clone().into()), ..says(TaskOutcome::Complete) }
            }
            Ok(Some((outcome, reason))) => {
                let reason = String::from_utf8_lossy(reason).trim().to_owned();
                output::note(&format!(
                    "task {} has failed: {}",
                    task.task,
                    output::sanitize(&reason)
                ));
                TaskReport { error: Some(reason), ..says(*outcome) }
            }
            Ok(None) | Err(_) => says(TaskOutcome::Release),
        };
        self.report(&task, &report).await;
        ended.map(drop).with_context(|| format!("can't run {}", self.args.program[0].display()))
    }

    /// Runs the program, and returns its result or the reason for its failure.
    async fn execute(&self, task: &Task) -> io::Result<(TaskOutcome, Vec<u8>)> {
        let mut command = Command::new(&self.args.program[0]);
        command.args(&self.args.program[1..]).env("TASK_NUMBER", task.task.to_string());
        command.env("TASK_TOKEN", task.token.to_string()).env("TASK_QUEUE", &task.queue);
        command.env("TASK_ATTEMPT", task.attempts.to_string());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut group = ProcessGroup::spawn(&mut command)?;
        let pipes = (group.0.stdin.take(), group.0.stdout.take(), group.0.stderr.take());
        let (Some(mut stdin), Some(stdout), Some(stderr)) = pipes else {
            unreachable!("all are piped")
        };
        let payload = task.payload.clone().into_bytes().unwrap_or_default();
        // A program need not read its input.
        let feed = async move { stdin.write_all(&payload).await.or(Ok(())) };
        let ((), result, reason) =
            tokio::try_join!(feed, tail(stdout, MAX_PAYLOAD + 1), tail(stderr, REASON))?;
        let status = group.0.wait().await?;
        Ok(match status.code() {
            Some(0) if result.len() <= MAX_PAYLOAD => (TaskOutcome::Complete, result),
            Some(0) => (TaskOutcome::Reject, "its result exceeds 1 MiB".into()),
            code => {
                let outcome =
                    if code == Some(REJECTED) { TaskOutcome::Reject } else { TaskOutcome::Fail };
                (outcome, [format!("{status}: ").into_bytes(), reason].concat())
            }
        })
    }
}
