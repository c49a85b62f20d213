//! The exchange of founding transcripts between nodes.

use std::{collections::BTreeSet, time::Duration};

use aether_core::{Hash, PublicKey};
use aether_mesh::{Call, Failure, Node, PeerId, Service, identity};
use ciborium::Value;
use futures::future::join_all;

use super::{GroupEntry, GroupTable, Groups, GroupsError};
use crate::{
    output::error_chain,
    proto::founding::{Founding, Stage, Transcript},
};

/// The name of the service that exchanges transcripts.
const SERVICE: &str = "aether-groups";
const ENDPOINT: &str = "tell";

/// The timeout of one exchange.
const DEADLINE: Duration = Duration::from_secs(5);
/// The maximum number of nodes probed for membership at a time.
const MAX_PROBES: usize = 16;

impl Groups {
    /// Starts the service once this node takes part in a founding.
    pub(super) async fn serve(&self, list: &mut GroupTable) -> Result<(), GroupsError> {
        let has_founding = list.groups.values().any(|entry| entry.founding().is_some());
        if !has_founding || list.is_serving {
            return Ok(());
        }
        let groups = self.clone();
        let handler = move |call: Call<Value>| {
            let groups = groups.clone();
            async move { groups.on_call(&call.caller, call.value).await }
        };
        let service = Service::new().version(env!("CARGO_PKG_VERSION")).endpoint(ENDPOINT, handler);
        self.0.node.serve(SERVICE, service).await?.detach();
        list.is_serving = true;
        Ok(())
    }

    async fn on_call(&self, caller: &PeerId, value: Value) -> Result<Value, Failure> {
        let wrong = || Failure::new(1, "what is told of a founding is a hash and bytes");
        let from = identity::public_key(caller).ok_or_else(wrong)?;
        let [id, transcript] = <[Value; 2]>::try_from(value.into_array().map_err(|_| wrong())?)
            .map_err(|_| wrong())?
            .map(Value::into_bytes);
        let id: [u8; 32] = id.map_err(|_| wrong())?.try_into().map_err(|_| wrong())?;
        let transcript = Transcript::decode(&transcript.map_err(|_| wrong())?)?;
        let transcript = self.on_transcript(&Hash::from_bytes(id), &from, transcript).await?;
        let transcript =
            transcript.ok_or_else(|| Failure::new(2, "it takes no part in that founding"))?;
        Ok(Value::Bytes(transcript.encode()))
    }

    /// Merges a peer's transcript and signs any steps that are due. Returns the resulting
    /// transcript, which is on disk, or `None` if this node is not in that founding.
    async fn on_transcript(
        &self,
        id: &Hash,
        from: &PublicKey,
        transcript: Transcript,
    ) -> Result<Option<Transcript>, GroupsError> {
        let mut list = self.0.list.lock().await;
        let Some(entry) = list.groups.get_mut(id) else { return Ok(None) };
        let mut record = entry.record.clone();
        let Some(founding) = &mut record.founding else { return Ok(None) };
        let heard = match founding.merge(from, transcript) {
            Ok(heard) => heard,
            Err(fault) => {
                let peer = identity::peer_id(from);
                tracing::warn!(%peer, %fault, "a node tells odd things of a founding");
                entry.last_error = Some(format!("{peer} isn't believed: {fault}"));
                return Err(fault.into());
            }
        };
        entry.last_error = None;
        let transcript = founding.transcript().clone();
        if !self.advance_founding(&mut record) && !heard {
            return Ok(Some(transcript));
        }
        self.persist(&list, id, Some(&record)).await?;
        let transcript = record.founding.as_ref().map(|founding| founding.transcript().clone());
        let entry = list.groups.get_mut(id).expect(super::LISTED);
        (entry.record, entry.needs_sync) = (record, true);
        self.try_start(&mut list, id).await;
        self.0.changed.notify_one();
        Ok(transcript)
    }

    /// Exchanges transcripts for all foundings that are in progress or have changed.
    pub(super) async fn sync_foundings(&self) {
        let mut all = Vec::new();
        for entry in self.0.list.lock().await.groups.values_mut() {
            let Some(founding) = entry.founding() else { continue };
            let goes_on =
                matches!(founding.stage(), Stage::Gathering { .. } | Stage::Signing { .. });
            if goes_on || entry.needs_sync {
                all.push(founding.clone());
            }
            entry.needs_sync = false;
        }
        join_all(all.iter().map(|founding| self.sync_founding(founding))).await;
    }

