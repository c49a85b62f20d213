//! Catch-up: asking for blocks, building and installing snapshots, and entering the next epoch.

use std::time::Duration;

use aether_store::{Batch, Durability};

use super::{Driver, chain_writer::OnCommit};
use crate::{
    comparison::proto::Halt,
    env::now,
    execution::{replies::Completion, subscriber::Subscriber},
    group::links,
    simplex::proto::{
        absences::Absences,
        message::Message,
        replica::{Config, Epoch, Input, Peer, To},
    },
    snapshots::{Offer, SnapshotEvent, proto::checkpoints::SnapshotMeta},
    storage::chain::Chain,
};

/// The delay before a failed snapshot build is retried.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(30);

/// The maximum time spent pruning per tick.
const MAX_PRUNING: Duration = Duration::from_millis(50);

impl Driver {
    pub(super) fn ask_for_blocks(&mut self, to: To) {
        let range = Message::Range { after: self.simplex.tip().height };
        self.send(to, links::frame(links::MESSAGE, &range.encode()));
    }

    /// Prunes old blocks on a timer. Pruning after each new block can leave a backlog, for example
    /// on a former archive node in an idle group.
    pub(super) fn prune_backlog(&mut self) {
        let until = now() + MAX_PRUNING;
        let may_write = self.member.halt().is_none() && !self.is_behind();
        let Self { archive, chain, execution, snapshots, writer, .. } = self;
        let mut prune = || archive.prune(chain, execution, snapshots, writer.batch());
        if may_write && prune() {
            while now() < until && prune() {}
            self.sync(self.chain.newest().0.view, false);
        }
    }

    /// Handles a snapshot offer, which includes proof that a quorum certified the snapshot.
    pub(super) fn on_offer(&mut self, from: Peer, mut offer: Offer) {
        let is_old =
            offer.finality.headers.first().is_some_and(|it| it.height <= self.chain.height());
        if self.snapshots.is_fetching() || is_old {
            return;
        }
        let Config { group, validators, epoch, .. } = &self.config;
        // Skip outdated handovers: this member may have reached a later epoch since it sent its
        // request.
        offer.handovers.retain(|handover| handover.header.epoch >= *epoch);
        if let Err(error) =
            offer.verify(group, (*epoch, validators), &self.member.anchor().checkpoint)
        {
            return self.penalize(from, &error.to_string());
        }
        let first = offer.handovers.first().map(|handover| &handover.finalization);
        self.simplex.note_certified(first.unwrap_or(&offer.finality.finalization).vote());
        self.weigh_evidence();
        if !self.archive.declines(&offer, &self.chain) {
            self.snapshots.fetch(offer, self.peers.nodes(from).into_iter());
        }
    }

    pub(super) fn on_snapshot(&mut self, done: SnapshotEvent) {
        if let SnapshotEvent::Fetched(offer, result) = done {
            self.snapshots.on_fetched();
            let can_install = self.member.halt().is_none() && self.stalled_until.is_none();
            match result {
                Ok(_) if !can_install || self.archive.declines(&offer, &self.chain) => {}
                Ok(_) => self.install(&offer),
                Err(error) => tracing::warn!(%error, "failed to fetch a snapshot"),
            }
        }
        self.poll_snapshot();
    }

