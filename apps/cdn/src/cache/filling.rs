//! Receiving the body of a stored or shared response.
//!
//! A body that stalls for 30 seconds is no longer stored. Its readers wait for up to 5 minutes.

use std::{sync::Arc, time::Duration};

use http_body::Frame;
use http_body_util::BodyExt as _;
use tokio::time::timeout;

use super::EdgeCache;
use crate::{
    body::{Body, CHUNK, NoReaders, SharedBody},
    store::{Flight, ResponseStore, Stored},
};

/// A body that stalls for this long is no longer stored, so that new requests go to the origin.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// A body that stalls for this long is aborted, even for the clients that are reading it.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(300);

/// What becomes of a body that has arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keeping {
    /// Its response isn't stored.
    Nowhere,
    /// It is on disk already, as one of the edge's own files.
    InMemory,
    Everywhere,
}

impl Keeping {
    pub(super) const fn of(is_stored: bool, is_own: bool) -> Self {
        match (is_stored, is_own) {
            (false, _) => Self::Nowhere,
            (true, true) => Self::InMemory,
            (true, false) => Self::Everywhere,
        }
    }
}

impl EdgeCache {
    /// Spawns a task that receives the body, and then completes or removes the stored response.
    pub(super) fn fill(&self, flight: &Flight, stored: Arc<Stored>, body: Body, keeping: Keeping) {
        let store = self.store.clone();
        let largest = self.options.largest;
        let flight = flight.without_waiters();
        let stamp = store.stamp(&stored.key);
        #[expect(
            clippy::disallowed_methods,
            reason = "the task ends with the body or its last reader"
        )]
        aether_task::spawn(async move {
            let gone = || {
                if keeping != Keeping::Nowhere {
                    store.discard(&stored);
                }
            };
            let is_whole = pump(body, &stored.content, &store, (largest, gone)).await;
            if !is_whole || keeping == Keeping::Nowhere {
                return gone();
            }
            let disk = store.disk().filter(|_| keeping == Keeping::Everywhere);
            let name = match disk {
                Some(disk) => disk.hold(&stored.content).await,
                None => None,
            };
            flight.complete(&stored, name.clone(), stamp);
            if let Some((disk, name)) = disk.zip(name) {
                disk.settle(&name);
            }
        });
    }
}

/// Reads a body until it ends or has no readers, and returns whether it is complete and may be
/// retained. For an oversized or stalled body, or one without room in memory, calls `gone`
/// before discarding any bytes.
pub(super) async fn pump(
    mut body: Body,
    content: &SharedBody,
    store: &ResponseStore,
    (largest, gone): (u64, impl Fn()),
) -> bool {
    let mut is_retained = true;
    let mut silence = Duration::ZERO;
    let release = |is_retained: &mut bool| {
        if std::mem::take(is_retained) {
            gone();
            content.release();
        }
    };
    let end = loop {
        let Ok(next) = timeout(STALL_TIMEOUT, body.frame()).await else {
            release(&mut is_retained);
            silence += STALL_TIMEOUT;
            if silence >= SILENCE_TIMEOUT || !content.has_readers() {
                break Err(format!(
                    "timed out: the origin sent no data for {} s",
                    silence.as_secs()
                )
                .into());
            }
            continue;
        };
        silence = Duration::ZERO;
        let bytes = match next.map(|frame| frame.map(Frame::into_data)) {
            None => break Ok(()),
            Some(Err(error)) => break Err(error),
            Some(Ok(Err(_trailers))) => continue,
            Some(Ok(Ok(bytes))) => bytes,
        };
        match content.push(bytes, store.buffers()).await {
            Ok(len) if is_retained && (len > largest || len > CHUNK && !store.make_room()) => {
                release(&mut is_retained)
            }
            Ok(_) => {}
            Err(NoReaders) => return false,
        }
    };
    content.end(end.as_ref().copied(), store.buffers());
    is_retained && end.is_ok()
}
