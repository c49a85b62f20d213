//! The task that asks the nodes. It has no timer that sends: only a caller causes requests.

use std::{pin::pin, sync::Arc, time::Duration};

use aether_core::{PublicKey, Time};
use aether_mesh::{Clock, Closed, MemberEvent, MemberEvents, Node, PeerId, identity::peer_id};
use aether_node_api::overview::{Gathered, Overview, OverviewEventKind, OverviewState as State};
use aether_node_frame::{founding::Founding, server::Listeners};
use aether_task::JoinSet;
use futures::FutureExt as _;
use tokio::{
    sync::{mpsc, oneshot},
    time::{interval, sleep, timeout},
};

use super::{
    cache::{Cache, KEPT, STALE},
    history::History,
    responder::Responder,
    roll::{Roll, clean_name},
    view::{DOCTOR, REPLICATION, REPORT, View},
    wire::{self, Answer, MAX_WAIT, Miss, Request},
};

/// The least time between two requests to a node for one path. Pages ask every two seconds.
const INTERVAL: Duration = Duration::from_millis(1500);
/// The same for the routes that cost a node more.
const SLOW_INTERVAL: Duration = Duration::from_millis(3500);
/// Both intervals are multiplied in a larger mesh: doubled for twice as many nodes, and so on.
const NODES_PER_INTERVAL: usize = 48;
/// The age beyond which the overview waits for a newer answer.
const RECENT: Duration = Duration::from_secs(5);
/// The time limit of a report, which takes a healthy node no time.
const REPORT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long callers share one assembled overview.
const SHARED: Duration = Duration::from_millis(250);

/// A caller that waits for answers looks this often, and this many times at most.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const MAX_POLLS: usize = 40;

/// A caller's question. The reply is `None` if the caller `may_wait` and answers are imminent.
enum Ask {
    Overview {
        may_wait: bool,
        reply: oneshot::Sender<Option<Arc<Overview>>>,
    },
    Gather {
        path: String,
        only: Option<PeerId>,
        may_wait: bool,
        reply: oneshot::Sender<Option<Vec<Gathered>>>,
    },
}

/// The handle of the task.
pub(super) struct Gatherer(mpsc::Sender<Ask>);

impl Gatherer {
    pub(super) fn start(
        responder: Arc<Responder>,
        founding: &Founding,
        listeners: &mut Listeners,
    ) -> Self {
        let node = &responder.node;
        let founder = |(key, entry): (&PublicKey, &String)| {
            (peer_id(key), clean_name(entry).filter(|name| name.parse::<PeerId>().is_err()))
        };
        let founders = founding.members().iter().zip(&founding.settings.members).map(founder);
        let task = Task {
            clock: Clock::start(),
            events: node.member_events(),
            roll: Roll::new(node.id(), node.config().agent.clone(), founders),
            cache: Cache::default(),
            history: History::default(),
            running: JoinSet::new(),
            assembled: None,
            responder,
        };
        let (sender, asks) = mpsc::channel(64);
        let stop = listeners.stop();
        // The task fails only if the mesh node has stopped.
        listeners.spawn(task.run(asks, stop).map(drop));
        Self(sender)
    }

    pub(super) async fn overview(&self) -> Result<Arc<Overview>, Closed> {
        self.ask(|may_wait, reply| Ask::Overview { may_wait, reply }).await
    }

    pub(super) async fn gather(
        &self,
        path: &str,
        only: Option<PeerId>,
    ) -> Result<Vec<Gathered>, Closed> {
        self.ask(|may_wait, reply| Ask::Gather { path: path.to_owned(), only, may_wait, reply })
            .await
    }

    async fn ask<T>(
        &self,
        question: impl Fn(bool, oneshot::Sender<Option<T>>) -> Ask,
    ) -> Result<T, Closed> {
        for polls in 0..=MAX_POLLS {
            let (reply, answer) = oneshot::channel();
            self.0.send(question(polls < MAX_POLLS, reply)).await.map_err(|_| Closed)?;
            if let Some(answer) = answer.await.map_err(|_| Closed)? {
                return Ok(answer);
            }
            sleep(POLL_INTERVAL).await;
        }
        unreachable!("a caller that may not wait is answered")
    }
}

struct Task {
    responder: Arc<Responder>,
    clock: Clock,
    events: MemberEvents,
    roll: Roll,
    cache: Cache,
    history: History,
    running: JoinSet<(PeerId, String, Result<Answer, Miss>)>,
    assembled: Option<(Time, Arc<Overview>)>,
}

impl Task {
    async fn run(
        mut self,
        mut asks: mpsc::Receiver<Ask>,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Closed> {
        let mut stop = pin!(stop);
        let mut expiry = interval(KEPT);
        self.sync(None).await?;
        loop {
            tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                Some(Ok((peer, path, result))) = self.running.join_next() => {
                    self.finish(peer, &path, result);
                }
                Some(ask) = asks.recv() => {
                    self.sync(None).await?;
                    self.answer(ask);
                }
                event = self.events.next() => self.sync(Some(event.ok_or(Closed)?)).await?,
                _ = expiry.tick() => self.cache.expire(self.clock.now()),
            }
        }
    }

