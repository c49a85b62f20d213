//! Arguments of `aether queue`.

use std::{ffi::OsString, path::PathBuf, time::Duration};

use aether_mesh::PeerId;
use clap::{Args, Subcommand, builder::Resettable, error::ErrorKind};

use super::{Remote, StreamCommand, size, time};
use crate::api::{TaskState, WorkerSignal};

/// Arguments of `aether queue`.
#[derive(Debug, Args)]
#[command(mut_args = |arg| arg.global(true))]
// `check` says better than clap what is wrong with a lone `--key`.
#[command(mut_arg("key", |arg| arg.requires(Resettable::Reset)))]
pub(crate) struct Queue {
    #[command(flatten)]
    pub(crate) remote: Remote,
    #[command(subcommand)]
    pub(crate) command: QueueCommand,
}

impl Queue {
    /// Refuses `--key` without `--cert`, which is mostly meant as a task's key.
    pub(super) fn check(&self) -> Result<(), clap::Error> {
        if !self.remote.has_lone_key() {
            return Ok(());
        }
        let advice = "--key is the key file of a client certificate, and needs --cert; a task's \
                      key is --task-key\n";
        Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, advice))
    }
}

/// Commands of `aether queue`.
#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    /// Show what waits in queues and streams, and why it doesn't move
    List,
    /// Push a task, and print its number
    Push {
        #[command(flatten)]
        task: TaskArgs,
        /// An id that makes it safe to push again
        #[arg(long)]
        id: Option<String>,
        /// Wait this long for its result, and print that; exits with 4 on timeout
        #[arg(long, value_name = "TIME", value_parser = time)]
        wait: Option<Duration>,
    },
    /// Run a program for each task: its stdin is the payload, and its stdout the result
    ///
    /// A status other than 0 fails the attempt, with the end of stderr as the reason; 65 fails the
    /// task for good. The program finds TASK_NUMBER, TASK_TOKEN, TASK_ATTEMPT and TASK_QUEUE in its
    /// environment, and TASK_ID, TASK_KIND and TASK_KEY if the task has them. Ctrl-C or SIGTERM
    /// lets running tasks finish; a second one gives them back.
    Work(WorkArgs),
    /// List a queue's tasks in one state, with their workers and errors
    Tasks {
        /// The queue
        queue: String,
        /// Their state
        #[arg(long, default_value = "ready")]
        state: TaskState,
        /// The most that are listed
        #[arg(long, default_value_t = 100)]
        limit: u32,
    },
    /// Show a task
    Task {
        /// The task's number
        task: u64,
    },
    /// Cancel a task
    Cancel {
        /// The task's number
        task: u64,
    },
    /// Make dead tasks ready again: all of a queue, or one
    Redrive {
        /// The queue
        #[arg(required_unless_present = "task", conflicts_with = "task")]
        queue: Option<String>,
        /// The task's number
        #[arg(long)]
        task: Option<u64>,
    },
    /// Delete tasks: all of a queue in one state, or one
    Discard {
        /// The queue
        #[arg(required_unless_present = "task", conflicts_with = "task", requires = "state")]
        queue: Option<String>,
        /// Their state
        #[arg(long, requires = "queue")]
        state: Option<TaskState>,
        /// The task's number
        #[arg(long)]
        task: Option<u64>,
    },
    /// Change a queue's settings, and show them
    Configure(Box<QueueArgs>),
    /// Start none of a queue's tasks
    Pause {
        /// The queue
        queue: String,
        /// Resume after this long
        #[arg(long = "for", value_name = "TIME", value_parser = time)]
        time: Option<Duration>,
    },
    /// End a pause
    Resume {
        /// The queue
        queue: String,
    },
    /// List the workers that were heard of within a minute
    Workers,
    /// Tell a worker to take no more tasks, to stop, or to go on
    Signal {
        /// The worker's name
        worker: String,
        /// What it is told
        signal: WorkerSignal,
    },
    /// Push a task at each of some times, once, whichever node leads; prints the next times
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

/// The commands of `aether queue` on the broker itself.
#[derive(Debug, Subcommand)]
pub(crate) enum BrokerCommand {
    /// Create the broker that holds queues and streams, and print the ticket for other nodes
    Create {
        /// Number of voters: 3 survive the loss of one, and 5 that of two
        #[arg(long, default_value_t = 3)]
        members: u8,
        /// Create it although the mesh has a broker; the two share nothing
        #[arg(long)]
        force: bool,
    },
    /// Join a broker, as a voter if it lacks one and else as a learner, and wait to catch up
    Join {
        /// The ticket that `aether queue create` or `aether queue ticket` printed; - is stdin
        ticket: String,
        /// Then remove this member, whose place a learner takes
        #[arg(long, value_name = "PEER")]
        replace: Option<PeerId>,
        /// How long to wait; exits with 4 on timeout, and the node keeps trying
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
        timeout: Duration,
    },
    /// Show the broker's size and doors, how each member is doing, and which may be stopped
    Status,
    /// Print a ticket for joining the broker; its holder can read and change everything
    Ticket,
    /// Remove a member; a learner takes a voter's place
    Remove {
        /// The member's peer id
        peer: PeerId,
    },
    /// Hand the leadership to a voter
    MoveLeader {
        /// The voter's peer id
        peer: PeerId,
    },
    /// Leave the broker, and delete this node's copy
    Leave {
        /// Don't tell the others, and delete the copy even if it is the last
        #[arg(long)]
        force: bool,
    },
    /// Set the size at which new messages and tasks are refused
    Quota {
        /// The size, such as 500MB or 16GiB; a new broker has 8 GiB
        #[arg(value_name = "SIZE", value_parser = size)]
        bytes: u64,
    },
    /// Save all streams, queues and schedules to a file, which only a complete backup replaces
    ///
    /// Without a majority it saves this node's copy, and warns that it may lack the latest writes.
    Backup {
        /// The file; - is stdout
        file: PathBuf,
    },
    /// Check a backup, and show what it holds; needs no node
    Verify {
        /// The backup
        file: PathBuf,
    },
    /// Create the broker from a backup, and print its ticket
    Restore {
        /// The backup, on the node's machine
        file: PathBuf,
        /// Number of voters: 3 survive the loss of one, and 5 that of two
        #[arg(long, default_value_t = 3)]
        members: u8,
        /// Take the place of the node's broker; its other members must join again
        #[arg(long)]
        replace: bool,
    },
    /// Go on from this node's copy after most voters are lost for good, and print the new ticket
    ///
    /// Writes that had not reached this node are lost. The other members stop, and must join again.
    Recover {
        /// Go on although another survivor has more, or a majority is up without a leader
        #[arg(long)]
        force: bool,
    },
}

