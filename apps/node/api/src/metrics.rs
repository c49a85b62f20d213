//! API types for the last hour of a node's metrics.

mod client;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The last hour of a node's main metrics. It is kept in memory, and starts anew with the node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricsHistory {
    /// The time between two samples.
    pub interval_seconds: u64,
    /// The times of the samples in seconds since 1970, ascending.
    pub times: Vec<u64>,
    /// The series. A node always has the same ones, in the same order.
    pub series: Vec<MetricsSeries>,
}

/// One line of a chart.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricsSeries {
    /// A stable identifier, such as `cpu`.
    pub name: String,
    /// A human-readable title.
    pub title: String,
    /// One of `bytes`, `bytes/s`, `/s`, `seconds`, `ratio` and `count`.
    pub unit: String,
    /// The subject: one of `nodes`, `topics`, `services`, `spaces`, `groups`, `stores`, `queues`,
    /// `jobs` and `sites`.
    pub page: String,
    /// One value for each of the `times`; `null` where there was nothing to measure.
    pub values: Vec<Option<f64>>,
}
