//! The goals that rows are checked against.

/// A bound on the ratio of Aether's figure to the baseline's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bound {
    /// Greater than or equal to this value.
    AtLeast(f64),
    /// Greater than this value.
    Over(f64),
    /// Less than or equal to this value.
    AtMost(f64),
}

impl Bound {
    pub(super) fn holds(self, ratio: f64) -> bool {
        match self {
            Self::AtLeast(bound) => ratio >= bound,
            Self::Over(bound) => ratio > bound,
            Self::AtMost(bound) => ratio <= bound,
        }
    }
}

impl std::fmt::Display for Bound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::AtLeast(bound) => write!(f, ">= {bound}"),
            Self::Over(bound) => write!(f, "> {bound}"),
            Self::AtMost(bound) => write!(f, "<= {bound}"),
        }
    }
}

/// A performance goal. Its id names a workload and a metric, and never changes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Goal {
    /// `work/metric`.
    pub id: &'static str,
    /// The bound that the ratio must satisfy.
    pub bound: Bound,
}

const fn at_least(id: &'static str, bound: f64) -> Goal {
    Goal { id, bound: Bound::AtLeast(bound) }
}

const fn over(id: &'static str, bound: f64) -> Goal {
    Goal { id, bound: Bound::Over(bound) }
}

const fn at_most(id: &'static str, bound: f64) -> Goal {
    Goal { id, bound: Bound::AtMost(bound) }
}

/// The one goal that is judged only if its peer is installed.
pub(super) const BESIDE_ANVIL: &str = "evm/transfers-beside-anvil";

