//! The task that takes a node's foundings forward.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use aether_core::{Hash, PublicKey};
use aether_light::Genesis;
use aether_mesh::{Closed, identity};
use aether_store::Durability;
use aether_task::Spawn as _;
use futures::future::{BoxFuture, join_all};
use tokio_util::sync::CancellationToken;

use super::{
    error::FoundingError,
    exchange::{self, call_peer, error_chain},
    membership::Membership,
    proto::{Founding, Stage, Transcript},
    table::{Records, Table},
};
use crate::{env::now, participants::Participants, search::Search, storage::chain::Chain};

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

    /// Attends to the records that are new, and no longer to those that are gone.
    ///
    /// Boxed, so that the tasks are compiled in this crate.
    pub(super) fn serve(self: &Arc<Self>) -> BoxFuture<'_, Result<(), FoundingError>> {
        Box::pin(async move {
            let mut attended = self.attended.lock().await;
            let records = self.records.borrow().clone();
            attended.retain(|key, _| records.contains_key(key));
            for (key, record) in &records {
                if let Entry::Vacant(entry) = attended.entry(*key) {
                    entry.insert(self.attend(record).await?.drop_guard());
                }
            }
            if records.values().any(|record| record.founding.is_some()) {
                self.offer_service().await?;
            }
            Ok(())
        })
    }

    /// Stays in touch with a record's participants, also while its group is closed, and answers
    /// those of its founding. Returns the token that ends this.
    async fn attend(self: &Arc<Self>, record: &Membership) -> Result<CancellationToken, Closed> {
        let key = record.key();
        let participants = Participants::new(&self.node, &key);
        let mut incoming = None;
        if record.founding.is_some() {
            let channel = exchange::channel(&key);
            incoming = Some(participants.listen_proved(&channel).await.map_err(|_| Closed)?);
        }
        let table = self.clone();
        let attending = async move {
            let answering = async {
                table.answer_all(&key, incoming?).await;
                Some(())
            };
            tokio::select! {
                Some(()) = answering => {}
                () = participants.node().stopping() => {}
            }
        };
        let left = CancellationToken::new();
        self.node.runtime().spawn_task(left.clone().run_until_cancelled_owned(attending));
        Ok(left)
    }

    /// Merges a peer's transcript and signs any steps that are due. Returns the resulting
    /// transcript, which is on disk, or `None` if this node is not in that founding.
    pub(super) async fn on_transcript(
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
    /// failing that any node that may have the draft. Returns the search for one, if it goes on.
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
        let known = Participants::new(&self.node, founding.id()).to_ask().await;
        let round =
            search.next_round(now(), known.iter().filter_map(identity::public_key).collect());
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
