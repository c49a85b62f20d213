//! An edge's view of the other edges: whether they respond, and the status that they report. Does
//! no I/O.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    str::FromStr,
    time::{Duration, Instant},
};

use aether_mesh::PeerId;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::partners::Secret;

/// The time after which a silent edge is forgotten.
const RETENTION: Duration = Duration::from_secs(300);

/// A point on the earth, in degrees. As text, latitude and longitude: `52.52,13.40`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Place {
    /// North of the equator.
    pub latitude: f64,
    /// East of Greenwich.
    pub longitude: f64,
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let degrees =
            |text: &str, most| text.trim().parse::<f64>().ok().filter(|it| it.abs() <= most);
        let place = text.split_once(',').and_then(|(north, east)| {
            Some(Self { latitude: degrees(north, 90.0)?, longitude: degrees(east, 180.0)? })
        });
        place.ok_or_else(|| {
            format!("invalid place {text:?}: expected latitude,longitude such as 52.52,13.40")
        })
    }
}

/// The addresses at which clients reach an edge, and which clients it is near.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Location {
    /// Its public addresses.
    pub addresses: Vec<IpAddr>,
    /// The client networks that should be sent to this edge.
    pub networks: Vec<IpNet>,
    /// The edge's geographic position.
    pub place: Option<Place>,
}

/// Whether an edge accepts clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EdgeState {
    /// The edge accepts clients.
    Ready,
    /// The edge has no source or no location yet.
    Starting,
    /// The edge still serves requests, but should get no new clients.
    Draining,
    /// The edge has drained, and no longer responds.
    Stopped,
    /// The edge doesn't respond.
    Silent,
    /// The edge runs an earlier release, which doesn't report its state.
    Unknown,
}

/// An edge of a site, as another one sees it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct EdgeStatus {
    /// The edge's node.
    pub peer: PeerId,
    /// Whether the edge accepts clients.
    pub state: EdgeState,
    /// The edge's location.
    pub location: Location,
    /// The partner's name, if this is a partner's read-only edge.
    pub partner: Option<String>,
}

/// The status that an edge reports about itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Presence {
    /// A change counter, used to detect stale messages.
    pub(super) version: u64,
    pub(super) location: Option<Location>,
    pub(super) has_origin: bool,
    pub(super) is_draining: bool,
}

impl Presence {
    pub(super) fn status(&self, peer: PeerId, partner: Option<String>) -> EdgeStatus {
        let state = match self {
            Self { is_draining: true, .. } => EdgeState::Draining,
            Self { has_origin: true, location: Some(_), .. } => EdgeState::Ready,
            _ => EdgeState::Starting,
        };
        EdgeStatus { peer, state, location: self.location.clone().unwrap_or_default(), partner }
    }
}

/// Another edge's incarnation, and how far this edge has read that edge's write log.
pub(super) type Cursor = (u64, u64);

struct Peer {
    heard: Instant,
    answers: bool,
    /// The edge's self-reported status, or `None` if it runs an earlier release.
    presence: Option<Presence>,
    cursor: Cursor,
    /// Whether that edge's write log has been fetched at least once.
    is_synced: bool,
    /// The name and secret of the partner that the edge authenticated as.
    partner: Option<(String, Secret)>,
}

#[derive(Default)]
pub(super) struct Roster(BTreeMap<PeerId, Peer>);

impl Roster {
    /// Records a call or reply from an edge, with its incarnation and status if it sent them.
    pub(super) fn hear(&mut self, now: Instant, id: PeerId, told: Option<(u64, Presence)>) {
        let (cursor, presence, partner) = Default::default();
        let new = Peer { heard: now, answers: true, presence, cursor, is_synced: false, partner };
        let peer = self.0.entry(id).or_insert(new);
        (peer.heard, peer.answers) = (now, true);
        let Some((incarnation, presence)) = told else {
            (peer.presence, peer.is_synced) = (None, true);
            return;
        };
        if incarnation != peer.cursor.0 {
            (peer.cursor, peer.presence) = ((incarnation, 0), None);
        }
        if peer.presence.as_ref().is_none_or(|known| known.version <= presence.version) {
            peer.presence = Some(presence);
        }
    }

