//! The nodes that have an app, in whichever private mesh they are.
//!
//! Whoever has an app's link, or one of its tickets, knows its [`AppKey`]. Two nodes *greet* each
//! other by sending their proofs of that key on a stream, the one that has opened it first. Each
//! then accepts the other: it may fetch the app's files, and learns of the app's other nodes. It
//! gets nothing else, and later releases only with the link.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use aether_core::{Domain, Hash};
use aether_crdt::serve_streams;
use aether_mesh::{Multiaddr, PeerId, Share, Stream, overlay::proto::Subject};
use aether_node_api::problem::Problem;
use aether_node_frame::server::Listeners;
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{AppHost, link::Series, pins::Pin, registry::Record, run_until_stop};

const STREAM: &str = "app-peers/1";
const KEY: Domain = Domain::new("aether 2027-01 app key v1");
const PROOF: Domain = Domain::new("aether 2027-01 app key proof v1");
const MAX_FRAME: usize = 256;
const MAX_ANSWERING: usize = 64;
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// How often newly connected nodes are greeted, and in which of those rounds all of them are.
const INTERVAL: Duration = Duration::from_secs(2);
const REPEAT_ROUNDS: usize = 30;
/// How long a node that needs an app's files looks for a node that has them.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// For how many rounds of that search it waits for the publisher, before any other node will do.
const PUBLISHER_ROUNDS: usize = 20;

/// A secret that all tickets of an app have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AppKey {
    publisher: PeerId,
    secret: Hash,
}

impl AppKey {
    pub(super) fn new(publisher: PeerId, series_id: &str) -> Self {
        let secret =
            KEY.hasher().update(&publisher.to_bytes()).update(series_id.as_bytes()).finish();
        Self { publisher, secret }
    }

    /// Returns the key of an app, unless it was never published.
    fn of(app: &Record) -> Option<Self> {
        let id = app.series_id.clone().or_else(|| app.series.as_ref().map(Series::id))?;
        Some(Self::new(app.publisher, &id))
    }

    pub(super) fn subject(&self) -> Subject {
        Subject::new("app", self.secret.as_bytes())
    }

    fn proof(&self, from: PeerId, to: PeerId) -> Hash {
        let mut hasher = PROOF.hasher();
        hasher.update(self.secret.as_bytes()).update(&from.to_bytes()).update(&to.to_bytes());
        hasher.finish()
    }
}

/// The shares of the apps that this node has.
#[derive(Default)]
pub(super) struct Shares(Mutex<BTreeMap<AppKey, Share>>);

impl Shares {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<AppKey, Share>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The nodes of an app that is being opened or updated. If this node doesn't have the app in the
/// end, dropping it forgets them.
pub(super) struct AppPeers<'a> {
    host: &'a AppHost,
    key: AppKey,
    pub(super) share: Share,
}

impl Drop for AppPeers<'_> {
    fn drop(&mut self) {
        self.host.shares.lock().entry(self.key).or_insert_with(|| self.share.clone());
        self.host.review_shares();
    }
}

impl AppPeers<'_> {
    /// Greets the nodes that may have the app's files, unless the publisher is in this node's mesh.
    pub(super) async fn greet_holders(&self) {
        let Self { host, key, share } = self;
        let search = async {
            let mut asked = BTreeSet::new();
            let mut found: Vec<PeerId> = Vec::new();
            for round in 0.. {
                let is_late = round >= PUBLISHER_ROUNDS;
                if !host.node.is_outsider(&key.publisher)
                    || found.iter().any(|peer| is_late || *peer == key.publisher)
                {
                    return;
                }
                sleep(SEARCH_INTERVAL).await;
                let mut peers = if is_late { host.connected().await } else { share.connected() };
                peers.retain(|peer| asked.insert(*peer));
                let greetings = peers.into_iter().map(|peer| host.greet(*key, share, peer));
                found.extend(join_all(greetings).await.into_iter().flatten());
            }
        };
        // If nobody is found, the download says so.
        let _ = timeout(SEARCH_TIMEOUT, search).await;
    }
}

