//! Asking a space's peers which files they hold.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{BlobId, backoff::Backoff};
use aether_mesh::{PeerId, blobs::Circle as _, identity::peer_id};
use futures::{StreamExt as _, stream};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{sleep, timeout},
};

use super::{
    error::Result,
    files::{Files, PATIENCE},
    proto::{Holding, MAX_ASKED, Request},
    record::Attachment,
    service::STREAM,
};
use crate::replication::{Space, WriteFailed, proto::replica::WriteError};

/// Number of peers that are asked at a time.
const MAX_ASKING: usize = 16;
/// The delays before a caller that waits asks again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// Returns how long an answer may take. Verifying gets a second more for each MiB.
pub(super) fn patience(request: &Request) -> Duration {
    match request {
        Request::Verify(_, (_, size)) => PATIENCE + Duration::from_secs(size >> 20),
        _ => PATIENCE,
    }
}

/// Returns the keepers of this node's person in a space.
pub(super) async fn own_keepers(space: &Space) -> BTreeSet<PeerId> {
    let keepers = space.visit(|replica, _| replica.own_keepers()).await;
    keepers.iter().flatten().map(peer_id).collect()
}

impl Files {
    async fn ask(&self, peer: PeerId, request: &Request) -> Option<(PeerId, Vec<u8>)> {
        let mut stream = self.node.open_shared_stream(peer, STREAM).await.ok()?;
        if !self.members().may_read(peer).await {
            return None;
        }
        stream.write_all(&request.frame()).await.ok()?;
        stream.flush().await.ok()?;
        let mut answer = vec![0; request.files().len()];
        stream.read_exact(&mut answer).await.ok()?;
        Some((peer, answer))
    }

    /// Returns, for each file of a request, up to `enough` peers that hold it at least so firmly.
    pub(super) async fn holders(
        &self,
        request: &Request,
        least: Holding,
        enough: usize,
    ) -> Vec<Vec<PeerId>> {
        self.holders_among(self.members().peers().await, request, least, enough).await
    }

    async fn holders_among(
        &self,
        peers: Vec<PeerId>,
        request: &Request,
        least: Holding,
        enough: usize,
    ) -> Vec<Vec<PeerId>> {
        let mut holders = vec![Vec::new(); request.files().len()];
        let peers = stream::iter(peers);
        let asking = peers.map(|peer| timeout(patience(request), self.ask(peer, request)));
        let mut answers = asking.buffer_unordered(MAX_ASKING);
        while holders.iter().any(|found| found.len() < enough) {
            let Some(answer) = answers.next().await else { break };
            let Ok(Some((peer, answer))) = answer else { continue };
            for (found, byte) in holders.iter_mut().zip(answer) {
                if Holding::from_byte(byte) >= least && found.len() < enough {
                    found.push(peer);
                }
            }
        }
        holders
    }

    pub(super) async fn is_kept_by(&self, peer: PeerId, file: &Attachment) -> bool {
        let request = Request::Ask(self.id(), vec![(file.id, file.stored_size())]);
        let answer = timeout(PATIENCE, self.ask(peer, &request)).await.ok().flatten();
        answer.is_some_and(|(_, answer)| answer == [Holding::Kept as u8])
    }

    async fn holder(&self, file: &Attachment) -> Option<PeerId> {
        let request = Request::Ask(self.id(), vec![(file.id, file.stored_size())]);
        self.holders(&request, Holding::Cached, 1).await.pop()?.pop()
    }

    /// Waits for a peer that has a file. Returns `None` if this node has it.
    pub(super) async fn find(&self, file: &Attachment, limit: Duration) -> Result<Option<PeerId>> {
        let search = async {
            let mut backoff = BACKOFF;
            let mut partners = 4;
            while self.holding(file) == Holding::Missing {
                if let Some(peer) = self.holder(file).await {
                    return Some(peer);
                }
                self.members().seek_more(&mut partners).await;
                sleep(backoff.next_delay()).await;
            }
            None
        };
        timeout(limit, search).await.map_err(|_| file.unavailable())
    }

