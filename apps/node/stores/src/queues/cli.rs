//! Arguments of `aether queue`.

pub(super) mod streams;

use std::{ffi::OsString, path::PathBuf, time::Duration};

use aether_mesh::PeerId;
use aether_node_api::queues::{TaskState, WorkerSignal};
use aether_node_frame::{
    settings::Flags,
    terminal::{self, Remote, lifetime, list_limit, size, time},
    typed,
};
use clap::{Args, Subcommand, builder::Resettable, error::ErrorKind};

use self::streams::StreamCommand;
use crate::raft::params::check_quota;

/// Arguments of `aether queue`.
#[derive(Debug, Args)]
#[command(mut_args = |arg| arg.global(true))]
// Remove clap's rule that `--key` requires `--cert`, because `check` gives a better error.
#[command(mut_arg("key", |arg| arg.requires(Resettable::Reset)))]
pub struct Queue {
    #[command(flatten)]
    pub remote: Remote,
    #[command(subcommand)]
    pub command: QueueCommand,
}

impl Queue {
    /// Rejects `--key` without `--cert`: the user probably meant `--task-key`.
    pub fn check(&self) -> Result<(), clap::Error> {
        if !self.remote.has_lone_key() {
            return Ok(());
        }
        let advice = "--key is the key file of a client certificate and requires --cert; to set a \
                      task's key, use --task-key\n";
        Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, advice))
    }
}

/// Commands of `aether queue`.
#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// List queues and streams with their backlogs, and the reason for any stall
    List,
    /// Push a task, and print its number
    Push {
        #[command(flatten)]
        task: TaskArgs,
        /// Idempotency key: pushing again with the same id creates no duplicate
        #[arg(long)]
        id: Option<String>,
        /// Wait this long for the task's result and print it; exits with 4 on timeout
        #[arg(long, value_name = "TIME", value_parser = time)]
        wait: Option<Duration>,
    },
    /// Run a program for each task: the payload is its stdin, and its stdout is the result
    ///
    /// A non-zero exit status fails the attempt, with the end of stderr as the error; status 65
    /// fails the task permanently. The program's environment has TASK_NUMBER, TASK_TOKEN,
    /// TASK_ATTEMPT and TASK_QUEUE, plus TASK_ID, TASK_KIND and TASK_KEY if the task has them.
    /// TRACEPARENT is the trace context of the task's push, if it had one.
    /// Ctrl-C or SIGTERM lets running tasks finish; a second signal returns them to the queue.
    Work(WorkArgs),
    /// List a queue's tasks in one state, with their workers and errors
    Tasks {
        /// The queue
        queue: String,
        /// Only tasks in this state
        #[arg(long, default_value = "ready")]
        state: TaskState,
        /// Maximum number of tasks to list
        #[arg(long, default_value_t = 100, value_parser = list_limit::<u32>)]
        limit: u32,
    },
    /// Show a task
    Task {
        /// The task's number
        #[arg(value_parser = typed::number::<u64>)]
        task: u64,
    },
    /// Cancel a task
    Cancel {
        /// The task's number
        #[arg(value_parser = typed::number::<u64>)]
        task: u64,
    },
    /// Retry all dead tasks of a queue, or a single dead task
    Redrive {
        /// The queue
        #[arg(required_unless_present = "task", conflicts_with = "task")]
        queue: Option<String>,
        /// The task's number
        #[arg(long, value_parser = typed::number::<u64>)]
        task: Option<u64>,
    },
    /// Delete all of a queue's tasks in one state, or a single task
    Discard {
        /// The queue
        #[arg(required_unless_present = "task", conflicts_with = "task", requires = "state")]
        queue: Option<String>,
        /// Only tasks in this state
        #[arg(long, requires = "queue")]
        state: Option<TaskState>,
        /// The task's number
        #[arg(long, value_parser = typed::number::<u64>)]
        task: Option<u64>,
    },
    /// Change a queue's settings, and show them
    Configure(Box<QueueArgs>),
    /// Pause a queue, so that no more of its tasks start
    Pause {
        /// The queue
        queue: String,
        /// Resume after this long; 0 resumes at once
        #[arg(long = "for", value_name = "TIME", value_parser = time)]
        time: Option<Duration>,
    },
    /// Resume a paused queue
    Resume {
        /// The queue
        queue: String,
    },
    /// List the workers seen within the last minute
    Workers,
    /// Tell a worker to stop taking tasks, to exit, or to resume
    Signal {
        /// The worker's name
        worker: String,
        /// The signal to send
        signal: WorkerSignal,
    },
    /// Push a task on a cron schedule, once per scheduled time across all nodes; prints the next
    /// run times
    Schedule(ScheduleArgs),
    /// List the schedules
    Schedules,
    /// Delete a schedule
    Unschedule {
        /// The schedule's name
        name: String,
    },
    /// Show, read, limit, purge and delete streams, such as DEAD_LETTERS
    #[command(subcommand)]
    Stream(StreamCommand),
    #[command(flatten)]
    Broker(BrokerCommand),
}

