//! Tells a node that has lost its data of which stores, maps, brokers and groups it is a member.
//!
//! Only the other members still know, so a node asks each peer that it connects to. The question is
//! an opened stream. The answer is one frame of JSON, with the resources that count the asker as a
//! member.

mod claims;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use aether_core::Time;
use aether_mesh::{Incoming, Node, PeerId, Stream, identity::public_key};
use aether_node_api::{diagnosis::Finding, replication::kind::Kind};
use aether_node_chains::groups::GROUP;
use aether_node_frame::{
    feature::{Feature, Features, Report, Startup},
    findings::{self, MAX_FINDINGS},
    replication::{Replicated, Subject, advice, departures},
    server::{Routes, Tag},
    settings::node::Preset,
};
use anyhow::Context as _;
use futures::{
    StreamExt as _,
    future::{BoxFuture, FutureExt as _, join_all},
    stream,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use self::claims::{Claims, Lost, Resource};

const STREAM: &str = "aether-memberships/1";
const TAG: Tag = Tag::of_resources("lost copies", "Memberships that only peers know of.");

const MAX_FRAME: usize = 256 << 10;
/// The longest name of a resource, in bytes.
const MAX_NAME: usize = 255;
/// The most questions that are asked at once, and the most that are answered at once.
const MAX_QUESTIONS: usize = 16;
const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long a report waits for the first answers.
const FIRST_WAIT: Duration = Duration::from_millis(500);

pub(crate) struct LostCopiesFeature {
    peers: Peers,
    /// `None` until a peer has been asked.
    lost: watch::Receiver<Option<Lost>>,
    /// Whether a claim is too weak to make the node unready. It has no proof if anyone on the
    /// internet can be a peer, and the node may have left without a note.
    is_doubtful: bool,
}

impl LostCopiesFeature {
    /// Starts to ask and to answer. All features with replicas must be open.
    pub(crate) async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        let incoming = start.node.accept_streams(STREAM).await;
        let incoming = incoming.context("failed to accept questions about memberships")?;
        let peers = Peers {
            node: start.node.clone(),
            features: start.features.clone(),
            raft_kinds: start.raft_kinds,
            ask_now: Arc::default(),
        };
        let (report, lost) = watch::channel(None);
        let running = peers.clone();
        let stop = start.listeners.stop();
        start.listeners.spawn(async move {
            tokio::select! {
                () = running.ask_all(report) => {}
                () = running.answer_all(incoming) => {}
                () = stop => {}
            }
        });
        let is_public =
            start.settings.node.preset == Preset::Internet && start.node.access().is_none();
        let is_doubtful = is_public || !departures::are_complete(start.node);
        Ok(Self { peers, lost, is_doubtful })
    }

    /// Returns the lost copies, without those that the node has got since it last asked.
    async fn lost(&self) -> Lost {
        if self.lost.borrow().is_none() && !self.peers.node.silences().is_empty() {
            // Otherwise a wiped node would be ready for a moment, which is enough for a script.
            self.peers.ask_now.notify_one();
            let _ =
                timeout(FIRST_WAIT, self.lost.clone().wait_for(Option::is_some).map(drop)).await;
        }
        let mut lost = self.lost.borrow().clone().unwrap_or_default();
        if !lost.is_empty() {
            let held = self.peers.held().await;
            lost.retain(|resource, _| !held.contains(resource));
        }
        lost
    }

    fn finding(&self, resource: &Resource, peer: PeerId) -> Option<Finding> {
        let kind = self.peers.kind(resource)?;
        let name = &resource.name;
        let subject = Subject { kind, name, me: self.peers.node.secret_key().public() };
        let says = format!("{name}: {peer} counts this node as a member, but it has no copy");
        Some(Finding {
            critical: !self.is_doubtful,
            key: Some(format!("{name}: no copy")),
            ..findings::problem(&kind.to_string(), &says, Some(&subject.advice(advice::WIPED)))
        })
    }
}

impl Feature for LostCopiesFeature {
    fn routes(&self) -> Routes {
        Routes::new(&TAG)
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        async {
            let is_unready = !self.is_doubtful && !self.lost().await.is_empty();
            let why = "other members count on a copy that this node lacks: run `aether doctor`";
            let peer_failures = Vec::from_iter(is_unready.then(|| why.to_owned()));
            Report { peer_failures, ..Report::default() }
        }
        .boxed()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        async {
            let lost = self.lost().await;
            let all = lost.iter().filter_map(|(resource, peer)| self.finding(resource, *peer));
            findings::limited(all.collect(), "aether status")
        }
        .boxed()
    }
}

