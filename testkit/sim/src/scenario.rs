//! Scenarios: a run's size, link qualities and faults, written by hand or drawn from a seed.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

use aether_core::Time;

use crate::{
    Clock, Draw, Link, NodeId,
    fault::{Schedule, Timeline},
};

/// The conditions of one run.
///
/// A run has two phases. Until [`heals`](Self::heals), any fault may occur and the test checks
/// safety. Then [`Fault::Heal`](crate::Fault::Heal) is applied and the test checks liveness.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// Number of nodes, at most [`MAX_NODES`](Self::MAX_NODES).
    pub nodes: usize,
    /// The quality of every link that isn't listed in `links`.
    pub link: Link,
    /// Overrides for individual links, by sender and receiver.
    pub links: BTreeMap<(NodeId, NodeId), Link>,
    /// Clocks by node; unlisted nodes get [`Clock::TRUE`].
    pub clocks: BTreeMap<NodeId, Clock>,
    /// The range from which each sync's duration is drawn.
    pub sync: RangeInclusive<Duration>,
    /// The time that the endpoints need to detect a broken connection, which is also the time to
    /// reconnect. If `None`, messages are datagrams. With connections, a message is dropped unless
    /// both nodes have been notified of their connection. Any lost message (due to a cut, a crash,
    /// a full queue or packet loss) breaks the connection. The other direction keeps delivering
    /// until the break is detected.
    pub connections: Option<Duration>,
    /// Nodes that stay down until a [`Fault::Start`](crate::Fault::Start), or until all faults
    /// heal.
    pub late: BTreeSet<NodeId>,
    /// The scheduled faults.
    pub faults: Timeline,
    /// When everything heals.
    pub heals: Time,
}

impl Scenario {
    /// Maximum nodes in a world. Memory for links grows quadratically, to 150 MB at this limit.
    pub const MAX_NODES: usize = 1000;

    /// Returns a scenario with [good](Link::GOOD) links, exact clocks, no faults and 1 ms syncs.
    /// Faults heal at time zero, so also set `heals` if you add faults or late nodes.
    pub fn calm(nodes: usize) -> Self {
        Self {
            nodes,
            link: Link::GOOD,
            links: BTreeMap::new(),
            clocks: BTreeMap::new(),
            sync: Duration::from_millis(1)..=Duration::from_millis(1),
            connections: None,
            late: BTreeSet::new(),
            faults: Vec::new(),
            heals: Time::ZERO,
        }
    }

    /// Draws a scenario within limits.
    ///
    /// Each kind of fault is disabled in half of the runs, since many bugs appear only in the
    /// absence of other faults (Groce et al., "Swarm Testing", ISSTA 2012).
    pub fn draw(draw: &mut Draw, limits: &Limits) -> Self {
        let (low, high) = limits.nodes.clone().into_inner();
        let nodes = low + draw.below(high.saturating_sub(low) + 1);
        let worst = limits.draw_link_limits(draw);
        let ends = (0..nodes).flat_map(|a| (0..nodes).map(move |b| (NodeId(a), NodeId(b))));
        let links = ends.filter(|(a, b)| a != b).map(|ends| (ends, worst.draw_link(draw)));
        let links = links.collect();
        let skewed = draw.chance(0.5);
        let clocks = (0..nodes).filter(|_| skewed);
        let clocks = clocks.map(|node| (NodeId(node), limits.draw_clock(draw))).collect();
        let mut faults = Vec::new();
        for schedule in &limits.schedules {
            if draw.chance(0.5) {
                faults.extend(schedule.draw(draw, nodes, Time::ZERO, limits.heals));
            }
        }
        faults.sort_by_key(|(at, _)| *at);
        Self {
            nodes,
            link: worst.link(),
            links,
            clocks,
            sync: Duration::from_micros(10)..=limits.max_sync,
            connections: limits.connections,
            late: BTreeSet::new(),
            faults,
            heals: limits.heals,
        }
    }
}

/// The bounds on a random scenario. The defaults model a bad internet; override as needed.
#[derive(Clone, Debug, PartialEq)]
pub struct Limits {
    /// Number of nodes. 3 to 7 by default.
    pub nodes: RangeInclusive<usize>,
    /// Maximum latency, drawn per link. 150 ms by default.
    pub max_latency: Duration,
    /// Maximum jitter, drawn per link. 50 ms by default.
    pub max_jitter: Duration,
    /// Maximum loss probability, drawn per link. 0.2 by default.
    pub max_loss: f64,
    /// Maximum duplication probability, drawn per link. 0.1 by default.
    pub max_duplication: f64,
    /// Maximum reordering probability, drawn per link. Reordered messages are delayed by up to four
    /// times `max_latency`. 0.1 by default.
    pub max_reorder: f64,
    /// Minimum bandwidth in bytes per second; links get up to 16 times that. 64 KiB by default.
    pub min_bandwidth: u64,
    /// Queue size of each link, in bytes. 1 MiB by default.
    pub queue: u64,
    /// Maximum clock drift in either direction, in parts per million. 500 by default.
    pub max_drift: u32,
    /// How far wall clocks may be ahead. 2 s by default.
    pub max_ahead: Duration,
    /// Maximum duration of a sync. 20 ms by default.
    pub max_sync: Duration,
    /// See [`Scenario::connections`]. `None` by default.
    pub connections: Option<Duration>,
    /// Fault schedules to draw from. By default all, with one node down at a time and no wipes.
    pub schedules: Vec<Schedule>,
    /// When everything heals. After 30 s by default.
    pub heals: Time,
}

