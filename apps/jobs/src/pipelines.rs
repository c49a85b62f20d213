//! Filters, transforms and windows over the broker's streams, in which each event counts once.
//!
//! ```
//! use std::time::Duration;
//!
//! use aether_jobs::{
//!     Config, Fold,
//!     pipelines::{Output, Pipeline, Pipelines, Window},
//! };
//! use aether_queue::streams::{NewMessage, Start};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = aether_mesh::Node::spawn(aether_mesh::Preset::Local).await?;
//! # let broker = aether_queue::Broker::create(&node, "home", 1, Default::default()).await?;
//! # let key = aether_core::SecretKey::from_bytes([7; 32]);
//!
//! let mut config = Config::default();
//! config.allowed.jobs.insert(key.public().into());
//! let pipelines = Pipelines::start(&node, broker.clone().into(), config)?;
//!
//! let mut rain = Pipeline::new("rain", "gauges.>");
//! rain.window = Some(Window::Tumbling(Duration::from_secs(3600)));
//! rain.time = Some("at".into());
//! rain.values = vec!["mm".into()];
//! rain.folds = vec![Fold::Sum];
//! let source = broker.stream(&pipelines.create(&rain, &key).await?.source);
//!
//! for (time, mm) in [("08:10", 0.1), ("08:40", 0.2), ("09:10", 0.0)] {
//!     let event = format!(r#"{{"at": "2013-01-01 {time}", "mm": {mm}}}"#);
//!     source.publish(NewMessage::new("gauges.roof", event)).await?;
//! }
//! let results = pipelines.follow("rain", Output::Results, Start::All).await?.next().await?;
//! assert!(results[0].payload.ends_with(br#"09:00:00Z","count":2,"sum":0.3}"#));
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
//! | `window` | how events are grouped by time |
//! | `format` | how events are written |
//! | `pipeline` | a pipeline's description |
//! | `checks` | refusing settings |
//! | `signed` | a pipeline's signature |
//! | `status` | a pipeline's progress |
//! | `proto` | all decisions: events, windows, the journal's records, who runs what |
//! | `catalog` | what the broker stores |
//! | `marks` | where pauses closed windows, for replays |
//! | `chain` | reading the state of the pipelines that feed another |
//! | `sources` | finding or widening the source's stream |
//! | `lifecycle` | creating and deleting |
//! | `report` | reading a status |
//! | `metrics` | the `aether_pipeline_*` metrics |
//! | `mapper` | running a command or function on a batch |
//! | `publisher` | publishing each output once |
//! | `runner` | running one part |
//! | `host` | leasing parts |
//! | `handle` | the public handle |

mod catalog;
mod chain;
mod checks;
mod format;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod handle;
mod host;
mod lifecycle;
mod mapper;
mod marks;
mod metrics;
mod pipeline;
mod proto;
mod publisher;
mod report;
mod rollup;
mod runner;
mod signed;
mod sources;
mod status;
#[cfg(test)]
mod tests;
mod window;

pub use aether_tables::{Hints, time::Period};

pub use self::{
    format::EventFormat,
    handle::Pipelines,
    pipeline::{Output, Pipeline, SUBJECT_FIELD},
    signed::SignedPipeline,
    status::{Counts, PartState, PartStatus, PipelineStatus, Warning},
    window::Window,
};
pub use crate::condition::Condition;
