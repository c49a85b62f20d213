//! Starting and ending the sessions of one link.
//!
//! Messages don't name their session, so both sides must agree on it whatever is in flight:
//!
//! 1. Each offer of a space starts exactly one session: a node's nth offer pairs with its peer's
//!    nth. A node offers again only once that session has ended.
//! 2. An offer is never taken back, since the peer's may already be on its way. If the space is
//!    closed by the time that the peer's offer arrives, the session is ended at once.
//! 3. An offer of a space that isn't open is remembered. If there were too many, opening a space
//!    asks the peer for a reminder, which counts unless the offer itself arrives first.

use std::collections::BTreeMap;

/// Maximum offers remembered per peer, for spaces that this node may open later.
pub(crate) const MAX_OFFERS: usize = 4096;

/// A hash that identifies a space in one direction of a link.
pub(crate) type Tag = [u8; 32];

/// The first bytes of a tag, which identify the space in later frames.
pub(crate) type TagPrefix = [u8; 8];

pub(crate) fn tag_prefix(tag: &Tag) -> TagPrefix {
    *tag.first_chunk().expect("a tag has 32 bytes")
}

/// What the driver must do for a space: send a frame, or start or stop the replica's session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Offer,
    End,
    Recall,
    Remind,
    Start,
    Stop,
}

/// A space and its steps in order, if there is anything to do.
pub(crate) type Steps<S> = Option<(S, &'static [Step])>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// This node's offer waits for the peer's.
    Offered,
    /// The offer still waits, but the space was closed.
    Withdrawn,
    Running,
    /// This node has ended the session, and the peer's frames of it may still arrive.
    Ended,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pairing<S> {
    space: S,
    theirs: Tag,
    phase: Phase,
    awaits_reminder: bool,
}

/// The offers and sessions of one link, for spaces named by `S`. All tags are the peer's.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Offers<S> {
    pairings: BTreeMap<TagPrefix, Pairing<S>>,
    /// The peer's offers for spaces that aren't open here.
    remembered: BTreeMap<TagPrefix, Tag>,
    max_remembered: usize,
    has_forgotten: bool,
}

impl<S: Copy> Offers<S> {
    pub(crate) const fn new(max_remembered: usize) -> Self {
        Self {
            pairings: BTreeMap::new(),
            remembered: BTreeMap::new(),
            max_remembered,
            has_forgotten: false,
        }
    }

    /// Returns the number of local spaces that are tracked, open or closed.
    pub(crate) fn tracked(&self) -> usize {
        self.pairings.len()
    }

    /// Returns the spaces that have a session.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = S> {
        let running = self.pairings.values().filter(|pairing| pairing.phase == Phase::Running);
        running.map(|pairing| pairing.space)
    }

    /// Whether either side has offered a space.
    pub(crate) fn is_offered(&self, theirs: &Tag) -> bool {
        let prefix = tag_prefix(theirs);
        self.pairings.contains_key(&prefix) || self.remembered.get(&prefix) == Some(theirs)
    }

    fn pairing(&mut self, theirs: &Tag) -> Option<&mut Pairing<S>> {
        self.pairings.get_mut(&tag_prefix(theirs)).filter(|pairing| pairing.theirs == *theirs)
    }

    /// Offers a space, unless an offer of it waits or its session runs.
    pub(crate) fn open(&mut self, space: S, theirs: Tag) -> Steps<S> {
        if let Some(pairing) = self.pairing(&theirs) {
            let has_ended = pairing.phase == Phase::Ended;
            if pairing.phase != Phase::Running {
                pairing.phase = Phase::Offered;
            }
            return if has_ended { Some((space, &[Step::Offer])) } else { None };
        }
        let prefix = tag_prefix(&theirs);
        let is_offered = self.remembered.remove(&prefix) == Some(theirs);
        let awaits_reminder = !is_offered && self.has_forgotten;
        let phase = if is_offered { Phase::Running } else { Phase::Offered };
        let pairing = Pairing { space, theirs, phase, awaits_reminder };
        self.pairings.insert(prefix, pairing);
        match phase {
            Phase::Running => Some((space, &[Step::Offer, Step::Start])),
            _ if awaits_reminder => Some((space, &[Step::Recall, Step::Offer])),
            _ => Some((space, &[Step::Offer])),
        }
    }

    /// Ends a space's session. No other starts until the space is [opened](Self::open) again.
    pub(crate) fn close(&mut self, theirs: &Tag) -> Steps<S> {
        let pairing = self.pairing(theirs)?;
        match pairing.phase {
            Phase::Running => {
                pairing.phase = Phase::Ended;
                return Some((pairing.space, &[Step::End, Step::Stop]));
            }
            Phase::Offered => pairing.phase = Phase::Withdrawn,
            Phase::Withdrawn | Phase::Ended => {}
        }
        None
    }

    pub(crate) fn on_offer(&mut self, theirs: &Tag) -> Steps<S> {
        let Some(pairing) = self.pairing(theirs) else {
            self.remember(theirs);
            return None;
        };
        pairing.awaits_reminder = false;
        match pairing.phase {
            Phase::Offered => {
                pairing.phase = Phase::Running;
                Some((pairing.space, &[Step::Start]))
            }
            Phase::Withdrawn => {
                pairing.phase = Phase::Ended;
                Some((pairing.space, &[Step::End]))
            }
            // The peer breaks rule 1, so it has lost the session.
            Phase::Running => Some((pairing.space, &[Step::Stop, Step::Start])),
            Phase::Ended => {
                self.pairings.remove(&tag_prefix(theirs));
                self.remember(theirs);
                None
            }
        }
    }

    fn remember(&mut self, theirs: &Tag) {
        if self.remembered.len() < self.max_remembered {
            self.remembered.insert(tag_prefix(theirs), *theirs);
        } else {
            self.has_forgotten = true;
        }
    }

    pub(crate) fn on_end(&mut self, prefix: TagPrefix) -> Steps<S> {
        self.remembered.remove(&prefix);
        let pairing = self.pairings.get_mut(&prefix)?;
        match pairing.phase {
            Phase::Running => {
                pairing.phase = Phase::Offered;
                return Some((pairing.space, &[Step::Offer, Step::Stop]));
            }
            Phase::Ended => drop(self.pairings.remove(&prefix)),
            // Both sides ended the last session.
            Phase::Offered | Phase::Withdrawn => {}
        }
        None
    }

    pub(crate) fn on_recall(&mut self, theirs: &Tag) -> Steps<S> {
        let pairing = self.pairing(theirs)?;
        match pairing.phase {
            Phase::Offered | Phase::Withdrawn => Some((pairing.space, &[Step::Remind])),
            Phase::Running | Phase::Ended => None,
        }
    }

    pub(crate) fn on_reminder(&mut self, theirs: &Tag) -> Steps<S> {
        if self.pairing(theirs)?.awaits_reminder { self.on_offer(theirs) } else { None }
    }

    /// Returns the space that a message is for, unless its session has ended.
    pub(crate) fn on_message(&self, prefix: TagPrefix) -> Option<S> {
        let pairing = self.pairings.get(&prefix)?;
        (pairing.phase == Phase::Running).then_some(pairing.space)
    }
}

#[cfg(test)]
mod tests;
