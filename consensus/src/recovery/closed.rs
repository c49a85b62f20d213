//! Changes to the stored copy of a group that is not open. They take effect when it is opened.

use aether_core::Hash;
use aether_light::{Applied, Checkpoint, Genesis, GroupId};
use aether_mesh::{Multiaddr, Node};
use aether_store::{Batch, Durability};

use super::{
    error::RecoveryError,
    proto::{self, RecoveryPlan, Survivor},
    survey,
};
use crate::{
    comparison::proto::Halt,
    elections::proto::recovery,
    env::{random_nonce, wall},
    error::OpenError,
    member::proto::Anchor,
    participants::{Listener, Participants},
    simplex::proto::record::Record,
    storage::{
        chain::{Chain, FOLDER, RESTORING, row},
        log_name,
    },
};

/// Discards this node's copy of a group, so that it fetches the others' when it is opened again.
/// This is the way back for a member that has halted on a fork, or whose copy is damaged.
///
/// The member keeps its votes, so it never signs twice. It neither votes nor is ready until it has
/// reached the height of the copy that is returned. [Shut it down](crate::Group::shutdown) first.
///
/// # Errors
/// No other member has a copy that is as recent, the group is open, or storage fails.
pub async fn resync(node: &Node, genesis: &Genesis) -> Result<Survivor, RecoveryError> {
    let closed = ClosedGroup::lock(node, genesis).await?;
    let source = closed.source(&closed.anchor).await?;
    // A copy that can't be read has nothing to lose.
    if closed.has_commands_after(&source).unwrap_or(false) {
        return Err(RecoveryError::OthersBehind { height: source.height });
    }
    // Blocks that an earlier ticket has pinned may be of the history that is discarded.
    let recoveries = closed.anchor.checkpoint.recoveries();
    let last = recoveries.last();
    let checkpoint = last.map(|last| Checkpoint::new(&closed.group, recoveries, &last.header));
    let mut anchor = Anchor::new(checkpoint.unwrap_or_default());
    anchor.height = anchor.height.max(source.height);
    closed.discard(&anchor).await?;
    Ok(source)
}

/// A group that can't be opened while this exists.
pub(crate) struct ClosedGroup<'a> {
    node: &'a Node,
    genesis: &'a Genesis,
    group: GroupId,
    anchor: Anchor,
    _lock: Listener,
}

impl<'a> ClosedGroup<'a> {
    pub(crate) async fn lock(node: &'a Node, genesis: &'a Genesis) -> Result<Self, OpenError> {
        if genesis.mesh != node.mesh() {
            return Err(OpenError::Mesh);
        }
        let group = genesis.id()?;
        let lock = survey::listen(node, &group).await?;
        let anchor = Anchor::load(node.store(), &group)?;
        Ok(Self { node, genesis, group, anchor, _lock: lock })
    }

    /// Dials a ticket's seeds, and remembers them as participants.
    pub(super) async fn dial(&self, seeds: Vec<Multiaddr>) -> Result<(), OpenError> {
        let participants = Participants::new(self.node, self.group.as_hash());
        participants.share().dial(seeds).await.map_err(|_| OpenError::Closed)
    }

    /// Trusts a recovery after the copy's last block, and returns the checkpoint that has it.
    pub(crate) async fn recover(&self, plan: &RecoveryPlan) -> Result<Checkpoint, RecoveryError> {
        let checkpoint = self.recovery(plan)?;
        self.store(&Anchor::new(checkpoint.clone()), self.lift_fork()?).await?;
        // This copy is now the newest by definition, so the member needs no admission by others.
        // Its votes are all of epochs that have ended, or of the history that is given up.
        let life = Record::Life { epoch: 0, number: 1, nonce: random_nonce() };
        self.edit_log(|records| *records = vec![life]).await?;
        Ok(checkpoint)
    }

    fn recovery(&self, plan: &RecoveryPlan) -> Result<Checkpoint, RecoveryError> {
        let chain = self.chain()?;
        if chain.noted_halt()? == Some(Halt::Diverged) {
            return Err(RecoveryError::Diverged);
        }
        let (mut tip, _) = chain.newest();
        if tip.hash != plan.own.block {
            return Err(RecoveryError::Changed { planned: plan.own.height, stored: tip.height });
        }
        if self.anchor.checkpoint.recoveries().len() >= Checkpoint::MAX_RECOVERIES {
            return Err(RecoveryError::TooMany);
        }
        let last = chain.header_at(tip.height)?;
        if last.is_none() {
            // A genesis may be dated 1970.
            tip.time = tip.time.max(wall());
        }
        let epoch = last.map_or(0, |last| last.epoch + u64::from(last.next.is_some()));
        let snapshot = last.map_or(Hash::from_bytes([0; 32]), |last| last.applied.snapshot);
        let applied = Applied { height: tip.height, root: chain.root().hash(), snapshot };
        let [a, b, c, d, ..] = random_nonce();
        let salt = u32::from_be_bytes([a, b, c, d]);
        let recovery =
            recovery::after(&self.group, &tip, epoch, applied, plan.validators.clone(), salt);
        let mut handovers = chain.handovers(0)?;
        handovers.push(recovery.clone());
        Ok(Checkpoint::new(&self.group, &handovers, &recovery.header))
    }

