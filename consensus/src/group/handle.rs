//! The public handle to a group.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Weak,
        atomic::{AtomicU8, Ordering::Relaxed},
    },
};

use aether_core::{PublicKey, SecretKey};
use aether_light::{Genesis, GroupId, Handover, Proof, RowProof};
use aether_mesh::{
    Node, Running,
    traces::{Span, SpanKind},
};
use futures::FutureExt as _;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    exit::Exit,
    health::Health,
    options::Options,
    recovery::Surveyor,
    status::{Progress, Status},
    task::{self, barriers::LoneHeight, requests::Request},
};
use crate::{
    comparison::proto::Report,
    error::{OpenError, SubmitError, panic_message},
    execution::{
        changes::ChangeReader,
        machine::{Applied, StateMachine, View},
        offence::Offence,
        pool::Order,
        reader::Reader,
        replies::Answer,
    },
    permits,
    recovery::{anchor::Anchor, proto::lookout::Split, survey},
    simplex::proto::item::MAX_COMMAND,
};

/// The capacity of the driver's request channel.
const MAX_REQUESTS: usize = 4096;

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
    /// Declared first so that it is dropped first: if dropping it stops the node, the group stops
    /// as part of the node's shutdown.
    node: Running,
    id: GroupId,
    genesis: Arc<Genesis>,
    /// The node's key, which signs ballots.
    pub(super) key: Arc<SecretKey>,
    pub(super) requests: mpsc::Sender<Request<S>>,
    pub(super) changes: ChangeReader,
    pub(super) lone_height: LoneHeight,
    pub(super) split: watch::Receiver<Split>,
    /// The id that members link by: see [`Anchor::link_id`].
    pub(crate) link_id: GroupId,
    /// The node, until the member stops. A handle must not hold on to its store.
    pub(crate) beside: Weak<Node>,
    pub(super) exit: Arc<Exit>,
    /// The number of commands sent, modulo 256.
    sent: Arc<AtomicU8>,
}

impl<S: StateMachine> Clone for Group<S> {
    fn clone(&self) -> Self {
        Self {
            node: self.node.clone(),
            id: self.id,
            genesis: self.genesis.clone(),
            key: self.key.clone(),
            requests: self.requests.clone(),
            changes: self.changes.clone(),
            lone_height: self.lone_height.clone(),
            split: self.split.clone(),
            link_id: self.link_id,
            beside: self.beside.clone(),
            exit: self.exit.clone(),
            sent: self.sent.clone(),
        }
    }
}

/// A handle to a command that was [sent](Group::send). Dropping it does not cancel the command.
#[derive(Debug)]
pub struct Sent<R> {
    exit: Arc<Exit>,
    /// The reply channel of the command, or one for each part of a large command.
    answers: Vec<Answer<R>>,
}

