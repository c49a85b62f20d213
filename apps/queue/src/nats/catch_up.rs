//! Lets a server learn the broker's current subjects before it says that a request has no receiver.
//!
//! The subscriptions for streams come from members that may lag. So the server asks all members
//! that it reaches, itself included, to catch up with the leader. A member updates its
//! subscriptions and then replies, and a route delivers both in this order. A member of an earlier
//! release replies at once, with an error.

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

use super::{
    internal::Internal,
    protocol::Message,
    router::{Audience, BROKER_GROUP, Kind, Router},
};

/// The request to the members, under `$JS.API`.
pub(super) const CALL: &str = "AETHER.CATCH_UP";
/// How long a client's request is held. The clients of JetStream give up after 5 seconds.
const MAX_HOLD: Duration = Duration::from_secs(4);
/// How long the members get before they are asked again.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The interval at which a server that reaches no member looks for one.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The rounds of asking the members. The requests that wait together share one.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    wanted: Notify,
    progress: watch::Sender<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    started: u64,
    finished: u64,
    /// Whether the current round has lasted for [`MAX_HOLD`]. Nothing is held then, since a held
    /// request also holds up its client's core NATS messages, which need no broker.
    is_overdue: bool,
}

impl Router {
    /// Waits until this server knows the subjects of all streams that were created or changed
    /// before the call, or until the broker counts as unavailable.
    pub(super) async fn catch_up(&self) {
        if !self.has_broker() || self.is_reader() {
            return;
        }
        let mut progress = self.rounds.progress.subscribe();
        let started = progress.borrow().started;
        self.rounds.wanted.notify_one();
        let ended = progress.wait_for(|now| now.finished > started || now.is_overdue);
        let _ = timeout(MAX_HOLD, ended).await;
    }
}

/// Runs a round whenever one is wanted.
pub(super) async fn run(router: Arc<Router>) -> Infallible {
    let Rounds { wanted, progress } = &router.rounds;
    loop {
        wanted.notified().await;
        progress.send_modify(|now| now.started += 1);
        let mut round = pin!(ask_members(&router));
        if timeout(MAX_HOLD, &mut round).await.is_err() {
            progress.send_modify(|now| now.is_overdue = true);
            round.await;
        }
        progress.send_modify(|now| {
            now.finished = now.started;
            now.is_overdue = false;
        });
    }
}

/// Waits until a member has caught up, or this server no longer has a broker.
async fn ask_members(router: &Arc<Router>) {
    let client = Internal::connect(Arc::clone(router), Kind::Internal);
    let inbox = format!("$JS.CAUGHT_UP.{}", crate::door::random_name());
    client.subscribe("/inbox", &inbox, Some(BROKER_GROUP));
    let subject = format!("$JS.API.{CALL}");
    let reply = Some(inbox.as_bytes());
    let request = Message { subject: subject.as_bytes(), reply, ..Message::default() };
    while router.has_broker() {
        let is_sent = client.send_to(&request, Audience::Servers).has_receiver;
        let limit = if is_sent { RETRY_DELAY } else { POLL_INTERVAL };
        if timeout(limit, client.receive()).await.is_ok() {
            return;
        }
    }
}
