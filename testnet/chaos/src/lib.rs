//! Tries the `aether` program in settings that nobody chose.
//!
//! A seed draws a plan: how many nodes keep what, how they found it, which faults strike, and which
//! of the guides' procedures an operator carries out. Real processes then go through that plan,
//! while a client at each node writes and reads. Only public commands and HTTP are used, so any
//! release can be tried. These laws must hold:
//!
//! - *Kept*: what a node has shown or acknowledged stays true, unless the operator has accepted a
//!   loss. Even then, what a surviving disk has shown stays true. History outlives machines.
//! - *Same*: no two nodes give conflicting answers, or tell different histories.
//! - *Honest*: a ready node serves current data, an old answer says so, a node that may be stopped
//!   isn't missed, and `doctor` names what is broken within 30 seconds.
//! - *Recoverable*: while one whole copy exists, the printed commands lead back to service.
//! - *Quiet*: reading writes nothing.
//!
//! A seed repeats the plan, but not the timing of the processes.
//!
//! *Scenarios* have fixed steps and checks of their own, such as linearizability. They run on the
//! same machines, clocks and firewall. The lab uses [`Process`] and [`report`] too.
//!
//! # Source layout
//!
//! | module | job |
//! |---|---|
//! | `proto` | plans, laws, checkers of histories and the reading of advice, with no clock, file or socket |
//! | `clock` | time that passes more slowly on a crowded machine, and waiting |
//! | `http` | a client of one node's API |
//! | `report` | measurements and their verdicts |
//! | `process` | a child process and its log |
//! | `sandbox` | namespaces, with small disks and a firewall |
//! | `machine` | a node's process, disk and clock |
//! | `needs` | the tools that a run needs, and what it omits without them |
//! | `workloads` | what the nodes keep, one file for each |
//! | `clients` | the threads that write and read |
//! | `run` | the operator, who carries out one plan |
//! | `devices` | devices that share a space, which have plans of their own |
//! | `edges` | the edges of a site, whose visitors follow DNS; they have plans of their own too |
//! | `scenarios` | fixed steps: histories, kills, bad disks and an upgrade |
//! | `privacy` | the private meshes of several accounts, with plans and laws of their own |
//! | `search` | the command line, and a process for each seed or scenario |

mod clients;
mod clock;
mod devices;
mod edges;
mod http;
mod machine;
mod needs;
mod privacy;
mod process;
mod proto;
pub mod report;
mod run;
mod sandbox;
mod scenarios;
mod search;
mod workloads;

pub use self::{needs::MissingTool, process::Process, search::Search};
