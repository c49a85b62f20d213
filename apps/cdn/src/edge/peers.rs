//! The calls between the edges of a site.
//!
//! Each pair of edges exchanges a [`Report`] once a second, and immediately after a write or a
//! state change. This tells each edge which others are responsive, and which writes it has missed.

use std::{collections::BTreeSet, future::ready, time::Duration};

use aether_mesh::{Call, CallFailed, Failure as Refusal, PeerId, Service, services::Code};
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::{
    Edge, Location, Obstacle, PEER_TIMEOUT, Receipt,
    claims::{Claim, Holder},
    copies::CopyState,
    introductions::Introduction,
    partners::Proof,
    roster::{Change, Cursor, Presence},
    writes::Write,
};
use crate::{
    cache::Explanation,
    clock::instant,
    purge::{Purge, Scope},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time that a client's request waits for an unresponsive edge.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum concurrent calls that an edge serves.
const MAX_CALLS: u32 = 1024;

/// The status message that two edges exchange.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    incarnation: u64,
    presence: Presence,
    /// The digest of the sender's settings and purges.
    digest: u64,
    /// The last change that the sender has applied.
    #[serde(default)]
    latest: Option<Change>,
    /// In a call, the sender's new writes. In a reply, all writes since the caller's cursor.
    writes: Vec<Write>,
    /// In a reply, the last position in the sender's log of writes.
    last_write: u64,
    /// How far the sender has read the receiver's write log.
    cursor: Cursor,
    /// Set only between a partner's edge and one of the site's own edges.
    proof: Option<Proof>,
    /// Set by one of the site's own edges, until the receiver has answered it.
    #[serde(default)]
    introduction: Option<Introduction>,
}

fn stranger() -> Refusal {
    Refusal::new(2, "request rejected: the caller is not an edge of this site")
}

impl Edge {
    /// Returns the endpoints that the other edges call.
    pub(super) fn service(&self) -> Service {
        /// Wraps a handler so that each call gets its own clone of this edge's handle.
        fn with<A, F>(
            edge: &Edge,
            handler: fn(Edge, Call<A>) -> F,
        ) -> impl Fn(Call<A>) -> F + use<A, F> {
            let edge = edge.clone();
            move |call| handler(edge.clone(), call)
        }
        let service = Service::new();
        #[cfg(feature = "hosting")]
        let service = service.endpoint(super::hosts::ENDPOINT, with(self, Self::on_host_call));
        service
            .concurrency(MAX_CALLS)
            .endpoint("report", with(self, Self::on_report))
            .endpoint(
                "claim",
                with(self, |edge, call: Call<Claim>| ready(edge.on_claim(call.caller, call.value))),
            )
            .endpoint("purged", with(self, Self::on_purged))
            .endpoint("applied", with(self, Self::on_applied))
            .endpoint("rows", with(self, |edge, call| ready(edge.on_rows(call, false))))
            .endpoint("rows-with-dns", with(self, |edge, call| ready(edge.on_rows(call, true))))
            .endpoint("hold", with(self, |edge, call| ready(edge.on_hold(&call))))
            .endpoint(
                "serves",
                with(self, |edge, call| ready(Ok::<_, Refusal>(edge.first_served(call.value)))),
            )
            .endpoint("warm", with(self, Self::on_warm))
            .endpoint("explain", with(self, Self::on_explain))
    }

    pub(super) fn require_member(&self, peer: &PeerId) -> Result<(), Refusal> {
        self.state().is_member(peer).then_some(()).ok_or_else(stranger)
    }

    async fn on_purged(self, call: Call<(String, u64)>) -> Result<usize, Refusal> {
        Ok(self.applied(call.caller, &[call.value]).await.iter().sum())
    }

    async fn on_applied(self, call: Call<Vec<(String, u64)>>) -> Result<Vec<usize>, Refusal> {
        Ok(self.applied(call.caller, &call.value).await)
    }

    fn on_hold(&self, call: &Call<String>) -> Result<CopyState, Refusal> {
        self.state().is_trusted(&call.caller).then_some(()).ok_or_else(stranger)?;
        let root = call.value.parse().map_err(|_| Refusal::new(1, "invalid folder id"))?;
        Ok(self.hold(call.caller, root))
    }

    async fn on_warm(self, call: Call<Vec<String>>) -> Result<Vec<String>, Refusal> {
        // Warming is expensive for the origin.
        self.state().is_trusted(&call.caller).then_some(()).ok_or_else(stranger)?;
        Ok(self.prefetch_all(call.value).await)
    }

