//! The list of all metrics, and the charts of the last hour.
//!
//! The files in `list/` are also the source of the tables in `docs/reference/metrics.md`, and of
//! the alert rules and the Grafana dashboard in `deploy/monitoring`: see
//! `tests/it/metrics/generated.rs`.

use std::sync::LazyLock;

use serde::Deserialize;

/// The kind of a family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// A family of metrics. The name of a counter includes `_total`.
#[derive(Debug, Deserialize)]
pub(super) struct Family {
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) help: String,
}

/// How a chart combines the series of its metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Read {
    Sum,
    Max,
    /// The growth of the sum in a second.
    Rate,
}

/// A chart of the last hour.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Chart {
    pub(super) name: String,
    pub(super) title: String,
    pub(super) unit: String,
    pub(super) page: String,
    pub(super) read: Read,
    pub(super) metric: String,
    /// A label, and the prefix that its value must have.
    pub(super) only: Option<[String; 2]>,
    /// If not empty, a rate is divided by the sum of these metrics' rates.
    #[serde(default)]
    pub(super) per: Vec<String>,
}

pub(super) static FAMILIES: LazyLock<Vec<Family>> = LazyLock::new(|| {
    #[derive(Deserialize)]
    struct File {
        section: Vec<Section>,
    }
    #[derive(Deserialize)]
    struct Section {
        families: Vec<Family>,
    }
    let file: File = toml::from_str(include_str!("list/families.toml")).expect("the list is valid");
    file.section.into_iter().flat_map(|section| section.families).collect()
});

pub(super) static CHARTS: LazyLock<Vec<Chart>> = LazyLock::new(|| {
    #[derive(Deserialize)]
    struct File {
        chart: Vec<Chart>,
    }
    toml::from_str::<File>(include_str!("list/charts.toml")).expect("the list is valid").chart
});