/// Commands of `aether queue` that manage the broker itself.
#[derive(Debug, Subcommand)]
pub enum BrokerCommand {
    /// Create the broker that holds queues and streams, and print the ticket for other nodes
    Create {
        /// Number of voting members: 3 tolerate one failure, 5 tolerate two
        #[arg(long, default_value_t = 3, value_parser = typed::number::<u8>)]
        members: u8,
        /// Create a broker even if the mesh already has one; the two share nothing
        #[arg(long)]
        force: bool,
    },
    /// Join a broker, as a voter if one is needed or else as a learner, and wait to catch up
    Join {
        /// The ticket that `aether queue create` or `aether queue ticket` printed; - is stdin
        ticket: String,
        /// After joining, remove this member; a learner is promoted to replace it
        #[arg(long, value_name = "PEER", value_parser = terminal::peer)]
        replace: Option<PeerId>,
        /// How long to wait; exits with 4 on timeout, and the node keeps trying
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
        timeout: Duration,
    },
    /// Show the broker's size, listeners and member health, and which members are safe to stop
    #[command(visible_alias = "members")]
    Status,
    /// Print a ticket for joining the broker; its holder can read and change everything
    Ticket,
    /// Remove a member; if it was a voter, a learner is promoted to replace it
    #[command(visible_alias = "expel")]
    Remove {
        /// The member's peer id
        #[arg(value_parser = terminal::peer)]
        peer: PeerId,
    },
    /// Change the number of voters, at the leader; learners are promoted until it is reached
    Voters {
        /// 3 tolerate one failure, 5 tolerate two
        #[arg(value_parser = typed::number::<u8>)]
        members: u8,
    },
    /// Transfer leadership to another voter
    MoveLeader {
        /// The voter's peer id
        #[arg(value_parser = terminal::peer)]
        peer: PeerId,
    },
    /// Confirm that this node's clock is right after a large jump, for its stores, maps and broker
    ConfirmTime,
    /// Leave the broker, and delete this node's copy
    Leave {
        /// Don't notify the other members, and delete the copy even if it is the last one
        #[arg(long)]
        force: bool,
    },
    /// Set the broker's size limit, at which new messages and tasks are rejected
    Quota {
        /// The size, such as 500MB or 16GiB; a new broker's limit is 8 GiB
        #[arg(value_name = "SIZE", value_parser = quota)]
        bytes: u64,
    },
    /// Save all streams, queues and schedules; an existing file is replaced only on success
    ///
    /// Without a quorum, saves this node's copy and warns that recent writes may be missing.
    Backup {
        /// The file; - is stdout
        file: PathBuf,
    },
    /// Verify a backup and summarize its contents; needs no running node
    Verify {
        /// The backup; - is stdin
        file: PathBuf,
    },
    /// Create the broker from a backup, and print its ticket
    Restore {
        /// The backup, on the node's machine
        file: PathBuf,
        /// Number of voting members: 3 tolerate one failure, 5 tolerate two
        #[arg(long, default_value_t = 3, value_parser = typed::number::<u8>)]
        members: u8,
        /// Replace the node's existing broker; its other members must rejoin
        #[arg(long)]
        replace: bool,
    },
    /// Recover from this node's copy after permanent loss of quorum, and print the new ticket
    ///
    /// Writes that had not reached this node are lost. The other members stop, and must rejoin.
    Recover {
        /// Recover even if another member has newer data, a majority is up but has no leader, or
        /// other members follow a leader that this node can't reach
        #[arg(long)]
        force: bool,
    },
}

/// Arguments that describe a task.
#[derive(Debug, Args)]
pub struct TaskArgs {
    /// The queue, which is created if it is missing
    pub(crate) queue: String,
    /// The task's payload [default: stdin]
    #[arg(allow_negative_numbers = true)]
    pub(crate) payload: Option<String>,
    /// The task's type; Faktory workers see it as the job type
    #[arg(long)]
    pub(crate) kind: Option<String>,
    /// Tenant or group key: keys are served round-robin, and tasks with one key start in order
    #[arg(id = "task_key", long = "task-key", value_name = "KEY")]
    pub(crate) key: Option<String>,
    /// Skip the push if an unfinished task has this unique key
    #[arg(long, value_name = "KEY")]
    pub(crate) unique: Option<String>,
    /// Priority from -128 to 127; tasks with higher priority start first
    #[arg(long, allow_negative_numbers = true)]
    #[arg(value_parser = typed::number::<i8>)]
    pub(crate) priority: Option<i8>,
    /// Delay the task's start by at least this long
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    pub(crate) delay: Option<Duration>,
}

