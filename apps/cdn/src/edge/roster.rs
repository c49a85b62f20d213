//! An edge's view of the other edges: whether they respond, and the status that they report. Does
//! no I/O.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    str::FromStr,
    time::{Duration, Instant},
};

use aether_mesh::{Multiaddr, PeerId};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{
    partners::Secret,
    readiness::{NameStates, Obstacle},
};

/// The time after which a silent edge is forgotten.
const RETENTION: Duration = Duration::from_secs(300);
/// How long a change that another edge has may take to arrive.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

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

/// Whether an edge should get clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EdgeState {
    /// The edge is able to serve.
    Ready,
    /// The edge has no settings, no source or no location yet.
    Starting,
    /// The edge still serves requests, but should get no new clients.
    Draining,
    /// The edge has drained, and no longer responds.
    Stopped,
    /// The edge doesn't respond.
    Silent,
    /// The edge runs, but its [obstacles](EdgeStatus::obstacles) keep it from serving.
    Unable,
}

/// An edge of a site, as another one sees it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct EdgeStatus {
    /// The edge's node.
    pub peer: PeerId,
    /// Whether the edge should get clients.
    pub state: EdgeState,
    /// The edge's location.
    pub location: Location,
    /// The partner's name, if this is a partner's read-only edge.
    pub partner: Option<String>,
    /// What keeps the edge from serving, as it has last reported.
    pub obstacles: Vec<Obstacle>,
    /// The names that the edge can't serve, whatever else keeps it from serving.
    pub unserved: BTreeMap<String, Obstacle>,
    /// Whether the edge holds all published files, or `None` if the site has an origin.
    pub holds_files: Option<bool>,
    /// Whether the edge answers DNS for the site.
    pub answers_dns: bool,
}

#[cfg(all(any(test, fuzzing), feature = "dns"))]
impl EdgeStatus {
    pub(crate) fn example(peer: PeerId, obstacle: Option<Obstacle>) -> Self {
        let presence = Presence {
            location: Some(Location::default()),
            has_origin: true,
            obstacles: obstacle.into_iter().collect(),
            ..Presence::default()
        };
        presence.status(peer, None, None)
    }
}

/// The row and the number of a purge. Every change of a site ends with one.
pub(super) type Change = (String, u64);

/// The status that an edge reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Presence {
    /// A change counter, used to detect stale messages.
    pub(super) version: u64,
    pub(super) location: Option<Location>,
    /// Whether no obstacle keeps the edge from serving at all.
    pub(super) has_origin: bool,
    pub(super) is_draining: bool,
    /// What keeps the edge from serving any name.
    pub(super) obstacles: Vec<Obstacle>,
    pub(super) names: NameStates,
    /// The id of the folder that the edge serves, and whether it holds all of it.
    pub(super) files: Option<(String, bool)>,
    pub(super) answers_dns: bool,
    /// The edge's mesh addresses whose ports are in its settings, without its peer id.
    pub(super) fixed_addresses: Vec<Multiaddr>,
    /// The edge's clock, in milliseconds since the Unix epoch.
    pub(super) clock: Option<u64>,
    /// Always true. Without it, an edge of 0.1.2 leaves the host out of its claims.
    pub(super) claims_by_host: bool,
}

impl Presence {
    /// Returns the edge's status for one name, or else for the site.
    pub(super) fn status(
        &self,
        peer: PeerId,
        partner: Option<String>,
        name: Option<&str>,
    ) -> EdgeStatus {
        let mut obstacles = self.obstacles.clone();
        if !self.has_origin && obstacles.is_empty() && self.names == NameStates::default() {
            obstacles.push(Obstacle::NoSource);
        }
        obstacles.extend(match name {
            Some(name) => self.names.obstacle(name),
            None => self.names.obstacle_to_all(),
        });
        let state = match obstacles[..] {
            _ if self.is_draining => EdgeState::Draining,
            [Obstacle::NoSettings | Obstacle::NoSource, ..] => EdgeState::Starting,
            _ if self.location.is_none() => EdgeState::Starting,
            [] => EdgeState::Ready,
            _ => EdgeState::Unable,
        };
        EdgeStatus {
            peer,
            state,
            location: self.location.clone().unwrap_or_default(),
            partner,
            obstacles,
            unserved: self.names.unserved(name),
            holds_files: self.files.as_ref().map(|(_, is_held)| *is_held),
            answers_dns: self.answers_dns,
        }
    }
}

/// Another edge's incarnation, and how far this edge has read that edge's write log.
pub(super) type Cursor = (u64, u64);

struct Peer {
    heard: Instant,
    answers: bool,
    /// The edge's self-reported status.
    presence: Presence,
    cursor: Cursor,
    /// The last position in its write log, as far as it has said.
    last_write: u64,
    /// The [revision](super::state::State::revise) of this edge's report that it has.
    told: Option<u64>,
    /// Whether that edge's write log has been fetched at least once.
    is_synced: bool,
    /// The digest of its settings and purges, once it has any.
    digest: Option<u64>,
    /// The name and secret of the partner that the edge authenticated as.
    partner: Option<(String, Secret)>,
    /// A change that the edge had and this one lacked, and since when that is known.
    awaited: Option<(Change, Instant)>,
}