    /// Counts the files that neither this node nor a connected one has.
    pub(super) async fn unavailable(&self) -> Result<usize> {
        let missing = self.blocking(|files| files.held_as(Holding::Missing)).await?;
        let mut count = 0;
        for some in Vec::from_iter(missing).chunks(MAX_ASKED) {
            let ask = Request::Ask(self.id(), some.to_vec());
            count += self
                .holders(&ask, Holding::Cached, 1)
                .await
                .iter()
                .filter(|found| found.is_empty())
                .count();
        }
        Ok(count)
    }

    /// Returns for each file whether this node or a connected one has it.
    pub(super) async fn are_held(&self, files: &[Attachment]) -> Vec<bool> {
        let is_missing = |file: &&Attachment| self.holding(file) == Holding::Missing;
        let sought: Vec<_> = files.iter().filter(is_missing).collect();
        let ask = sought.iter().map(|file| (file.id, file.stored_size())).collect();
        let holders = self.holders(&Request::Ask(self.id(), ask), Holding::Cached, 1).await;
        let lost = sought.iter().zip(holders).filter(|(_, found)| found.is_empty());
        let lost: BTreeSet<_> = lost.map(|(file, _)| file.id).collect();
        files.iter().map(|file| !lost.contains(&file.id)).collect()
    }

    /// Returns the files that this node holds in some way. Blocks.
    fn held_as(&self, holding: Holding) -> Result<BTreeSet<(BlobId, u64)>> {
        let mut found = BTreeSet::new();
        self.visit(|file| {
            if self.holding(&file) == holding {
                found.insert((file.id, file.stored_size()));
            }
        })?;
        Ok(found)
    }

    /// Waits until each of this node's files is kept by `nodes` peers, or has lost its name. As
    /// with entries, one of them must be a keeper of this node's person, if that has any.
    pub(super) async fn synced(&self, space: &Space, nodes: usize) -> Result<()> {
        let own = self.blocking(|files| files.held_as(Holding::Kept)).await?.into_iter();
        let mut waiting: BTreeMap<_, _> = own.map(|file| (file, BTreeSet::new())).collect();
        let mut backoff = BACKOFF;
        let mut partners = nodes;
        loop {
            let files: Vec<(BlobId, u64)> = waiting.keys().copied().collect();
            let keepers = if nodes > 0 { own_keepers(space).await } else { BTreeSet::new() };
            let peers = self.members().peers().await;
            for some in files.chunks(MAX_ASKED) {
                let offer = Request::Offer(self.id(), some.to_vec());
                let linked = peers.iter().copied().filter(|peer| keepers.contains(peer)).collect();
                let (of_any, of_keepers) = tokio::join!(
                    self.holders(&offer, Holding::Kept, nodes),
                    self.holders_among(linked, &offer, Holding::Kept, 1),
                );
                for (file, found) in some.iter().zip(of_any).chain(some.iter().zip(of_keepers)) {
                    waiting.entry(*file).or_default().extend(found);
                }
            }
            waiting.retain(|_, holders: &mut BTreeSet<PeerId>| {
                holders.len() < nodes || !keepers.is_empty() && keepers.is_disjoint(holders)
            });
            if waiting.is_empty() {
                return Ok(());
            }
            if !self.members().has_role().await {
                return Err(WriteFailed::Refused(WriteError::NotGranted).into());
            }
            self.members().seek_more(&mut partners).await;
            sleep(backoff.next_delay()).await;
            let still_named = move |files: &Self| {
                let mut named = BTreeMap::new();
                files.visit(|file| {
                    named.extend(waiting.remove_entry(&(file.id, file.stored_size())))
                })?;
                Ok(named)
            };
            waiting = self.blocking(still_named).await?;
        }
    }
}