/// Arguments that describe a task.
#[derive(Debug, Args)]
pub(crate) struct TaskArgs {
    /// The queue, which is created if it is missing
    pub(crate) queue: String,
    /// What the worker needs [default: stdin]
    #[arg(allow_negative_numbers = true)]
    pub(crate) payload: Option<String>,
    /// The kind of work; for Faktory's workers, the job type
    #[arg(long)]
    pub(crate) kind: Option<String>,
    /// A tenant or group: keys take turns, and the tasks of one start in order
    #[arg(id = "task_key", long = "task-key", value_name = "KEY")]
    pub(crate) key: Option<String>,
    /// Push nothing while a task with this key is unfinished
    #[arg(long, value_name = "KEY")]
    pub(crate) unique: Option<String>,
    /// From -128 to 127; higher ones start first
    #[arg(long, allow_negative_numbers = true)]
    pub(crate) priority: Option<i8>,
    /// Start it no sooner than after this long
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) delay: Option<Duration>,
}

/// Arguments of `aether queue schedule`.
#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    /// The schedule's name; one that has it already is replaced
    pub(crate) name: String,
    /// The times, as in a crontab: '30 2 * * MON-FRI' or @daily
    pub(crate) cron: String,
    #[command(flatten)]
    pub(crate) task: TaskArgs,
    /// The time zone, such as Europe/Berlin [default: UTC]
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// After downtime push a task for each time that was missed, instead of one
    #[arg(long)]
    pub(crate) catch_up: bool,
}

/// Arguments of `aether queue work`.
#[derive(Debug, Args)]
pub(crate) struct WorkArgs {
    /// Queues to poll, in priority order
    #[arg(required = true)]
    pub(crate) queues: Vec<String>,
    /// Number of tasks at a time
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(crate) concurrency: u16,
    /// Time that running tasks have once it is to stop; then they are stopped and given back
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

fn time_limit(text: &str) -> Result<Duration, String> {
    match time(text).map_err(|error| error.to_string())? {
        Duration::ZERO => Err("0 would fail every task: leave the flag out for no limit".into()),
        limit => Ok(limit),
    }
}

/// A limit, or `none`.
pub(crate) type Limit<T> = Option<T>;

pub(super) fn limit<T: std::str::FromStr>(text: &str) -> Result<Limit<T>, &'static str> {
    (text != "none").then(|| text.parse().or(Err("give a number, or none"))).transpose()
}

fn rate(text: &str) -> Result<Limit<f64>, &'static str> {
    // JSON has no NaN, so it would arrive as no limit.
    match limit::<f64>(text)? {
        Some(rate) if rate.is_nan() => Err("give a number, or none"),
        rate => Ok(rate),
    }
}

/// Arguments of `aether queue configure`. What is left out stays as it is.
#[derive(Debug, Args)]
pub(crate) struct QueueArgs {
    /// The queue, which is created if it is missing
    pub(crate) queue: String,
    /// Time after which a task is taken from a worker that doesn't renew
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) lease: Option<Duration>,
    /// Attempts after which a task dies
    #[arg(long, value_name = "NUMBER")]
    pub(crate) max_attempts: Option<u32>,
    /// Wait after a first failure, which doubles with each
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) backoff: Option<Duration>,
    /// The longest such wait
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) max_backoff: Option<Duration>,
    /// Time for which a finished task is known, with its id and result
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) retention: Option<Duration>,
    /// Unfinished tasks at which pushes are refused, or none; 0 drains the queue
    #[arg(long, value_name = "TASKS", value_parser = limit::<u64>)]
    pub(crate) max_depth: Option<Limit<u64>>,
    /// Tasks that run at a time, or none
    #[arg(long, value_name = "TASKS", value_parser = limit::<u32>)]
    pub(crate) concurrency: Option<Limit<u32>>,
    /// Starts a second, or none
    #[arg(long, value_name = "TASKS", value_parser = rate)]
    pub(crate) rate: Option<Limit<f64>>,
    /// Tasks of one key that run at a time, or none; with 1 they run strictly in order
    #[arg(long, value_name = "TASKS", value_parser = limit::<u32>)]
    pub(crate) key_concurrency: Option<Limit<u32>>,
    /// Starts a second for each key, or none
    #[arg(long, value_name = "TASKS", value_parser = rate)]
    pub(crate) key_rate: Option<Limit<f64>>,
}
