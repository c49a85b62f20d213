//! The rules by which the nodes of a cluster found one resource, such as a store.
//!
//! Nodes ask all members for their copy in rounds, and take one [step](View::next) after each.
//!
//! 1. Only the first member founds, and only if every other member has just answered that its copy,
//!    if any, is [`Joining`](Stage::Joining). The others discard their copy for the first member's,
//!    likewise only if all have answered. A member with other settings counts as silent.
//! 2. When all members have the data, the first member marks its copy as
//!    [`Replicated`](Stage::Replicated). So does any member that sees such a mark.
//! 3. A marked copy is [opened](Stage::Open) to clients when a later round finds it open elsewhere,
//!    or both marked on another member and still present on the first.
//! 4. An open copy is never discarded, and all other copies give way to it, also if only a guest
//!    has it. An only member doesn't found while a guest can't tell what it has.
//!
//! **Invariant: all open copies have one id, if at most one disk is lost.** Once a copy is open, a
//! member other than the first has stored a mark, and did so before the first member could lose
//! its disk. By rule 1 the first member sees that mark, and joins instead of founding.

pub(super) mod survey;
pub(super) mod terms;

use serde::{Deserialize, Serialize};

/// How far a node's copy has come. A stage is synced to disk before any peer learns of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    Joining,
    Replicated,
    Open,
}

/// A node's copy of the resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Copy {
    pub(super) id: String,
    pub(super) ticket: String,
    pub(super) stage: Stage,
}

/// A member's answer in one round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The member is down, or can't tell.
    Unknown,
    Nothing,
    Has(Copy),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    First,
    Member,
    /// A node that isn't a founding member. It only joins what is open.
    Guest,
}

/// The state of replication, as the first member's copy reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Pending,
    Complete,
    /// There has been no majority for a long time: an early voter has lost its disk.
    Stuck,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    Wait,
    /// Store the stage `Joining`, discard any copy, and found the resource.
    Found,
    /// Store the stage `Joining`, discard any copy, and join this one.
    Join(&'a Copy),
    /// Store this stage.
    Mark(Stage),
}

/// What a node knows after a round.
#[derive(Clone, Copy, Debug)]
pub(super) struct View<'a> {
    pub(super) role: Role,
    pub(super) own: Option<&'a Copy>,
    /// The answers of all other members, in the order of the settings.
    pub(super) others: &'a [Answer],
    /// The answers of the other guests that are up.
    pub(super) guests: &'a [Answer],
}

impl Answer {
    const fn copy(&self) -> Option<&Copy> {
        match self {
            Self::Has(copy) => Some(copy),
            Self::Unknown | Self::Nothing => None,
        }
    }

    pub(super) fn open_copy(&self) -> Option<&Copy> {
        self.copy().filter(|copy| copy.stage == Stage::Open)
    }
}

impl<'a> View<'a> {
    /// Whether a node that founds or joins now takes part in the founding. No copy can have been
    /// opened yet, so the node has nothing to remember.
    pub(super) fn is_founding(&self) -> bool {
        let mut copies = self.others.iter().chain(self.guests).filter_map(Answer::copy);
        self.have_all_answered() && copies.all(|copy| copy.stage == Stage::Joining)
    }

    fn have_all_answered(&self) -> bool {
        let deciding = if self.others.is_empty() { self.guests } else { self.others };
        !deciding.contains(&Answer::Unknown)
    }

    /// Whether this is the first member, and all members have joined its unmarked copy. Only then
    /// does the [`Progress`] matter.
    pub(super) fn is_gathered(&self) -> bool {
        let Some(own) = self.own.filter(|own| own.stage == Stage::Joining) else { return false };
        let has_it = |answer: &Answer| answer.copy().is_some_and(|copy| copy.id == own.id);
        self.role == Role::First && self.others.iter().all(has_it)
    }

    pub(super) fn next(&self, progress: Progress) -> Step<'a> {
        let copies = || self.others.iter().filter_map(Answer::copy);
        let is_own = |copy: &&Copy| self.own.is_some_and(|own| own.id == copy.id);
        let stage = self.own.map(|own| own.stage);
        let elsewhere = copies().filter(is_own).map(|copy| copy.stage).max();
        let furthest = copies().max_by_key(|copy| copy.stage);
        if stage == Some(Stage::Open) {
            return Step::Wait;
        }
        if elsewhere == Some(Stage::Open) {
            return Step::Mark(Stage::Open);
        }
        if let Some(open) = furthest.filter(|copy| copy.stage == Stage::Open) {
            return Step::Join(open);
        }
        if let Some(open) = self.guests.iter().find_map(Answer::open_copy) {
            return if is_own(&open) { Step::Mark(Stage::Open) } else { Step::Join(open) };
        }
        let is_marked_elsewhere = elsewhere == Some(Stage::Replicated);
        match self.role {
            Role::Guest => Step::Wait,
            Role::Member => match self.others.first().and_then(Answer::copy) {
                Some(first) if !is_own(&first) => match self.have_all_answered() {
                    true => Step::Join(first),
                    false => Step::Wait,
                },
                Some(_) if stage == Some(Stage::Replicated) => Step::Mark(Stage::Open),
                _ if stage == Some(Stage::Joining) && is_marked_elsewhere => {
                    Step::Mark(Stage::Replicated)
                }
                _ => Step::Wait,
            },
            Role::First if is_marked_elsewhere => Step::Mark(Stage::Open),
            Role::First => match (stage, furthest.filter(|copy| copy.stage > Stage::Joining)) {
                (None, Some(marked)) => Step::Join(marked),
                (None, None) if self.have_all_answered() => Step::Found,
                (Some(Stage::Replicated), _) if self.others.is_empty() => Step::Mark(Stage::Open),
                _ if !self.is_gathered() => Step::Wait,
                _ => match progress {
                    Progress::Pending => Step::Wait,
                    Progress::Complete => Step::Mark(Stage::Replicated),
                    Progress::Stuck => Step::Found,
                },
            },
        }
    }
}

#[cfg(test)]
mod tests;
