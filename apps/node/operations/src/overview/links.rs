//! The links between nodes, from what each end observes.

use std::time::Duration;

use aether_mesh::PeerId;
use aether_node_api::overview::{OverviewLink, OverviewPath, OverviewState as State};
use aether_node_frame::replication::MAX_SILENCE;

use super::report::{Neighbour, Report};

/// A node whose pings fail still sends one every twenty seconds.
const MUTE_SECONDS: f64 = 30.0;
/// How much later one end must have heard the other, since their reports take time to arrive.
const MARGIN_SECONDS: f64 = 3.0;
/// The most nodes that all stay connected to each other.
const SMALL_MESH: usize = 17;

/// What is known about one end of links.
#[derive(Debug)]
pub(super) struct End<'a> {
    pub(super) peer: PeerId,
    pub(super) is_self: bool,
    pub(super) state: State,
    /// The node's report and its age, unless that is stale.
    pub(super) report: Option<(&'a Report, Duration)>,
    /// How long it has ignored this node's requests, if it has sent other things meanwhile.
    pub(super) ignores: Option<Duration>,
}

impl End<'_> {
    const fn is_gone(&self) -> bool {
        matches!(self.state, State::Dead | State::Left)
    }

    fn neighbour(&self, other: &Self) -> Option<&Neighbour> {
        self.report?.0.peers.iter().find(|neighbour| neighbour.peer == other.peer)
    }

    /// Returns how long the other node had been silent at the time of this node's report.
    fn silence(&self, other: &Self) -> Option<f64> {
        Some(self.neighbour(other)?.silent_seconds)
    }

    /// Returns how long ago this node is last known to have heard the other.
    fn heard(&self, other: &Self) -> Option<f64> {
        Some(self.silence(other)? + self.report?.1.as_secs_f64())
    }

    /// Whether this node no longer hears the other, although the other is up and sends.
    fn is_deaf_to(&self, other: &Self) -> bool {
        let Some((silence, heard)) = self.silence(other).zip(self.heard(other)) else {
            // A node that can't hear the viewer can't be asked for its report either.
            return other.is_self
                && self.ignores.is_some_and(|time| time >= MAX_SILENCE)
                && other.silence(self).is_some_and(|silence| silence < MUTE_SECONDS);
        };
        let is_heard = match other.heard(self) {
            Some(back) => back + MARGIN_SECONDS < heard && back < MUTE_SECONDS,
            None => other.report.is_none(),
        };
        silence >= MAX_SILENCE.as_secs_f64() && other.state == State::Live && is_heard
    }
}

/// Returns the links between all pairs about which anything is known. In a large mesh, most pairs
/// aren't meant to be connected, and are left out.
pub(super) fn links(ends: &[End<'_>]) -> Vec<OverviewLink> {
    let pairs = (0..ends.len()).flat_map(|at| ends[at + 1..].iter().map(move |b| (&ends[at], b)));
    let is_small = ends.iter().filter(|end| !end.is_gone()).count() <= SMALL_MESH;
    let links = pairs.filter_map(|(a, b)| link(a, b));
    links.filter(|link| is_small || link.path != OverviewPath::None).collect()
}

fn link(a: &End<'_>, b: &End<'_>) -> Option<OverviewLink> {
    a.report.or(b.report)?;
    let deaf = [(a, b), (b, a)].into_iter().find(|(end, other)| end.is_deaf_to(other));
    if deaf.is_none() && (a.is_gone() || b.is_gone()) {
        return None;
    }
    let sides: Vec<_> = [a.neighbour(b), b.neighbour(a)].into_iter().flatten().collect();
    let is_mute = deaf.is_none() && sides.iter().all(|side| side.silent_seconds >= MUTE_SECONDS);
    let path = match sides.iter().any(|side| side.relayed) {
        _ if is_mute => OverviewPath::None,
        true => OverviewPath::Relayed,
        false => OverviewPath::Direct,
    };
    let round_trip = sides.iter().filter_map(|side| side.round_trip_ms).reduce(f64::min);
    Some(OverviewLink {
        a: a.peer,
        b: b.peer,
        path,
        round_trip_ms: round_trip.filter(|_| !is_mute && deaf.is_none()),
        deaf: deaf.map(|(end, _)| end.peer),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the link from a viewer to a node, given the silence that each reports, and whether
    /// the viewer is the deaf one.
    fn judge(
        silences: [Option<f64>; 2],
        state: State,
        ignores: Option<u64>,
    ) -> Option<(OverviewPath, Option<bool>)> {
        let peers = [(); 2].map(|()| PeerId::random());
        let reports = [0, 1].map(|at| {
            let peer = peers[1 - at];
            let silent_seconds = silences[at]?;
            let neighbour = Neighbour { peer, relayed: false, round_trip_ms: None, silent_seconds };
            Some(Report { peers: vec![neighbour], ..Report::default() })
        });
        let ends = [0, 1].map(|at| End {
            peer: peers[at],
            is_self: at == 0,
            state: [State::Live, state][at],
            report: reports[at].as_ref().map(|report| (report, Duration::ZERO)),
            ignores: ignores.filter(|_| at == 1).map(Duration::from_secs),
        });
        let link = links(&ends).pop()?;
        Some((link.path, link.deaf.map(|deaf| deaf == peers[0])))
    }

    #[test]
    fn a_cut_is_one_way_if_only_one_end_is_silent() {
        use OverviewPath::{Direct, None as Absent};
        let both = |a, b| judge([Some(a), Some(b)], State::Live, None).unwrap();
        assert_eq!(both(11.0, 0.0), (Direct, None));
        assert_eq!(both(16.0, 2.0), (Direct, Some(true)));
        assert_eq!(both(19.0, 90.0), (Direct, Some(false)));
        assert_eq!(both(16.0, 15.0), (Direct, None));
        assert_eq!(both(40.0, 50.0), (Absent, None));
    }

    #[test]
    fn a_cut_at_the_viewer_is_told_from_a_paused_node() {
        let deaf = |silence, state, ignores| judge([Some(silence), None], state, ignores)?.1;
        assert_eq!(deaf(16.0, State::Live, None), Some(true));
        assert_eq!(deaf(16.0, State::Suspect, None), None);
        assert_eq!(deaf(1.0, State::Live, Some(5)), None);
        assert_eq!(deaf(1.0, State::Live, Some(16)), Some(false));
        assert_eq!(deaf(1.0, State::Dead, Some(16)), Some(false));
        assert_eq!(judge([Some(60.0), None], State::Dead, Some(70)), None);
        assert_eq!(judge([None, None], State::Live, None), None);
    }
}
