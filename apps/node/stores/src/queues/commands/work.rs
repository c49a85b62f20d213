//! `aether queue work`: a worker whose handler is a program.
//!
//! `program` runs the handler for one task, and `link` connects to the node. This file leases
//! tasks, renews leases, reports outcomes and handles shutdown: the first signal lets running tasks
//! finish, the second stops their programs and releases the tasks, and the third exits at once.
//!
//! If a task is cancelled or its lease is lost, the worker stops the program at the next renewal,
//! within a third of the lease. A third signal exits with 130. Under `nohup`, SIGHUP is ignored.
//! The defaults fit in the 30 seconds that Kubernetes gives a pod.

mod link;
mod program;

use std::{cell::RefCell, collections::BTreeSet, future::pending, time::Duration};

use aether_mesh::Clock;
use aether_node_api::queues::{
    LeasedTask, Task, TaskDemand, TaskOutcome, TaskReport, WorkerBeat, WorkerSignal,
};
use aether_node_frame::{
    system::Signals,
    terminal::{
        Common, Interrupted, Remote,
        output::{note, sanitize},
    },
};
use anyhow::Context as _;
use futures::future::join_all;
use humantime::format_duration;
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

use self::{
    link::{Link, is_missing, is_outage, is_refusal},
    program::{End, Run, alongside},
};
use crate::queues::cli::WorkArgs;

/// The exit status by which a program reports invalid input (`EX_DATAERR`).
const REJECTED: i32 = 65;

/// The delay before an unanswered request is retried.
const RETRY: Duration = Duration::from_millis(500);

/// The interval of heartbeats.
const BEAT: Duration = Duration::from_secs(5);

/// The long-poll timeout of a lease request, which bounds how long an idle worker takes to stop.
const POLL: Duration = Duration::from_secs(1);

/// How long a stopping worker waits for the response to a pending request.
const LAST_ANSWER: Duration = Duration::from_secs(5);

/// Signals within this interval count as one, because the `timeout` command and a closing terminal
/// send their signal twice.
const ECHO: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Running,
    Quiet,
    Stopping,
    /// The shutdown grace period has expired.
    Late,
}

/// A reason to stop a program.
#[derive(Clone, Copy)]
enum Stop {
    LeaseLost,
    TimeLimit(Duration),
    WorkerStops,
}

struct Worker<'a> {
    link: Link<'a>,
    args: &'a WorkArgs,
    name: String,
    phase: watch::Sender<Phase>,
    /// The tasks that this worker has leased.
    tasks: RefCell<BTreeSet<u64>>,
}

pub(super) async fn run(common: &Common, remote: &Remote, args: &WorkArgs) -> anyhow::Result<()> {
    let program = &args.program[0];
    aether_process::check_program(program)
        .with_context(|| format!("can't run {}", program.display()))?;
    let mut signals = Signals::catch()?;
    let worker = Worker {
        link: Link::new(common, remote),
        args,
        name: format!("program-{}-{:x}", std::process::id(), Clock::wall_millis()),
        phase: watch::Sender::new(Phase::Running),
        tasks: RefCell::default(),
    };
    tokio::select! {
        biased;
        () = worker.obey(&mut signals) => Err(Interrupted).context("killed the running programs"),
        ended = worker.serve() => ended.inspect(|()| note("the worker has stopped")),
    }
}

fn report(task: &Task, outcome: TaskOutcome) -> TaskReport {
    TaskReport { token: task.token, outcome, result: None, error: None, delay_seconds: None }
}

/// Stopping.
impl Worker<'_> {
    async fn reaches(&self, phase: Phase) {
        let _ = self.phase.subscribe().wait_for(|present| *present >= phase).await;
    }

    fn advance(&self, phase: Phase) {
        self.phase.send_modify(|present| *present = phase.max(*present));
    }

    fn is_stopping(&self) -> bool {
        *self.phase.borrow() >= Phase::Stopping
    }

    /// Advances through the shutdown phases. Returns when the worker must exit immediately.
    async fn obey(&self, signals: &mut Signals) {
        tokio::select! {
            _ = signals.next() => {}
            () = self.reaches(Phase::Stopping) => {}
        }
        self.advance(Phase::Stopping);
        ignore_echoes(signals).await;
        if self.tasks.borrow().is_empty() {
            note("stopping: no task is running");
        }
        let grace = format_duration(self.args.grace);
        self.note_tasks(&format!("waiting up to {grace} for"), "stops waiting");
        let _ = timeout(self.args.grace.saturating_sub(ECHO), signals.next()).await;
        self.advance(Phase::Late);
        ignore_echoes(signals).await;
        self.note_tasks("releasing", "kills the programs and exits");
        signals.next().await;
    }

    fn note_tasks(&self, action: &str, next_step: &str) {
        let tasks: Vec<_> = self.tasks.borrow().iter().map(u64::to_string).collect();
        if !tasks.is_empty() {
            let noun = if tasks.len() == 1 { "task" } else { "tasks" };
            let tasks = tasks.join(", ");
            note(&format!("stopping: {action} {noun} {tasks}; another Ctrl-C {next_step}"));
        }
    }

    /// Awaits a request, but for no longer than [`LAST_ANSWER`] once the worker reaches `phase`.
    async fn unless_overdue<F: Future>(&self, phase: Phase, request: F) -> Option<F::Output> {
        let overdue = async {
            self.reaches(phase).await;
            sleep(LAST_ANSWER).await;
        };
        tokio::select! {
            biased;
            output = request => Some(output),
            () = overdue => None,
        }
    }
}

