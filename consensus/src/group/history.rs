//! What an application needs to index old blocks: the blocks, and its local rows.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use tokio::sync::oneshot;

use super::{
    handle::Group,
    task::{backfill::OldBlocks, requests::Request},
};
use crate::{
    error::{SubmitError, panic_message},
    execution::{
        machine::{LocalRows, StateMachine, View},
        replies::{LocalDone, LocalFn},
    },
    history::proto::BlockId,
    simplex::proto::block::Block,
};

/// How far a caller of [`Group::blocks_down_from`] has got in one group. It spares fetching the
/// later blocks again, which prove the earlier ones.
#[derive(Debug, Default)]
pub struct BlockCursor(Option<BlockId>);

impl<S: StateMachine> Group<S> {
    /// Returns the final block at `height` and some before it, newest first. Blocks that this
    /// member lacks are fetched from its peers, and verified. Returns none if no linked member has
    /// that block. Cancel safe.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn blocks_down_from(
        &self,
        height: u64,
        cursor: &mut BlockCursor,
    ) -> Result<Vec<Arc<Block>>, SubmitError> {
        loop {
            let known = cursor.0.filter(|(known, _)| *known >= height);
            let request = |reply| Request::OldBlocks(OldBlocks { height, known, reply });
            let mut blocks = self.member.request(request).await?;
            let Some(oldest) = blocks.last().map(|block| *block.header()) else {
                return Ok(blocks);
            };
            cursor.0 = Some((oldest.height - 1, oldest.parent));
            blocks.retain(|block| block.header().height <= height);
            if !blocks.is_empty() || height == 0 {
                return Ok(blocks);
            }
        }
    }

    /// Like [`query_local`](Self::query_local), with this member's own [rows](LocalRows), which the
    /// query may change. A crash may lose the changes, but only all of them, and all later ones
    /// too. A [`Reader`](crate::Reader) may miss them for a few seconds.
    ///
    /// # Errors
    /// As for `query_local`, or the changes can't be written.
    pub async fn with_local_rows<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&S, &View<'_>, &mut LocalRows<'_, '_>) -> T + Send + 'static,
    ) -> Result<T, SubmitError> {
        let (reply, answer) = oneshot::channel();
        let run: LocalFn = Box::new(move |asked| {
            let answer = asked.and_then(|(machine, view, rows)| {
                let machine = machine.downcast_ref().expect("the driver has this state machine");
                catch_unwind(AssertUnwindSafe(|| ask(machine, view, rows))).map_err(|panic| {
                    let reason = format!("the query panicked: {}", panic_message(&*panic));
                    SubmitError::Read { reason }
                })
            });
            match answer {
                // The caller may have dropped the receiver.
                Ok(answer) => Some(Box::new(move |written: Result<(), SubmitError>| {
                    drop(reply.send(written.map(|()| answer)));
                }) as LocalDone),
                Err(error) => reply.send(Err(error)).ok().and(None),
            }
        });
        self.member.send(Request::LocalRows(run)).await?;
        self.member.exit.explain(answer.await).await?
    }
}
