//! A member's side of a [recovery](crate::recovery).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_core::PublicKey;
use aether_light::{Checkpoint, GroupId};
use aether_mesh::{
    Multiaddr, Node, PeerId,
    identity::{peer_id, public_key},
};
use aether_task::Spawn as _;
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::sync::{mpsc, oneshot, watch};

use super::{erased::ErasedGroup, handle::Group, status::Status, task::requests::Request};
use crate::{
    error::SubmitError,
    execution::machine::StateMachine,
    founding::error::FoundingError,
    member::proto::Anchor,
    participants::{Listener, Participants},
    recovery::{
        closed::ClosedGroup,
        error::RecoveryError,
        proto::{
            RecoveryPlan, Survivor,
            lookout::{Lookout, Split},
        },
        survey,
        ticket::PinnedTicket,
    },
};

/// The interval between the rounds of the [`Lookout`].
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

/// The time that a validator gets to open the group again, as after a recovery of its own.
const REOPENING: Duration = Duration::from_secs(2);

impl<S: StateMachine> Group<S> {
    /// Returns a ticket to join with. Its checkpoint is this member's latest final block. Only
    /// such a ticket leads into a group that was [recovered](Self::recover).
    ///
    /// # Errors
    /// The blocks can't be read, or the member stopped.
    pub async fn pinned_ticket(&self, node: &Node) -> Result<PinnedTicket, SubmitError> {
        self.pin(node, self.member.request(Request::Checkpoint).await??).await
    }

    /// Asks other nodes for their copies of the group, and plans a recovery from this member's.
    /// Changes nothing. If `validators` is empty, they are this member and the current ones that
    /// answer.
    ///
    /// # Errors
    /// The validators are invalid, or the member stopped.
    pub async fn plan_recovery(
        &self,
        node: &Node,
        validators: &[PublicKey],
    ) -> Result<RecoveryPlan, RecoveryError> {
        self.member.plan_recovery(node, validators).await
    }

    /// Ends the epoch without a quorum, and starts one with the plan's validators. The group keeps
    /// its id, and this member's state and history. Later blocks are lost, even acknowledged ones.
    ///
    /// Unless the plan has objections, this shuts the member down: open it again. No other member
    /// or light client follows until it [accepts](PinnedTicket::accept) the ticket. Validators that
    /// don't can continue the old history, if they are a quorum of it.
    ///
    /// # Errors
    /// The plan has objections or is outdated, or storage fails.
    pub async fn recover(
        &self,
        node: &Node,
        plan: &RecoveryPlan,
    ) -> Result<PinnedTicket, RecoveryError> {
        if let Some(objection) = plan.objections.first() {
            return Err(RecoveryError::Objection(*objection));
        }
        self.clone().shutdown().await;
        let checkpoint = ClosedGroup::lock(node, self.genesis()).await?.recover(plan).await?;
        Ok(self.pin(node, checkpoint).await?)
    }

    /// Returns a node that claims to have accepted a recovery which this member has not. The
    /// claim has no effect: it is for the operator, who may get a ticket from that node.
    pub fn recovered_by(&self) -> Option<PeerId> {
        self.member.split.borrow().recovered.as_ref().map(peer_id)
    }

    /// Returns a node that claims to be in the group without this member's last recovery.
    pub fn left_behind(&self) -> Option<PeerId> {
        self.member.split.borrow().left_behind.as_ref().map(peer_id)
    }

    async fn pin(&self, node: &Node, checkpoint: Checkpoint) -> Result<PinnedTicket, SubmitError> {
        let ticket = self.ticket(node).await.map_err(|_| SubmitError::Closed)?;
        Ok(PinnedTicket { ticket, checkpoint })
    }
}

