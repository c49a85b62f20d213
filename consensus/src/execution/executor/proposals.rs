//! Building this member's proposals, and verifying those of others.

use std::{collections::BTreeSet, sync::Arc};

use aether_core::Hash;
use aether_light::{Applied, Evidence};

use super::{Execution, VerifyRequest};
use crate::{
    comparison::proto::MAX_CLOCK_DRIFT,
    env::now,
    execution::{
        pool::Pool,
        quorum_rules::proto::{FIRST_BLOCK_MARK, QuorumRules},
    },
    simplex::proto::{
        block::{Block, Payload},
        item::{CommandBatchId, Item},
        replica::{Draft, MAX_BACKLOG},
    },
    snapshots::proto::checkpoints::SnapshotVerdict,
    storage::chain::Chain,
};

impl Execution {
    /// Queues evidence for a block, unless the group already knows of the offender.
    pub(crate) fn add_evidence(&mut self, evidence: Evidence) {
        if !self.offenders.contains_key(&(evidence.epoch(), evidence.offender())) {
            self.evidence.insert((evidence.epoch(), evidence.offender()), evidence);
        }
    }

    /// Whether a block is needed even without commands: to include evidence, to agree on the latest
    /// state or on a snapshot, or to change the validator set.
    pub(crate) fn wants_block(&self) -> bool {
        let names = self.next_snapshot(self.checkpoints.newest()) != *self.checkpoints.newest();
        !self.evidence.is_empty()
            || self.agreed < self.last_nonempty
            || self.is_epoch_ending()
            || names
    }

    /// Whether a validator change is pending, so that the epoch must end.
    pub(crate) fn is_epoch_ending(&self) -> bool {
        self.elections.wanted() != self.elections.validators()
    }

    /// Returns the snapshot hash to propose, given the one in the parent's header.
    fn next_snapshot(&self, parent: &Hash) -> Hash {
        let is_ripe = self.grace_ends.is_none_or(|at| at <= now());
        if is_ripe { self.checkpoints.named(parent) } else { *parent }
    }

    /// Builds a block to propose at `time`, or at its parent's time if that is later.
    pub(crate) fn draft(
        &self,
        time: u64,
        ancestors: &[Arc<Block>],
        even_empty: bool,
        pool: &Pool,
    ) -> Option<Draft> {
        let time = ancestors.last().map_or(time, |before| time.max(before.header().time));
        let parent = ancestors.last().map_or(self.height, |it| it.header().height);
        let mut payload = Payload::default();
        // If too many ancestors have not been applied yet, propose an empty block.
        if (parent + 1).saturating_sub(self.height) <= MAX_BACKLOG {
            self.fill(&mut payload, ancestors, pool, time);
        }
        let wants_state = ancestors.is_empty() && self.wants_block();
        let snapshot = self.next_snapshot(&self.parent_snapshot(ancestors));
        (!payload.is_empty() || even_empty || wants_state).then(|| Draft {
            time,
            applied: Applied { height: self.height, root: self.root.hash(), snapshot },
            payload: self.state_rules(self.mark(parent + 1, payload)),
            next: self.elections.next(self.height),
        })
    }

    /// Returns the snapshot hash in the last ancestor, or else in the latest finalized block.
    fn parent_snapshot(&self, ancestors: &[Arc<Block>]) -> Hash {
        let newest = ancestors.last().map(|block| block.header().applied.snapshot);
        newest.unwrap_or(*self.checkpoints.newest())
    }

    fn fill(&self, payload: &mut Payload, ancestors: &[Arc<Block>], pool: &Pool, time: u64) {
        for evidence in self.evidence.values() {
            if !payload.push(&Item::Evidence(*evidence).encode()) {
                return;
            }
        }
        let taken = ancestors.iter().flat_map(|block| block.items());
        let taken: BTreeSet<CommandBatchId> = taken.filter_map(Item::peek_id).collect();
        for (id, expires, bytes, leaf) in pool.iter() {
            let is_due = !taken.contains(id) && self.sessions.check(id, expires, time).is_ok();
            if is_due && !payload.push_shared(Arc::clone(bytes), leaf) {
                return;
            }
        }
    }

    /// Queues a block for verification.
    pub(crate) fn queue_verify(&mut self, request: VerifyRequest) {
        self.unverified.push(request);
    }

    /// Returns a verdict for each queued block that can be verified now. `newest` is the time of
    /// the latest finalized block. A block from the future waits for the `clock`, unless its
    /// parent is just as far ahead: clocks may have been set back.
    pub(crate) fn verdicts(&mut self, clock: u64, newest: u64, chain: &Chain) -> Vec<(Hash, bool)> {
        let mut verdicts = Vec::new();
        let applied = self.height;
        for request in std::mem::take(&mut self.unverified) {
            let header = request.block.header();
            if header.height <= applied {
                // The block was finalized in the meantime, or never will be.
                continue;
            }
            let claimed = header.applied;
            let before = request.ancestors.last().map_or(newest, |before| before.header().time);
            let latest = clock.saturating_add(MAX_CLOCK_DRIFT).max(before);
            if claimed.height > applied || header.time > latest {
                self.unverified.push(request);
                continue;
            }
            let named = self.checkpoints.judge(&claimed, &self.parent_snapshot(&request.ancestors));
            if named == SnapshotVerdict::Wait {
                self.unverified.push(request);
                continue;
            }
            let own = self.root_at(claimed.height, chain).map(|root| root.hash());
            let is_valid = own == Some(claimed.root)
                && named == SnapshotVerdict::Valid
                && header.next == self.elections.next(claimed.height)
                && request.block.items().all(|item| self.is_valid(item, header.height));
            if own.is_some_and(|own| own != claimed.root) {
                tracing::warn!(
                    height = claimed.height,
                    proposer = header.proposer,
                    "the proposer's state differs from this member's"
                );
            }
            verdicts.push((*request.block.hash(), is_valid));
        }
        verdicts
    }

    fn is_valid(&self, item: &[u8], height: u64) -> bool {
        match Item::decode(item) {
            Ok(Item::Evidence(evidence)) => {
                let set = self.elections.of(evidence.epoch());
                set.is_some_and(|set| evidence.verify(&self.group, set, &aether_light::Strict))
            }
            Ok(_) => true,
            Err(_) if item == FIRST_BLOCK_MARK => self.wants_mark(height),
            Err(_) => QuorumRules::decode(item)
                .is_some_and(|stated| stated.is_met_by(self.machine.rules())),
        }
    }
}
