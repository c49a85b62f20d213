//! The nodes that the overview lists: the roster's members, and those that it has forgotten.

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;
use aether_mesh::{Member, PeerId};
use aether_node_api::overview::{OverviewEventKind as Kind, OverviewState as State};

pub(super) const MAX_NODES: usize = 128;
pub(super) const MAX_NAME: usize = 64;
/// How long a node that is gone stays listed, unless it is a founder of the cluster.
const REMEMBERED: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) state: State,
    pub(super) agent: Option<String>,
    /// When the roster last had a sign of life.
    pub(super) seen: Time,
    /// When the roster last listed it.
    listed: Time,
    name: Option<String>,
    /// The node's incarnation, once known.
    started: Option<u64>,
    /// Set for this node, and for the founders of its cluster.
    is_kept: bool,
}

impl Entry {
    const fn unseen(name: Option<String>, is_kept: bool) -> Self {
        Self {
            state: State::Dead,
            agent: None,
            seen: Time::ZERO,
            listed: Time::ZERO,
            name,
            started: None,
            is_kept,
        }
    }

    pub(super) const fn is_gone(&self) -> bool {
        matches!(self.state, State::Dead | State::Left)
    }

    /// Takes over what the roster says, and returns the event that this amounts to.
    fn update(&mut self, now: Time, member: &Member) -> Option<Kind> {
        let event = match self.started.replace(member.started) {
            Some(started) if started != member.started => Some(Kind::Restarted),
            // The list was made before the leave message arrived.
            Some(_) if self.state == State::Left => return None,
            _ => self.is_gone().then_some(Kind::Joined),
        };
        self.state = if member.suspect { State::Suspect } else { State::Live };
        self.listed = now;
        self.agent = Some(member.agent.clone());
        let ago = u64::try_from(member.last_seen.as_micros()).unwrap_or(u64::MAX);
        self.seen = Time::from_micros(now.as_micros().saturating_sub(ago));
        event
    }
}

#[derive(Debug)]
pub(super) struct Roll {
    pub(super) own: PeerId,
    pub(super) nodes: BTreeMap<PeerId, Entry>,
    /// The number of members for which there is no room.
    pub(super) omitted: usize,
}

impl Roll {
    /// Founders count as dead until they are seen.
    pub(super) fn new(
        own: PeerId,
        agent: String,
        founders: impl IntoIterator<Item = (PeerId, Option<String>)>,
    ) -> Self {
        let founders = founders.into_iter().map(|(peer, name)| (peer, Entry::unseen(name, true)));
        let mut nodes: BTreeMap<_, _> = founders.collect();
        let entry = Entry { state: State::Live, agent: Some(agent), ..Entry::unseen(None, true) };
        nodes.insert(own, entry);
        Self { own, nodes, omitted: 0 }
    }

    /// Notes a leave message. Returns whether that is news.
    pub(super) fn leave(&mut self, peer: PeerId) -> bool {
        let entry = self.nodes.get_mut(&peer);
        entry.is_some_and(|entry| std::mem::replace(&mut entry.state, State::Left) != State::Left)
    }

    /// Takes over the roster's list, and returns what has happened since the last one.
    pub(super) fn sync(&mut self, now: Time, members: &[Member]) -> Vec<(PeerId, Kind)> {
        let mut events = Vec::new();
        for (peer, entry) in self.nodes.iter_mut().filter(|(peer, _)| **peer != self.own) {
            if !entry.is_gone() && !members.iter().any(|member| member.peer == *peer) {
                entry.state = State::Dead;
                entry.listed = now;
                events.push((*peer, Kind::Failed));
            }
        }
        self.nodes.retain(|_, entry| {
            entry.is_kept || !entry.is_gone() || now.since(entry.listed) < REMEMBERED
        });
        self.omitted = 0;
        for member in members {
            if self.nodes.contains_key(&member.peer) || self.make_room() {
                let entry = self.nodes.entry(member.peer).or_insert(Entry::unseen(None, false));
                events.extend(entry.update(now, member).map(|kind| (member.peer, kind)));
            } else {
                self.omitted += 1;
            }
        }
        events
    }

    /// If the list is full, forgets the node that has been gone the longest.
    fn make_room(&mut self) -> bool {
        if self.nodes.len() < MAX_NODES {
            return true;
        }
        let gone = self.nodes.iter().filter(|(_, entry)| entry.is_gone() && !entry.is_kept);
        let oldest = gone.min_by_key(|(_, entry)| entry.listed).map(|(peer, _)| *peer);
        oldest.is_some_and(|peer| self.nodes.remove(&peer).is_some())
    }

