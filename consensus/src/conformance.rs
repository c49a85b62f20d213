//! A determinism check for use in the tests of a state machine.
//!
//! ```
//! use aether_consensus::{Context, State, StateMachine, conformance};
//! # struct Counter;
//! # impl StateMachine for Counter {
//! #     type Command = u64;
//! #     type Reply = ();
//! #     fn apply(&self, _: &Context<'_>, add: u64, state: &mut State<'_>) {
//! #         let total = state.read::<u64>(b"total").unwrap_or(0) + add;
//! #         state.write(b"total", &total);
//! #     }
//! # }
//!
//! // Three blocks of commands.
//! conformance::check(|| Counter, [vec![1, 2], vec![], vec![3]])?;
//! # Ok::<_, conformance::Violation>(())
//! ```

use std::sync::Arc;

use aether_core::{Hash, MeshId, SecretKey, merkle};
use aether_light::{Applied, Genesis, GroupId, Header, Validator, Validators};
use aether_mesh::blobs::{self, BlobStore};
use aether_store::{Batch, Durability, Options, Store};
use tokio_util::sync::CancellationToken;

use crate::{
    execution::{
        erased::Machine,
        executor::Execution,
        machine::StateMachine,
        parts::proto::{Part, split},
        pool::Pool,
        proto::LASTING,
        quorum_rules::proto::FIRST_BLOCK_MARK,
    },
    group::metrics,
    simplex::proto::{
        block::{Block, Payload},
        item::{CommandBatchId, Commands, Item, MAX_COMMAND, MAX_LOT},
    },
    snapshots::{self, proto::checkpoints::SnapshotMeta},
    storage::chain::{APP, Chain, HEAD, ROWS, StoredBlock, row},
};

/// Checks that a state machine is deterministic by applying blocks of commands to three instances:
/// one that runs without interruption, one that is reopened from disk after each block, and one
/// that starts from a snapshot halfway. Their roots must match after every block.
///
/// `make` creates an instance; instances share only what `make` lets them share. The check uses
/// temporary folders and takes about as long as applying everything three times. It detects a clock
/// read only if the result differs between instances, so choose commands that cover every path.
/// Commands that don't fit in their block spill over into additional blocks.
///
/// # Errors
/// Returns the first divergence and its location.
///
/// # Panics
/// If temporary folders can't be written, or a command is [too
/// long](StateMachine::max_command).
pub fn check<S: StateMachine>(
    make: impl Fn() -> S,
    blocks: impl IntoIterator<Item = Vec<S::Command>>,
) -> Result<(), Violation> {
    let group = genesis().id().expect("the test genesis is valid");
    check_chain(&|| Box::new(make()), &chain_of(&group, blocks)?)
}

fn check_chain(
    make: &dyn Fn() -> Box<dyn Machine>,
    blocks: &[Arc<Block>],
) -> Result<(), Violation> {
    let genesis = genesis();
    let blobs = BlobStore::temporary(blobs::Options::default())
        .expect("failed to create a temporary store");
    let mut through = Instance::new(make(), &genesis);
    let mut again = Instance::new(make(), &genesis);
    let mut late: Option<Instance> = None;
    let middle = blocks.len().div_ceil(2);
    for (at, block) in blocks.iter().enumerate() {
        through.apply(block);
        again.apply(block);
        again.restart(make(), &genesis);
        through.compare(&again, "reopened from its rows")?;
        if let Some(late) = &mut late {
            late.apply(block);
            through.compare(late, "restored from a snapshot")?;
        }
        if at + 1 == middle {
            let header = block.header();
            let meta = through.snapshot(header, &blobs);
            if meta != again.snapshot(header, &blobs) {
                return Err(Violation::Snapshot { height: header.height });
            }
            late = Some(Instance::from_snapshot(make(), &genesis, &meta, &blobs));
        }
    }
    Ok(())
}

