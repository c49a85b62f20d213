//! Requests that wait for a later block or a lost one: subscriptions, readers and proofs.

use std::sync::Arc;

use aether_light::{Finality, Proof, RowProof};
use aether_store::Store;
use tokio::sync::oneshot;

use crate::{
    error::{OpenError, SubmitError},
    execution::{executor::Execution, reader::Reader},
    light::proto::TreeError,
    simplex::proto::block::Block,
    storage::chain::Chain,
};

/// The maximum number of blocks in one reply to a subscriber, and the size in bytes at which a
/// reply is full.
const MAX_REPLY: (usize, usize) = (256, 2 << 20);

/// The reply channel of a row proof request.
pub(crate) type RowReply = oneshot::Sender<Result<RowProof, SubmitError>>;

/// The reply channel of an item proof request.
pub(crate) type ItemReply = oneshot::Sender<Result<Option<Proof>, SubmitError>>;

/// The reply channel of a request for blocks. Dropping it ends the subscription.
pub(crate) type BlocksReply = oneshot::Sender<Vec<Arc<Block>>>;

/// The reply channel of a request for a reader.
pub(crate) type ReaderReply = oneshot::Sender<Result<Reader, SubmitError>>;

/// A request that has met a lost block.
enum Stalled {
    Blocks { after: u64, reply: BlocksReply },
    Item { height: u64, index: u32, reply: ItemReply },
}

#[derive(Default)]
pub(super) struct Readers {
    /// Pending block requests, each with the height that its subscriber has reached.
    blocks: Vec<(u64, BlocksReply)>,
    /// Pending row proof requests, each with the minimum height of the state to prove.
    proofs: Vec<(u64, Vec<u8>, RowReply)>,
    /// Pending requests for a reader, each with the minimum height of its state.
    states: Vec<(u64, ReaderReply)>,
    /// Requests that wait while a lost block is fetched, each with the error of its read.
    stalled: Vec<(Stalled, OpenError)>,
}

impl Readers {
    /// Replies with the next blocks above a height, once there are any.
    pub(super) fn want_blocks(&mut self, after: u64, reply: BlocksReply, chain: &Chain) {
        self.blocks.push((after, reply));
        self.serve_blocks(chain);
    }

    /// Replies with the proof of an item in a block.
    pub(super) fn want_item(&mut self, height: u64, index: u32, reply: ItemReply, chain: &Chain) {
        match chain.prove(height, index) {
            Ok(proof) => drop(reply.send(Ok(proof))),
            Err(error) => self.stalled.push((Stalled::Item { height, index, reply }, error)),
        }
    }

    /// Whether a request waits for a lost block.
    pub(super) const fn is_stalled(&self) -> bool {
        !self.stalled.is_empty()
    }

    /// Repeats the requests that wait for a lost block.
    pub(super) fn retry_stalled(&mut self, chain: &Chain) {
        for (request, _) in std::mem::take(&mut self.stalled) {
            match request {
                Stalled::Blocks { after, reply } => self.want_blocks(after, reply, chain),
                Stalled::Item { height, index, reply } => {
                    self.want_item(height, index, reply, chain);
                }
            }
        }
    }

    /// Fails the requests that wait for a lost block. That ends a subscription.
    pub(super) fn fail_stalled(&mut self) {
        for (request, error) in self.stalled.drain(..) {
            tracing::error!(%error, "failed to read finalized blocks");
            if let Stalled::Item { reply, .. } = request {
                let _ = reply.send(Err(SubmitError::Read { reason: error.to_string() }));
            }
        }
    }

    /// Replies with the proof of a row, once a final block commits to the current state.
    pub(super) fn want_proof(
        &mut self,
        key: Vec<u8>,
        reply: RowReply,
        chain: &Chain,
        execution: &Execution,
    ) {
        self.proofs.push((execution.last_nonempty(), key, reply));
        self.serve_proofs(chain, execution);
    }

    /// Replies with a reader, once the state has reached a height.
    pub(super) fn want_state(&mut self, height: u64, reply: ReaderReply) {
        self.states.push((height, reply));
    }