impl Peer {
    fn new(now: Instant) -> Self {
        Self {
            heard: now,
            answers: false,
            presence: Presence::default(),
            cursor: Cursor::default(),
            last_write: 0,
            told: None,
            is_synced: false,
            digest: None,
            partner: None,
            awaited: None,
        }
    }
}

#[derive(Default)]
pub(super) struct Roster(BTreeMap<PeerId, Peer>);

impl Roster {
    /// Records a call or reply from an edge.
    pub(super) fn hear(&mut self, now: Instant, id: PeerId, incarnation: u64, presence: Presence) {
        let peer = self.0.entry(id).or_insert_with(|| Peer::new(now));
        (peer.heard, peer.answers) = (now, true);
        let has_restarted = incarnation != peer.cursor.0;
        if has_restarted {
            (peer.cursor, peer.last_write, peer.told) = ((incarnation, 0), 0, None);
        }
        if has_restarted || peer.presence.version <= presence.version {
            peer.presence = presence;
        }
    }

    /// Records a heartbeat of an edge's node. Returns whether the edge's last report still holds.
    pub(super) fn confirm(
        &mut self,
        now: Instant,
        id: &PeerId,
        incarnation: u64,
        clock: u64,
    ) -> bool {
        let Some(peer) = self.0.get_mut(id) else { return false };
        if peer.cursor.0 != incarnation {
            peer.told = None;
        } else if peer.answers {
            (peer.heard, peer.presence.clock) = (now, Some(clock));
            return true;
        }
        false
    }

    /// Makes another report to an edge due.
    pub(super) fn forget_told(&mut self, id: &PeerId) {
        self.0.entry(*id).and_modify(|peer| peer.told = None);
    }

    pub(super) fn expect_writes(&mut self, id: &PeerId, last: u64) {
        self.0.entry(*id).and_modify(|peer| peer.last_write = peer.last_write.max(last));
    }

    /// Whether an edge has this revision of this one's report, and this one has all its writes.
    pub(super) fn is_up_to_date(&self, id: &PeerId, revision: u64) -> bool {
        self.0.get(id).is_some_and(|peer| {
            peer.answers && peer.told == Some(revision) && peer.cursor.1 >= peer.last_write
        })
    }

    /// Adds an edge that this one knew before it restarted. It is silent until it is heard.
    pub(super) fn recall(&mut self, now: Instant, id: PeerId, location: Location) {
        let location = Some(location);
        let presence = Presence { location, has_origin: true, ..Presence::default() };
        self.0.entry(id).or_insert(Peer { presence, ..Peer::new(now) });
    }

    pub(super) fn note_digest(&mut self, id: &PeerId, digest: u64) {
        self.0.entry(*id).and_modify(|peer| peer.digest = Some(digest));
    }

    /// Notes an edge's latest change, unless this one still `lacks` an earlier one of that edge.
    pub(super) fn expect(
        &mut self,
        now: Instant,
        id: &PeerId,
        latest: Option<Change>,
        lacks: impl Fn(&Change) -> bool,
    ) {
        let Some(peer) = self.0.get_mut(id) else { return };
        if !peer.awaited.as_ref().is_some_and(|(change, _)| lacks(change)) {
            peer.awaited = latest.filter(lacks).map(|change| (change, now));
        }
    }

    /// Returns the changes that responsive edges had before this one. With a time, returns only
    /// those that should have arrived by then.
    pub(super) fn awaited(&self, by: Option<Instant>) -> impl Iterator<Item = &Change> {
        let peers = self.0.values().filter(|peer| peer.answers);
        let awaited = peers.filter_map(|peer| peer.awaited.as_ref());
        let is_due = move |since: Instant| by.is_none_or(|now| now >= since + CHANGE_TIMEOUT);
        awaited.filter(move |(_, since)| is_due(*since)).map(|(change, _)| change)
    }

    /// Returns what each edge has last reported.
    pub(super) fn presences(&self) -> impl Iterator<Item = (&PeerId, &Presence)> {
        self.0.iter().map(|(id, peer)| (id, &peer.presence))
    }

    /// Returns the responsive edges that hold all files of a folder.
    pub(super) fn holders(&self, folder: &str) -> impl Iterator<Item = PeerId> {
        let holds = move |presence: &Presence| {
            presence.files.as_ref().is_some_and(|(id, is_held)| *is_held && id == folder)
        };
        let holders = self.presences().filter(move |(id, told)| self.answers(id) && holds(told));
        holders.map(|(id, _)| *id)
    }

