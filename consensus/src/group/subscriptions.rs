//! Subscriptions to finalized blocks, applied commands and changed rows.

use std::{fmt, ops::RangeBounds, sync::Arc};

use tokio::sync::{mpsc, oneshot};

use super::{handle::Group, task::requests::Request};
use crate::{
    error::SubmitError,
    execution::{
        changes::{ChangesError, RowChanges},
        erased::downcast,
        machine::{Applied, StateMachine},
        subscriber::{CommandEvent, Lagged, Subscriber},
    },
    simplex::proto::block::Block,
};

/// The maximum bytes of commands queued for one subscriber.
const MAX_UNREAD: usize = 64 << 20;

impl<S: StateMachine> Group<S> {
    /// Subscribes to the finalized blocks above a height, in order: first the stored blocks, then
    /// each new one. A subscriber buffers at most about 2 MiB of blocks, however far behind it is.
    ///
    /// A late joiner may have started from a snapshot, and may lack blocks below it
    /// ([`Status::begins_after`](crate::Status::begins_after)). The first block is then higher than
    /// requested. Blocks may contain expired or repeated items: see [`commands`](Self::commands).
    pub fn subscribe(&self, after: u64) -> Blocks<S> {
        Blocks { group: self.clone(), after, ready: Vec::new(), pending: None }
    }

    /// Subscribes to the commands that this member applies from now on, with their replies: each
    /// once, in the agreed order, whichever member submitted it. Works on followers too.
    ///
    /// Replies are not stored, so there is no history. To mirror the state, use
    /// [`changes`](Self::changes).
    ///
    /// **Cost.** A copy of each command and reply per subscriber. The group never waits for a
    /// subscriber: one that falls 64 MiB of commands behind gets [`Lagged`].
    ///
    /// # Errors
    /// The member stopped.
    pub async fn commands(&self) -> Result<AppliedCommands<S>, SubmitError>
    where
        S::Reply: Clone,
    {
        let (subscriber, events) = Subscriber::new::<S::Reply>(MAX_UNREAD);
        let after = self.member.request(|reply| Request::Commands { subscriber, reply }).await??;
        Ok(AppliedCommands { _group: self.clone(), after, events })
    }

    /// Subscribes to changes of the rows in a key range, starting after a height, such as that of a
    /// query's [view](crate::View::height). The state machine must keep a
    /// [history](StateMachine::change_history).
    ///
    /// **Consistency.** Yields each finalized block's changes exactly once and in order, or else
    /// fails with an error. Heights are the same on all members, and `after` may be ahead of this
    /// member.
    ///
    /// # Errors
    /// There is no history, or it starts above `after`.
    pub fn changes<'a>(
        &self,
        keys: impl RangeBounds<&'a [u8]>,
        after: u64,
    ) -> Result<RowChanges, ChangesError> {
        self.member.changes.subscribe(keys, after)
    }
}

/// A subscription to finalized blocks, in order.
#[derive(Debug)]
pub struct Blocks<S: StateMachine> {
    group: Group<S>,
    after: u64,
    ready: Vec<Arc<Block>>,
    /// The reply to the outstanding request.
    pending: Option<oneshot::Receiver<Vec<Arc<Block>>>>,
}

impl<S: StateMachine> Blocks<S> {
    /// Waits for the next block. Returns `None` once the member has stopped, or if it has lost that
    /// block and no linked member has it. Cancel safe: the next call resumes a dropped one.
    pub async fn next(&mut self) -> Option<Arc<Block>> {
        if self.ready.is_empty() {
            if self.pending.is_none() {
                let permit = self.group.member.requests.reserve().await.ok()?;
                let (reply, answer) = oneshot::channel();
                permit.send(Request::Blocks { after: self.after, reply });
                self.pending = Some(answer);
            }
            let answer = self.pending.as_mut()?.await;
            self.pending = None;
            self.ready = answer.ok()?;
            self.ready.reverse();
        }
        let block = self.ready.pop()?;
        self.after = block.header().height;
        Some(block)
    }
}

/// A [subscription](Group::commands) to applied commands and their replies.
pub struct AppliedCommands<S: StateMachine> {
    _group: Group<S>,
    after: u64,
    events: mpsc::Receiver<CommandEvent>,
}

impl<S: StateMachine> AppliedCommands<S> {
    /// Returns the height of the last block applied before the subscription started.
    pub const fn after(&self) -> u64 {
        self.after
    }

    /// Waits for the next command. Returns `None` once the member has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<(S::Command, Applied<S::Reply>), Lagged>> {
        Some(self.events.recv().await?.and_then(|(bytes, applied, _permit)| {
            // Decoding shouldn't fail, since the state machine has already decoded the same bytes.
            Ok((ciborium::from_reader(&bytes[..]).map_err(|_| Lagged)?, downcast(applied)))
        }))
    }
}

impl<S: StateMachine> fmt::Debug for AppliedCommands<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppliedCommands").field("after", &self.after).finish_non_exhaustive()
    }
}
