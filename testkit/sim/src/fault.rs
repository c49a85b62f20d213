//! Faults and fault schedules.

use std::{ops::RangeInclusive, time::Duration};

use aether_core::Time;

use crate::{Draw, Link, NodeId, draw::micros};

/// A fault, or the recovery from one. A redundant fault is harmless. The nodes that it names must
/// exist.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Fault {
    /// Drops all messages in one direction, including those in flight. The reverse is unaffected.
    Cut {
        /// Sender.
        from: NodeId,
        /// Receiver.
        to: NodeId,
    },
    /// Undoes a cut.
    Mend {
        /// Sender.
        from: NodeId,
        /// Receiver.
        to: NodeId,
    },
    /// Cuts all links between groups and restores all within them. Unlisted nodes are isolated.
    Partition(Vec<Vec<NodeId>>),
    /// Holds back messages to and from a node, up to each link's queue size.
    Clog(NodeId),
    /// Undoes `Clog`: the held messages arrive immediately.
    Unclog(NodeId),
    /// Changes the quality of a link.
    Degrade {
        /// Sender.
        from: NodeId,
        /// Receiver.
        to: NodeId,
        /// The new quality.
        link: Link,
    },
    /// Stops a node, which loses its memory and a random tail of its unsynced writes.
    Crash(NodeId),
    /// Starts a node that is down.
    Start {
        /// The node.
        node: NodeId,
        /// Whether the node starts with an empty disk.
        wiped: bool,
    },
    /// Takes a backup of a node's durable data, replacing any earlier backup.
    Copy(NodeId),
    /// Restores a stopped node's disk from its [backup](Self::Copy). Does nothing if there is no
    /// backup, or if the node is up.
    Restore {
        /// The node.
        node: NodeId,
        /// Keys with this prefix are treated as being on another disk, and aren't restored. If
        /// empty, all keys are restored.
        but: Vec<u8>,
    },
    /// Ends all link cuts, held-back traffic, loss, duplication and reordering, and restarts every
    /// stopped node with its disk. Latency, bandwidth and clock skew remain.
    Heal,
}

/// A generator of faults over a period. All its faults are undone by the end of the period.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Schedule {
    /// Repeatedly clogs a random set of nodes one by one, then unclogs them in a different order.
    /// This is FoundationDB's *swizzle-clogging* (SIGMOD 2021, section 4.2), which finds bugs that
    /// appear only when components fail and recover in different orders.
    Swizzle,
    /// Partitions the nodes into two or three groups, and repartitions at random intervals.
    Partitions,
    /// Cuts random links in one direction.
    OneWayCuts,
    /// Crashes and restarts nodes.
    Churn {
        /// Maximum number of nodes down at once.
        max_down: usize,
        /// Probability that a node restarts with an empty disk.
        wiped: f64,
    },
}

impl Schedule {
    /// Draws the faults between two times for a world of `nodes` nodes, sorted by time.
    pub fn draw(&self, draw: &mut Draw, nodes: usize, from: Time, until: Time) -> Timeline {
        let mut faults = Vec::new();
        for (begin, end) in spans(draw, from, until) {
            let middle = begin + end.since(begin) / 2;
            let (first, second) = ((begin, middle), (middle, end));
            match self {
                Self::Swizzle => swizzle(draw, nodes, first, second, &mut faults),
                Self::Partitions => {
                    faults.push((begin, Fault::Partition(groups(draw, nodes))));
                    let all = (0..nodes).map(NodeId).collect();
                    faults.push((end, Fault::Partition(vec![all])));
                }
                Self::OneWayCuts => one_way_cuts(draw, nodes, first, second, &mut faults),
                Self::Churn { max_down, wiped } => {
                    for node in sample_nodes(draw, nodes, 1..=*max_down) {
                        let wiped = draw.chance(*wiped);
                        faults.push((random_time(draw, first), Fault::Crash(node)));
                        faults.push((random_time(draw, second), Fault::Start { node, wiped }));
                    }
                }
            }
        }
        faults.sort_by_key(|(at, _)| *at);
        faults
    }
}

/// Faults and when they happen.
pub type Timeline = Vec<(Time, Fault)>;

/// The start and end times of the first or second half of a fault interval.
type Half = (Time, Time);

/// Splits the period into spans of 1/16 to 1/4 of its length. The last may be shorter.
fn spans(draw: &mut Draw, from: Time, until: Time) -> Vec<(Time, Time)> {
    let whole = micros(until.since(from));
    let mut spans = Vec::new();
    let mut begin = from;
    while begin < until {
        let length = draw.number((whole / 16).max(1)..=(whole / 4).max(1));
        let end = (begin + Duration::from_micros(length)).min(until);
        spans.push((begin, end));
        begin = end;
    }
    spans
}

fn random_time(draw: &mut Draw, (begin, end): Half) -> Time {
    begin + draw.duration(Duration::ZERO..=end.since(begin))
}

/// Picks `count` distinct nodes in random order, or all nodes if there are too few.
fn sample_nodes(draw: &mut Draw, nodes: usize, count: RangeInclusive<usize>) -> Vec<NodeId> {
    let mut all: Vec<_> = (0..nodes).map(NodeId).collect();
    draw.shuffle(&mut all);
    let (low, high) = count.into_inner();
    all.truncate(if high < low { 0 } else { low + draw.below(high - low + 1) });
    all
}