/// Arguments of `aether queue schedule`.
#[derive(Debug, Args)]
pub struct ScheduleArgs {
    /// The schedule's name; replaces an existing schedule of that name
    pub(crate) name: String,
    /// A cron expression, such as '30 2 * * MON-FRI' or @daily
    pub(crate) cron: String,
    #[command(flatten)]
    pub(crate) task: TaskArgs,
    /// The time zone, such as Europe/Berlin [default: UTC]
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// After downtime, push a task for every missed run instead of a single task
    #[arg(long)]
    pub(crate) catch_up: bool,
}

/// Arguments of `aether queue work`.
#[derive(Debug, Args)]
pub struct WorkArgs {
    /// Queues to poll, in priority order
    #[arg(required = true)]
    pub(crate) queues: Vec<String>,
    /// Number of tasks to run concurrently
    #[arg(long, default_value_t = 1, value_parser = typed::within::<u16>(1..=256))]
    pub(crate) concurrency: u16,
    /// How long running tasks may take to finish on shutdown; then they are stopped and requeued
    #[arg(long, value_name = "TIME", default_value = "25s", value_parser = time)]
    pub(crate) grace: Duration,
    /// Stop a program that runs longer than this, and fail its attempt [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = time_limit)]
    pub(crate) timeout: Option<Duration>,
    /// Time between SIGTERM and SIGKILL when a program is stopped
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = time)]
    pub(crate) kill_after: Duration,
    /// The program and its arguments
    #[arg(last = true, required = true)]
    pub(crate) program: Vec<OsString>,
}

fn quota(text: &str) -> Result<u64, String> {
    check_quota(size(text)?).map_err(|problem| problem.detail)
}

fn time_limit(text: &str) -> Result<Duration, String> {
    match time(text)? {
        Duration::ZERO => {
            Err("a timeout of 0 would fail every task; omit the flag for no limit".into())
        }
        limit => Ok(limit),
    }
}

/// A limit, or `none`.
pub(crate) type Limit<T> = Option<T>;

pub(super) fn limit<T: typed::Whole>(text: &str) -> Result<Limit<T>, String> {
    typed::or_none(typed::number)(text)
}

fn rate(text: &str) -> Result<Limit<f64>, String> {
    match text.parse() {
        Ok(f64::INFINITY) => Ok(None),
        _ => typed::or_none(typed::decimal)(text),
    }
}

/// Arguments of `aether queue configure`. Omitted settings are unchanged.
#[derive(Debug, Args)]
pub struct QueueArgs {
    /// The queue, which is created if it is missing
    pub(crate) queue: String,
    /// Lease duration: a worker that doesn't renew within this time loses the task
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) lease: Option<Duration>,
    /// Maximum number of attempts before a task is marked dead
    #[arg(long, value_name = "NUMBER", value_parser = typed::number::<u32>)]
    pub(crate) max_attempts: Option<u32>,
    /// Retry delay after the first failure; doubles with each further failure
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) backoff: Option<Duration>,
    /// Maximum retry delay
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) max_backoff: Option<Duration>,
    /// How long a finished task is retained, with its id and result
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    pub(crate) retention: Option<Duration>,
    /// Maximum unfinished tasks before pushes are rejected, or none; 0 drains the queue
    #[arg(long, value_name = "TASKS", value_parser = limit::<u64>)]
    pub(crate) max_depth: Option<Limit<u64>>,
    /// Maximum number of concurrently running tasks, or none
    #[arg(long, value_name = "TASKS", value_parser = limit::<u32>)]
    pub(crate) concurrency: Option<Limit<u32>>,
    /// Maximum tasks started per second, or none
    #[arg(long, value_name = "TASKS", value_parser = rate)]
    pub(crate) rate: Option<Limit<f64>>,
    /// Maximum concurrently running tasks per key, or none; 1 runs them strictly in order
    #[arg(long, value_name = "TASKS", value_parser = limit::<u32>)]
    pub(crate) key_concurrency: Option<Limit<u32>>,
    /// Maximum tasks started per second for each key, or none
    #[arg(long, value_name = "TASKS", value_parser = rate)]
    pub(crate) key_rate: Option<Limit<f64>>,
}

/// The flags that this feature adds to `aether run`.
#[derive(Debug, Args)]
pub struct ListenerFlags {
    /// Address of the NATS listener, such as 127.0.0.1:4222 (nats.listen)
    #[arg(long, value_name = "ADDR")]
    nats: Option<String>,
    /// Address of the Faktory listener, such as 127.0.0.1:7419 (queue.faktory)
    #[arg(long, value_name = "ADDR")]
    faktory: Option<String>,
    /// Address of the beanstalkd listener, such as 127.0.0.1:11300 (queue.beanstalkd)
    #[arg(long, value_name = "ADDR")]
    beanstalkd: Option<String>,
}

impl ListenerFlags {
    pub fn flags(&self) -> Flags {
        Flags::default()
            .text("--nats", "nats.listen", &self.nats)
            .text("--faktory", "queue.faktory", &self.faktory)
            .text("--beanstalkd", "queue.beanstalkd", &self.beanstalkd)
    }
}