/// A way in which a state machine fails the conformance check.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[doc(alias = "Broken")]
pub enum Violation {
    /// A command does not survive an encoding round trip.
    #[error("command {index} of block {height} changes when it is encoded and decoded")]
    Command {
        /// The block height.
        height: u64,
        /// The command's index in the block, starting at 0.
        index: usize,
    },
    /// Two instances have different rows after applying the same commands.
    #[error(
        "state diverged after block {height}, first at row {row}: an instance {which} differs from \
         one that ran without interruption; state must depend only on commands and rows"
    )]
    State {
        /// The block height.
        height: u64,
        /// A description of the instance that diverged from the uninterrupted one.
        which: &'static str,
        /// The first key whose rows differ, ASCII-escaped, or "?" if the difference is not in the
        /// rows.
        row: String,
    },
    /// Two instances with the same rows produce different snapshots.
    #[error("two members built different snapshots after block {height}")]
    Snapshot {
        /// The block height.
        height: u64,
    },
}

fn genesis() -> Genesis {
    let key = |seed| SecretKey::from_bytes([seed; 32]).public();
    let validators = (1..=4).map(|seed| Validator { key: key(seed), stake: 1 });
    Genesis {
        mesh: MeshId::from_hash(Hash::from_bytes([1; 32])),
        name: "conformance".to_owned(),
        time: 0,
        validators: Validators::new(validators).expect("the four keys are distinct"),
        application: Vec::new(),
    }
}

/// Packs the commands for the block at `height` into batches, after splitting large commands into
/// parts.
fn batches_of<C: serde::Serialize + serde::de::DeserializeOwned>(
    height: u64,
    commands: &[C],
) -> Result<Vec<Vec<u8>>, Violation> {
    let mut batches: Vec<Vec<u8>> = Vec::new();
    for (index, command) in commands.iter().enumerate() {
        let bytes = encode(command);
        let read = bytes.as_ref().and_then(|bytes| ciborium::from_reader(&bytes[..]).ok());
        let again = read.and_then(|command: C| encode(&command));
        let bytes = bytes.filter(|bytes| Some(bytes) == again.as_ref());
        let bytes = bytes.ok_or(Violation::Command { height, index })?;
        let parts = if bytes.len() > MAX_COMMAND { split(&bytes, [0; 16]) } else { vec![bytes] };
        for part in parts {
            if batches.last().is_none_or(|batch| batch.len() > MAX_LOT / 2) {
                batches.push(Vec::new());
            }
            Commands::push(batches.last_mut().expect("a batch was pushed above"), &part);
        }
    }
    Ok(batches)
}

/// Builds a chain of blocks from these commands.
fn chain_of<C: serde::Serialize + serde::de::DeserializeOwned>(
    group: &GroupId,
    blocks: impl IntoIterator<Item = Vec<C>>,
) -> Result<Vec<Arc<Block>>, Violation> {
    let (mut payloads, mut number) = (Vec::new(), 0);
    for commands in blocks {
        let (height, mut payload) = (payloads.len() as u64 + 1, Payload::default());
        if height == 1 {
            assert!(payload.push(FIRST_BLOCK_MARK), "an empty payload has room");
        }
        for batch in batches_of(height, &commands)? {
            number += 1;
            let (id, expires) =
                (CommandBatchId { session: [1; 16], number }, height * 1000 + LASTING);
            let commands = Commands::read(&batch).expect("the batch was encoded above");
            let item = Item::Batch { id, expires, commands }.encode();
            while !payload.push(&item) {
                payloads.push(std::mem::take(&mut payload));
            }
        }
        payloads.push(payload);
    }
    let zero = Hash::from_bytes([0; 32]);
    let (mut chain, mut parent) = (Vec::new(), *group.as_hash());
    for (height, payload) in (1..).zip(payloads) {
        let header = Header {
            height,
            epoch: 0,
            view: height,
            parent_view: height - 1,
            parent,
            proposer: u16::try_from(height % 4).expect("a remainder of 4 fits in a u16"),
            time: height * 1000,
            items: 0,
            payload: merkle::root(&[]),
            applied: Applied { height: height - 1, root: zero, snapshot: zero },
            next: None,
        };
        let block = Block::new(group, header, payload);
        parent = *block.hash();
        chain.push(Arc::new(block));
    }
    Ok(chain)
}

fn encode(command: &impl serde::Serialize) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    ciborium::into_writer(command, &mut bytes).ok()?;
    Some(bytes)
}

/// A state machine with its own store.
struct Instance {
    group: GroupId,
    store: Store,
    chain: Chain,
    execution: Execution,
    pool: Pool,
}

