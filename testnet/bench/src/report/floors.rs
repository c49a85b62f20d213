//! The floors that `--floors` enforces. A goal may be missed, but a floor must hold.

use super::{Bound, Goal, Row, figure};

/// By what factor a ratio may be worse than it was measured. Single runs differ by a third and
/// more, and a build without link-time optimization loses up to a fifth.
const MARGIN: f64 = 2.0;

const fn rate(id: &'static str, measured: f64) -> Goal {
    Goal { id, bound: Bound::AtLeast(measured / MARGIN) }
}

const fn time(id: &'static str, measured: f64) -> Goal {
    Goal { id, bound: Bound::AtMost(measured * MARGIN) }
}

/// A rate beside another Aether. The two take many short turns, so there is less noise.
const fn beside_aether(id: &'static str) -> Goal {
    Goal { id, bound: Bound::AtLeast(0.75) }
}

/// Each row has a baseline that is measured in the same run. The numbers are the ratios in
/// `docs/reference/figures.md`, and for the EVM chain the measured ones in [`GOALS`](super::GOALS).
///
/// No floor needs anvil, iroh-docs, RabbitMQ or Varnish. Links with losses are too noisy for one.
const FLOORS: &[Goal] = &[
    rate("gossip/throughput-64/tcp", 255.0),
    rate("gossip/throughput-1k/tcp", 16.0),
    rate("gossip/throughput-32k/tcp", 2.2),
    rate("gossip/throughput-64-beside-iroh-gossip/quic", 8.7),
    time("gossip/latency-express-64/tcp", 0.96),
    rate("service/calls-64-by-1/tcp", 2.6),
    rate("service/calls-64-by-32/tcp", 8.0),
    rate("service/calls-64-by-256/tcp", 7.1),
    rate("blob/speed-from-1-beside-iroh-blobs/quic", 1.19),
    rate("blob/speed-from-4-beside-iroh-blobs/quic", 0.85),
    rate("crdt/puts-in-batches-beside-engine", 0.3),
    rate("consensus/knee/durable-encrypted-4", 1.26),
    rate("consensus/knee/volatile-encrypted-4", 1.2),
    rate("ledger/transfers-beside-signatures", 0.8),
    rate("evm/transfers-beside-unavoidable", 0.58),
    rate("evm/token-transfers-beside-unavoidable", 0.54),
    rate("kv/puts-by-256", 1.41),
    rate("kv/gets-by-256", 3.1),
    time("kv/put-by-1", 0.94),
    rate("queue/publishes-by-64", 1.13),
    rate("queue/publishes-by-1", 1.14),
    rate("queue/core-messages", 1.3),
    rate("queue/jobs-by-256", 0.26),
    rate("jobs/words-beside-pyspark-dataframe", 4.7),
    time("jobs/columns", 1.13),
    rate("pipelines/events-beside-bytewax", 8.0),
    rate("pipelines/events-with-publishing", 2.5),
    rate("cdn/hits-1k", 1.5),
    rate("cdn/hits-64k", 1.05),
    rate("cdn/hits-10m", 1.35),
    rate("distance/home/small-puts", 1.4),
    rate("distance/home/large-puts", 1.5),
    rate("distance/home/blob-beside-iroh", 0.96),
    rate("distance/home/punched", 0.98),
    rate("distance/home/messages", 1.5),
    time("distance/home/lone-message", 1.11),
    beside_aether("dashboard/calls"),
    beside_aether("dashboard/puts"),
    beside_aether("program/puts"),
    beside_aether("program/gets"),
    beside_aether("program/payments"),
    beside_aether("program/commands"),
    beside_aether("program/hits"),
    beside_aether("program/route"),
];

/// Returns the floors of these workloads.
pub(crate) fn of(works: &[&str]) -> impl Iterator<Item = &'static Goal> {
    let is_chosen =
        move |id: &str| id.split_once('/').is_some_and(|(work, _)| works.contains(&work));
    FLOORS.iter().filter(move |floor| is_chosen(floor.id))
}

/// Returns why the rows don't keep a floor, or `None` if they do.
pub(super) fn fault(floor: &Goal, rows: &[Row]) -> Option<String> {
    let Goal { id, bound } = floor;
    let mut rows = rows.iter().filter(|row| format!("{}/{}", row.work, row.metric) == *id);
    // The baseline's row has the same name, but no ratio.
    match rows.find_map(|row| row.ratio.filter(|ratio| ratio.is_finite() && *ratio > 0.0)) {
        Some(ratio) if bound.holds(ratio) => None,
        Some(ratio) => {
            Some(format!("{id} misses its floor: the ratio is {}, not {bound}", figure(ratio)))
        }
        None => Some(format!("{id} has a floor but wasn't measured: see the failed runs above")),
    }
}