    /// Notes that all writes of an edge up to a cursor are known, and that it has a revision of
    /// this edge's report.
    pub(super) fn advance(&mut self, id: &PeerId, cursor: Cursor, revision: u64) {
        if let Some(peer) = self.0.get_mut(id).filter(|peer| peer.cursor.0 == cursor.0) {
            (peer.cursor, peer.is_synced) = (peer.cursor.max(cursor), true);
            peer.told = peer.told.max(Some(revision));
        }
    }

    pub(super) fn admit(&mut self, id: &PeerId, partner: (String, Secret)) {
        self.0.entry(*id).and_modify(|peer| peer.partner = Some(partner));
    }

    pub(super) fn lose(&mut self, id: &PeerId) {
        self.0.entry(*id).and_modify(|peer| (peer.answers, peer.told) = (false, None));
    }

    /// Marks an edge as silent if the mesh doesn't list it and it hasn't been heard from within
    /// `timeout`. Forgets edges that have been silent for long.
    pub(super) fn sweep(&mut self, now: Instant, timeout: Duration, listed: &[PeerId]) {
        self.0.retain(|id, peer| {
            peer.answers &= listed.contains(id) || now < peer.heard + timeout;
            now < peer.heard + RETENTION
        });
    }

    pub(super) fn answers(&self, id: &PeerId) -> bool {
        self.0.get(id).is_some_and(|peer| peer.answers)
    }

    /// Whether this edge knows an edge's writes, and has the same settings and purges.
    pub(super) fn is_synced(&self, id: &PeerId, digest: u64) -> bool {
        let peer = self.0.get(id);
        peer.is_some_and(|peer| peer.is_synced && peer.digest.is_none_or(|theirs| theirs == digest))
    }

    pub(super) fn cursor(&self, id: &PeerId) -> Cursor {
        self.0.get(id).map(|peer| peer.cursor).unwrap_or_default()
    }

    pub(super) fn partner(&self, id: &PeerId) -> Option<&(String, Secret)> {
        self.0.get(id)?.partner.as_ref()
    }

    /// Returns the responsive edges.
    pub(super) fn cooperating(&self) -> impl Iterator<Item = PeerId> {
        self.0.iter().filter(|(_, peer)| peer.answers).map(|(id, _)| *id)
    }

    /// Returns the known edges that haven't announced that they are stopping.
    pub(super) fn missed(&self) -> impl Iterator<Item = PeerId> {
        let statuses = self.statuses(None);
        let is_leaving = |state| matches!(state, EdgeState::Draining | EdgeState::Stopped);
        statuses.filter(move |status| !is_leaving(status.state)).map(|status| status.peer)
    }

    /// Whether an edge has reported on its names, and had no certificate for this one.
    pub(super) fn lacks_certificate(&self, id: &PeerId, name: &str) -> bool {
        let names = self.0.get(id).map(|peer| &peer.presence.names);
        let listed = names.map(|names| &names.listed).filter(|listed| !listed.is_empty());
        listed.is_some_and(|listed| listed.get(name).is_none_or(|state| !state.is_certified))
    }

    /// Returns each edge's status for one name, or else for the site.
    pub(super) fn statuses(&self, name: Option<&str>) -> impl Iterator<Item = EdgeStatus> {
        self.0.iter().map(move |(id, peer)| {
            let partner = peer.partner.as_ref().map(|(name, _)| name.clone());
            let mut status = peer.presence.status(*id, partner, name);
            status.state = match status.state {
                EdgeState::Draining if !peer.answers => EdgeState::Stopped,
                _ if !peer.answers => EdgeState::Silent,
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
            roster.hear(now, peer, incarnation, presence);
            roster.statuses(None).next().unwrap().state
        };
        assert_eq!(hear(&mut roster, 1, 2, true), EdgeState::Draining);
        assert_eq!(hear(&mut roster, 1, 1, false), EdgeState::Draining);
        roster.advance(&peer, (1, 9), 0);
        assert_eq!((roster.cursor(&peer), roster.missed().count()), ((1, 9), 0));
        assert_eq!(hear(&mut roster, 2, 0, false), EdgeState::Starting);
        assert_eq!(roster.cursor(&peer), (2, 0));
        roster.sweep(now + RETENTION / 2, Duration::ZERO, &[]);
        assert_eq!((roster.answers(&peer), roster.missed().count()), (false, 1));
        roster.sweep(now + RETENTION, Duration::ZERO, &[]);
        assert!(!roster.0.contains_key(&peer));
    }

    #[test]
    fn a_stream_of_newer_changes_hides_none_that_never_arrives() {
        let mut roster = Roster::default();
        let start = instant();
        let peer = PeerId::random();
        roster.hear(start, peer, 1, Presence::default());
        for second in 0..5 {
            let now = start + Duration::from_secs(second);
            roster.expect(now, &peer, Some(("purged".to_owned(), second)), |_| true);
            assert_eq!(roster.awaited(Some(now)).count(), 0);
        }
        assert_eq!(roster.awaited(Some(start + CHANGE_TIMEOUT)).count(), 1);
        roster.lose(&peer);
        assert_eq!(roster.awaited(None).count(), 0);
    }
}