    async fn on_explain(self, call: Call<String>) -> Result<Explanation, Refusal> {
        self.require_member(&call.caller)?;
        Ok(self.explain_here(&call.value).await)
    }

    fn on_claim(&self, caller: PeerId, claim: Claim) -> Result<Vec<Holder>, Refusal> {
        self.require_member(&caller)?;
        let mut state = self.state();
        let holders = state.claims.holders(caller, claim);
        // Responses are never fetched from a partner.
        if state.is_trusted(&caller) {
            state.claims.record(caller, claim);
        }
        Ok(holders)
    }

    /// Claims a URL at the edge that owns it, and returns the edges that have claimed it before.
    pub(super) async fn claim(&self, claim: Claim) -> Vec<Holder> {
        let me = self.inner.node.id();
        let owner = {
            let state = self.state();
            claim
                .owner(state.roster.cooperating().chain([me]).filter(|edge| state.is_trusted(edge)))
        };
        let Some(owner) = owner.filter(|owner| *owner != me) else {
            return self.on_claim(me, claim).unwrap_or_default();
        };
        let call = self.inner.client.call("claim", &claim).peer(&owner).deadline(CLIENT_TIMEOUT);
        call.await.inspect_err(|error| self.on_failure(&owner, error)).unwrap_or_default()
    }

    fn on_failure(&self, peer: &PeerId, error: &CallFailed) {
        tracing::debug!(%peer, %error, "request to another edge failed");
        let mut state = self.state();
        match error {
            CallFailed::Overloaded { .. } | CallFailed::Busy => return,
            // The peer runs an earlier release, which lacks the endpoint.
            CallFailed::Refused(error)
                if error.code == Code::NotFound && state.is_trusted(peer) =>
            {
                state.roster.hear(instant(), *peer, None);
            }
            CallFailed::Service(_) if self.is_partner() && state.roster.answers(peer) => {
                tracing::warn!(
                    %peer,
                    "another edge rejected this edge's request: its partner ticket may be revoked"
                );
                state.roster.lose(peer);
            }
            _ => state.roster.lose(peer),
        }
        self.inner.updates.send_replace(());
    }

    fn report(&self, to: &PeerId, writes: Vec<Write>) -> Report {
        let introduction = self.introduction_to(to);
        let mut state = self.state();
        Report {
            incarnation: self.inner.incarnation,
            presence: state.next_presence(),
            digest: state.digest,
            latest: state.latest.clone(),
            writes,
            last_write: 0,
            cursor: state.roster.cursor(to),
            proof: self.proof_for(&state, to),
            introduction,
        }
    }

    async fn on_report(self, call: Call<Report>) -> Result<Report, Refusal> {
        let Call { caller, value: report, .. } = call;
        if let Some(introduction) = &report.introduction {
            self.on_introduction(&caller, introduction).await;
        }
        let (incarnation, number) = report.cursor;
        self.take_report(caller, report).then_some(()).ok_or_else(stranger)?;
        let known = if incarnation == self.inner.incarnation { number } else { 0 };
        let (writes, last_write) = self.state().writes.since(known);
        Ok(Report { last_write, ..self.report(&caller, writes) })
    }

    /// Applies a report if it is from an edge of the site, and returns whether it was.
    fn take_report(&self, peer: PeerId, report: Report) -> bool {
        let mut state = self.state();
        let now = instant();
        let partner = report.proof.and_then(|proof| self.check_proof(&mut state, &peer, &proof));
        if partner.is_none() && !state.is_member(&peer) {
            return false;
        }
        let is_news = !state.roster.answers(&peer);
        let has_settings = !report.presence.obstacles.contains(&Obstacle::NoSettings);
        state.roster.hear(now, peer, Some((report.incarnation, report.presence)));
        if has_settings && state.is_trusted(&peer) {
            let had_settings = !state.condition.awaits_settings;
            state.compare(now, &peer, report.digest, report.latest);
            if !had_settings {
                self.inner.updates.send_replace(());
            }
        }
        partner.into_iter().for_each(|partner| state.roster.admit(&peer, partner));
        let site = format!("{}/", self.inner.service);
        let writes = report.writes.iter().filter(|write| write.address.starts_with(&site));
        let new: Vec<_> = writes.filter(|write| state.writes.note(now, write)).collect();
        drop(state);
        for write in new {
            let scope = Scope::Address(write.address.clone());
            self.inner.cache.purge(&Purge { scope, is_soft: false });
        }
        if is_news {
            self.inner.updates.send_replace(());
            self.inner.poll_now.notify_one();
        }
        true
    }