pub(super) async fn start(host: &Arc<AppHost>, listeners: &mut Listeners) -> anyhow::Result<()> {
    if !host.node.is_private() {
        return Ok(());
    }
    host.review_shares();
    let incoming = host.node.accept_shared_streams(STREAM).await?;
    let answering = Arc::clone(host);
    let serve = move |stream| {
        let host = Arc::clone(&answering);
        async move { timeout(GREETING_TIMEOUT, host.answer_greeting(stream)).await.ok()? }
    };
    run_until_stop(listeners, serve_streams(host.node.clone(), incoming, MAX_ANSWERING, serve));
    run_until_stop(listeners, Arc::clone(host).greet_all());
    Ok(())
}

impl AppHost {
    /// Dials the nodes of an app.
    pub(super) async fn peers_of(
        &self,
        key: AppKey,
        addresses: Vec<Multiaddr>,
    ) -> Result<AppPeers<'_>, Problem> {
        let peers = AppPeers { host: self, key, share: self.node.share(key.subject()) };
        peers.share.dial(addresses).await?;
        Ok(peers)
    }

    /// Returns all connected peers, members or not.
    pub(super) async fn connected(&self) -> Vec<PeerId> {
        let connections = self.node.status().await.into_iter().flat_map(|of| of.connections);
        connections.map(|connection| connection.peer).collect()
    }

    /// Shares the files of the registry's apps, and forgets the nodes of all other apps.
    pub(super) fn review_shares(&self) {
        let mut shares = self.shares.lock();
        let before = std::mem::take(&mut *shares);
        let keys: Vec<_> = self.registry.read(|apps| {
            let with_key = |(name, app): (&String, _)| Some((name.clone(), AppKey::of(app)?));
            apps.served.iter().filter_map(with_key).collect()
        });
        for (name, key) in keys {
            let share = shares.entry(key).or_insert_with(|| self.node.share(key.subject()));
            share.offer(&Pin::Served.name(&name));
        }
        let gone = before.iter().filter(|(key, _)| !shares.contains_key(*key));
        gone.for_each(|(_, share)| share.forget());
    }

    async fn answer_greeting(&self, stream: Stream) -> Option<()> {
        let peer = stream.peer();
        let me = self.node.id();
        let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
        let proof = Hash::from_bytes(*reader.next().await.ok()??.first_chunk()?);
        let shares = self.shares.lock().clone();
        let (key, share) = shares.into_iter().find(|(key, _)| key.proof(peer, me) == proof)?;
        share.accept(peer);
        writer.send(key.proof(me, peer).as_bytes().to_vec().into()).await.ok()?;
        // The peer closes the stream once it has the answer.
        reader.next().await.ok().map(drop)
    }

    /// Returns the peer if it has the app.
    async fn greet(&self, key: AppKey, share: &Share, peer: PeerId) -> Option<PeerId> {
        let me = self.node.id();
        let call = async {
            let stream = self.node.open_shared_stream(peer, STREAM).await.ok()?;
            let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
            writer.send(key.proof(me, peer).as_bytes().to_vec().into()).await.ok()?;
            Some(Hash::from_bytes(*reader.next().await.ok()??.first_chunk()?))
        };
        let proof = timeout(GREETING_TIMEOUT, call).await.ok()??;
        (proof == key.proof(peer, me)).then(|| share.accept(peer)).map(|()| peer)
    }

    /// Greets each app's nodes when they connect, so that all know where the others are.
    async fn greet_all(self: Arc<Self>) {
        let mut greeted = BTreeSet::new();
        for round in 0_usize.. {
            let shares = self.shares.lock().clone();
            let mut present = BTreeSet::new();
            for (key, share) in &shares {
                // A share lists nobody while it has no outsider.
                let at_home = Some(key.publisher).filter(|peer| !self.node.is_outsider(peer));
                let peers = share.connected().into_iter().chain(at_home);
                present.extend(peers.map(|peer| (*key, peer)));
            }
            if round.is_multiple_of(REPEAT_ROUNDS) {
                greeted.clear();
            }
            let new = present.difference(&greeted).filter(|(_, peer)| *peer != self.node.id());
            join_all(new.map(|(key, peer)| self.greet(*key, &shares[key], *peer))).await;
            greeted = present;
            sleep(INTERVAL).await;
        }
    }
}
