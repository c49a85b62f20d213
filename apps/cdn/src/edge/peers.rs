//! The reports between the edges of a site.
//!
//! Two edges exchange a [`Report`] when they meet, after a write, and whenever one of them has
//! changed. In between, their nodes' heartbeat shows that the last report still holds. A partner's
//! edge exchanges one every second.

use std::time::Duration;

use aether_mesh::{CallFailed, Failure as Refusal, Multiaddr, PeerId};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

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

/// The interval at which an edge that waits for the others looks for them.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time that a client's request waits for an unresponsive edge.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);

/// The status message that two edges exchange.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    incarnation: u64,
    presence: Presence,
    /// The digest of the sender's settings and purges.
    digest: u64,
    /// The last change that the sender has applied.
    latest: Option<Change>,
    /// In a call, the sender's new writes. In a reply, all writes since the caller's cursor.
    writes: Vec<Write>,
    /// The last position in the sender's log of writes.
    last_write: u64,
    /// How far the sender has read the receiver's write log.
    cursor: Cursor,
    /// Set only between a partner's edge and one of the site's own edges.
    proof: Option<Proof>,
    /// Set by one of the site's own edges, until the receiver has answered it.
    introduction: Option<Introduction>,
}

pub(super) fn stranger() -> Refusal {
    Refusal::new(2, "request rejected: the caller is not an edge of this site")
}

impl Edge {
    pub(super) fn require_member(&self, peer: &PeerId) -> Result<(), Refusal> {
        self.state().is_member(peer).then_some(()).ok_or_else(stranger)
    }

    fn require_trusted(&self, peer: &PeerId) -> Result<(), Refusal> {
        self.state().is_trusted(peer).then_some(()).ok_or_else(stranger)
    }

    pub(super) fn on_hold(&self, caller: PeerId, folder: &str) -> Result<CopyState, Refusal> {
        self.require_trusted(&caller)?;
        let root = folder.parse().map_err(|_| Refusal::new(1, "invalid folder id"))?;
        Ok(self.hold(caller, root))
    }

    pub(super) async fn on_warm(
        &self,
        caller: PeerId,
        paths: Vec<String>,
    ) -> Result<Vec<String>, Refusal> {
        // Warming is expensive for the origin.
        self.require_trusted(&caller)?;
        Ok(self.prefetch_all(paths).await)
    }

    pub(super) async fn on_explain(
        &self,
        caller: PeerId,
        path: String,
    ) -> Result<Explanation, Refusal> {
        self.require_member(&caller)?;
        Ok(self.explain_here(&path).await)
    }

    pub(super) fn on_claim(&self, caller: PeerId, claim: Claim) -> Result<Vec<Holder>, Refusal> {
        self.require_member(&caller)?;
        // Responses are never fetched from a partner.
        let is_holder = self.state().is_trusted(&caller);
        Ok(self.inner.service.claims().claim(self.inner.loop_mark.0, caller, claim, is_holder))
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
        let call = self.call(&owner, "claim", &claim).deadline(CLIENT_TIMEOUT);
        call.await.inspect_err(|error| self.on_failure(&owner, error)).unwrap_or_default()
    }

    fn on_failure(&self, peer: &PeerId, error: &CallFailed) {
        tracing::debug!(%peer, %error, "request to another edge failed");
        let mut state = self.state();
        match error {
            CallFailed::Overloaded { .. } | CallFailed::Busy => return,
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
            digest: state.digest(),
            latest: state.purged.latest(),
            writes,
            last_write: state.writes.last_position(),
            cursor: state.roster.cursor(to),
            proof: self.proof_for(&state, to),
            introduction,
        }
    }

    pub(super) async fn on_report(
        &self,
        caller: PeerId,
        report: Report,
    ) -> Result<Report, Refusal> {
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
        let has_settings = !report.presence.obstacles.contains(&Obstacle::NoSettings);
        state.roster.hear(now, peer, report.incarnation, report.presence);
        state.roster.expect_writes(&peer, report.last_write);
        if has_settings && state.is_trusted(&peer) {
            state.compare(now, &peer, report.digest, report.latest);
        }
        partner.into_iter().for_each(|partner| state.roster.admit(&peer, partner));
        let site = format!("{}/", self.inner.site);
        let writes = report.writes.iter().filter(|write| write.address.starts_with(&site));
        let new: Vec<_> = writes.filter(|write| state.writes.note(now, write)).collect();
        drop(state);
        for write in new {
            let scope = Scope::Address(write.address.clone());
            self.inner.cache.purge(&Purge { scope, is_soft: false });
        }
        // A write request's report needs no further one at once.
        if report.writes.is_empty() {
            self.wake();
        }
        self.inner.updates.send_replace(());
        true
    }