    /// Ends the waits for proofs and readers.
    pub(super) fn fail(&mut self, error: &SubmitError) {
        self.proofs.drain(..).for_each(|(.., reply)| drop(reply.send(Err(error.clone()))));
        self.states.drain(..).for_each(|(_, reply)| drop(reply.send(Err(error.clone()))));
    }

    pub(super) fn end_subscriptions(&mut self) {
        self.blocks.clear();
    }

    /// Hands out the readers whose height has been reached.
    pub(super) fn serve_states(&mut self, execution: &mut Execution, store: &Store) {
        for (height, reply) in std::mem::take(&mut self.states) {
            if height <= execution.state().0 {
                let _ = reply.send(Ok(execution.reader(store)));
            } else if !reply.is_closed() {
                self.states.push((height, reply));
            }
        }
    }

    /// Serves each row proof request once the latest finalized block commits to a state at least as
    /// new as the request.
    pub(super) fn serve_proofs(&mut self, chain: &Chain, execution: &Execution) {
        let Some(finality) = chain.newest_finality() else { return };
        let named = finality.headers[0].applied.height;
        for (asked, key, reply) in std::mem::take(&mut self.proofs) {
            let proof =
                if named < asked { Ok(None) } else { prove_row(chain, execution, &key, &finality) };
            match proof.transpose() {
                Some(answer) => drop(reply.send(answer)),
                None if reply.is_closed() => {}
                None => self.proofs.push((asked, key, reply)),
            }
        }
    }

    pub(super) fn serve_blocks(&mut self, chain: &Chain) {
        let tip = chain.height();
        for (after, reply) in std::mem::take(&mut self.blocks) {
            if after >= tip {
                if !reply.is_closed() {
                    self.blocks.push((after, reply));
                }
                continue;
            }
            match one_reply(chain.read(after)) {
                // The blocks are still being written.
                Ok(blocks) if blocks.is_empty() => self.blocks.push((after, reply)),
                Ok(blocks) => drop(reply.send(blocks)),
                Err(error) => self.stalled.push((Stalled::Blocks { after, reply }, error)),
            }
        }
    }
}

/// Takes as many blocks as fit in one reply. Fails only if the first can't be read.
fn one_reply<E>(blocks: impl Iterator<Item = Result<Arc<Block>, E>>) -> Result<Vec<Arc<Block>>, E> {
    let (mut reply, mut bytes) = (Vec::new(), 0);
    for block in blocks.take(MAX_REPLY.0) {
        if block.is_err() && !reply.is_empty() {
            break;
        }
        let block = block?;
        bytes += block.len();
        reply.push(block);
        if bytes >= MAX_REPLY.1 {
            break;
        }
    }
    Ok(reply)
}

/// Proves a row against the state that a block commits to. Returns `None` if this member lost
/// that state in a restart.
fn prove_row(
    chain: &Chain,
    execution: &Execution,
    key: &[u8],
    by: &Finality,
) -> Result<Option<RowProof>, SubmitError> {
    let height = by.headers[0].applied.height;
    let Some(root) = execution.root_at(height, chain) else { return Ok(None) };
    let proved = execution.prove(height, key);
    let read = |error: TreeError<_>| SubmitError::Read { reason: error.to_string() };
    let (presence, value) = proved.map_err(read)?;
    let is_whole = presence.root(key, value.as_deref()) == Some(root.rows);
    let (finality, history) = (by.clone(), root.history);
    Ok(is_whole.then_some(RowProof { finality, history, presence, value }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simplex::proto::block::tests::block;

    #[test]
    fn a_reply_is_bounded_in_blocks_and_in_bytes() {
        for (len, count) in [(1, 256), (500_000, 5)] {
            let block = Arc::new(block(&[&vec![0; len]]));
            let endless = std::iter::repeat_with(|| Ok::<_, ()>(Arc::clone(&block)));
            assert_eq!(one_reply(endless).unwrap().len(), count);
        }
    }
}