    /// Collects a finished snapshot build, or starts the build that is due.
    pub(super) fn poll_snapshot(&mut self) {
        if self.snapshots.is_done() {
            match self.snapshots.wait() {
                Some((at, Ok(meta))) => self.on_snapshot_built(at, meta, self.chain.height()),
                Some((_, Err(error))) => {
                    let error: &(dyn std::error::Error + 'static) = &error;
                    tracing::error!(error, "failed to build a snapshot: will retry");
                    self.snapshots.retry_at = now() + SNAPSHOT_RETRY;
                }
                None => {}
            }
        } else {
            self.build_snapshot();
        }
    }

    /// Starts building the snapshot that is due, once the state at its height is on disk.
    pub(super) fn build_snapshot(&mut self) {
        let wanted = self.execution.checkpoints().wanted();
        let wanted = wanted.filter(|height| *height <= self.writer.written());
        if let Some(height) = wanted
            && !self.snapshots.is_building()
            && self.member.halt().is_none()
            && now() >= self.snapshots.retry_at
        {
            self.snapshots.build(height, self.chain.rows.clone());
        }
    }

    /// Blocks until the pending snapshot is built, because a finalized block refers to it. The wait
    /// is short unless this member is catching up.
    pub(super) fn wait_for_snapshot(
        &mut self,
        written: u64,
    ) -> Result<(), Box<dyn std::error::Error>> {
        self.store.commit(Batch::new(), Durability::Buffered).wait()?;
        self.writer.on_written(written);
        self.snapshots.retry_at = now();
        self.build_snapshot();
        match self.snapshots.wait() {
            Some((at, meta)) => {
                self.on_snapshot_built(at, meta?, written);
                Ok(())
            }
            None => Err("the snapshot thread is not running".into()),
        }
    }

    pub(super) fn on_snapshot_built(&mut self, at: u64, meta: SnapshotMeta, written: u64) {
        let mut batch = Batch::new();
        self.execution.on_snapshot_built(at, meta, &mut batch);
        self.commit(batch, Durability::Buffered, OnCommit::Written { height: written });
        self.verify_pending();
    }

    /// Installs a fetched snapshot and resumes from it.
    pub(super) fn install(&mut self, offer: &Offer) {
        // A snapshot still being built belongs to the state that is being replaced.
        drop(self.snapshots.wait());
        if let Err(error) = self.store.check_room(offer.size) {
            return tracing::warn!(%error, group = %self.config.group,
                "not enough disk space: postponing the installation of a snapshot");
        }
        self.write();
        let installed = self.snapshots.install(offer, &self.chain);
        let opened = match installed {
            Ok(false) => return,
            Ok(true) => Chain::open(&self.store, self.config.group, &self.genesis),
            Err(error) => return self.fail(Halt::Failure, "failed to install a snapshot", &error),
        };
        let loaded = opened.and_then(|chain| {
            self.chain = chain;
            self.execution.load(&self.chain)
        });
        if let Err(error) = loaded {
            return self.fail(Halt::Failure, "failed to load the state from a snapshot", &error);
        }
        let (tip, _) = self.chain.newest();
        self.writer.on_written(tip.height);
        self.writer.take_unsynced();
        tracing::info!(group = %self.config.group, height = tip.height,
            "caught up from a snapshot");
        let gaps = self.execution.subscribers.iter_mut().filter_map(Subscriber::on_gap);
        let mut done: Vec<_> = gaps.map(Completion::Event).collect();
        done.extend(self.pool.on_snapshot(&self.execution, self.time()));
        self.execution.complete(done);
        self.resume();
        // Request the blocks that follow the snapshot.
        if let Some(from) = self.peers.first() {
            let message = Message::Certificate(offer.finality.finalization.clone());
            self.step(Input::Message { from, message });
        }
        self.readers.serve_blocks(&self.chain);
        self.update_work();
    }

    /// Resumes the protocol from the stored state, in the epoch of the next block.
    pub(super) fn resume(&mut self) {
        let elections = self.execution.elections();
        let epoch = (elections.epoch() != self.config.epoch).then(|| {
            let validators = elections.validators().clone();
            let me = validators.index(&self.key);
            Epoch { number: elections.epoch(), validators, me }
        });
        if let Some(Epoch { number, validators, me }) = epoch.clone() {
            tracing::info!(group = %self.config.group, epoch = number, "new epoch started");
            self.peers.set_validators(&validators);
            self.comparison.set_validators(validators.clone());
            self.proposals.clear();
            self.reads.barriers.ask_again();
            self.absences = Absences::default();
            let dialed = self.member.anchor().dialed(number, &validators);
            self.targets.send_modify(|wanted| wanted.validators.clone_from(dialed));
            self.config = Config { epoch: number, validators, me, ..self.config.clone() };
        }
        let (tip, finalization) = self.chain.newest();
        self.step(Input::Resumed { epoch, tip, finalization });
        self.compare();
    }
}
