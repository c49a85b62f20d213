//! The exchange of founding transcripts between nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_core::{Hash, PublicKey};
use aether_light::Genesis;
use aether_mesh::{
    Call, Closed, Failure, Node, PeerId, ServeError, Service, ServiceHandle, identity,
};
use aether_store::Durability;
use ciborium::Value;
use futures::future::{BoxFuture, join_all};

use super::{
    error::FoundingError,
    proto::{Founding, Stage, Transcript},
    table::{Records, Table},
};
use crate::{env::now, search::Search, storage::chain::Chain};

/// The name of the service that exchanges transcripts.
const SERVICE: &str = "aether-groups";
const ENDPOINT: &str = "tell";

/// The timeout of one exchange.
const DEADLINE: Duration = Duration::from_secs(5);
/// The interval between exchanges while nothing changes here, since peers may have updates.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Table {
    /// Exchanges transcripts until the node stops.
    pub(super) async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.sync_foundings() => {}
            () = self.node.stopping() => {}
        }
    }

    /// Starts the service once this node takes part in a founding.
    ///
    /// Boxed, so that the service is compiled in this crate.
    pub(super) fn serve(self: &Arc<Self>) -> BoxFuture<'_, Result<(), ServeError>> {
        Box::pin(async move {
            if self.records.borrow().values().all(|record| record.founding.is_none()) {
                return Ok(());
            }
            let table = Arc::downgrade(self);
            let handler = move |call: Call<Value>| {
                let table = table.upgrade();
                async move { table.ok_or(Closed)?.on_call(&call.caller, call.value).await }
            };
            let service =
                Service::new().version(env!("CARGO_PKG_VERSION")).endpoint(ENDPOINT, handler);
            let serve =
                || async { self.node.serve(SERVICE, service).await.map(ServiceHandle::detach) };
            self.serving.get_or_try_init(serve).await.copied()
        })
    }

    async fn on_call(&self, caller: &PeerId, value: Value) -> Result<Value, Failure> {
        let wrong = || Failure::new(1, "malformed founding request: expected a hash and bytes");
        let from = identity::public_key(caller).ok_or_else(wrong)?;
        let [id, transcript] = <[Value; 2]>::try_from(value.into_array().map_err(|_| wrong())?)
            .map_err(|_| wrong())?
            .map(Value::into_bytes);
        let id: [u8; 32] = id.map_err(|_| wrong())?.try_into().map_err(|_| wrong())?;
        let transcript = Transcript::decode(&transcript.map_err(|_| wrong())?)?;
        let transcript = self.on_transcript(&Hash::from_bytes(id), &from, transcript).await?;
        let transcript = transcript
            .ok_or_else(|| Failure::new(2, "the node is not taking part in founding this group"))?;
        Ok(Value::Bytes(transcript.encode()))
    }

    /// Merges a peer's transcript and signs any steps that are due. Returns the resulting
    /// transcript, which is on disk, or `None` if this node is not in that founding.
    async fn on_transcript(
        &self,
        id: &Hash,
        from: &PublicKey,
        transcript: Transcript,
    ) -> Result<Option<Transcript>, FoundingError> {
        let log = self.log.lock().await;
        let Some(mut record) = self.get(id) else { return Ok(None) };
        let Some(founding) = &mut record.founding else { return Ok(None) };
        let had_signed = founding.has_signed(&self.me());
        let is_new = match founding.merge(from, transcript) {
            Ok(is_new) => is_new,
            Err(fault) => {
                let peer = identity::peer_id(from);
                tracing::warn!(%peer, %fault, "rejected a peer's invalid founding transcript");
                self.set_error(
                    id,
                    Some(format!("rejected the founding transcript from {peer}: {fault}")),
                );
                return Err(fault.into());
            }
        };
        // A signature that this node doesn't remember is from before it lost its disk.
        if !had_signed
            && founding.has_signed(&self.me())
            && let Some(Ok(group)) = founding.sealed().map(Genesis::id)
        {
            let store = self.node.store();
            store.commit(Chain::note_rejoined(store, &group)?, Durability::Synced).await?;
        }
        if record.last_error.take().is_some() {
            self.set_error(id, None);
        }
        let has_advanced = record.advance(self.node.secret_key());
        let transcript = record.founding.as_ref().map(|founding| founding.transcript().clone());
        if has_advanced || is_new {
            self.persist(&log, *id, Some(Arc::new(record))).await?;
        }
        Ok(transcript)
    }

    /// Syncs, in rounds, the foundings that are in progress or have changed since the last round.
    async fn sync_foundings(&self) {
        let mut before = Records::new();
        let mut searches = BTreeMap::new();
        loop {
            let records = self.records.borrow().clone();
            let foundings = records.values().filter_map(|record| record.founding.as_ref());
            let due = foundings.filter(|founding| {
                matches!(founding.stage(), Stage::Gathering { .. } | Stage::Signing { .. })
                    || before.get(founding.id()).and_then(|it| it.founding.as_ref())
                        != Some(founding)
            });
            let sync = |founding| {
                let search = searches.remove(Founding::id(founding)).unwrap_or_default();
                async move { Some((*founding.id(), self.sync_founding(founding, search).await?)) }
            };
            let syncs: Vec<_> = due.map(sync).collect();
            searches = join_all(syncs).await.into_iter().flatten().collect();
            before = records;
            let _ = tokio::time::timeout(POLL_INTERVAL, self.changed.notified()).await;
        }
    }

    /// Syncs the transcript of one founding. Participants contact the founder, and the founder
    /// contacts all participants. If the founder is unreachable they contact each other, and
    /// failing that any node that offers the service. Returns the search for one, if it goes on.
    async fn sync_founding(
        &self,
        founding: &Founding,
        mut search: Search<PublicKey>,
    ) -> Option<Search<PublicKey>> {
        let me = self.me();
        let others: Vec<_> = founding.joined().filter(|key| *key != me).collect();
        if !founding.is_founder() {
            let founder = founding.draft().founder;
            match self.exchange(founding, &founder).await {
                Ok(()) => return None,
                Err(why) => {
                    let why = format!("request to the founder failed: {why}");
                    self.set_error(founding.id(), Some(why));
                }
            }
        }
        if self.exchange_all(founding, &others).await || founding.is_founder() {
            return None;
        }
        let round = search.next_round(now(), self.servers().await);
        self.exchange_all(founding, &round).await;
        Some(search)
    }

    /// Exchanges transcripts with `others`. Returns whether any exchange succeeded.
    async fn exchange_all(&self, founding: &Founding, others: &[PublicKey]) -> bool {
        let asked = others.iter().map(|key| self.exchange(founding, key));
        let mut has_reply = false;
        for result in join_all(asked).await {
            match result {
                Ok(()) => has_reply = true,
                Err(why) => {
                    tracing::debug!(why, "failed to fetch a peer's founding transcript");
                }
            }
        }
        has_reply
    }

    /// Returns the other nodes that offer the service.
    async fn servers(&self) -> Vec<PublicKey> {
        let services = self.node.services().await.unwrap_or_default();
        let serving = services.iter().filter(|it| it.service == SERVICE);
        let others = serving.filter_map(|it| identity::public_key(&it.peer));
        others.filter(|key| *key != self.me()).collect()
    }

    async fn exchange(&self, founding: &Founding, key: &PublicKey) -> Result<(), String> {
        let transcript = call_peer(&self.node, founding, key).await?;
        let merged = self.on_transcript(founding.id(), key, transcript).await;
        merged.map(drop).map_err(|error| error_chain(&error))
    }

    /// Notifies the reachable participants that this node has left the founding.
    pub(super) async fn announce_leave(&self, founding: &Founding) {
        let (me, founder) = (self.me(), founding.draft().founder);
        let others = founding.joined().chain([founder]).filter(|key| *key != me);
        let others: BTreeSet<_> = others.collect();
        let calls = others.iter().map(|key| call_peer(&self.node, founding, key));
        let heard = join_all(calls).await.iter().filter(|answer| answer.is_ok()).count();
        tracing::info!(heard, of = others.len(), "abandoned founding a group");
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
    let bytes = answer.into_bytes().map_err(|_| "malformed reply: expected bytes".to_owned())?;
    Transcript::decode(&bytes).map_err(|error| error_chain(&error))
}

/// Formats an error with its sources.
fn error_chain(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
