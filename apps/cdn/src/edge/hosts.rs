//! The calls by which the hosts of a site's edges pass on certificates and challenge responses.
//! An edge only carries them, and says who is calling. The mesh authenticates and encrypts them.

use std::time::Duration;

use aether_mesh::{CallFailed, Failure as Refusal, PeerId};
use ciborium::Value;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::{mpsc, oneshot};

use super::{Edge, service::endpoints::NO_ENDPOINT, state::State};

/// How long a host has to reply.
pub(crate) const HOST_TIMEOUT: Duration = Duration::from_secs(3);

/// What another edge is to the site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// One of the site's own edges, which could write to the site's space.
    Own,
    /// The edge of a partner that is allowed the site's certificates.
    PartnerWithCertificates,
    Partner,
}

/// A call from another edge of a site. Dropping `reply` refuses it.
pub(crate) struct HostCall {
    /// This node's edge of that site.
    pub(crate) edge: Edge,
    pub(crate) caller: Role,
    pub(crate) request: Value,
    pub(crate) reply: oneshot::Sender<Value>,
}

/// Why a call to another edge's host has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoReply {
    /// The edge was built without the feature `hosting`.
    Unsupported,
    /// The edge has no host yet, and so serves no client.
    Starting,
    /// The edge is unreachable, or doesn't know this one yet.
    Failed,
}

impl Edge {
    /// Sends the calls of other hosts to a queue.
    pub(crate) fn forward_host_calls(&self, queue: mpsc::Sender<HostCall>) {
        self.state().host_calls = Some(queue);
    }

    fn role(&self, state: &State, peer: &PeerId) -> Option<Role> {
        if state.is_trusted(peer) {
            return Some(Role::Own);
        }
        let (name, secret) = state.roster.partner(peer).filter(|_| state.is_member(peer))?;
        Some(match self.allows_certificates(name, *secret) {
            true => Role::PartnerWithCertificates,
            false => Role::Partner,
        })
    }

    /// Returns the number of the site's own edges that this edge knows of, including those that are
    /// gone. A partner's edge doesn't count itself.
    pub(crate) fn known_edges(&self) -> usize {
        self.state().edges.len()
    }

    /// Returns the other edges that respond, and whether each is one of the site's own.
    pub(crate) fn responsive_edges(&self) -> Vec<(PeerId, bool)> {
        let state = self.state();
        let peers = state.roster.statuses(None).map(|status| status.peer);
        let peers = peers.filter(|peer| state.roster.answers(peer) && state.is_member(peer));
        peers.map(|peer| (peer, state.is_trusted(&peer))).collect()
    }

    pub(crate) async fn call_host<R: DeserializeOwned + Send + 'static>(
        &self,
        peer: PeerId,
        request: &impl Serialize,
    ) -> Result<R, NoReply> {
        let call = self.call::<Option<R>>(&peer, "host", request);
        match call.deadline(HOST_TIMEOUT).await {
            Ok(reply) => reply.ok_or(NoReply::Starting),
            Err(CallFailed::Service(refusal)) if refusal.code == NO_ENDPOINT => {
                Err(NoReply::Unsupported)
            }
            Err(error) => {
                tracing::debug!(%peer, %error, "request to another edge's host failed");
                Err(NoReply::Failed)
            }
        }
    }

    pub(super) async fn on_host_call(
        self,
        peer: PeerId,
        request: Value,
    ) -> Result<Option<Value>, Refusal> {
        let refused = || Refusal::new(2, "request rejected by the edge's host");
        let (caller, queue) = {
            let state = self.state();
            (self.role(&state, &peer).ok_or_else(refused)?, state.host_calls.clone())
        };
        let Some(queue) = queue else { return Ok(None) };
        let (reply, replied) = oneshot::channel();
        let call = HostCall { edge: self, caller, request, reply };
        queue.send(call).await.map_err(|_| refused())?;
        replied.await.map(Some).map_err(|_| refused())
    }
}
