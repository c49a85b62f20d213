//! The public handle to a group.

use std::{
    any::Any,
    marker::PhantomData,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use aether_core::PublicKey;
use aether_light::{Genesis, GroupId, Handover, Proof, RowProof};
use aether_mesh::{
    Node,
    traces::{Span, SpanKind},
};
use tokio::sync::oneshot;

use super::{
    erased::ErasedGroup,
    exit::Exit,
    health::Health,
    options::Options,
    status::{Progress, Status},
    task::requests::Request,
};
use crate::{
    comparison::proto::Report,
    error::{OpenError, SubmitError, panic_message},
    execution::{
        erased::{AnyReply, downcast},
        machine::{Applied, StateMachine, View},
        offence::Offence,
        pool::Order,
        reader::Reader,
        replies::Answer,
    },
    participants::Participants,
};

/// A handle to a member of a group. The group's validators agree on an order of commands, and each
/// member applies them to its own [`StateMachine`].
///
/// A node whose key is in the validator set votes; any other node follows, and may also submit. The
/// [`Genesis`] lists the initial validators, and the state machine may [change
/// them](crate::State::set_validators). Cloning is cheap; when the last handle is dropped, the node
/// leaves the group until it is reopened. Handles keep the node running, and shutting the node down
/// also stops the group.
///
/// **Guarantee.** All members apply the same commands in the same order, each once, as long as
/// validators that are Byzantine or have lost their data hold less than a third of the stake. An
/// acknowledged command is on the disks of a quorum. Commands are finalized while a quorum of
/// validators can communicate; without a quorum there is no progress, but nothing is lost.
///
/// **Cost.** A command is final three message delays and four syncs after it reaches the leader.
/// Under heavy load it takes up to 10 ms longer, because votes then share their syncs.
/// With `n` validators, a view takes about `2n²` messages of about 150 bytes, and one signature
/// verification per message. A snapshot of the state is written to the node's blobs whenever new
/// blocks total four times the last snapshot's size, and at least 4 MiB. A late joiner fetches that
/// snapshot and the blocks since.
#[derive(Debug)]
pub struct Group<S: StateMachine> {
    pub(crate) member: ErasedGroup,
    /// The driver owns the state machine, so the handle is `Sync` even if that isn't.
    machine: PhantomData<fn(S) -> S>,
}

impl<S: StateMachine> Clone for Group<S> {
    fn clone(&self) -> Self {
        Self { member: self.member.clone(), machine: PhantomData }
    }
}

/// A handle to a command that was [sent](Group::send). Dropping it does not cancel the command.
#[derive(Debug)]
pub struct Sent<R> {
    exit: Arc<Exit>,
    /// The reply channel of the command, or one for each part of a large command.
    answers: Vec<Answer>,
    /// Captured on sending, since only there is `R` known to be `'static`.
    downcast: fn(Applied<AnyReply>) -> Applied<R>,
}

impl<R> Sent<R> {
    /// Waits until the command is finalized and applied on this member.
    ///
    /// # Errors
    /// The command was not accepted, or its outcome is unknown.
    pub async fn wait(self) -> Result<Applied<R>, SubmitError> {
        let mut unknown = SubmitError::Expired;
        for answer in self.answers {
            let answer = answer.await.map(|result| result.map(self.downcast));
            match self.exit.explain(answer).await? {
                // A later part may complete the command.
                Err(SubmitError::Expired) => {}
                Err(SubmitError::ReplyLost) => unknown = SubmitError::ReplyLost,
                result => return result,
            }
        }
        Err(unknown)
    }
}

impl<S: StateMachine> Group<S> {
    /// Opens a group, resuming from the node's store or starting from the genesis. The node must be
    /// able to reach the validators by their ids. The genesis must be identical on all members:
    /// [`found`](Self::found) and [`join`](Self::join) take care of that. Whoever knows or
    /// guesses the genesis can follow the group, even from outside a private mesh.
    ///
    /// On an empty store, a validator takes the group for new unless a connected node has blocks.
    /// After a lost disk, [`join`](Self::join) by a ticket instead, which never does.
    ///
    /// # Errors
    /// The genesis is for another mesh, the group is already open, or storage fails.
    pub async fn open(
        node: &Node,
        genesis: &Genesis,
        machine: S,
        options: Options,
    ) -> Result<Self, OpenError> {
        let member = ErasedGroup::open(node, genesis, Box::new(machine), options).await?;
        Ok(Self { member, machine: PhantomData })
    }

    /// Returns the group's globally unique id.
    pub const fn id(&self) -> GroupId {
        self.member.id
    }

    /// Returns the group's genesis, which light clients start from.
    pub fn genesis(&self) -> &Genesis {
        &self.member.genesis
    }

    /// Submits a command, and waits until it is finalized and applied on this member.
    ///
    /// **Consistency.** Linearizable: the command takes effect once, at a single point between the
    /// call and its return. Unless an error states that the command was not accepted, it may have
    /// taken effect or may still do so: block time lags behind the clock while there is no quorum.
    ///
    /// # Errors
    /// The command was not accepted, or its outcome is unknown.
    pub async fn submit(&self, command: &S::Command) -> Result<Applied<S::Reply>, SubmitError> {
        let mut span = Span::child(SpanKind::Client, "group submit");
        span.set("aether.group", self.member.id);
        let applied = async { self.enqueue(command, Order::Free).await?.wait().await }.await;
        span.finish(applied)
    }

    /// Like [`submit`](Self::submit), but waits only until the command is queued. Commands sent one
    /// after another are finalized in that order, unless a member fails or the group is overloaded.
    ///
    /// # Errors
    /// The command was not accepted.
    pub async fn send(&self, command: &S::Command) -> Result<Sent<S::Reply>, SubmitError> {
        self.enqueue(command, Order::Kept).await
    }

    async fn enqueue(
        &self,
        command: &S::Command,
        order: Order,
    ) -> Result<Sent<S::Reply>, SubmitError> {
        let mut bytes = Vec::new();
        ciborium::into_writer(command, &mut bytes)
            .map_err(|error| SubmitError::Encode { reason: error.to_string() })?;
        let answers = self.member.enqueue(bytes, order).await?;
        Ok(Sent { exit: self.member.exit.clone(), answers, downcast })
    }

    /// Queries a state that includes everything finalized before the call.
    ///
    /// **Consistency.** Linearizable: the query sees every command acknowledged anywhere before the
    /// call. It costs as much as an empty command, and concurrent queries share that cost. A
    /// [`barrier`](Self::barrier) is cheaper.
    ///
    /// # Errors
    /// The group couldn't agree in time, or the member stopped.
    pub async fn query<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&S, &View<'_>) -> T + Send + 'static,
    ) -> Result<T, SubmitError> {
        self.run_query(false, ask).await
    }

    /// Queries this member's current state.
    ///
    /// **Consistency.** A prefix of the agreed order: later queries on this member never see an
    /// older state, but other members may be ahead. Involves no other node. The query runs on the
    /// thread that votes, so use a [`reader`](Self::reader) for one that may take long.
    ///
    /// # Errors
    /// The member stopped, or its state differs from that of the validators.
    pub async fn query_local<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&S, &View<'_>) -> T + Send + 'static,
    ) -> Result<T, SubmitError> {
        self.run_query(true, ask).await
    }

    /// Returns this member's current state, which any thread can read without delaying the group.
    /// From the first call on, the member keeps a second copy of its unwritten rows.
    ///
    /// **Consistency.** As for [`query_local`](Self::query_local).
    ///
    /// # Errors
    /// The member stopped.
    pub async fn reader(&self) -> Result<Reader, SubmitError> {
        self.reader_from(0).await
    }

    /// Like [`reader`](Self::reader), but first waits until this member has applied `height`.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn reader_from(&self, height: u64) -> Result<Reader, SubmitError> {
        self.member.request(|reply| Request::Reader { height, reply }).await?
    }

    async fn run_query<T: Send + 'static>(
        &self,
        is_local: bool,
        ask: impl FnOnce(&S, &View<'_>) -> T + Send + 'static,
    ) -> Result<T, SubmitError> {
        let (reply, answer) = oneshot::channel();
        let run = Box::new(move |asked: Result<(&dyn Any, &View<'_>), SubmitError>| {
            let answer = asked.and_then(|(machine, view)| {
                let machine = machine.downcast_ref().expect("the driver has this state machine");
                // A query changes nothing, so its panic need not stop the member.
                let answer =
                    catch_unwind(AssertUnwindSafe(|| ask(machine, view))).map_err(|panic| {
                        let reason = format!("the query panicked: {}", panic_message(&*panic));
                        SubmitError::Read { reason }
                    })?;
                view.failure().map_or(Ok(answer), |reason| Err(SubmitError::Read { reason }))
            });
            // The caller may have dropped the receiver.
            let _ = reply.send(answer);
        });
        self.member.send(Request::Query { is_local, run }).await?;
        self.member.exit.explain(answer.await).await?
    }

    /// Returns a proof that an item is final, or `None` if there is no such item. A command's item
    /// is at [`Applied::height`] and [`Applied::index`]. Verifying the proof needs the validator
    /// set, but no node. This call reads the block. For a command above 64 KiB, the item contains
    /// only the last part, so [prove a row](Self::prove_row) that the
    /// command wrote instead.
    ///
    /// # Errors
    /// The block can't be read and no linked member has it, or the member stopped.
    pub async fn prove(&self, height: u64, index: u32) -> Result<Option<Proof>, SubmitError> {
        self.member.request(|reply| Request::Prove { height, index, reply }).await?
    }

    /// Returns a proof of the value, or absence, of a row that the application declares
    /// [provable](StateMachine::is_proved). Verifying the proof needs the validator set, but no
    /// node.
    ///
    /// **Consistency.** The proof reflects everything finalized on this member before the call. A
    /// finalized block must first commit to that state, so this waits for the next block. An idle
    /// group produces that block on its own, but only with a quorum.
    ///
    /// # Errors
    /// The row is not provable or can't be read, or the member stopped.
    pub async fn prove_row(&self, key: &[u8]) -> Result<RowProof, SubmitError> {
        if self.status().await?.height == 0 {
            // No block commits to the initial state until something asks for one.
            self.query(|_, _| ()).await?;
        }
        self.member.request(|reply| Request::ProveRow { key: key.to_vec(), reply }).await?
    }

    /// Returns the handovers that take a [light client](aether_light::LightClient::follow) from the
    /// genesis to the current validator set: one per finished epoch, a few kilobytes each.
    ///
    /// # Errors
    /// The handovers can't be read, or the member stopped.
    pub async fn handovers(&self) -> Result<Vec<Handover>, SubmitError> {
        self.member.request(Request::Handovers).await?
    }

    /// Returns the group's status.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn status(&self) -> Result<Status, SubmitError> {
        self.member.status().await
    }

    /// Returns whether the group makes progress. Involves no other node.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn progress(&self) -> Result<Progress, SubmitError> {
        self.member.request(Request::Progress).await
    }

    /// Returns the group's health as this member, which runs on `node`, sees it. Involves no other
    /// node.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn health(&self, node: &Node) -> Result<Health, SubmitError> {
        let (status, progress, concerns, history) = self.member.request(Request::Health).await?;
        let participants = Participants::new(node, self.id().as_hash());
        Ok(Health::observe(&participants, status, progress, concerns).await.with(history))
    }

    /// Like [`health`](Self::health), without asking the node which validators are silent or alive.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn health_by_links(&self) -> Result<Health, SubmitError> {
        let (status, progress, concerns, history) = self.member.request(Request::Health).await?;
        Ok(Health::judge(&status, progress, concerns, None).with(history))
    }

    /// Returns this member's report, and then the latest one of each peer that it hears from.
    /// Those are up to two seconds old. Halted members report too.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn reports(&self) -> Result<Vec<(PublicKey, Report)>, SubmitError> {
        self.member.request(Request::Reports).await
    }

    /// Returns the equivocations that this member has evidence of, in final blocks or not.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn offences(&self) -> Result<Vec<Offence>, SubmitError> {
        self.member.request(Request::Offences).await
    }

    /// Lets this validator vote although it has [no memory](Progress::is_unadmitted) and the others
    /// haven't admitted it. Returns whether it was waiting for that.
    ///
    /// This forks the group if a later history exists anywhere.
    ///
    /// # Errors
    /// The member has halted or stopped, or it knows of blocks that it lacks.
    pub async fn admit(&self) -> Result<bool, SubmitError> {
        self.member.request(Request::Admit).await?
    }

    /// Returns about the time that a block would get now, in milliseconds since 1970. It comes from
    /// the validators' clocks, and from this member's own only while it hears no quorum.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn time(&self) -> Result<u64, SubmitError> {
        self.member.request(Request::Time).await
    }

    /// Confirms that the clock is right after a [large jump](crate::Concern::TimeJump), so that
    /// blocks follow it. Block time can't be set back afterwards. Returns whether it had jumped.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn confirm_time(&self) -> Result<bool, SubmitError> {
        self.member.request(Request::ConfirmTime).await
    }

    /// Shuts down gracefully. On return, pending writes are on disk and the group can be reopened.
    pub async fn shutdown(self) {
        self.member.shutdown().await;
    }
}