impl Limits {
    /// Returns the default limits for a protocol over reliable streams: connections that detect a
    /// break in one second, and links without loss, duplication or reordering.
    pub fn streams() -> Self {
        Self {
            max_loss: 0.0,
            max_duplication: 0.0,
            max_reorder: 0.0,
            connections: Some(Duration::from_secs(1)),
            ..Self::default()
        }
    }

    /// Draws the link limits for one run, with some kinds of fault disabled.
    fn draw_link_limits(&self, draw: &mut Draw) -> LinkLimits<'_> {
        let mut severity = |max: f64| if draw.chance(0.5) { max } else { 0.0 };
        let loss = severity(self.max_loss);
        let duplication = severity(self.max_duplication);
        let reorder = severity(self.max_reorder);
        LinkLimits { limits: self, loss, duplication, reorder, is_throttled: draw.chance(0.5) }
    }

    fn draw_clock(&self, draw: &mut Draw) -> Clock {
        let drift = i32::try_from(draw.number(0..=u64::from(self.max_drift)));
        let drift = drift.expect("the highest drift is far below an i32's");
        Clock {
            drift: if draw.chance(0.5) { drift } else { -drift },
            origin: Duration::from_secs(86_400),
            ahead: draw.duration(Duration::ZERO..=self.max_ahead),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            nodes: 3..=7,
            max_latency: Duration::from_millis(150),
            max_jitter: Duration::from_millis(50),
            max_loss: 0.2,
            max_duplication: 0.1,
            max_reorder: 0.1,
            min_bandwidth: 64 << 10,
            queue: 1 << 20,
            max_drift: 500,
            max_ahead: Duration::from_secs(2),
            max_sync: Duration::from_millis(20),
            connections: None,
            schedules: vec![
                Schedule::Swizzle,
                Schedule::Partitions,
                Schedule::OneWayCuts,
                Schedule::Churn { max_down: 1, wiped: 0.0 },
            ],
            heals: Time::from_millis(30_000),
        }
    }
}

/// The worst link quality in one run.
struct LinkLimits<'a> {
    limits: &'a Limits,
    loss: f64,
    duplication: f64,
    reorder: f64,
    is_throttled: bool,
}

impl LinkLimits<'_> {
    fn link(&self) -> Link {
        Link {
            latency: self.limits.max_latency,
            jitter: self.limits.max_jitter,
            loss: self.loss,
            duplication: self.duplication,
            reorder: self.reorder,
            delay: self.limits.max_latency * 4,
            bandwidth: self.is_throttled.then_some(self.limits.min_bandwidth),
            queue: self.limits.queue,
        }
    }

    fn draw_link(&self, draw: &mut Draw) -> Link {
        let worst = self.link();
        let highest = self.limits.min_bandwidth.saturating_mul(16);
        Link {
            latency: draw.duration(Duration::ZERO..=worst.latency),
            jitter: draw.duration(Duration::ZERO..=worst.jitter),
            loss: worst.loss * draw.fraction(),
            duplication: worst.duplication * draw.fraction(),
            reorder: worst.reorder * draw.fraction(),
            bandwidth: worst.bandwidth.map(|lowest| draw.number(lowest..=highest)),
            ..worst
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_fixes_the_scenario() {
        let limits = Limits::default();
        let draw = |seed| Scenario::draw(&mut Draw::new(seed), &limits);
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
    }

    #[test]
    fn scenarios_stay_within_their_limits_and_leave_trouble_out_sometimes() {
        let limits = Limits::default();
        let (mut lossless, mut faultless) = (0, 0);
        for seed in 0..200 {
            let scenario = Scenario::draw(&mut Draw::new(seed), &limits);
            assert!(limits.nodes.contains(&scenario.nodes), "seed {seed}");
            assert_eq!(scenario.links.len(), scenario.nodes * (scenario.nodes - 1));
            for link in scenario.links.values() {
                assert!(link.loss <= 0.2 && link.latency <= limits.max_latency, "seed {seed}");
                assert!(link.bandwidth.is_none_or(|b| b >= 64 << 10), "seed {seed}");
            }
            lossless += usize::from(scenario.link.loss == 0.0);
            faultless += usize::from(scenario.faults.is_empty());
            assert!(scenario.faults.iter().all(|(at, _)| *at <= scenario.heals), "seed {seed}");
        }
        assert!((60..140).contains(&lossless), "{lossless}");
        assert!((2..40).contains(&faultless), "{faultless}");
    }

    #[test]
    fn streams_lose_nothing_in_silence() {
        for seed in 0..20 {
            let scenario = Scenario::draw(&mut Draw::new(seed), &Limits::streams());
            assert!(scenario.connections.is_some());
            for link in scenario.links.values() {
                let faults = (link.loss, link.duplication, link.reorder);
                assert_eq!(faults, (0.0, 0.0, 0.0), "seed {seed}");
            }
        }
    }
}