impl<R> Sent<R> {
    /// Waits until the command is finalized and applied on this member.
    ///
    /// # Errors
    /// The command was not accepted, or its outcome is unknown.
    pub async fn wait(self) -> Result<Applied<R>, SubmitError> {
        let mut unknown = SubmitError::Expired;
        for answer in self.answers {
            match self.exit.explain(answer.await).await? {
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
    /// [`found`](Self::found) and [`join`](Self::join) take care of that.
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
        let id = genesis.id()?;
        if genesis.mesh != node.mesh() {
            return Err(OpenError::Mesh);
        }
        let questions = survey::listen(&node.beside(), &id).await?;
        let anchor = Anchor::load(node.store(), &id)?;
        let link_id = anchor.link_id(&id);
        let (requests, receiver) = mpsc::channel(MAX_REQUESTS);
        let (exit, changes, lone_height) =
            task::start(node, genesis.clone(), machine, options, anchor, receiver).await?;
        let surveyor = Surveyor::new(node, id, &requests);
        let split = surveyor.split.subscribe();
        let kept = Arc::new(node.beside());
        let beside = Arc::downgrade(&kept);
        surveyor.spawn(questions, Box::pin(exit.clone().ended().map(move |()| drop(kept))));
        let (genesis, key) = (Arc::new(genesis.clone()), Arc::new(node.secret_key().clone()));
        let sent = Arc::default();
        Ok(Self {
            node: node.running(),
            id,
            genesis,
            key,
            requests,
            changes,
            lone_height,
            split,
            link_id,
            beside,
            exit,
            sent,
        })
    }

    /// Returns the group's globally unique id.
    pub const fn id(&self) -> GroupId {
        self.id
    }

    /// Returns the group's genesis, which light clients start from.
    pub fn genesis(&self) -> &Genesis {
        &self.genesis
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
        span.set("aether.group", self.id);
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

    /// Queues a command. Only a large one can be overtaken.
    async fn enqueue(
        &self,
        command: &S::Command,
        order: Order,
    ) -> Result<Sent<S::Reply>, SubmitError> {
        let mut bytes = Vec::new();
        ciborium::into_writer(command, &mut bytes)
            .map_err(|error| SubmitError::Encode { reason: error.to_string() })?;
        if bytes.len() > MAX_COMMAND {
            let answers =
                self.request(|reply| Request::SubmitLarge { bytes, order, reply }).await??;
            return Ok(Sent { exit: self.exit.clone(), answers });
        }
        let (reply, answer) = oneshot::channel();
        let permit = self.exit.explain(permits::reserve(&self.requests).await).await?;
        permit.send(Request::Submit { bytes, reply });
        // A loop that only sends must still let other tasks run.
        if self.sent.fetch_add(1, Relaxed) == u8::MAX {
            tokio::task::yield_now().await;
        }
        Ok(Sent { exit: self.exit.clone(), answers: vec![answer] })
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
        self.request(|reply| Request::Reader { height, reply }).await?
    }

    async fn run_query<T: Send + 'static>(
        &self,
        is_local: bool,
        ask: impl FnOnce(&S, &View<'_>) -> T + Send + 'static,
    ) -> Result<T, SubmitError> {
        let (reply, answer) = oneshot::channel();
        let run = Box::new(move |asked: Result<(&S, &View<'_>), SubmitError>| {
            let answer = asked.and_then(|(machine, view)| {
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
        let request = Request::Query { is_local, run };
        self.exit.explain(self.requests.send(request).await).await?;
        self.exit.explain(answer.await).await?
    }

    /// Returns a proof that an item is final, or `None` if there is no such item. A command's item
    /// is at [`Applied::height`] and [`Applied::index`]. Verifying the proof needs the validator
    /// set, but no node. This call reads the block. For a command above 64 KiB, the item contains
    /// only the last [part](crate::proto::parts), so [prove a row](Self::prove_row) that the
    /// command wrote instead.
    ///
    /// # Errors
    /// The block can't be read, or the member stopped.
    pub async fn prove(&self, height: u64, index: u32) -> Result<Option<Proof>, SubmitError> {
        self.request(|reply| Request::Prove { height, index, reply }).await?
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
        self.request(|reply| Request::ProveRow { key: key.to_vec(), reply }).await?
    }

    /// Returns the handovers that take a [light client](aether_light::LightClient::follow) from the
    /// genesis to the current validator set: one per finished epoch, a few kilobytes each.
    ///
    /// # Errors
    /// The handovers can't be read, or the member stopped.
    pub async fn handovers(&self) -> Result<Vec<Handover>, SubmitError> {
        self.request(Request::Handovers).await?
    }

    /// Returns the group's status.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn status(&self) -> Result<Status, SubmitError> {
        self.request(Request::Status).await
    }

    /// Returns whether the group makes progress. Involves no other node.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn progress(&self) -> Result<Progress, SubmitError> {
        self.request(Request::Progress).await
    }

    /// Returns the group's health as this member, which runs on `node`, sees it. Involves no other
    /// node.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn health(&self, node: &Node) -> Result<Health, SubmitError> {
        let (status, progress, concerns) = self.request(Request::Health).await?;
        Ok(Health::observe(node, status, progress, concerns).await)
    }

    /// Like [`health`](Self::health), without asking the node which validators are silent or alive.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn health_by_links(&self) -> Result<Health, SubmitError> {
        let (status, progress, concerns) = self.request(Request::Health).await?;
        Ok(Health::judge(&status, progress, concerns, None))
    }

    /// Returns this member's report, and then the latest one of each peer that it hears from.
    /// Those are up to two seconds old. Halted members report too.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn reports(&self) -> Result<Vec<(PublicKey, Report)>, SubmitError> {
        self.request(Request::Reports).await
    }

    /// Returns the equivocations that this member has evidence of, in final blocks or not.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn offences(&self) -> Result<Vec<Offence>, SubmitError> {
        self.request(Request::Offences).await
    }

    /// Lets this validator vote although it has [no memory](Progress::is_unadmitted) and the others
    /// haven't admitted it. Returns whether it was waiting for that.
    ///
    /// This forks the group if a later history exists anywhere.
    ///
    /// # Errors
    /// The member has halted or stopped, or it knows of blocks that it lacks.
    pub async fn admit(&self) -> Result<bool, SubmitError> {
        self.request(Request::Admit).await?
    }

    /// Returns about the time that a block would get now, in milliseconds since 1970. It comes from
    /// the validators' clocks, and from this member's own only while it hears no quorum.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn time(&self) -> Result<u64, SubmitError> {
        self.request(Request::Time).await
    }

    /// Confirms that the clock is right after a [large jump](crate::Concern::TimeJump), so that
    /// blocks follow it. Block time can't be set back afterwards. Returns whether it had jumped.
    ///
    /// # Errors
    /// The member stopped.
    pub async fn confirm_time(&self) -> Result<bool, SubmitError> {
        self.request(Request::ConfirmTime).await
    }

    /// Sends a request to the task, and waits for its reply.
    pub(super) async fn request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request<S>,
    ) -> Result<T, SubmitError> {
        let (reply, answer) = oneshot::channel();
        self.exit.explain(self.requests.send(request(reply)).await).await?;
        self.exit.explain(answer.await).await
    }

    /// Shuts down gracefully. On return, pending writes are on disk and the group can be reopened.
    pub async fn shutdown(self) {
        let (reply, answer) = oneshot::channel();
        if self.requests.send(Request::Shutdown(reply)).await.is_ok() {
            let _ = answer.await;
        }
    }
}