    /// Exchanges reports with a peer. Returns its digest if it responded as an edge of the site.
    async fn exchange(&self, peer: PeerId, writes: Vec<Write>, deadline: Duration) -> Option<u64> {
        let limit = self.inner.service.directory().reports_to(&peer).filter(|_| writes.is_empty());
        let _turn = match limit {
            Some(limit) => limit.acquire_owned().await.ok(),
            None => None,
        };
        // Otherwise each of many sites would wait for the deadline in turn.
        (!self.inner.service.directory().is_silent(&peer)).then_some(())?;
        let revision = self.state().revise();
        let call = self.call::<Report>(&peer, "report", &self.report(&peer, writes));
        let reply = call.deadline(deadline).await;
        let reply = reply.inspect_err(|error| self.on_failure(&peer, error)).ok()?;
        let cursor = (reply.incarnation, reply.last_write);
        let digest = reply.digest;
        self.take_report(peer, reply).then_some(())?;
        self.state().roster.advance(&peer, cursor, revision);
        Some(digest)
    }

    /// Exchanges reports with a peer, and returns whether it responded as an edge of the site.
    pub(super) async fn poll(self, peer: PeerId) -> bool {
        let Some(digest) = self.exchange(peer, Vec::new(), PEER_TIMEOUT).await else {
            return false;
        };
        self.follow(peer, digest).await;
        true
    }

    /// Brings what this edge knows of itself and the others up to date. Returns the nodes that need
    /// a report. `is_round` is true once a second.
    pub(super) async fn maintain(
        &self,
        fixed_addresses: &[Multiaddr],
        is_round: bool,
    ) -> Vec<PeerId> {
        let site = &self.inner.site;
        // A partner can only discover the site's edges by polling nodes.
        let mut listed = match self.is_partner() {
            true => self.inner.service.directory().serving(site),
            false => self.peers(),
        };
        self.note_readiness();
        self.inner.known.remember(&self.state());
        let lost = self.inner.known.newly_lost(&self.state());
        if !lost.is_empty() {
            // This fails only if the node has stopped.
            let _ = self.inner.node.dial_all(lost).await;
        }
        let mut state = self.state();
        fixed_addresses.clone_into(&mut state.presence.fixed_addresses);
        state.roster.sweep(instant(), PEER_TIMEOUT, &listed);
        state.accept_unconfirmed_settings(instant());
        self.inner.updates.send_replace(());
        let revision = state.revise();
        // Only a report shows a partner that its ticket has been revoked.
        let polls_all = is_round && self.is_partner();
        listed.retain(|peer| polls_all || !state.roster.is_up_to_date(peer, revision));
        listed
    }

    /// Takes a node's heartbeat, with the incarnation of its edge of this site if it has one.
    pub(super) fn on_heartbeat(&self, peer: &PeerId, incarnation: Option<u64>, clock: u64) {
        let Some(incarnation) = incarnation else {
            self.lose(peer);
            return;
        };
        if !self.state().roster.confirm(instant(), peer, incarnation, clock) {
            self.wake();
        }
    }

    /// Notes that a node doesn't answer for this site. Returns whether it did so far.
    pub(super) fn lose(&self, peer: &PeerId) -> bool {
        let mut state = self.state();
        let has_answered = state.roster.answers(peer);
        if has_answered {
            state.roster.lose(peer);
            self.inner.updates.send_replace(());
        }
        has_answered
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
                let listed = self.peers();
                let is_synced = |peer| {
                    let state = self.state();
                    state.roster.is_synced(peer, state.digest())
                };
                if !listed.is_empty() && listed.iter().all(is_synced) {
                    return;
                }
                self.wake();
                sleep(SEARCH_INTERVAL).await;
            }
        };
        let _ = timeout(limit, caught_up).await;
    }
}