    pub(super) fn set_name(&mut self, peer: PeerId, name: &str) {
        if let Some(entry) = self.nodes.get_mut(&peer) {
            entry.name = clean_name(name);
        }
    }

    /// Returns the nodes with names that tell them apart, in the order of those names.
    pub(super) fn names(&self) -> Vec<(PeerId, String)> {
        let count = |name| self.nodes.values().filter(|entry| entry.name.as_ref() == name).count();
        let named = self.nodes.iter().map(|(peer, entry)| match &entry.name {
            Some(name) if count(Some(name)) == 1 => (*peer, name.clone()),
            Some(name) => (*peer, format!("{name} ({})", short_id(peer))),
            None => (*peer, short_id(peer)),
        });
        let mut names: Vec<_> = named.collect();
        names.sort_by_cached_key(|(_, name)| natural_order(name));
        names
    }
}

/// Returns the end of a peer id, since all of them begin alike.
pub(super) fn short_id(peer: &PeerId) -> String {
    let id = peer.to_string();
    format!("…{}", &id[id.len().saturating_sub(6)..])
}

/// Shortens a name, and drops the characters that could hide or reorder the text around it.
pub(super) fn clean_name(name: &str) -> Option<String> {
    let formatting = ['\u{200b}'..='\u{200f}', '\u{2028}'..='\u{202e}', '\u{2060}'..='\u{2069}'];
    let is_format = |c| formatting.iter().any(|range| range.contains(&c));
    let name: String =
        name.chars().filter(|c| !c.is_control() && !is_format(*c)).take(MAX_NAME).collect();
    Some(name.trim().to_owned()).filter(|name| !name.is_empty())
}

/// Returns a key by which `node2` comes before `node10`.
fn natural_order(name: &str) -> Vec<(usize, Vec<u8>)> {
    let runs = name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.map(|run| (if run[0].is_ascii_digit() { run.len() } else { usize::MAX }, run.to_vec()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(peer: PeerId, started: u64) -> Member {
        Member {
            peer,
            addresses: Vec::new(),
            agent: String::new(),
            roles: Vec::new(),
            is_symmetric: None,
            started,
            latency: None,
            last_seen: Duration::ZERO,
            suspect: false,
        }
    }

    #[test]
    fn a_node_is_followed_through_its_lives() {
        let [own, peer] = [(); 2].map(|()| PeerId::random());
        let mut roll = Roll::new(own, String::new(), []);
        let now = Time::ZERO;
        assert_eq!(roll.sync(now, &[member(peer, 1)]), [(peer, Kind::Joined)]);
        roll.set_name(peer, "b");
        assert_eq!(roll.sync(now, &[]), [(peer, Kind::Failed)]);
        assert_eq!(roll.names()[0], (peer, "b".to_owned()));
        assert_eq!(roll.sync(now, &[member(peer, 1)]), [(peer, Kind::Joined)]);
        assert_eq!(roll.sync(now, &[member(peer, 2)]), [(peer, Kind::Restarted)]);
        assert!(roll.leave(peer));
        assert_eq!(roll.sync(now, &[member(peer, 2)]), []);
        assert_eq!(roll.sync(now, &[]), []);
        assert_eq!(roll.nodes[&peer].state, State::Left);
        roll.sync(now + REMEMBERED, &[]);
        assert_eq!(roll.nodes.len(), 1);
    }

    #[test]
    fn strangers_displace_only_strangers_that_are_gone() {
        let [own, founder] = [(); 2].map(|()| PeerId::random());
        let mut roll = Roll::new(own, String::new(), [(founder, None)]);
        for _ in 0..2 {
            let crowd: Vec<_> = (0..200).map(|_| member(PeerId::random(), 1)).collect();
            roll.sync(Time::ZERO, &crowd);
            assert_eq!(roll.nodes.len(), MAX_NODES);
            assert_eq!(roll.omitted, 200 + 2 - MAX_NODES);
            assert_eq!(roll.nodes[&founder].state, State::Dead);
        }
    }

    #[test]
    fn names_are_clean_distinct_and_in_natural_order() {
        let given = ["node10", "node2", "twin", "tw\u{202e}in\n"];
        let founders = given.map(|name| (PeerId::random(), clean_name(name)));
        let names = Roll::new(PeerId::random(), String::new(), founders).names();
        let names: Vec<_> = names.into_iter().map(|(_, name)| name).collect();
        assert_eq!(names[..2], ["node2", "node10"]);
        assert!(names[2..4].iter().all(|name| name.starts_with("twin (…")) && names[2] != names[3]);
        assert_eq!(clean_name(&"é".repeat(999)).unwrap().chars().count(), MAX_NAME);
    }
}
