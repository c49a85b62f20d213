//! Permission to vote: detecting a lost or stale log with the help of the other validators.
//!
//! A log may be lost or restored from an old copy, and nothing in it reveals that. A validator
//! therefore numbers the incarnations in which it votes. Before voting, it logs a new number and a
//! nonce, and requests that all validators record them. A validator that knows a higher number, or
//! the same number with another nonce, reports that instead.
//!
//! - **A quorum recorded the incarnation.** No later incarnation was permitted to vote, since any
//!   two quorums share an honest validator. The log is thus the latest, and the validator votes.
//! - **Too many validators know a higher number for a quorum to form.** The log was lost. The
//!   validator starts an incarnation above the lowest reported number, repeats the request, and
//!   abstains in every view in which it may have voted. It voted only in views that it had entered,
//!   and those are at most one above the highest view of an honest validator in any quorum. This is
//!   because entering a view takes a certificate, whose signers had logged their own entry into the
//!   certified view.
//!
//! After a restart, the incarnation number is reused rather than incremented if the validator never
//! voted under it and no quorum is known to have recorded it. Otherwise a validator that lost its
//! log and restarts often would count up to a number that no peer knows.
//!
//! A restarting validator thus needs replies from a quorum but no votes, so all may restart at
//! once. A validator with a lost log counts as faulty until the loss is detected.
//!
//! A backup of the log that is made and restored within one incarnation would have the right
//! number. A voting validator therefore periodically increments the number and repeats the request,
//! without waiting for the replies. A restored backup is detected if a quorum has recorded a new
//! number since the backup was made.

use std::collections::BTreeMap;

use aether_light::Validators;

use super::record::Nonce;

/// A validator's reply to a hello.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Reply {
    /// The validator recorded the incarnation.
    Accepted,
    /// The validator already knows this equal or higher number.
    Refused(u64),
}

/// A validator's incarnation, and the state of its request for permission to vote.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct VotingPermit {
    number: u64,
    nonce: Nonce,
    start: Nonce,
    /// Each validator's reply, with the last view that its certificate shows to have ended.
    replies: BTreeMap<u16, (Reply, u64)>,
    is_pending: bool,
    is_accepted: bool,
}

/// The outcome of the replies so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// More replies are needed.
    Pending,
    /// The validator may vote.
    Granted,
    /// The log was lost. Start an incarnation above `known`, and abstain through view `through`.
    Lost { known: u64, through: u64 },
}

impl VotingPermit {
    /// Creates the request sent at startup, for an incarnation that no peer has confirmed yet.
    pub(crate) const fn new((number, nonce): (u64, Nonce), start: Nonce) -> Self {
        let replies = BTreeMap::new();
        Self { number, nonce, start, replies, is_pending: true, is_accepted: false }
    }

    /// Starts a new request with the next incarnation number. The validator keeps voting meanwhile.
    pub(crate) fn renew(&mut self) {
        (self.number, self.nonce) = (self.number.saturating_add(1), self.start);
        self.replies.clear();
        self.is_pending = true;
    }

    /// Whether the request is waiting for replies.
    pub(crate) const fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Whether a validator's reply is still missing.
    pub(crate) fn is_waiting_for(&self, by: u16) -> bool {
        self.is_pending && !self.replies.contains_key(&by)
    }

    /// Returns the incarnation's number and nonce.
    pub(crate) const fn incarnation(&self) -> (u64, Nonce) {
        (self.number, self.nonce)
    }

    /// Returns the nonce that was chosen at startup.
    pub(crate) const fn start(&self) -> Nonce {
        self.start
    }

    /// Whether a quorum has recorded the incarnation.
    pub(crate) const fn is_accepted(&self) -> bool {
        self.is_accepted
    }

    /// Handles a reply from validator `by`, which has advanced past view `left`.
    pub(crate) fn on_reply(
        &mut self,
        by: u16,
        known: Option<u64>,
        left: u64,
        set: &Validators,
    ) -> Verdict {
        if !self.is_pending {
            return Verdict::Pending;
        }
        self.replies.insert(by, (known.map_or(Reply::Accepted, Reply::Refused), left));
        let stake = |is: &dyn Fn(&Reply) -> bool| {
            let replies = self.replies.iter().filter(|(_, (reply, _))| is(reply));
            replies.map(|(by, _)| set.stake(*by)).sum::<u64>()
        };
        if stake(&|reply| *reply == Reply::Accepted) >= set.quorum() {
            (self.is_pending, self.is_accepted) = (false, true);
            return Verdict::Granted;
        }
        let refused = stake(&|reply| *reply != Reply::Accepted);
        if refused <= set.faulty() || stake(&|_| true) < set.quorum() {
            return Verdict::Pending;
        }
        // Take the minimum, so that a Byzantine peer cannot inflate the number. Peers that know a
        // higher one will refuse again.
        let known = self.replies.values().filter_map(|(reply, _)| match reply {
            Reply::Accepted => None,
            Reply::Refused(known) => Some(*known),
        });
        let known = known.min().unwrap_or(self.number);
        let left = self.replies.values().map(|(_, left)| *left).max().unwrap_or(0);
        Verdict::Lost { known, through: left.saturating_add(2) }
    }
}