/// All goals. A complete run of a workload reports a result row for each of its goals.
///
/// Those marked as measured are ratios that were reached, and are there to show a regression. They
/// have no margin, so noise alone can miss one.
pub const GOALS: &[Goal] = &[
    at_least("gossip/throughput-64/tcp", 50.0),
    at_least("gossip/throughput-64/quic", 50.0),
    at_least("gossip/throughput-64-beside-iroh-gossip/quic", 5.0),
    at_most("gossip/latency-express-64/tcp", 1.1),
    at_most("gossip/latency-express-64/quic", 1.1),
    at_least("gossip/throughput-32k/tcp", 1.0),
    at_least("gossip/throughput-32k/quic", 1.0),
    at_most("gossip/bytes-32k/tcp", 0.7),
    at_most("gossip/bytes-32k/quic", 0.7),
    over("service/calls-64-by-1/tcp", 1.0),
    over("service/calls-64-by-1/quic", 1.0),
    at_least("service/calls-64-by-1-beside-nats/tcp", 1.0),
    over("service/calls-64-by-32/tcp", 1.0),
    over("service/calls-64-by-32/quic", 1.0),
    at_least("service/calls-64-by-256/tcp", 3.0),
    at_least("service/calls-64-by-256/quic", 3.0),
    at_least("blob/speed-from-1/tcp", 0.9),
    at_least("blob/speed-from-1/quic", 0.9),
    at_least("blob/speed-from-1-beside-bare-loop/tcp", 0.64), // measured
    at_least("blob/speed-from-1-beside-iroh-blobs/quic", 1.0),
    at_least("crdt/puts-in-batches", 0.91), // measured
    at_least("crdt/puts-from-64", 0.21),    // measured
    at_most("crdt/written-per-byte", 3.0),
    at_most("crdt/kept-per-key", 1.0),
    at_most("crdt/sync-0", 1.0),
    at_most("crdt/sync-100", 1.0),
    at_least("crdt/fetch-keys", 3.0),
    at_most("crdt/fetch-document-time", 1.0),
    at_most("crdt/fetch-document-bytes", 2.0),
    at_most("documents/apply-cpu", 1.5),
    at_most("documents/typed-memory", 0.2),
    at_most("documents/open-time", 1.2),
    at_most("documents/open-peak", 1.2),
    at_most("documents/many-to-a-new-peer", 1.0),
    at_most("consensus/finality-idle", 1.0),
    over("consensus/knee/volatile-plain-1", 1.0),
    at_most("consensus/p50-at-20k/volatile-plain-1", 1.0),
    at_most("consensus/finality-alone", 1.0),
    at_most("consensus/p50-at-20k/durable-encrypted-1", 1.0),
    at_least("consensus/knee/durable-encrypted-4", 1.13), // measured
    at_least("consensus/knee/durable-encrypted-1", 1.26), // measured
    at_most("consensus/p50/durable-encrypted-4", 1.0),
    at_most("consensus/p50/durable-encrypted-1", 1.0),
    at_most("consensus/cpu/durable-encrypted-4", 1.02), // measured
    at_most("consensus/cpu/durable-encrypted-1", 1.0),
    at_most("consensus/cpu-budget", 1.54), // measured
    at_least("ledger/transfers", 0.9),
    at_most("ledger/p50-at-half", 1.0),
    at_least("evm/transfers", 1.0),
    at_least("evm/transfers-beside-unavoidable", 0.58), // measured
    at_least("evm/token-transfers", 1.0),
    at_least("evm/token-transfers-beside-unavoidable", 0.54), // measured
    at_least(BESIDE_ANVIL, 1.0),
    at_least("evm/generous-gas-limits", 0.8),
    at_least("evm/through-a-follower", 0.8),
    at_most("evm/receipt", 1.0),
    at_least("kv/puts-by-256", 1.49),         // measured
    at_most("kv/cpu-per-put", 0.64),          // measured
    at_least("kv/embedded-puts-by-256", 2.5), // measured
    at_least("kv/gets-by-256", 2.4),          // measured
    at_most("kv/put-by-1", 0.91),             // measured: 0.79 with fat LTO, which takes 13 % off
    at_most("kv/watch-p99", 1.0),
    at_most("kv/idle-100-groups", 1.0),
    at_least("queue/publishes-by-64", 1.55), // measured: 1.85 with fat LTO, which adds up to 19 %
    at_least("queue/publishes-by-1", 1.09),  // measured: 1.3 with fat LTO
    at_least("queue/core-messages", 0.7),
    at_least("queue/tasks", 1.0),
    at_least("jobs/words-beside-pyspark-rdd", 8.0),
    at_least("jobs/words-beside-pyspark-dataframe", 5.7), // measured
    over("jobs/words-beside-awk", 1.0),
    at_most("jobs/columns", 3.0),
    at_most("jobs/words-tenfold", 12.0),
    at_most("jobs/skew-tenfold", 12.0),
    at_most("jobs/worker-memory", 1.0),
    at_least("pipelines/events", 1.0),
    at_least("pipelines/events-beside-bytewax", 3.0),
    at_most("pipelines/result-latency", 1.0),
    at_most("mesh/idle-bytes/60", 2.0),
    at_most("mesh/idle-bytes/200", 2.0),
    at_most("mesh/connections/60", 1.0),
    at_most("mesh/connections/200", 1.0),
    at_most("mesh/private/60", 1.0),
    at_most("mesh/private/200", 1.0),
    at_most("mesh/frozen/60", 1.0),
    at_most("mesh/frozen/200", 1.0),
    at_most("mesh/join/60", 1.0),
    at_most("mesh/message-bytes/60", 1.0),
    at_most("mesh/write-bytes/60", 1.0),
    at_most("mesh/write-time/60", 1.0),
    at_least("dashboard/calls", 0.97),
    at_least("dashboard/puts", 0.97),
    at_most("distance/put-at-leader", 1.2),
    at_least("distance/puts-by-256", 1.0),
    at_least("distance/gets-by-256", 1.0),
    at_most("distance/command", 2.5),
    at_least("distance/commands", 1.0),
    at_least("distance/blob/tcp", 0.8),
    at_least("distance/blob/quic", 0.8),
    at_most("distance/topic-p99-64", 1.0),
    at_most("distance/topic-copies-64", 1.0),
    at_most("distance/topic-p99-16k", 1.0),
    at_most("distance/topic-copies-16k", 1.0),
    at_most("distance/idle", 1.0),
    at_most("distance/idle/tcp", 1.0),
    at_least("distance/home/large-puts", 1.0),
    at_least("distance/home/small-puts", 1.0),
    at_least("distance/home/completed-puts", 1.0),
    at_most("distance/home/terms", 1.0),
    at_most("distance/home/put-bytes", 1.0),
    at_most("distance/home/busy-put", 3.0),
    at_most("distance/home/busy-payment", 3.0),
    at_most("distance/home/busy-keystroke", 3.0),
    at_most("distance/home/push", 1.2),
    at_least("distance/home/blob-beside-iroh", 1.0),
    at_least("distance/home/punched", 1.0),
    at_least("distance/home/messages", 5.0),
    at_most("distance/home/lone-message", 1.1),
    at_least("distance/far/large-puts", 1.0),
    at_least("distance/far/small-puts", 1.0),
    at_least("distance/far/completed-puts", 1.0),
    at_most("distance/far/terms", 1.0),
    at_most("distance/far/put-bytes", 1.0),
    at_most("distance/far/busy-put", 3.0),
    at_most("distance/far/busy-payment", 3.0),
    at_most("distance/far/busy-keystroke", 3.0),
    at_most("distance/far/push", 1.2),
    at_least("distance/far/blob", 0.8),
    at_least("distance/far/blob-beside-iroh", 1.0),
    at_least("distance/far/punched", 1.0),
    at_least("distance/far/messages", 5.0),
    at_most("distance/far/lone-message", 1.1),
    at_least("distance/mobile/large-puts", 1.0),
    at_least("distance/mobile/small-puts", 1.0),
    at_least("distance/mobile/completed-puts", 1.0),
    at_most("distance/mobile/terms", 1.0),
    at_most("distance/mobile/put-bytes", 1.0),
    at_most("distance/mobile/busy-put", 3.0),
    at_most("distance/mobile/busy-payment", 3.0),
    at_most("distance/mobile/busy-keystroke", 3.0),
    at_most("distance/mobile/push", 1.2),
    at_least("distance/mobile/blob-beside-iroh", 1.0),
    at_least("distance/mobile/punched", 1.0),
    at_least("distance/mobile/messages", 5.0),
    at_most("distance/mobile/lone-message", 1.1),
    at_least("cdn/hits-1k", 1.0),
    at_least("cdn/hits-64k", 1.0),
    at_least("cdn/hits-10m", 1.0),
    at_most("cdn/p99-1k", 2.0),
    at_most("cdn/p99-64k", 2.0),
    at_most("cdn/p99-10m", 1.5),
    at_most("cdn/worst-p99-10m", 1.5),
    at_least("cdn-load/mix", 1.0),
    at_least("cdn-load/mix-tls", 1.0),
    at_most("cdn-load/memory", 1.0),
    at_most("cdn-load/purge-cpu", 1.0),
    at_most("cdn-load/purge-p99", 1.0),
    at_most("soak/slowest-write/store", 1.0),
    at_most("soak/slowest-write/space", 1.0),
    at_most("soak/slowest-write/group", 1.0),
    at_most("soak/slowest-write/ledger", 1.0),
    at_most("shards/slowest-put/join", 1.0),
    at_most("shards/slowest-put/drain", 1.0),
    at_most("shards/slowest-put/split", 1.0),
    at_most("backlog/start", 1.0),
    at_most("backlog/slowdown", 1.0),
    at_most("ledger-growth/start/founder", 1.0),
    at_most("ledger-growth/request/founder", 1.0),
    at_most("ledger-growth/statement/founder", 1.0),
    at_most("ledger-growth/start/late", 1.0),
    at_most("ledger-growth/request/late", 1.0),
    at_most("ledger-growth/statement/late", 1.0),
    at_most("evm-growth/call", 1.0),
    at_most("evm-growth/old-call", 1.0),
    at_most("evm-growth/receipt", 1.0),
    at_most("evm-growth/logs", 1.0),
    at_least("program/puts", 0.95),
    at_least("program/gets", 0.95),
    at_least("program/payments", 0.95),
    at_least("program/commands", 0.95),
    at_least("program/hits", 0.95),
    at_least("program/route", 0.95),
];