    /// Syncs one founding. Participants contact the founder, and the founder contacts all of them.
    /// Without the founder they contact each other, and failing that any node that offers the
    /// service.
    async fn sync_founding(&self, founding: &Founding) {
        let me = self.me();
        let others: Vec<_> = founding.joined().filter(|key| *key != me).collect();
        if !founding.is_founder() {
            let founder = founding.draft().founder;
            match self.exchange(founding, &founder).await {
                Ok(()) => return,
                Err(why) => self.set_founder_error(founding.id(), why).await,
            }
        }
        let has_reply = self.exchange_all(founding, &others).await;
        if !has_reply && !founding.is_founder() {
            let targets = self.probe_targets(founding.id()).await;
            self.exchange_all(founding, &targets).await;
        }
    }

    /// Exchanges transcripts with `others`. Returns whether any exchange succeeded.
    async fn exchange_all(&self, founding: &Founding, others: &[PublicKey]) -> bool {
        let asked = others.iter().map(|key| self.exchange(founding, key));
        let mut has_reply = false;
        for result in join_all(asked).await {
            match result {
                Ok(()) => has_reply = true,
                Err(why) => {
                    tracing::debug!(why, "a node doesn't tell what it knows of a founding");
                }
            }
        }
        has_reply
    }

    /// Returns some of the nodes that offer the service, rotating on each call.
    async fn probe_targets(&self, id: &Hash) -> Vec<PublicKey> {
        let services = self.0.node.services().await.unwrap_or_default();
        let serving = services.iter().filter(|it| it.service == SERVICE);
        let others = serving.filter_map(|it| identity::public_key(&it.peer));
        let others: Vec<_> = others.filter(|key| *key != self.me()).collect();
        let mut list = self.0.list.lock().await;
        let Some(GroupEntry { probed, .. }) = list.groups.get_mut(id) else { return Vec::new() };
        let first =
            std::mem::replace(probed, probed.wrapping_add(MAX_PROBES)) % others.len().max(1);
        others.iter().cycle().skip(first).take(others.len().min(MAX_PROBES)).copied().collect()
    }

    async fn exchange(&self, founding: &Founding, key: &PublicKey) -> Result<(), String> {
        let transcript = call_peer(&self.0.node, founding, key).await?;
        let heard = self.on_transcript(founding.id(), key, transcript).await;
        heard.map(drop).map_err(|error| error_chain(&error))
    }

    /// Notifies the reachable participants that this node has left the founding.
    pub(super) async fn announce_leave(&self, founding: &Founding) {
        let (me, founder) = (self.me(), founding.draft().founder);
        let others = founding.joined().chain([founder]).filter(|key| *key != me);
        let others: BTreeSet<_> = others.collect();
        let calls = others.iter().map(|key| call_peer(&self.0.node, founding, key));
        let heard = join_all(calls).await.iter().filter(|answer| answer.is_ok()).count();
        tracing::info!(heard, of = others.len(), "gave up a founding");
    }

    async fn set_founder_error(&self, id: &Hash, why: String) {
        if let Some(GroupEntry { last_error, .. }) = self.0.list.lock().await.groups.get_mut(id) {
            *last_error = Some(format!("the founder can't be asked: {why}"));
        }
    }
}

/// Sends the transcript to a peer, and returns the peer's transcript.
async fn call_peer(
    node: &Node,
    founding: &Founding,
    key: &PublicKey,
) -> Result<Transcript, String> {
    let transcript = Value::Bytes(founding.transcript().encode());
    let request = Value::Array(vec![Value::Bytes(founding.id().as_bytes().to_vec()), transcript]);
    let call = node.client(SERVICE).call::<Value>(ENDPOINT, &request);
    let call = call.peer(&identity::peer_id(key)).deadline(DEADLINE).idempotent();
    let answer = call.await.map_err(|error| error_chain(&error))?;
    let bytes = answer.into_bytes().map_err(|_| "it answers no bytes".to_owned())?;
    Transcript::decode(&bytes).map_err(|error| error_chain(&error))
}