impl ErasedGroup {
    /// Stops a member without blocks if the seeds of its ticket have a recovery that it lacks. They
    /// would never link to it. The first seed that answers counts, since a ticket names its issuer
    /// first. Boxed, so that it is compiled in this crate.
    pub(super) fn stop_if_left_behind<'a>(
        &'a self,
        node: &'a Node,
        seeds: &'a [Multiaddr],
    ) -> BoxFuture<'a, Result<(), FoundingError>> {
        Box::pin(async move {
            if let Ok((own, _)) = self.request(Request::Survivor).await
                && own.height == 0
                && let Some(seed) = survey::ask_first(node, self.id, seeds).await
                && seed.has_left(&own)
            {
                self.shutdown().await;
                return Err(FoundingError::Recovered { by: peer_id(&seed.key) });
            }
            Ok(())
        })
    }

    /// Boxed, so that it is compiled in this crate.
    fn plan_recovery<'a>(
        &'a self,
        node: &'a Node,
        validators: &'a [PublicKey],
    ) -> BoxFuture<'a, Result<RecoveryPlan, RecoveryError>> {
        Box::pin(async move {
            let known = Participants::new(node, self.id.as_hash()).to_ask().await;
            let current = self.status().await?.validators;
            let current: BTreeSet<_> = current.iter().map(|one| peer_id(&one.key)).collect();
            let mut peers = &known | &current;
            peers.extend(validators.iter().map(peer_id));
            let mut others = survey::ask(node, self.id, peers.clone()).await;
            let answered: BTreeSet<_> = others.iter().map(|other| peer_id(&other.key)).collect();
            if !(&known & &current).is_subset(&answered) {
                tokio::time::sleep(REOPENING).await;
                others = survey::ask(node, self.id, peers).await;
            }
            let (own, mut status) = self.request(Request::Survivor).await?;
            status.unlink_silent(node);
            let mut earlier = BTreeMap::new();
            for other in &others {
                if other.height < own.height
                    && let Ok(later) = self.headers(other.height).await
                {
                    earlier.extend(later.first().map(|next| (next.height - 1, next.parent)));
                }
            }
            let mut plan =
                RecoveryPlan::new(own, others, (&status.validators, &status.linked), validators)?;
            plan.check_history(Anchor::load(node.store(), &self.id)?.height, &earlier);
            Ok(plan)
        })
    }
}

/// The task that answers surveys, and watches for a recovery elsewhere.
pub(super) struct Surveyor {
    participants: Participants,
    group: GroupId,
    /// Weak, because the driver stops when the last handle is dropped.
    requests: mpsc::WeakSender<Request>,
    lookout: Mutex<Lookout>,
    pub(super) split: watch::Sender<Split>,
}

impl Surveyor {
    pub(super) fn new(node: &Node, group: GroupId, requests: &mpsc::Sender<Request>) -> Self {
        Self {
            participants: Participants::new(node, group.as_hash()),
            group,
            requests: requests.downgrade(),
            lookout: Mutex::default(),
            split: watch::Sender::new(Split::default()),
        }
    }

    /// Runs on the node until `ended`. The node's shutdown waits for it.
    pub(super) fn spawn(self, questions: Listener, ended: BoxFuture<'static, ()>) {
        self.participants.node().runtime().clone().spawn_task(async move {
            tokio::select! {
                () = self.answer(questions) => {}
                () = self.watch() => {}
                () = ended => {}
            }
        });
    }

    /// Asks the driver for its copy and its status.
    async fn describe(&self) -> Option<(Survivor, Status)> {
        let (reply, answer) = oneshot::channel();
        self.requests.upgrade()?.send(Request::Survivor(reply)).await.ok()?;
        answer.await.ok()
    }

    async fn answer(&self, mut questions: Listener) {
        let mut answers = FuturesUnordered::new();
        loop {
            tokio::select! {
                stream = questions.next(), if answers.len() < survey::MAX_AT_ONCE => {
                    let Some(stream) = stream else { return };
                    if let Some(key) = public_key(&stream.peer()) {
                        self.lookout().on_question(key);
                    }
                    if let Some((own, _)) = self.describe().await {
                        answers.push(survey::answer(stream, own).boxed());
                    }
                }
                Some(()) = answers.next() => {}
            }
        }
    }

    async fn watch(&self) {
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            let split = self.find_split().await.unwrap_or_default();
            if self.split.send_replace(split).recovered.is_none()
                && let Some(peer) = split.recovered.as_ref().map(peer_id)
            {
                tracing::warn!(group = %self.group, %peer,
                    "a member has recovered the group: to follow it, join with its ticket");
            }
        }
    }

    async fn find_split(&self) -> Option<Split> {
        let (own, status) = self.describe().await?;
        let last = *self.split.borrow();
        let keys = status.validators.iter().map(|validator| validator.key);
        let unlinked: Vec<_> = keys.filter(|key| !status.is_up(key)).collect();
        let mut known = Vec::new();
        if own.recoveries > 0 || !unlinked.is_empty() {
            known.extend(self.participants.to_ask().await.iter().filter_map(public_key));
        }
        let mut suspects: Vec<_> = unlinked.into_iter().filter(|key| known.contains(key)).collect();
        suspects.extend(last.recovered.into_iter().chain(last.left_behind));
        known.retain(|key| own.recoveries > 0 && status.validators.index(key).is_none());
        let asked = self.lookout().next_round(suspects, &known);
        let peers = asked.iter().map(peer_id).collect();
        Some(Split::new(&own, &survey::ask(self.participants.node(), self.group, peers).await))
    }

    fn lookout(&self) -> MutexGuard<'_, Lookout> {
        self.lookout.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
