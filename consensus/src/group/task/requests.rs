//! Requests from group handles to the driver.

use aether_core::PublicKey;
use aether_light::{Checkpoint, Finality, Handover, Header};
use tokio::sync::{mpsc, oneshot};

use super::{
    Driver,
    backfill::OldBlocks,
    barriers::BarrierReply,
    commands::Parts,
    readers::{BlocksReply, ItemReply, ReaderReply, RowReply},
    standing::AdmitReply,
};
use crate::{
    comparison::proto::{Concern, Report},
    error::{OpenError, SubmitError},
    execution::{
        offence::Offence,
        pool::Order,
        replies::{LocalFn, QueryFn, Reply},
        subscriber::Subscriber,
    },
    group::status::{Progress, Status},
    history::proto::History,
    recovery::proto::Survivor,
};

/// The maximum number of headers in one reply. Reading them holds up the member's votes.
const MAX_HEADERS: usize = 128;

/// A request from a handle to the driver.
pub(crate) enum Request {
    Submit { bytes: Vec<u8>, reply: Reply },
    SubmitLarge { bytes: Vec<u8>, order: Order, reply: oneshot::Sender<Parts> },
    Query { is_local: bool, run: QueryFn },
    Barrier(BarrierReply),
    Reader { height: u64, reply: ReaderReply },
    Blocks { after: u64, reply: BlocksReply },
    OldBlocks(OldBlocks),
    LocalRows(LocalFn),
    Commands { subscriber: Subscriber, reply: oneshot::Sender<Result<u64, SubmitError>> },
    Prove { height: u64, index: u32, reply: ItemReply },
    ProveRow { key: Vec<u8>, reply: RowReply },
    Headers { after: u64, reply: oneshot::Sender<Result<Vec<Header>, SubmitError>> },
    Finality { height: u64, reply: oneshot::Sender<Result<Option<Finality>, SubmitError>> },
    Handovers(oneshot::Sender<Result<Vec<Handover>, SubmitError>>),
    Status(oneshot::Sender<Status>),
    Progress(oneshot::Sender<Progress>),
    Health(oneshot::Sender<(Status, Progress, Vec<Concern>, History)>),
    Reports(oneshot::Sender<Vec<(PublicKey, Report)>>),
    Offences(oneshot::Sender<Vec<Offence>>),
    Admit(AdmitReply),
    Checkpoint(oneshot::Sender<Result<Checkpoint, SubmitError>>),
    Survivor(oneshot::Sender<(Survivor, Status)>),
    Time(oneshot::Sender<u64>),
    ConfirmTime(oneshot::Sender<bool>),
    Shutdown(oneshot::Sender<()>),
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Submit { .. } => "Submit",
            Self::SubmitLarge { .. } => "SubmitLarge",
            Self::Query { .. } => "Query",
            Self::Barrier(_) => "Barrier",
            Self::Reader { .. } => "Reader",
            Self::Blocks { .. } => "Blocks",
            Self::OldBlocks(_) => "OldBlocks",
            Self::LocalRows(_) => "LocalRows",
            Self::Commands { .. } => "Commands",
            Self::Prove { .. } => "Prove",
            Self::ProveRow { .. } => "ProveRow",
            Self::Headers { .. } => "Headers",
            Self::Finality { .. } => "Finality",
            Self::Handovers(_) => "Handovers",
            Self::Status(_) => "Status",
            Self::Progress(_) => "Progress",
            Self::Health(_) => "Health",
            Self::Reports(_) => "Reports",
            Self::Offences(_) => "Offences",
            Self::Admit(_) => "Admit",
            Self::Checkpoint(_) => "Checkpoint",
            Self::Survivor(_) => "Survivor",
            Self::Time(_) => "Time",
            Self::ConfirmTime(_) => "ConfirmTime",
            Self::Shutdown(_) => "Shutdown",
        })
    }
}

impl Driver {
    /// Handles a request and those already queued behind it. Requests that arrive meanwhile wait
    /// for the next call, so that busy callers can't keep the member from voting. Stops at a
    /// request to shut down, and returns its reply channel.
    pub(super) fn on_requests(
        &mut self,
        first: Request,
        queue: &mut mpsc::Receiver<Request>,
    ) -> Option<oneshot::Sender<()>> {
        let queued = (0..queue.len()).map_while(|_| queue.try_recv().ok());
        let expires = self.expiry();
        for request in std::iter::once(first).chain(queued) {
            match request {
                Request::Shutdown(done) => return Some(done),
                request => self.on_request(request, expires),
            }
        }
        if self.readers.is_stalled() {
            self.fetch_history();
        }
        self.offer_commands();
        None
    }

