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
    execution::{executor::Execution, machine::StateMachine, pool::Pool},
    group::metrics,
    simplex::proto::{
        block::{Block, Payload},
        item::{CommandBatchId, Commands, Item, MAX_LOT},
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
///
/// # Errors
/// Returns the first divergence and its location.
///
/// # Panics
/// If temporary folders can't be written, or a block's commands don't fit in one block.
pub fn check<S: StateMachine>(
    make: impl Fn() -> S,
    blocks: impl IntoIterator<Item = Vec<S::Command>>,
) -> Result<(), Violation> {
    let genesis = genesis();
    let group = genesis.id().expect("it is in bounds");
    let blocks = chain_of(&group, blocks)?;
    let blobs = BlobStore::temporary(blobs::Options::default()).expect("a temporary folder");
    let mut through = Instance::new(make(), &genesis);
    let mut again = Instance::new(make(), &genesis);
    let mut late: Option<Instance<S>> = None;
    let middle = blocks.len().div_ceil(2);
    for (at, block) in blocks.iter().enumerate() {
        through.apply(block);
        again.apply(block);
        again.restart(make(), &genesis);
        through.compare(&again, "made anew from its rows")?;
        if let Some(late) = &mut late {
            late.apply(block);
            through.compare(late, "that began with a snapshot")?;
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
pub enum Violation {
    /// A command does not survive an encoding round trip.
    #[error("command {index} of block {height} isn't read back as it was written")]
    Command {
        /// The block height.
        height: u64,
        /// The command's index in the block, starting at 0.
        index: usize,
    },
    /// Two instances have different rows after applying the same commands.
    #[error(
        "after block {height} a state machine {which} has another state than one that went \
         through, first at the row {row}: it isn't determined by commands and rows alone"
    )]
    State {
        /// The block height.
        height: u64,
        /// A description of the instance that diverged from the uninterrupted one.
        which: &'static str,
        /// The first key that differs now, ASCII-escaped, or "?" if the difference is elsewhere.
        row: String,
    },
    /// Two instances with the same rows produce different snapshots.
    #[error("after block {height} two members make different snapshots")]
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
        validators: Validators::new(validators).expect("four that differ"),
        application: Vec::new(),
    }
}

/// Builds a chain of blocks from these commands.
fn chain_of<C: serde::Serialize + serde::de::DeserializeOwned>(
    group: &GroupId,
    blocks: impl IntoIterator<Item = Vec<C>>,
) -> Result<Vec<Arc<Block>>, Violation> {
    let zero = Hash::from_bytes([0; 32]);
    let (mut chain, mut parent, mut number) = (Vec::new(), *group.as_hash(), 0);
    for (height, commands) in (1..).zip(blocks) {
        let (mut payload, mut batches) = (Payload::default(), vec![Vec::new()]);
        for (index, command) in commands.iter().enumerate() {
            let bytes = encode(command);
            let read = bytes.as_ref().and_then(|bytes| ciborium::from_reader(&bytes[..]).ok());
            if read.and_then(|command: C| encode(&command)) != bytes || bytes.is_none() {
                return Err(Violation::Command { height, index });
            }
            if batches.last().is_some_and(|batch| batch.len() > MAX_LOT / 2) {
                batches.push(Vec::new());
            }
            let batch = batches.last_mut().expect("there is one");
            Commands::push(batch, &bytes.unwrap_or_default());
        }
        for batch in batches.iter().filter(|batch| !batch.is_empty()) {
            number += 1;
            let (id, expires) =
                (CommandBatchId { session: [1; 16], number }, height * 1000 + 60_000);
            let commands = Commands::read(batch).expect("it was just written");
            let item = Item::Lot { id, expires, commands }.encode();
            assert!(payload.push(&item), "the commands of block {height} don't fit in it");
        }
        let header = Header {
            height,
            epoch: 0,
            view: height,
            parent_view: height - 1,
            parent,
            proposer: u16::try_from(height % 4).expect("below 4"),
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
struct Instance<S: StateMachine> {
    group: GroupId,
    store: Store,
    chain: Chain,
    execution: Execution<S>,
    pool: Pool<S>,
}

impl<S: StateMachine> Instance<S> {
    fn new(machine: S, genesis: &Genesis) -> Self {
        let store = Store::temporary(Options::default()).expect("a temporary folder");
        let group = genesis.id().expect("it is in bounds");
        let chain = Chain::open(&store, group, genesis).expect("there is nothing yet");
        let execution = Execution::open(machine, &chain, genesis).expect("there is nothing yet");
        Self { group, store, chain, execution, pool: Pool::new([2; 16], 0, metrics::finality()) }
    }

    /// Creates an instance from a snapshot.
    fn from_snapshot(
        machine: S,
        genesis: &Genesis,
        meta: &SnapshotMeta,
        blobs: &BlobStore,
    ) -> Self {
        let mut run = Self::new(machine, genesis);
        snapshots::install(&run.group, &run.store, blobs, (&meta.snapshot, &[]), &run.chain)
            .expect("what was just made is read back");
        run.load(genesis);
        run
    }

    fn load(&mut self, genesis: &Genesis) {
        self.chain = Chain::open(&self.store, self.group, genesis).expect("it is read back");
        self.execution.load(&self.chain).expect("it is read back");
    }

    fn restart(&mut self, machine: S, genesis: &Genesis) {
        self.chain = Chain::open(&self.store, self.group, genesis).expect("it is read back");
        let opened = Execution::open(machine, &self.chain, genesis);
        self.execution = opened.expect("it is read back");
    }

    fn apply(&mut self, block: &Arc<Block>) {
        let stored =
            StoredBlock { view: block.header().view, finalization: None, block: block.clone() };
        let mut batch = Batch::new();
        let applied = self.execution.apply(&stored, &mut batch, &mut self.pool);
        drop(applied.expect("a temporary folder is read"));
        self.chain.push(block.clone(), None);
        drop(self.chain.take());
        self.chain.write(&stored, self.execution.state().1, &mut batch);
        self.execution.write(&mut batch);
        self.commit(batch);
        self.chain.on_written(stored.height());
    }

    fn commit(&self, batch: Batch) {
        let committed = self.store.commit(batch, Durability::Buffered).wait();
        committed.expect("a temporary folder is written");
    }

    fn snapshot(&self, header: &Header, blobs: &BlobStore) -> SnapshotMeta {
        let mut batch = Batch::new();
        let head = self.execution.head(header).encode();
        batch.put(&self.chain.rows, row(&self.group, HEAD, &[]), &head);
        self.commit(batch);
        let stop = CancellationToken::new();
        let meta = snapshots::build(&self.group, &self.store, blobs, &self.chain.rows, &stop);
        meta.expect("a temporary folder is written")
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

#[doc(hidden)]
pub use Violation as Broken;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use super::*;
    use crate::execution::machine::{Context, State};

    /// A counter with a configurable update function.
    struct Counter {
        how: fn(&AtomicU64, u64, &mut State<'_>),
        memory: AtomicU64,
    }

    impl StateMachine for Counter {
        type Command = u64;
        type Reply = ();

        fn apply(&self, _: &Context<'_>, add: u64, state: &mut State<'_>) {
            (self.how)(&self.memory, add, state);
        }
    }

    fn run(how: fn(&AtomicU64, u64, &mut State<'_>)) -> Result<(), Violation> {
        check(|| Counter { how, memory: AtomicU64::new(0) }, [vec![1, 2], vec![], vec![3], vec![4]])
    }

    #[test]
    fn what_is_determined_by_rows_conforms() {
        let add = |_: &AtomicU64, add: u64, state: &mut State<'_>| {
            let total = state.read::<u64>(b"total").unwrap_or(0) + add;
            state.write(b"total", &total);
            state.put(&add.to_be_bytes(), vec![1]);
        };
        assert_eq!(run(add), Ok(()));
        let none: [Vec<u64>; 0] = [];
        assert_eq!(check(|| Counter { how: add, memory: AtomicU64::new(0) }, none), Ok(()));
    }

    #[test]
    fn what_remembers_beside_its_rows_is_found_out() {
        let remembers = |memory: &AtomicU64, add, state: &mut State<'_>| {
            let total = memory.fetch_add(add, Relaxed) + add;
            state.write(b"total", &total);
        };
        let row = "total".to_owned();
        let which = "made anew from its rows";
        assert_eq!(run(remembers), Err(Violation::State { height: 3, which, row }));
    }

    #[test]
    fn what_differs_from_one_to_the_next_is_found_out() {
        static MADE: AtomicU64 = AtomicU64::new(0);
        let differs = |_: &AtomicU64, _, state: &mut State<'_>| {
            state.write(b"drawn", &MADE.fetch_add(1, Relaxed));
        };
        assert!(matches!(run(differs), Err(Violation::State { height: 1, .. })));
    }

    #[test]
    fn a_command_that_is_not_read_back_is_found_out() {
        /// A command that loses a field when it is deserialized.
        #[derive(serde::Serialize, serde::Deserialize)]
        struct Lossy {
            #[serde(skip_deserializing)]
            number: u64,
        }
        struct Machine;
        impl StateMachine for Machine {
            type Command = Lossy;
            type Reply = ();

            fn apply(&self, _: &Context<'_>, _: Lossy, _: &mut State<'_>) {}
        }
        let odd = |number| Lossy { number };
        let broken = check(|| Machine, [vec![odd(0)], vec![odd(0), odd(7)]]);
        assert_eq!(broken, Err(Violation::Command { height: 2, index: 1 }));
    }
}