async fn ignore_echoes(signals: &mut Signals) {
    let _ = timeout(ECHO, async {
        loop {
            signals.next().await;
        }
    })
    .await;
}

/// Requests to the broker.
impl Worker<'_> {
    async fn serve(&self) -> anyhow::Result<()> {
        tokio::select! {
            registered = self.register() => registered?,
            () = self.reaches(Phase::Stopping) => return Ok(()),
        }
        let WorkArgs { queues, concurrency, program, .. } = self.args;
        note(&format!(
            "worker {} is running {} for tasks from {}, {concurrency} at a time",
            self.name,
            program[0].display(),
            queues.join(", ")
        ));
        let slot =
            async |_| Box::pin(self.work()).await.inspect_err(|_| self.advance(Phase::Stopping));
        let slots = join_all((0..*concurrency).map(slot));
        alongside(self.keep_beating(), slots).await.into_iter().collect()
    }

    /// Sends the first heartbeat once the broker is up, and warns about queues that don't exist.
    async fn register(&self) -> anyhow::Result<()> {
        loop {
            match self.beat().await {
                Err(error) if is_outage(&error) => self.link.note_outage(&error),
                Err(error) => return Err(error),
                Ok(_) => break,
            }
            sleep(RETRY).await;
        }
        for queue in &self.args.queues {
            match self.link.call(async |node| node.queue(queue).await).await {
                Err(error) if is_missing(&error) => note(&format!("no queue named {queue} yet")),
                Err(_) => break,
                Ok(_) => {}
            }
        }
        Ok(())
    }

    async fn beat(&self) -> anyhow::Result<WorkerSignal> {
        let about = Some(self.args.program[0].to_string_lossy().chars().take(200).collect());
        let beat = WorkerBeat { queues: self.args.queues.clone(), about };
        Ok(self.link.call(async |node| node.beat_worker(&self.name, &beat).await).await?.signal)
    }

    /// Sends heartbeats, and applies the signal in each response.
    async fn keep_beating(&self) {
        loop {
            sleep(BEAT).await;
            let (phase, news) = match self.beat().await {
                Ok(WorkerSignal::Run) => (Phase::Running, "received signal: resume taking tasks"),
                Ok(WorkerSignal::Quiet) => (Phase::Quiet, "received signal: stop taking tasks"),
                Ok(WorkerSignal::Terminate) => (Phase::Stopping, "received signal: shut down"),
                Err(_) => continue,
            };
            if !self.is_stopping() && self.phase.send_replace(phase) != phase {
                note(news);
            }
        }
    }

    /// Leases and runs tasks, one at a time.
    async fn work(&self) -> anyhow::Result<()> {
        let demand = TaskDemand {
            worker: self.name.clone(),
            queues: self.args.queues.clone(),
            limit: None,
            wait_seconds: Some(POLL.as_secs_f64()),
        };
        let mut phase = self.phase.subscribe();
        while *phase.wait_for(|phase| *phase != Phase::Quiet).await? == Phase::Running {
            let leasing = self.link.call(async |node| node.lease_traced_tasks(&demand).await);
            match self.unless_overdue(Phase::Stopping, leasing).await.unwrap_or(Ok(Vec::new())) {
                Ok(tasks) => {
                    for LeasedTask { task, traceparent } in tasks {
                        self.tasks.borrow_mut().insert(task.task);
                        let attended = self.attend(&task, traceparent.as_deref()).await;
                        self.tasks.borrow_mut().remove(&task.task);
                        attended?;
                    }
                }
                Err(error) if is_refusal(&error) => return Err(error),
                Err(error) => {
                    self.link.note_outage(&error);
                    sleep(RETRY).await;
                }
            }
        }
        Ok(())
    }

    /// Sends a report, retrying until the broker accepts or rejects it.
    async fn send(&self, task: &Task, report: &TaskReport) -> anyhow::Result<()> {
        loop {
            match self.link.call(async |node| node.report_task(task.task, report).await).await {
                Err(error) if !is_refusal(&error) => self.link.note_outage(&error),
                answered => return answered,
            }
            sleep(RETRY).await;
        }
    }

    /// Keeps renewing a lease until the broker rejects a renewal.
    async fn renew(&self, task: &Task) {
        let pause = Duration::from_millis(task.due.saturating_sub(task.since) / 3);
        loop {
            sleep(pause).await;
            if let Err(error) = self.send(task, &report(task, TaskOutcome::Renew)).await {
                return note(&format!("task {}: stopping its program: {error}", task.task));
            }
        }
    }

    /// Sends a task's final report, and prints `news` if the broker accepts it.
    async fn conclude(&self, task: &Task, report: &TaskReport, news: &str) {
        let number = task.task;
        note(&match self.unless_overdue(Phase::Late, self.send(task, report)).await {
            Some(Ok(())) => format!("task {number} {news}"),
            Some(Err(error)) => format!("task {number} abandoned: {error}"),
            None => format!("task {number} abandoned: the broker is not responding"),
        });
    }
}