    fn on_request(&mut self, request: Request, expires: u64) {
        let unreadable = |error: OpenError| SubmitError::Read { reason: error.to_string() };
        match request {
            Request::Submit { bytes, reply } => self.on_submit(&bytes, reply, expires),
            Request::SubmitLarge { bytes, order, reply } => {
                drop(reply.send(self.submit_large(&bytes, order)))
            }
            Request::Query { is_local: true, run } => match self.member.check_state() {
                Err(error) => run(Err(error)),
                Ok(()) => self.execution.query(run),
            },
            Request::Query { is_local: false, run } => match self.check_serving() {
                Err(error) => run(Err(error)),
                Ok(()) => self.pool.barrier(self.expiry(), run),
            },
            Request::Barrier(reply) => self.reads.barriers.enter(reply),
            Request::Reader { height, reply } => self.readers.want_state(height, reply),
            // Dropping the reply ends the subscription.
            Request::Blocks { .. }
                if self.member.halt().is_some() && self.member.check_state().is_err() => {}
            Request::Blocks { after, reply } => self.readers.want_blocks(after, reply, &self.chain),
            Request::OldBlocks(request) => self.want_old_blocks(request),
            Request::LocalRows(run) => self.with_local_rows(run),
            Request::Commands { subscriber, reply } => match self.check_serving() {
                Err(error) => drop(reply.send(Err(error))),
                Ok(()) => {
                    self.execution.subscribers.retain(|it| !it.is_closed());
                    self.execution.subscribers.push(subscriber);
                    let _ = reply.send(Ok(self.execution.state().0));
                }
            },
            Request::Prove { height, index, reply } => match self.member.check_state() {
                Err(error) => drop(reply.send(Err(error))),
                Ok(()) => self.readers.want_item(height, index, reply, &self.chain),
            },
            Request::ProveRow { key, reply } => {
                if let Err(error) = self.member.check_state() {
                    let _ = reply.send(Err(error));
                } else if self.execution.is_proved(&key) {
                    self.readers.want_proof(key, reply, &self.chain, &self.execution);
                    self.hasten_proof();
                } else {
                    let _ = reply.send(Err(SubmitError::Unproved));
                }
            }
            Request::Headers { after, reply } => {
                let after = after.min(self.chain.height());
                let _ = reply.send(self.chain.headers(after, MAX_HEADERS).map_err(unreadable));
            }
            Request::Finality { height, reply } => {
                let _ = reply.send(self.chain.finality(height).map_err(unreadable));
            }
            Request::Handovers(reply) => {
                let _ = reply.send(self.chain.handovers(0).map_err(unreadable));
            }
            // The caller may have dropped the receiver.
            Request::Status(reply) => drop(reply.send(self.status())),
            Request::Progress(reply) => drop(reply.send(self.progress())),
            Request::Health(reply) => drop(reply.send(self.health())),
            Request::Reports(reply) => drop(reply.send(self.reports())),
            Request::Offences(reply) => drop(reply.send(self.execution.offences())),
            Request::Admit(reply) => self.force_admission(reply),
            Request::Checkpoint(reply) => drop(reply.send(self.checkpoint().map_err(unreadable))),
            Request::Survivor(reply) => drop(reply.send((self.survivor(), self.status()))),
            Request::Time(reply) => drop(reply.send(self.common_time())),
            Request::ConfirmTime(reply) => drop(reply.send(self.confirm_time())),
            Request::Shutdown(_) => {}
        }
    }

    /// Runs a caller's code on the local rows, and writes its changes after those of the blocks.
    fn with_local_rows(&mut self, run: LocalFn) {
        if let Err(error) = self.member.check_state() {
            return drop(run(Err(error)));
        }
        let Some((changes, done)) = self.execution.with_local_rows(run) else { return };
        if changes.is_empty() {
            return done(Ok(()));
        }
        let is_stuck = self.is_behind() || self.store.check_room(1).is_err();
        if let Some(halt) = self.member.halt() {
            return done(Err(SubmitError::Halted { halt }));
        } else if is_stuck {
            return done(Err(SubmitError::Busy));
        }
        self.write();
        done(self.execution.write_local_rows(changes, &self.store).map_err(SubmitError::Store));
    }

    /// Hands out the readers that are due. Ends all waits on a halted member.
    pub(super) fn serve_readers(&mut self) {
        match self.check_serving() {
            Ok(()) => self.readers.serve_states(&mut self.execution, &self.store),
            Err(error) => self.readers.fail(&error),
        }
        if self.member.halt().is_some() {
            self.readers.end_subscriptions();
        }
    }

    pub(super) fn status(&self) -> Status {
        let (height, block) = self.chain.durable();
        let view = self.simplex.view();
        let (linked, followers) = self.peers.linked();
        Status {
            height,
            block,
            epoch: self.config.epoch,
            validators: self.config.validators.clone(),
            view,
            leader: self.simplex.leader(view),
            place: self.config.me,
            is_voting: self.simplex.is_voting() && self.member.halt().is_none(),
            linked,
            followers,
            waiting: self.pool.len(),
            root: self.execution.state().1.hash(),
            begins_after: self.chain.base_height(),
            checkpoint: self.execution.checkpoints().agreed().map_or(0, |it| it.height),
            offenders: self.execution.offenders(),
        }
    }
}