    /// Notes that all writes of an edge up to a cursor are known.
    pub(super) fn advance(&mut self, id: &PeerId, cursor: Cursor) {
        if let Some(peer) = self.0.get_mut(id).filter(|peer| peer.cursor.0 == cursor.0) {
            (peer.cursor, peer.is_synced) = (peer.cursor.max(cursor), true);
        }
    }

    pub(super) fn admit(&mut self, id: &PeerId, partner: (String, Secret)) {
        self.0.entry(*id).and_modify(|peer| peer.partner = Some(partner));
    }

    pub(super) fn lose(&mut self, id: &PeerId) {
        self.0.entry(*id).and_modify(|peer| peer.answers = false);
    }

    /// Marks an edge as silent if the mesh doesn't list it and it hasn't been heard from within
    /// `timeout`. Forgets edges that have been silent for long.
    pub(super) fn sweep(&mut self, now: Instant, timeout: Duration, listed: &[PeerId]) {
        self.0.retain(|id, peer| {
            peer.answers &= listed.contains(id) || now < peer.heard + timeout;
            now < peer.heard + RETENTION
        });
    }

    pub(super) fn knows(&self, id: &PeerId) -> bool {
        self.0.contains_key(id)
    }

    pub(super) fn answers(&self, id: &PeerId) -> bool {
        self.0.get(id).is_some_and(|peer| peer.answers)
    }

    pub(super) fn is_synced(&self, id: &PeerId) -> bool {
        self.0.get(id).is_some_and(|peer| peer.is_synced)
    }

    pub(super) fn cursor(&self, id: &PeerId) -> Cursor {
        self.0.get(id).map(|peer| peer.cursor).unwrap_or_default()
    }

    pub(super) fn partner(&self, id: &PeerId) -> Option<&(String, Secret)> {
        self.0.get(id)?.partner.as_ref()
    }

    /// Returns the responsive edges that run a release compatible with this edge's.
    pub(super) fn cooperating(&self) -> impl Iterator<Item = PeerId> {
        let peers = self.0.iter().filter(|(_, peer)| peer.answers && peer.presence.is_some());
        peers.map(|(id, _)| *id)
    }

    /// Returns the known edges that haven't announced that they are stopping.
    pub(super) fn missed(&self) -> impl Iterator<Item = PeerId> {
        let statuses = self.statuses();
        let is_leaving = |state| matches!(state, EdgeState::Draining | EdgeState::Stopped);
        statuses.filter(move |status| !is_leaving(status.state)).map(|status| status.peer)
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = EdgeStatus> {
        self.0.iter().map(|(id, peer)| {
            let partner = peer.partner.as_ref().map(|(name, _)| name.clone());
            let mut status =
                peer.presence.as_ref().unwrap_or(&Presence::default()).status(*id, partner);
            status.state = match status.state {
                EdgeState::Draining if !peer.answers => EdgeState::Stopped,
                _ if !peer.answers => EdgeState::Silent,
                _ if peer.presence.is_none() => EdgeState::Unknown,
                state => state,
            };
            status
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::instant;

    #[test]
    fn a_late_message_undoes_nothing_and_a_restart_starts_over() {
        let mut roster = Roster::default();
        let now = instant();
        let peer = PeerId::random();
        let hear = |roster: &mut Roster, incarnation, version, is_draining| {
            let presence = Presence { version, is_draining, ..Presence::default() };
            roster.hear(now, peer, Some((incarnation, presence)));
            roster.statuses().next().unwrap().state
        };
        assert_eq!(hear(&mut roster, 1, 2, true), EdgeState::Draining);
        assert_eq!(hear(&mut roster, 1, 1, false), EdgeState::Draining);
        roster.advance(&peer, (1, 9));
        assert_eq!((roster.cursor(&peer), roster.missed().count()), ((1, 9), 0));
        assert_eq!(hear(&mut roster, 2, 0, false), EdgeState::Starting);
        assert_eq!(roster.cursor(&peer), (2, 0));
        roster.sweep(now + RETENTION / 2, Duration::ZERO, &[]);
        assert_eq!((roster.answers(&peer), roster.missed().count()), (false, 1));
        roster.sweep(now + RETENTION, Duration::ZERO, &[]);
        assert!(!roster.knows(&peer));
    }
}