/// Working on a task.
impl Worker<'_> {
    async fn attend(&self, task: &Task, traceparent: Option<&str>) -> anyhow::Result<()> {
        let release = report(task, TaskOutcome::Release);
        if self.is_stopping() {
            self.conclude(task, &release, "released").await;
            return Ok(());
        }
        let Task { task: number, queue, attempts, .. } = task;
        note(&format!("task {number} from {} started, attempt {attempts}", sanitize(queue)));
        let clock = Clock::start();
        let start = clock.now();
        let run = match self.execute(task, traceparent).await {
            Ok(run) => run,
            Err(error) => {
                self.conclude(task, &release, "released").await;
                let program = self.args.program[0].display();
                return Err(error).with_context(|| format!("can't run {program}"));
            }
        };
        let took = format!("after {:.1}s", clock.now().since(start).as_secs_f64());
        match self.judge(task, run) {
            Some((report, news)) => self.conclude(task, &report, &format!("{news}, {took}")).await,
            None => note(&format!("task {number} abandoned: lease lost, {took}")),
        }
        Ok(())
    }

    /// Runs the program. The task's lease is renewed until all of the program's processes have
    /// exited, so that no other worker starts the task in the meantime.
    async fn execute(&self, task: &Task, traceparent: Option<&str>) -> std::io::Result<Run<Stop>> {
        let lost = Notify::new();
        let time_limit = async {
            let Some(limit) = self.args.timeout else { return pending().await };
            sleep(limit).await;
            limit
        };
        let stop = async {
            tokio::select! {
                () = lost.notified() => Stop::LeaseLost,
                limit = time_limit => Stop::TimeLimit(limit),
                () = self.reaches(Phase::Late) => Stop::WorkerStops,
            }
        };
        let renewing = async {
            self.renew(task).await;
            lost.notify_one();
        };
        let running =
            program::run(&self.args.program, task, traceparent, self.args.kill_after, stop);
        alongside(renewing, running).await
    }

    /// Returns the report and the log text for a run, or `None` if its lease was lost.
    fn judge(&self, task: &Task, run: Run<Stop>) -> Option<(TaskReport, String)> {
        let given_back = || (report(task, TaskOutcome::Release), "released".to_owned());
        let failed = |outcome, cause: String| {
            let stderr = &run.stderr;
            let error =
                if stderr.is_empty() { cause.clone() } else { format!("{cause}: {stderr}") };
            let report = TaskReport { error: Some(error), ..report(task, outcome) };
            (report, format!("failed: {cause}"))
        };
        Some(match run.end {
            End::Stopped(Stop::LeaseLost) => return None,
            End::Stopped(Stop::WorkerStops) => given_back(),
            End::Stopped(Stop::TimeLimit(limit)) => {
                failed(TaskOutcome::Fail, format!("timed out at {}", format_duration(limit)))
            }
            End::Exited(status) if status.success() => match run.result {
                Some(result) => {
                    let complete = report(task, TaskOutcome::Complete);
                    (TaskReport { result: Some(result.into()), ..complete }, "completed".to_owned())
                }
                None => {
                    failed(TaskOutcome::Reject, "result too large: the limit is 1 MiB".to_owned())
                }
            },
            // Requeue the task: by default, systemd sends SIGTERM to all processes of a service at
            // once, including the program.
            End::Exited(status) if self.is_stopping() && aether_process::was_terminated(status) => {
                given_back()
            }
            End::Exited(status) if status.code() == Some(REJECTED) => {
                failed(TaskOutcome::Reject, status.to_string())
            }
            End::Exited(status) => failed(TaskOutcome::Fail, status.to_string()),
        })
    }
}