    /// Exchanges reports with a peer. Returns its digest if it responded as an edge of the site.
    async fn exchange(&self, peer: PeerId, writes: Vec<Write>, deadline: Duration) -> Option<u64> {
        let call = self.inner.client.call::<Report>("report", &self.report(&peer, writes));
        let reply = call.peer(&peer).deadline(deadline).await;
        let reply = reply.inspect_err(|error| self.on_failure(&peer, error)).ok()?;
        let cursor = (reply.incarnation, reply.last_write);
        let digest = reply.digest;
        self.take_report(peer, reply).then_some(())?;
        self.state().roster.advance(&peer, cursor);
        Some(digest)
    }

    /// Polls each of the other edges once a second, for as long as this one runs.
    pub(super) async fn poll_peers(self) {
        let mut polls = FuturesUnordered::new();
        let mut asked = BTreeSet::new();
        let mut ticks = interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let poll = async |peer| {
            if let Some(digest) = self.exchange(peer, Vec::new(), PEER_TIMEOUT).await {
                self.follow(peer, digest).await;
            }
            peer
        };
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                () = self.inner.poll_now.notified() => {}
                Some(peer) = polls.next() => {
                    asked.remove(&peer);
                    continue;
                }
            }
            // A partner can only discover the site's edges by polling nodes.
            let listed =
                if self.is_partner() { self.instances().await } else { self.peers().await };
            self.note_readiness();
            self.remember_edges();
            self.note_fixed_addresses().await;
            self.seek_lost_edges().await;
            let mut state = self.state();
            state.roster.sweep(instant(), PEER_TIMEOUT, &listed);
            state.accept_unconfirmed_settings(instant());
            self.inner.links.retain(|peer| state.roster.knows(peer));
            self.inner.updates.send_replace(());
            polls.extend(listed.into_iter().filter(|peer| asked.insert(*peer)).map(&poll));
        }
    }

    /// Sends a report to all responsive edges, and waits for their replies.
    async fn announce(&self, writes: Vec<Write>) -> Receipt {
        let started = instant();
        let peers: Vec<PeerId> = {
            let state = self.state();
            state.roster.cooperating().filter(|peer| state.is_member(peer)).collect()
        };
        let told = peers.iter().map(|peer| self.exchange(*peer, writes.clone(), CLIENT_TIMEOUT));
        let done = join_all(told).await.into_iter().flatten().count();
        let took = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Receipt { edges: 1 + peers.len(), done: 1 + done, responses: 0, took }
    }

    /// Makes the other edges invalidate the URLs that a write request has changed.
    pub(super) async fn announce_writes(&self, addresses: &[String]) {
        let log =
            |address: &String| self.state().writes.add(instant(), self.inner.incarnation, address);
        self.announce(addresses.iter().map(log).collect()).await;
    }

    async fn change_presence(&self, change: impl FnOnce(&mut Presence)) -> Receipt {
        {
            let presence = &mut self.state().presence;
            change(presence);
            presence.version += 1;
        }
        self.announce(Vec::new()).await
    }

    /// Announces to the other edges where clients can reach this edge, and that it is ready to
    /// serve clients.
    pub async fn set_location(&self, location: Location) -> Receipt {
        self.change_presence(|presence| presence.location = Some(location)).await
    }

    /// Announces to the other edges that this edge is draining, or no longer is. A draining edge
    /// still serves the clients that connect.
    pub async fn set_draining(&self, is_draining: bool) -> Receipt {
        self.change_presence(|presence| presence.is_draining = is_draining).await
    }

    /// Waits until the other edges have told this edge about the purges and write requests that it
    /// missed, or until the timeout expires. If the cache has a disk tier, call this after a
    /// restart, before serving clients.
    pub async fn wait_for_edges(&self, limit: Duration) {
        let caught_up = async {
            while self.state().edges.len() > 1 || self.is_partner() {
                let listed = self.peers().await;
                let is_synced = |peer| {
                    let state = self.state();
                    state.roster.is_synced(peer, state.digest)
                };
                if !listed.is_empty() && listed.iter().all(is_synced) {
                    return;
                }
                self.inner.poll_now.notify_one();
                sleep(POLL_INTERVAL / 10).await;
            }
        };
        let _ = timeout(limit, caught_up).await;
    }
}
