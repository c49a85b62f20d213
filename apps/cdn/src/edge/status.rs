//! What an edge knows about its own readiness, and that of the other edges.

use std::sync::atomic::Ordering;

use super::{
    Edge, EdgeState, EdgeStatus, Obstacle, Source, copies::CopyState, purging::millis,
    roster::Presence, state::State,
};
use crate::clock::{clock, instant};

/// Maximum number of names that one edge can make the others judge.
#[cfg(feature = "hosting")]
const MAX_NAMES: usize = 1024;

impl State {
    /// Brings what this edge reports about itself up to date.
    fn refresh_presence(&mut self) {
        self.presence.obstacles = self.obstacles(instant());
        self.presence.has_origin = !self.presence.obstacles.iter().any(|one| one.is_total());
        self.presence.files = match &self.source {
            Some((Source::Files(id), _)) => {
                Some((id.clone(), self.copies.of(id) == CopyState::Held))
            }
            _ => None,
        };
    }

    /// Returns what this edge reports about itself now.
    pub(super) fn next_presence(&mut self) -> Presence {
        self.refresh_presence();
        self.presence.version += 1;
        Presence { clock: Some(millis(clock())), claims_by_host: true, ..self.presence.clone() }
    }

    /// Returns a number that grows whenever this edge's report says something new.
    pub(super) fn revise(&mut self) -> u64 {
        self.refresh_presence();
        let now = (self.digest(), self.writes.last_position());
        let Revision { number, presence, facts } = &mut self.revision;
        presence.version = self.presence.version;
        if *presence != self.presence || *facts != now {
            presence.clone_from(&self.presence);
            *facts = now;
            *number += 1;
        }
        *number
    }
}

/// What an edge's report said when it was last looked at.
#[derive(Default)]
pub(super) struct Revision {
    number: u64,
    presence: Presence,
    /// The digest, and the last position in the log of writes.
    facts: (u64, u64),
}

impl Edge {
    /// Returns this edge, and then the others that it has heard from in the last five minutes.
    /// Contacts no other edge: their states are at most a few seconds old.
    pub fn roster(&self) -> Vec<EdgeStatus> {
        self.statuses(None)
    }

    /// Like [`roster`](Self::roster), with each edge's state for one name, given in lower case.
    pub fn roster_for(&self, name: &str) -> Vec<EdgeStatus> {
        self.statuses(Some(name))
    }

    fn statuses(&self, name: Option<&str>) -> Vec<EdgeStatus> {
        let mut state = self.state();
        state.refresh_presence();
        let partner = self.inner.partner.as_ref().map(|ticket| ticket.name().to_owned());
        let own = state.presence.status(self.inner.node.id(), partner, name);
        let others = state.roster.statuses(name).filter(|other| state.is_member(&other.peer));
        // A silent edge knows no name that has come since. If DNS named it, orders would fail.
        let uncertified = name.filter(|_| own.obstacles.contains(&Obstacle::NoCertificate));
        let others = others.map(|mut other| {
            let lacks =
                uncertified.is_some_and(|name| state.roster.lacks_certificate(&other.peer, name));
            if lacks && other.state == EdgeState::Silent && other.obstacles.is_empty() {
                other.obstacles.push(Obstacle::NoCertificate);
            }
            other
        });
        [own].into_iter().chain(others).collect()
    }

    /// Returns the [roster for](Self::roster_for) each name in this edge's settings, or the
    /// [roster](Self::roster) of the whole site if there is no name.
    pub(crate) fn rosters(&self) -> Vec<(Option<String>, Vec<EdgeStatus>)> {
        let listed = self.state().presence.names.listed.clone();
        let own = listed.into_iter().filter(|(_, state)| state.is_own);
        let mut names: Vec<_> = own.map(|(name, _)| Some(name)).collect();
        if names.is_empty() {
            names.push(None);
        }
        names.into_iter().map(|name| (name.clone(), self.statuses(name.as_deref()))).collect()
    }

    /// Returns the names in the settings of the site's edges, if a
    /// [`SiteHost`](crate::hosting::SiteHost) runs this one.
    pub fn names(&self) -> Vec<String> {
        self.state().presence.names.listed.keys().cloned().collect()
    }

