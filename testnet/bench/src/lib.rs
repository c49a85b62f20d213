//! Benchmarks that compare Aether with its underlying libraries in one run, against goals with
//! stable names.
//!
//! ```text
//! cargo run --release -p aether-bench -- gossip --json rows.json
//! cargo run --release -p aether-bench -- service --quick
//! cargo run --release -p aether-bench -- all
//! cargo run --release -p aether-bench -- program --aether PACKAGED --beside RELEASE
//! cargo run -p aether-bench -- shards --smoke
//! ```
//!
//! **Method.** Payloads are random, transports are real, subjects alternate (Aether, plain, Aether,
//! plain ...), each run is a fresh process, and the median is reported. A run that loses or
//! duplicates a message, or in which a call fails, is excluded, and its row notes this.
//!
//! **Exit status.** A [goal](report::GOALS) that is measured but not met is shown as such, with
//! status 0. The status is 1 if a run of Aether fails, gives a wrong result or loses a write, if
//! memory exceeds its bound in `soak`, `backlog` or `evm-growth`, or if a goal has no row, as when
//! its peer isn't installed. Only iroh-docs and anvil may be missing. `--smoke` asks for no rows,
//! and so needs no peers. `--floors` also fails if a ratio is far worse than it was published.
//!
//! In reading order:
//!
//! - [`report`]: rows, goals, the table and the JSON.
//! - [`works::gossip`], [`works::service`], [`works::blob`], [`works::crdt`],
//!   [`works::documents`], [`works::consensus`], [`works::ledger`], `works::evm`,
//!   [`works::kv`], [`works::queue`], [`works::jobs`], [`works::pipelines`],
//!   [`works::cdn`], [`works::dashboard`], [`works::distance`]: the workloads, and their methods.
//! - [`subjects`]: the pub/sub implementations under test.
//! - [`process`]: child processes, and their CPU time and memory.
//!
//! A ratio compares two subjects that ran on this machine, within seconds of each other, under the
//! same load. The absolute figures are specific to this machine.
//!
//! ```
//! use aether_bench::report::{Report, Row};
//!
//! let plain = Row::new("gossip", "plain", "throughput-32k/tcp", "deliveries/s", Some(900.0));
//! let aether = Row::new("gossip", "aether", "throughput-32k/tcp", "deliveries/s", Some(1800.0));
//! let aether = aether.against(&plain);
//! assert_eq!((aether.ratio, aether.met), (Some(2.0), Some(true)));
//!
//! let mut report = Report::default();
//! report.push(plain);
//! report.push(aether);
//! let missing = report.complete(&["gossip", "service"]);
//! assert!(missing.contains(&"service/calls-64-by-1/tcp"), "it has no row");
//! ```

mod options;
pub mod process;
pub mod report;
pub mod subjects;
pub mod works;

pub use options::{Name, Options, run};