impl Instance {
    fn new(machine: Box<dyn Machine>, genesis: &Genesis) -> Self {
        let store =
            Store::temporary(Options::default()).expect("failed to create a temporary store");
        let group = genesis.id().expect("the test genesis is valid");
        let chain = Chain::open(&store, group, genesis).expect("failed to open an empty chain");
        let execution =
            Execution::open(machine, &chain, genesis).expect("failed to open an empty state");
        Self { group, store, chain, execution, pool: Pool::new([2; 16], 0, metrics::finality()) }
    }

    /// Creates an instance from a snapshot.
    fn from_snapshot(
        machine: Box<dyn Machine>,
        genesis: &Genesis,
        meta: &SnapshotMeta,
        blobs: &BlobStore,
    ) -> Self {
        let mut run = Self::new(machine, genesis);
        snapshots::install(&run.group, &run.store, blobs, (&meta.snapshot, &[]), &run.chain)
            .expect("failed to install the snapshot that was just built");
        run.load(genesis);
        run
    }

    fn load(&mut self, genesis: &Genesis) {
        self.chain =
            Chain::open(&self.store, self.group, genesis).expect("failed to reopen the chain");
        self.execution.load(&self.chain).expect("failed to reload the state");
    }

    fn restart(&mut self, machine: Box<dyn Machine>, genesis: &Genesis) {
        self.chain =
            Chain::open(&self.store, self.group, genesis).expect("failed to reopen the chain");
        let opened = Execution::open(machine, &self.chain, genesis);
        self.execution = opened.expect("failed to reopen the state");
    }

    fn apply(&mut self, block: &Arc<Block>) {
        // Reject oversized commands: a group would skip their parts, and the check would pass
        // without running them.
        for item in block.items() {
            let Ok(Item::Batch { commands, .. }) = Item::decode(item) else { continue };
            for part in commands.iter().filter_map(Part::decode) {
                self.execution.check_len(part.command_len()).expect("a command is too long");
            }
        }
        self.apply_unchecked(block);
    }

    fn apply_unchecked(&mut self, block: &Arc<Block>) {
        let stored =
            StoredBlock { view: block.header().view, finalization: None, block: block.clone() };
        let mut batch = Batch::new();
        let applied = self.execution.apply(&stored, &mut batch, &mut self.pool);
        drop(applied.expect("failed to apply a block"));
        self.chain.push(block.clone(), None);
        drop(self.chain.take());
        self.chain.on_applied(stored.clone(), self.execution.state().1);
        self.chain.write(&mut batch, |_| None);
        self.execution.write(&mut batch);
        self.commit(batch);
        self.chain.on_written(stored.height());
    }

    fn commit(&self, batch: Batch) {
        let committed = self.store.commit(batch, Durability::Buffered).wait();
        committed.expect("failed to write to the temporary store");
    }

    fn snapshot(&self, header: &Header, blobs: &BlobStore) -> SnapshotMeta {
        let mut batch = Batch::new();
        let head = self.execution.head(header).encode();
        batch.put(&self.chain.rows, row(&self.group, HEAD, &[]), &head);
        self.commit(batch);
        let stop = CancellationToken::new();
        let meta = snapshots::build(&self.group, &self.store, blobs, &self.chain.rows, &stop);
        meta.expect("failed to build a snapshot")
    }

    fn compare(&self, other: &Self, which: &'static str) -> Result<(), Violation> {
        let (height, root) = self.execution.state();
        if (height, root) == other.execution.state() {
            return Ok(());
        }
        let mut rows = [self, other].map(|run| {
            let rows = run.chain.rows.prefix(&row(&run.group, ROWS, &[APP]));
            rows.map(|item| item.map(|(key, value)| (key.to_vec(), value.to_vec())).ok())
        });
        let [own, others] = &mut rows;
        let differs = own
            .map(Some)
            .chain(std::iter::repeat(None))
            .zip(others.map(Some).chain(std::iter::repeat(None)))
            .take_while(|(own, other)| own.is_some() || other.is_some())
            .find(|(own, other)| own != other);
        let key = differs.and_then(|(own, other)| {
            let (own, other) = (own.flatten(), other.flatten());
            [own, other].into_iter().flatten().map(|(key, _)| key).min()
        });
        let skip = row(&self.group, ROWS, &[APP]).len();
        let row = key.map_or("?".to_owned(), |key| key[skip..].escape_ascii().to_string());
        Err(Violation::State { height, which, row })
    }
}

#[cfg(test)]
mod tests;
