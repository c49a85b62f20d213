//! Letting a member without memory vote, when [`Admission`] or the operator says so.

use std::collections::BTreeSet;

use aether_core::Time;
use aether_light::GroupId;
use aether_mesh::Node;
use tokio::sync::oneshot;

use super::{Driver, vote_log::Held};
use crate::{
    comparison::proto::{Admission, Origin},
    error::{OpenError, SubmitError},
    founding::handle::Memberships,
    simplex::proto::{record::LogState, replica::Config},
    storage::chain::Chain,
};

/// The reply channel of an operator's request to admit this member.
pub(crate) type AdmitReply = oneshot::Sender<Result<bool, SubmitError>>;

/// Whether the node has the group from a ticket that was issued after its start.
pub(super) async fn has_joined_late(node: &Node, group: GroupId) -> bool {
    let Ok(memberships) = Memberships::open(node).await else { return true };
    let list = memberships.list();
    list.iter().any(|listed| listed.id() == *group.as_hash() && listed.founding.is_none())
}

/// Returns what a member waits for before it votes, if it has no memory.
pub(super) fn without_memory(
    log: &LogState,
    chain: &Chain,
    has_joined_late: bool,
) -> Result<Option<Admission>, OpenError> {
    let origin = origin(log, chain.height(), has_joined_late || chain.has_rejoined()?);
    Ok(origin.map(|origin| Admission::new(Time::ZERO, origin)))
}

/// Returns what a validator waits for before it votes, if its memory may be an old copy.
pub(super) fn in_doubt(
    node: &Node,
    config: &Config,
    chain: &Chain,
    is_anchored: bool,
) -> Result<Option<Admission>, OpenError> {
    if let Some(original) = chain.noted_folder()?
        && original.identity != node.store().marker().identity()
        && config.me.is_some()
        && (config.validators.len() > 1 || !original.followers.is_empty())
    {
        tracing::warn!("the data folder is a copy, and may be old: hearing the members first");
        return Ok(Some(Admission::copied(Time::ZERO, Vec::from_iter(original.followers))));
    }
    let companions = Vec::from_iter(chain.noted_companions()?);
    let expects_others = !companions.is_empty() || !node.config().seeds.is_empty();
    let waits = is_anchored && config.decides_alone() && expects_others;
    Ok(waits.then(|| Admission::reopened(Time::ZERO, companions)))
}

/// Returns why a member with this log has no memory, or `None` if it has.
fn origin(log: &LogState, height: u64, has_joined_late: bool) -> Option<Origin> {
    let has_past = height > 0 || log.views().next().is_some();
    match log.restored_with_all() {
        Some(true) => Some(Origin::AllRestored),
        None if log.incarnations() > 0 => None,
        None if !has_past && !has_joined_late => Some(Origin::Founded),
        _ => Some(Origin::Joined),
    }
}

impl Driver {
    pub(super) fn try_admission(&mut self) {
        self.is_newly_admitted &= self.config.me.is_some() && !self.simplex.is_voting();
        if self.admission.is_none() || self.halt.is_some() {
            return;
        }
        let own = self.report();
        let is_behind = self.lacks_blocks() || self.simplex.has_peer_ahead();
        if own.height < self.anchor.height || own.epoch != self.config.epoch {
            return;
        }
        let previous = own.epoch.checked_sub(1).filter(|_| self.simplex.tip().view == 0);
        let electors = previous.and_then(|epoch| self.execution.elections().of(epoch));
        let now = self.clock.now();
        let is_just_recovered = !is_behind && self.is_just_recovered();
        let is_due = |admission: &mut Admission| {
            admission.is_due(now, &own, is_behind, electors, &self.comparison)
                || (is_just_recovered && admission.origin() != Origin::Copied)
        };
        let was_unadmitted = self.is_unadmitted();
        if self.admission.take_if(is_due).is_some() {
            self.is_newly_admitted = was_unadmitted;
            self.simplex.admit(now);
        }
    }

    fn lacks_blocks(&self) -> bool {
        let known = self.simplex.tip().height.max(self.anchor.height);
        self.simplex.is_behind() || self.chain.height() < known
    }

    /// Admits this validator on its operator's word, and replies once that is on disk.
    pub(super) fn force_admission(&mut self, reply: AdmitReply) {
        if let Err(error) = self.check_health() {
            return drop(reply.send(Err(error)));
        }
        let was_waiting = self.admission.is_some() && self.config.me.is_some();
        if was_waiting && self.lacks_blocks() {
            let reason = "this member knows of later blocks: start a member that has them, or \
                          recover the group without them"
                .into();
            return drop(reply.send(Err(SubmitError::Refused { reason })));
        }
        if was_waiting {
            self.admission = None;
            // The operator has given up the followers that are away.
            self.trust_folder(BTreeSet::new());
            self.simplex.admit(self.clock.now());
        }
        self.drain_outputs();
        self.when_logged(Held::Admitted(reply, was_waiting));
    }

    /// Whether this validator waits for admission by others, rather than for a new group's start.
    pub(super) fn is_unadmitted(&self) -> bool {
        let Some(admission) = &self.admission else {
            // Only the replies to its request for a permit show whether it must abstain.
            let is_answered = self.simplex.is_voting() || self.simplex.is_abstaining();
            return self.is_newly_admitted && !is_answered && self.is_linked_to_quorum();
        };
        let is_new = admission.origin() == Origin::Founded && self.chain.height() == 0;
        self.config.me.is_some() && !is_new && !self.awaits_companions()
    }

    /// Answers the waiting requests of a validator that nobody is there to admit.
    pub(super) fn refuse_while_stranded(&mut self) {
        let now = self.clock.now();
        let is_overdue = self.admission.as_ref().is_some_and(|waiting| waiting.is_overdue(now));
        let is_behind = self.lacks_blocks() || self.simplex.has_peer_ahead();
        let is_alone = self.peers.first().is_none() || (self.config.decides_alone() && !is_behind);
        let has_lost_blocks = self.config.decides_alone() && self.progress().behind_for.is_some();
        if is_alone && (has_lost_blocks || (is_overdue && self.is_unadmitted())) {
            self.fail_requests(&SubmitError::Unadmitted);
        }
    }
}