fn groups(draw: &mut Draw, nodes: usize) -> Vec<Vec<NodeId>> {
    let mut groups = vec![Vec::new(); 2 + draw.below(2)];
    for (index, node) in sample_nodes(draw, nodes, nodes..=nodes).into_iter().enumerate() {
        // Assign the first nodes to distinct groups, so that no group is empty.
        let group = if index < groups.len() { index } else { draw.below(groups.len()) };
        groups[group].push(node);
    }
    groups
}

fn swizzle(draw: &mut Draw, nodes: usize, first: Half, second: Half, faults: &mut Timeline) {
    // The times are drawn independently, so recovery order is unrelated to failure order.
    for node in sample_nodes(draw, nodes, 1..=nodes) {
        faults.push((random_time(draw, first), Fault::Clog(node)));
        faults.push((random_time(draw, second), Fault::Unclog(node)));
    }
}

fn one_way_cuts(draw: &mut Draw, nodes: usize, first: Half, second: Half, faults: &mut Timeline) {
    if nodes < 2 {
        return;
    }
    for _ in 0..=draw.below(nodes) {
        let ends = sample_nodes(draw, nodes, 2..=2);
        let (from, to) = (ends[0], ends[1]);
        faults.push((random_time(draw, first), Fault::Cut { from, to }));
        faults.push((random_time(draw, second), Fault::Mend { from, to }));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const FROM: Time = Time::from_millis(1_000);
    const UNTIL: Time = Time::from_millis(61_000);

    fn drawn(schedule: &Schedule, nodes: usize, seed: u64) -> Timeline {
        let faults = schedule.draw(&mut Draw::new(seed), nodes, FROM, UNTIL);
        assert!(faults.is_sorted_by_key(|(at, _)| *at), "seed {seed}");
        assert!(faults.iter().all(|(at, _)| (FROM..=UNTIL).contains(at)), "seed {seed}");
        faults
    }

    #[test]
    fn swizzling_opens_all_it_clogs_in_another_order() {
        let mut reordered = 0;
        for seed in 0..50 {
            let (mut clogged, mut opened) = (Vec::new(), Vec::new());
            for (_, fault) in drawn(&Schedule::Swizzle, 5, seed) {
                match fault {
                    Fault::Clog(node) => clogged.push(node),
                    Fault::Unclog(node) => opened.push(node),
                    other => panic!("{other:?} in seed {seed}"),
                }
            }
            reordered += usize::from(clogged != opened);
            clogged.sort_unstable();
            opened.sort_unstable();
            assert_eq!(clogged, opened, "seed {seed}");
            assert!(clogged.len() >= 4, "seed {seed}");
        }
        assert!(reordered > 40, "{reordered}");
    }

    #[test]
    fn partitions_put_every_node_into_one_group_and_end_whole() {
        for seed in 0..50 {
            let faults = drawn(&Schedule::Partitions, 5, seed);
            for (_, fault) in &faults {
                let Fault::Partition(groups) = fault else { panic!("{fault:?} in seed {seed}") };
                let members: BTreeSet<_> = groups.iter().flatten().collect();
                assert_eq!((members.len(), groups.concat().len()), (5, 5), "seed {seed}");
                assert!(groups.iter().all(|group| !group.is_empty()), "seed {seed}");
            }
            let Some((_, Fault::Partition(last))) = faults.last() else { panic!("seed {seed}") };
            assert_eq!(last.len(), 1, "seed {seed}");
        }
    }

    #[test]
    fn churn_respects_its_bound_and_starts_whom_it_crashed() {
        let mut wiped_starts = 0;
        for seed in 0..50 {
            let mut down = BTreeSet::new();
            for (_, fault) in drawn(&Schedule::Churn { max_down: 2, wiped: 0.3 }, 5, seed) {
                match fault {
                    Fault::Crash(node) => assert!(down.insert(node), "seed {seed}"),
                    Fault::Start { node, wiped } => {
                        assert!(down.remove(&node), "seed {seed}");
                        wiped_starts += usize::from(wiped);
                    }
                    other => panic!("{other:?} in seed {seed}"),
                }
                assert!(down.len() <= 2, "seed {seed}");
            }
            assert!(down.is_empty(), "seed {seed}");
        }
        assert!(wiped_starts > 20, "{wiped_starts}");
        assert_eq!(drawn(&Schedule::Churn { max_down: 0, wiped: 0.0 }, 5, 1), []);
    }

    #[test]
    fn one_way_cuts_are_mended() {
        for seed in 0..50 {
            let mut balance = 0;
            for (_, fault) in drawn(&Schedule::OneWayCuts, 5, seed) {
                match fault {
                    Fault::Cut { from, to } => {
                        assert_ne!(from, to, "seed {seed}");
                        balance += 1;
                    }
                    Fault::Mend { .. } => balance -= 1,
                    other => panic!("{other:?} in seed {seed}"),
                }
            }
            assert_eq!(balance, 0, "seed {seed}");
        }
        assert_eq!(drawn(&Schedule::OneWayCuts, 1, 1), []);
    }
}