    /// Trusts a checkpoint. A copy that contradicts it is an error, unless `may_discard` is set.
    pub(super) async fn accept(
        &self,
        checkpoint: &Checkpoint,
        may_discard: bool,
    ) -> Result<(), RecoveryError> {
        let own = self.anchor.checkpoint.recoveries();
        let is_older = match own.strip_prefix(checkpoint.recoveries()) {
            Some([]) => checkpoint.height() < self.anchor.height,
            later => later.is_some(),
        };
        if is_older && !may_discard {
            let is_given_up = self.anchor.has_given_up(&self.group, checkpoint);
            return if is_given_up { self.check(checkpoint) } else { Ok(()) };
        }
        let anchor = Anchor::new(checkpoint.clone());
        match self.check(checkpoint) {
            Ok(()) if own != checkpoint.recoveries() => {
                Ok(self.store(&anchor, self.lift_fork()?).await?)
            }
            Ok(()) => Ok(self.store(&anchor, Batch::new()).await?),
            Err(_) if may_discard => {
                self.source(&anchor).await?;
                Ok(self.discard(&anchor).await?)
            }
            Err(error) => Err(error),
        }
    }

    /// Checks that the copy is of the checkpoint's history.
    fn check(&self, checkpoint: &Checkpoint) -> Result<(), RecoveryError> {
        let chain = self.chain()?;
        let height = chain.height();
        let mut headers = Vec::new();
        let mut wrong = Vec::new();
        for handover in chain.handovers(0)? {
            if handover.finalization.is_unsigned() && !checkpoint.recoveries().contains(&handover) {
                wrong.push(handover.header.height);
            }
            headers.push(handover.header);
        }
        for pinned in checkpoint.heights().chain([height]) {
            headers.extend(chain.header_at(pinned)?);
        }
        headers.retain(|header| !checkpoint.allows(&self.group, header));
        let from = headers.iter().map(|header| header.height).chain(wrong).min();
        from.map_or(Ok(()), |from| Err(RecoveryError::Conflict { height, from }))
    }

    /// Returns a batch that ends a halt on a fork, since a recovery says which history goes on.
    fn lift_fork(&self) -> Result<Batch, OpenError> {
        let chain = self.chain()?;
        let has_forked = chain.noted_halt()? == Some(Halt::Fork);
        Ok(if has_forked { chain.note_halt(None) } else { Batch::new() })
    }

    async fn source(&self, anchor: &Anchor) -> Result<Survivor, RecoveryError> {
        let known = Participants::new(self.node, self.group.as_hash()).to_ask().await;
        let others = survey::ask(self.node, self.group, known).await;
        let source = proto::source(&others, &anchor.lineage(&self.group));
        source.copied().ok_or(RecoveryError::NoOtherCopy)
    }

    /// Whether this copy continues another with blocks that aren't empty.
    fn has_commands_after(&self, other: &Survivor) -> Result<bool, OpenError> {
        let chain = self.chain()?;
        let next = chain.header_at(other.height.saturating_add(1))?;
        Ok(next.is_some_and(|next| next.parent == other.block)
            && chain.read(other.height).flatten().any(|block| !block.is_empty()))
    }

    /// Marks the copy to be wiped, and drops the records that could bring its blocks back.
    ///
    /// Another lineage counts the same epochs anew, and old votes would close its views. There the
    /// member starts as one that has lost its log.
    async fn discard(&self, anchor: &Anchor) -> Result<(), OpenError> {
        let stays = anchor.lineage(&self.group) == self.anchor.lineage(&self.group);
        let is_kept =
            |record: &Record| stays && !matches!(record, Record::Block(_) | Record::Certificate(_));
        self.edit_log(|records| records.retain(is_kept)).await?;
        let mut batch = Batch::new();
        batch.put(&self.node.store().keyspace("groups")?, row(&self.group, RESTORING, &[]), &[]);
        self.store(anchor, batch).await
    }

    async fn store(&self, anchor: &Anchor, mut batch: Batch) -> Result<(), OpenError> {
        let store = self.node.store();
        let rows = store.keyspace("groups")?;
        anchor.write(&rows, &self.group, &mut batch);
        if anchor.lineage(&self.group) != self.anchor.lineage(&self.group) {
            // A new recovery gives up whatever a later copy of this folder may have had.
            batch.remove(&rows, row(&self.group, FOLDER, &[]));
        }
        Ok(store.commit(batch, Durability::Synced).await?)
    }

    async fn edit_log(&self, edit: impl FnOnce(&mut Vec<Record>)) -> Result<(), OpenError> {
        let store = self.node.store();
        let opened = store.log_apart(&log_name(&self.group))?;
        let mut records = Vec::new();
        for bytes in &opened.records {
            records.push(Record::decode(&self.group, bytes)?);
        }
        edit(&mut records);
        let mut batch = Batch::new();
        batch.rewrite(&opened.log, records.iter().map(Record::encode).collect());
        Ok(store.commit(batch, Durability::Synced).await?)
    }

    fn chain(&self) -> Result<Chain, OpenError> {
        Chain::open(self.node.store(), self.group, self.genesis)
    }
}
