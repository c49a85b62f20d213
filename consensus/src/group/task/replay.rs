//! Executing the stored blocks again, after a member's state has diverged.
//!
//! The state goes back to the last snapshot that a quorum has signed, or to the genesis. Blocks and
//! votes stay. The note of the divergence is removed last, so a crash only starts the replay over.

use std::error::Error;

use aether_light::Genesis;
use aether_mesh::Node;
use aether_store::{Batch, Durability};
use tokio_util::sync::CancellationToken;

use crate::{
    comparison::proto::Halt,
    error::OpenError,
    execution::{erased::Machine, executor::Execution, pool::Pool},
    group::metrics,
    snapshots,
    storage::chain::Chain,
};

/// The number of blocks whose changes are committed together.
const BLOCKS_PER_COMMIT: u64 = 32;

/// Opens the stored blocks and state. Executes the blocks again if the state has diverged.
pub(super) fn open_state(
    node: &Node,
    genesis: &Genesis,
    machine: Box<dyn Machine>,
) -> Result<(Chain, Execution), OpenError> {
    let open_chain = || Chain::open(node.store(), genesis.id()?, genesis);
    let mut chain = open_chain()?;
    let mut execution = Execution::open(machine, &chain, genesis)?;
    if chain.noted_halt()? == Some(Halt::Diverged) {
        tracing::warn!("this member's state had diverged: executing its blocks again");
        if let Err(error) = replay(node, genesis, chain, &mut execution) {
            tracing::error!(error = &*error, "failed to execute the blocks again");
        }
        chain = open_chain()?;
        execution.load(&chain)?;
    }
    Ok((chain, execution))
}

fn replay(
    node: &Node,
    genesis: &Genesis,
    mut chain: Chain,
    execution: &mut Execution,
) -> Result<(), Box<dyn Error>> {
    let store = node.store();
    let last = chain.height();
    let lacks_local_rows = execution.local_history().is_some() && !chain.has_local_rows();
    let snapshot = match chain.newest_snapshot() {
        // A repair has removed them, and only the blocks can bring them back.
        _ if lacks_local_rows && chain.base_height() == 0 => None,
        Some(named) if chain.base_snapshot()? != Some(named) => Some(named),
        // No block names the snapshot yet from which this member has started.
        _ if chain.base_height() > 0 => {
            let made = execution.checkpoints().pending().and_then(|pending| pending.made);
            Some(made.ok_or("the snapshot from which this member started is gone")?.snapshot)
        }
        _ => None,
    };
    match snapshot {
        Some(named) => {
            snapshots::rewind(&genesis.id()?, store, node.blobs().store(), &named, &mut chain)?;
        }
        None => chain.rewind_to_genesis(store, genesis)?,
    }
    execution.forget_elections(genesis);
    execution.load(&chain)?;
    let mut pool = Pool::new([0; 16], 0, metrics::finality());
    let mut batch = Batch::new();
    for height in chain.height() + 1..=last {
        let (stored, position) = chain.stored_at(height)?;
        if execution.checkpoints().waits(stored.block.header())
            && let Some(at) = execution.checkpoints().wanted()
        {
            execution.write(&mut batch);
            store.commit(std::mem::take(&mut batch), Durability::Buffered).wait()?;
            let blobs = node.blobs();
            let stop = CancellationToken::new();
            let meta = snapshots::build(&genesis.id()?, store, blobs.store(), &chain.rows, &stop)?;
            execution.on_snapshot_built(at, meta, &mut batch);
            store.commit(std::mem::take(&mut batch), Durability::Buffered).wait()?;
        }
        execution.check_root(stored.block.header(), &chain)?;
        execution.apply(&stored, &mut batch, &mut pool)?;
        chain.on_applied(stored, execution.state().1);
        chain.write(&mut batch, |_| position);
        if height.is_multiple_of(BLOCKS_PER_COMMIT) || height == last {
            execution.write(&mut batch);
            store.commit(std::mem::take(&mut batch), Durability::Buffered).wait()?;
            execution.on_written(height);
            chain.on_written(height);
        }
    }
    Ok(store.commit(chain.note_halt(None), Durability::Synced).wait()?)
}