/// The exchange with this node's peers.
#[derive(Clone)]
struct Peers {
    node: Node,
    features: Features,
    raft_kinds: &'static [&'static Kind],
    ask_now: Arc<Notify>,
}

impl Peers {
    /// Returns `None` for a kind of a later release.
    fn kind(&self, resource: &Resource) -> Option<&'static Kind> {
        let mut kinds = self.raft_kinds.iter().copied().chain([&GROUP]);
        kinds.find(|kind| kind.id.as_str() == resource.kind)
    }

    async fn held(&self) -> BTreeSet<Resource> {
        self.features.report().await.replicas.iter().map(|replica| resource(&**replica)).collect()
    }

    async fn ask_all(&self, report: watch::Sender<Option<Lost>>) {
        let mut claims = Claims::default();
        #[expect(clippy::disallowed_methods, reason = "the driver owns the clock")]
        let started = Instant::now();
        let now = || Time::from_millis(0) + started.elapsed();
        loop {
            let _ = timeout(INTERVAL, self.ask_now.notified()).await;
            let connected = self.node.silences().into_keys();
            let is_alone = connected.len() == 0;
            let writers = connected.filter(|peer| self.node.may_write(peer)).collect();
            let asked = claims.due(&writers, now(), MAX_QUESTIONS);
            let answers = join_all(asked.iter().map(|peer| timeout(TIMEOUT, self.ask(*peer))));
            for (peer, answer) in asked.iter().zip(answers.await) {
                claims.on_answer(*peer, answer.ok().flatten(), now());
            }
            if is_alone && report.borrow().is_none() {
                continue;
            }
            let lost = claims.lost();
            let before = report.send_replace(Some(lost.clone())).unwrap_or_default();
            for (resource, peer) in &lost {
                if !before.contains_key(resource) {
                    tracing::warn!(%peer, kind = resource.kind, name = ?resource.name,
                        "a peer counts on a copy that this node lacks: run `aether doctor`");
                }
            }
        }
    }

    /// Returns what a peer counts on and this node lacks, or `None` if the peer didn't say.
    async fn ask(&self, peer: PeerId) -> Option<BTreeSet<Resource>> {
        let stream = self.node.open_stream(peer, STREAM).await.ok()?;
        let (_writer, mut reader) = stream.into_frames(MAX_FRAME);
        let claimed: Vec<Resource> = serde_json::from_slice(&reader.next().await.ok()??).ok()?;
        let held = self.held().await;
        let is_wanted = |one: &Resource| {
            let kind = self.kind(one).filter(|_| one.name.len() <= MAX_NAME);
            kind.is_some_and(|kind| !departures::has_left(&self.node, kind, &one.name))
        };
        let lacking = claimed.into_iter().filter(|one| !held.contains(one) && is_wanted(one));
        Some(lacking.take(MAX_FINDINGS).collect())
    }

    async fn answer_all(&self, incoming: Incoming) {
        let next = |mut incoming: Incoming| async { Some((incoming.next().await?, incoming)) };
        let answer = |stream| timeout(TIMEOUT, self.answer(stream)).map(drop);
        stream::unfold(incoming, next).for_each_concurrent(MAX_QUESTIONS, answer).await;
    }

    async fn answer(&self, stream: Stream) -> Option<()> {
        let asker = public_key(&stream.peer())?;
        let mut claimed = Vec::new();
        for replica in self.features.report().await.replicas {
            // A member that has halted may know only an earlier membership.
            if replica.has_member(asker).await && replica.halt().await.is_none() {
                claimed.push(resource(&*replica));
            }
        }
        let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
        writer.send(serde_json::to_vec(&claimed).ok()?.into()).await.ok()?;
        // Dropping the stream could discard data that is still in flight.
        reader.next().await.ok().map(drop)
    }
}

/// Ledgers and chains count as groups, because a group has no other kind until it has started.
fn resource(replica: &dyn Replicated) -> Resource {
    let cluster = replica.cluster();
    let kind = if cluster.kind.namespace.is_some() { cluster.kind } else { &GROUP };
    Resource { kind: kind.id.as_str().to_owned(), name: cluster.name.to_owned() }
}