    /// Brings the list of nodes up to date with the roster.
    async fn sync(&mut self, mut event: Option<MemberEvent>) -> Result<(), Closed> {
        let members = self.responder.node.members().await?;
        let time = Clock::wall_millis();
        // Only its leave message tells a node that has left from one that has failed.
        while let Some(next) = event.take().or_else(|| self.events.next().now_or_never()?) {
            if let MemberEvent::Left(peer) = next
                && self.roll.leave(peer)
            {
                self.history.note(time, peer, OverviewEventKind::Left);
            }
        }
        for (peer, kind) in self.roll.sync(self.clock.now(), &members) {
            self.history.note(time, peer, kind);
            if kind != OverviewEventKind::Failed {
                self.cache.retry(&peer);
            }
        }
        self.roll.set_name(self.roll.own, &self.responder.policy.borrow().name);
        Ok(())
    }

    fn answer(&mut self, ask: Ask) {
        // A caller may have gone away.
        match ask {
            Ask::Overview { may_wait, reply } => drop(reply.send(self.overview(may_wait))),
            Ask::Gather { path, only, may_wait, reply } => {
                let is_imminent = self.refresh(&path, only, INTERVAL, INTERVAL);
                let view = view(&self.responder.node, self.clock, &self.roll, &self.cache);
                drop(reply.send((!may_wait || !is_imminent).then(|| view.gathered(&path, only))));
            }
        }
    }

    fn overview(&mut self, may_wait: bool) -> Option<Arc<Overview>> {
        let now = self.clock.now();
        if let Some((_, shared)) = self.assembled.as_ref().filter(|(at, _)| now.since(*at) < SHARED)
        {
            return Some(Arc::clone(shared));
        }
        let imminent = [
            self.refresh(REPORT, None, INTERVAL, RECENT),
            self.refresh(DOCTOR, None, SLOW_INTERVAL, RECENT),
        ];
        // Never wait for this one, which itself waits for members that are down.
        self.refresh(REPLICATION, Some(self.roll.own), SLOW_INTERVAL, STALE);
        if may_wait && imminent.contains(&true) {
            return None;
        }
        let mesh = self.responder.node.config().genesis.name();
        let view = view(&self.responder.node, self.clock, &self.roll, &self.cache);
        let overview = view.overview(mesh, &mut self.history);
        Some(Arc::clone(&self.assembled.insert((now, Arc::new(overview))).1))
    }

    /// Asks the nodes that are due. Returns whether a live node is about to answer whose last
    /// answer is older than `tolerated`.
    fn refresh(
        &mut self,
        path: &str,
        only: Option<PeerId>,
        interval: Duration,
        tolerated: Duration,
    ) -> bool {
        let now = self.clock.now();
        let connected = self.responder.node.silences();
        let asked = if only.is_some() { 1 } else { self.roll.nodes.len() };
        let interval = interval * asked.div_ceil(NODES_PER_INTERVAL) as u32;
        let mut is_imminent = false;
        for (peer, entry) in &self.roll.nodes {
            // A node that seems dead but is still connected may just not hear this one.
            let is_reachable = !entry.is_gone() || connected.contains_key(peer);
            if only.is_some_and(|only| only != *peer) {
                continue;
            }
            if self.cache.want(now, *peer, path, is_reachable.then_some(interval)) {
                let responder = Arc::clone(&self.responder);
                self.running.spawn(request(responder, *peer, path.to_owned()));
            }
            let slot = self.cache.get(peer, path).filter(|_| entry.state == State::Live);
            is_imminent |= slot.is_some_and(|slot| slot.is_imminent(now, tolerated));
        }
        is_imminent
    }

    fn finish(&mut self, peer: PeerId, path: &str, result: Result<Answer, Miss>) {
        let mut silence = None;
        match &result {
            Ok(answer) => self.roll.set_name(peer, &answer.name),
            Err(_) => silence = self.responder.node.silences().remove(&peer),
        }
        self.cache.finish(self.clock.now(), peer, path, result, silence);
    }
}

fn view<'a>(node: &Node, clock: Clock, roll: &'a Roll, cache: &'a Cache) -> View<'a> {
    View { now: clock.now(), time: Clock::wall_millis(), silences: node.silences(), roll, cache }
}

async fn request(
    responder: Arc<Responder>,
    peer: PeerId,
    path: String,
) -> (PeerId, String, Result<Answer, Miss>) {
    let node = &responder.node;
    let asking = async {
        if peer == node.id() {
            return Ok(responder.answer(&path).await);
        }
        let proof = responder.secret.map(|secret| wire::proof(&secret, &node.id()).to_string());
        wire::ask(node, peer, &Request { path: path.clone(), proof }).await
    };
    let limit = if path == REPORT { REPORT_TIMEOUT } else { MAX_WAIT };
    let result = timeout(limit, asking).await.unwrap_or(Err(Miss::TimedOut));
    (peer, path, result)
}
