//! The driver's side of [read barriers](crate::proto::barriers).

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::SeqCst},
};

use aether_core::PublicKey;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio_util::bytes::Bytes;

use super::Driver;
use crate::{
    barriers::proto::{Barriers, Freshness, Message, Output, Reach, Standing},
    error::SubmitError,
    group::{barrier::Barrier, links},
    simplex::proto::replica::{Peer, To},
};

/// The reply channel of a barrier.
pub(crate) type BarrierReply = oneshot::Sender<Result<Barrier, SubmitError>>;

/// The height of a group's only validator, while nobody can have seen a later one. Handles read it
/// without waking the driver.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoneHeight(Arc<AtomicU64>);

impl LoneHeight {
    pub(crate) fn get(&self) -> Option<u64> {
        self.0.load(SeqCst).checked_sub(1)
    }

    pub(super) fn set(&self, height: Option<u64>) {
        self.0.store(height.map_or(0, |height| height + 1), SeqCst);
    }
}

pub(super) struct Reads {
    pub(super) barriers: Barriers<BarrierReply>,
    pub(super) lone_height: LoneHeight,
    /// Tells whether the requested block was applied.
    block: Option<oneshot::Receiver<bool>>,
}

impl Reads {
    pub(super) fn new(me: PublicKey) -> Self {
        Self { barriers: Barriers::new(me), lone_height: LoneHeight::default(), block: None }
    }
}

impl Drop for Reads {
    fn drop(&mut self) {
        self.lone_height.set(None);
    }
}

impl Driver {
    pub(super) fn on_barrier_frame(&mut self, from: Peer, bytes: &[u8]) {
        match (Message::decode(bytes), self.peers.key(from)) {
            (Ok(Some(Message::Passed { .. })), Some(key)) if !self.peers.may_vouch(&key) => {}
            (Ok(Some(message)), Some(key)) if self.member.halt().is_none() => {
                self.reads.barriers.on_message(key, message);
            }
            (Ok(_), _) => {}
            (Err(error), _) => self.penalize(from, &error.to_string()),
        }
    }

    /// Answers the callers and peers whose barriers are due.
    pub(super) fn serve_barriers(&mut self) {
        let height = self.execution.state().0;
        let is_serving = self.check_serving().is_ok();
        if !is_serving {
            let result = self
                .member
                .check_state()
                .map(|()| Barrier { height, freshness: Freshness::CutOff });
            self.reads.barriers.take_callers().for_each(|reply| drop(reply.send(result.clone())));
        }
        let now = self.clock.now();
        if let Some(result) = self.reads.block.as_mut().map(oneshot::Receiver::try_recv)
            && result != Err(TryRecvError::Empty)
        {
            self.reads.block = None;
            self.reads.barriers.on_block(now, result == Ok(true));
        }
        let standing = Standing {
            applied: height,
            validators: self.execution.elections().validators(),
            voted: self.voted_height().filter(|_| is_serving),
            reach: if is_serving { self.reach() } else { Reach::Nobody },
        };
        let is_alone =
            standing.validators.len() == 1 && standing.validators.index(&self.key).is_some();
        self.reads.lone_height.set(standing.voted.filter(|voted| is_alone && *voted == height));
        for output in self.reads.barriers.poll(now, &standing) {
            match output {
                Output::ToValidators(message) => self.send(To::Validators, frame(message)),
                Output::ToEverybody(message) => self.send(To::Everybody, frame(message)),
                Output::ToPeer(key, message) => {
                    if let Some(peer) = self.peers.linked_number(&key) {
                        self.send(To::Peer(peer), frame(message));
                    }
                }
                Output::RequestBlock => self.request_block(),
                Output::Done(reply, freshness) => {
                    // The caller may have dropped the receiver.
                    let _ = reply.send(Ok(Barrier { height, freshness }));
                }
            }
        }
    }

    fn voted_height(&self) -> Option<u64> {
        let voted = self.simplex.voted_height()?;
        // An only validator's votes for a block leave it in the step in which it applies the block.
        let is_alone = self.config.validators.len() == 1 && !self.chain.has_unapplied();
        Some(if is_alone { self.execution.state().0 } else { voted })
    }

    fn reach(&self) -> Reach {
        if self.peers.has_quorum(&self.config) {
            Reach::Quorum
        } else if self.config.me.is_none() && self.peers.first().is_some() {
            Reach::Few
        } else {
            Reach::Nobody
        }
    }

    fn request_block(&mut self) {
        let (done, block) = oneshot::channel();
        self.reads.block = Some(block);
        self.pool.barrier(
            self.expiry(),
            Box::new(move |result| {
                let _ = done.send(result.is_ok());
            }),
        );
        self.offer_commands();
        // The peer that has announced the latest block may have died, or withhold it.
        let is_close = self.progress().behind_by.is_none();
        if self.simplex.is_behind() && is_close && self.reach() == Reach::Quorum {
            self.ask_for_blocks(To::Validators);
        }
        self.drain_outputs();
    }
}

fn frame(message: Message) -> Bytes {
    links::frame(links::BARRIER, &message.encode())
}
