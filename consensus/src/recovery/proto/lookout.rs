//! Whom a member asks for their copies, to learn of members on the other side of a recovery.
//!
//! A member of a recovered history asks all nodes in turn. Any other asks only validators that
//! aren't linked, and nodes that have asked it. So a group that was never recovered stays quiet.

use std::collections::BTreeSet;

use aether_core::PublicKey;

use super::Survivor;

/// The most nodes that a round asks for each reason, besides the validators.
const MAX_ASKED: usize = 8;

/// Members that claim to be on the other side of a recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Split {
    /// One that has accepted a recovery which this member has not.
    pub(crate) recovered: Option<PublicKey>,
    /// One that has not accepted this member's last recovery.
    pub(crate) left_behind: Option<PublicKey>,
}

impl Split {
    pub(crate) fn new(own: &Survivor, others: &[Survivor]) -> Self {
        let recovered = others.iter().filter(|other| other.has_left(own));
        let behind = others.iter().filter(|other| other.recoveries < own.recoveries);
        Self {
            recovered: recovered
                .max_by_key(|other| (other.recoveries, other.key))
                .map(|other| other.key),
            left_behind: behind.map(|other| other.key).min(),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Lookout {
    askers: BTreeSet<PublicKey>,
    last_asked: BTreeSet<PublicKey>,
    turn: usize,
}

impl Lookout {
    /// Notes a question. One from a node that was just asked may be its question in return.
    pub(crate) fn on_question(&mut self, from: PublicKey) {
        if self.askers.len() < MAX_ASKED && !self.last_asked.contains(&from) {
            self.askers.insert(from);
        }
    }

    /// Returns whom to ask now: all `suspects`, those who have asked, and the next of `in_turn`.
    pub(crate) fn next_round(
        &mut self,
        suspects: impl IntoIterator<Item = PublicKey>,
        in_turn: &[PublicKey],
    ) -> BTreeSet<PublicKey> {
        self.turn = (self.turn + MAX_ASKED) % in_turn.len().max(1);
        self.last_asked = std::mem::take(&mut self.askers);
        self.last_asked.extend(suspects);
        self.last_asked.extend(in_turn.iter().cycle().skip(self.turn).take(MAX_ASKED));
        self.last_asked.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_get_their_turn_and_questions_do_not_echo() {
        let all: Vec<_> = (0..20).map(|number| PublicKey::from_bytes([number; 32])).collect();
        let mut lookout = Lookout::default();
        all.iter().for_each(|key| lookout.on_question(*key));
        assert_eq!(lookout.next_round([], &[]).len(), MAX_ASKED);
        lookout.on_question(all[0]);
        assert!(lookout.next_round([], &[]).is_empty());
        let asked: BTreeSet<_> = (0..3).flat_map(|_| lookout.next_round([], &all)).collect();
        assert_eq!(asked.len(), all.len());
    }
}