    /// Returns what must happen before this edge may stop: the site has other edges of its own, but
    /// none of them could take over. If all others have left, there is nothing to wait for.
    pub fn needed_for(&self) -> Vec<String> {
        let stays = |edge: &&EdgeStatus| {
            edge.partner.is_none()
                && !matches!(edge.state, EdgeState::Draining | EdgeState::Stopped)
        };
        let fault = |edge: &EdgeStatus| match edge.state {
            EdgeState::Silent => Some("it doesn't answer".to_owned()),
            _ => edge.obstacles.first().map(ToString::to_string),
        };
        let mut reasons = Vec::new();
        for (name, roster) in self.rosters() {
            let others = roster[1..].iter().filter(stays);
            let faults: Option<Vec<_>> =
                others.map(|edge| Some((edge.peer, fault(edge)?))).collect();
            if let Some([(peer, why), ..]) = faults.as_deref()
                && roster[0].obstacles.is_empty()
            {
                let name = name.as_deref().unwrap_or("the site");
                reasons.push(format!("another edge to serve {name} ({peer} can't: {why})"));
            }
        }
        let roster = self.roster();
        let others =
            roster[1..].iter().filter(stays).filter(|edge| edge.state != EdgeState::Silent);
        let mut copies = others.filter_map(|other| other.holds_files).peekable();
        if roster[0].holds_files == Some(true) && copies.peek().is_some() && !copies.any(|has| has)
        {
            reasons.push("another edge to hold the published files".to_owned());
        }
        reasons
    }

    /// Returns the names in the other edges' settings, and whether one of the site's own edges has
    /// a certificate for each.
    #[cfg(feature = "hosting")]
    pub(crate) fn names_of_others(&self) -> std::collections::BTreeMap<String, bool> {
        let state = self.state();
        let mut names = std::collections::BTreeMap::new();
        for (peer, presence) in state.roster.presences().filter(|(peer, _)| state.is_member(peer)) {
            let own = presence.names.listed.iter().filter(|(_, name)| name.is_own);
            for (name, told) in own.take(MAX_NAMES) {
                let is_certified: &mut bool = names.entry(name.clone()).or_default();
                *is_certified |= told.is_certified && state.is_trusted(peer);
            }
        }
        names
    }

    /// Returns the names that another of the site's own edges gives to a further site.
    #[cfg(feature = "hosting")]
    pub(crate) fn further_names_of_others(&self) -> std::collections::BTreeSet<String> {
        let state = self.state();
        let own = state.roster.presences().filter(|(peer, _)| state.is_trusted(peer));
        let names = own.flat_map(|(_, presence)| presence.names.further.keys().take(MAX_NAMES));
        names.cloned().collect()
    }

    /// Whether this edge would serve the wrong site under a name.
    #[cfg(feature = "dns")]
    pub(crate) fn is_wrong_site_for(&self, name: &str) -> bool {
        let listed = &self.state().presence.names.listed;
        listed.get(name).is_some_and(|state| state.obstacle == Some(Obstacle::OtherSite))
    }

    /// Sets what this edge says about the site's names, and whether it answers DNS for them.
    #[cfg(feature = "hosting")]
    pub(crate) fn set_names(&self, names: super::NameStates, answers_dns: bool) {
        let presence = &mut self.state().presence;
        presence.answers_dns = answers_dns;
        if presence.names != names {
            presence.names = names;
            self.wake();
        }
    }

    /// Logs a change in whether this edge can serve, and updates the metric.
    pub(super) fn note_readiness(&self) {
        let obstacles = self.roster().swap_remove(0).obstacles;
        self.inner.counters.set_able(obstacles.is_empty());
        self.inner.is_behind.store(obstacles.contains(&Obstacle::Behind), Ordering::Relaxed);
        let before = std::mem::replace(&mut self.state().condition.logged, obstacles.clone());
        let is_fault = |obstacle: &&Obstacle| **obstacle != Obstacle::NoSource;
        for new in obstacles.iter().filter(is_fault).filter(|new| !before.contains(new)) {
            tracing::warn!("this edge can't serve the site: {new}");
        }
        if obstacles.is_empty() && before.iter().any(|obstacle| is_fault(&obstacle)) {
            tracing::info!("this edge can serve the site");
        }
    }
}
