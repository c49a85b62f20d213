//! What the members of a group have found by comparing themselves with each other.

use std::{collections::BTreeMap, time::Duration};

use aether_core::PublicKey;

use super::{Halt, inquiry::Finding, proto::Membership, report::Report};

/// How far the log's time may be ahead of the voters' clocks.
const MAX_AHEAD: Duration = Duration::from_secs(60);

/// Something that needs an operator, whether or not the group still works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Concern {
    /// This node has halted.
    Halted(PublicKey, Halt),
    /// A member's clock differs from the median of the voters', which the group uses instead.
    Clock {
        /// The member.
        node: PublicKey,
        /// The milliseconds by which its clock is ahead, or behind if negative.
        skew: i64,
    },
    /// The log's time is this far ahead of the voters' clocks.
    TimeAhead(Duration),
    /// These two voters follow, but can't reach each other. The lower key comes first.
    Cut(PublicKey, PublicKey),
    /// The leader's clock has jumped ahead, and the log's time runs on from where it was. See
    /// [`confirm_time`](super::confirm_time).
    TimeJump {
        /// The leader.
        node: PublicKey,
        /// The size of the jump.
        by: Duration,
    },
}

pub(super) fn find(findings: &BTreeMap<PublicKey, Finding>, members: &Membership) -> Vec<Concern> {
    let vitals_of = |node: &PublicKey| {
        let report = findings.get(node)?.report()?;
        report.vitals.as_ref().filter(|_| report.is_running && members.contains(&report.replica))
    };
    // A leader's links are judged by its heartbeats instead.
    let leads =
        |node: &PublicKey| findings.get(node).and_then(Finding::report).is_some_and(Report::leads);
    let mut concerns = Vec::new();
    for report in findings.values().filter_map(Finding::report) {
        let node = report.replica.node;
        concerns.extend(report.halt().map(|halt| Concern::Halted(node, halt)));
        let Some(vitals) = vitals_of(&node) else { continue };
        if vitals.skew != 0 {
            concerns.push(Concern::Clock { node, skew: vitals.skew });
        }
        let ahead = Duration::from_millis(vitals.ahead);
        if report.leads() && ahead > MAX_AHEAD {
            concerns.push(Concern::TimeAhead(ahead));
        }
        if report.leads() && vitals.jump > 0 {
            concerns.push(Concern::TimeJump { node, by: Duration::from_millis(vitals.jump) });
        }
        // One side's word isn't enough: the other may have just restarted.
        let is_mutual = |other: &&PublicKey| {
            vitals_of(other).is_some_and(|theirs| theirs.unreachable.contains(&node))
        };
        let cut_off = vitals.unreachable.range(node..).filter(is_mutual);
        let cut_off = cut_off.filter(|other| !report.leads() && !leads(other));
        concerns.extend(cut_off.map(|other| Concern::Cut(node, *other)));
    }
    concerns
}
