//! MapReduce jobs and stream pipelines, on the machines that hold the data.
//!
//! [`Jobs`] runs a [`Program`] on the nodes of a mesh that has a broker, and [`engine`] runs the
//! same on one machine. [`pipelines`] fold the messages of a stream as they come.
//!
//! ```
//! use aether_jobs::{Config, Fold, Input, Job, Jobs, Map, Program, Reduce};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = aether_mesh::Node::spawn(aether_mesh::Preset::Local).await?;
//! # let broker = aether_queue::Broker::create(&node, "work", 1, Default::default()).await?;
//! # let books = tempfile::tempdir()?;
//! # std::fs::write(books.path().join("short.txt"), "to be or not to be\n")?;
//!
//! let key = aether_mesh::identity::generate()?;
//! let mut config = Config::default();
//! config.allowed.jobs.insert(key.public().into());
//! config.shares.insert("books".into(), books.path().into());
//! let jobs = Jobs::start(&node, broker.into(), config).await?;
//!
//! let program = Program::new(Map::Words, Some(Reduce::Fold(vec![Fold::Count])));
//! let job = Job::new(program, Input::Shared("books/*.txt".into()));
//! let id = jobs.submit_files(job, &[], &[], &key).await?.id;
//! jobs.finished(id).await?;
//!
//! let mut counts = Vec::new();
//! jobs.output(id).await?.write_to(&mut counts)?;
//! assert_eq!(counts, b"be\t2\nnot\t1\nor\t1\nto\t2\n");
//! # Ok(())
//! # }
//! ```
//!
//! # Source layout
//!
//! Each module imports only from modules listed above it in this table.
//!
//! | module | content |
//! |---|---|
//! | `error` | errors of jobs and pipelines |
//! | `ids` | the ids of jobs, nodes, keys and blobs, and their encoding |
//! | `fold` | exact counts, sums, extremes, means and percentiles |
//! | `json` | picking fields out of JSON objects |
//! | `condition` | comparing a field with a value |
//! | `program` | what a job computes: its map and its reduce |
//! | `findings` | what the maps assumed about their input, and whether it holds for all of it |
//! | `engine` | one machine's work: splitting files, running maps, sorting, running reduces |
//! | `permission` | signatures, and the keys that a machine's owner has allowed |
//! | `journal` | a fenced log in the broker |
//! | `leases` | running a coordinator or a pipeline on one member at a time |
//! | `job` | a job's description |
//! | `status` | a job's progress and outcome |
//! | `proto` | the planner, which decides what runs where |
//! | `history` | a job's journal, replayed |
//! | `rpc` | the calls between nodes |
//! | `storage` | the blobs of jobs on one node |
//! | `shares` | the folders that a node shares |
//! | `config` | a node's settings |
//! | `metrics` | the `aether_jobs_*` metrics |
//! | `worker` | running tasks for coordinators |
//! | `coordinator` | running the planner for one job |
//! | `member` | accepting jobs and reporting on them, on a member of the broker |
//! | `handle` | the public handle |
//! | `pipelines` | windows over streams |
//! | `fuzz` | the entry points of the fuzz targets |

mod condition;
mod config;
mod coordinator;
pub mod engine;
mod error;
mod findings;
mod fold;
#[cfg(fuzzing)]
pub mod fuzz;
mod handle;
mod history;
mod ids;
mod job;
mod journal;
mod json;
mod leases;
mod member;
mod metrics;
mod permission;
pub mod pipelines;
mod program;
mod proto;
mod rpc;
mod shares;
mod status;
mod storage;
mod worker;

pub use self::{
    condition::Condition,
    config::Config,
    error::Error,
    fold::Fold,
    handle::{JobOutput, Jobs},
    ids::{Blob, JobId, Key, NodeId},
    job::{Consent, Draft, Input, Job, MAX_SPLITS, SignedJob},
    permission::Allowed,
    program::{
        BadLines, Columns, Counters, Format, Function, Heading, Map, Program, Query, Reduce,
        TaskError,
    },
    status::{JobResult, JobState, JobStatus, LogEntry, NodeInfo, Phase, PhaseStatus, TaskStatus},
};
