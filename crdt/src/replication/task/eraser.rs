//! The thread that takes deleted rows out of the store's files.
//!
//! The commit that ends a deletion also holds a *marker* row. The thread reads the markers,
//! [erases](Store::erase), and then removes them. So one erasure serves many deletions, and one
//! that a kill interrupts is repeated after the next start.

use std::{
    io,
    sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    thread::{self, JoinHandle},
    time::Duration,
};

use aether_mesh::Clock;
use aether_store::{EraseError, Store};

use super::Keyspaces;

/// How often and how long an erasure waits for readers of the old files, before it starts anew.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_WAIT: Duration = Duration::from_secs(600);
/// The pause after a failure, as on a full disk.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after an erasure, as a multiple of its work. Peers can cause erasures.
const REST_FACTOR: u32 = 4;

/// A handle to the thread. Dropping it waits for the tables that are being rewritten.
#[derive(Debug)]
pub(super) struct Eraser {
    // The channels must close before the thread is joined.
    wake: SyncSender<()>,
    _stop: SyncSender<()>,
    _thread: Joined,
}

#[derive(Debug)]
struct Joined(Option<JoinHandle<()>>);

impl Drop for Joined {
    fn drop(&mut self) {
        if self.0.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that erases deleted data panicked");
        }
    }
}

impl Eraser {
    pub(super) fn start(store: Store, keyspaces: Keyspaces) -> io::Result<Self> {
        let (wake, woken) = sync_channel(1);
        let (stop, stopped) = sync_channel(0);
        let run = move || while woken.recv().is_ok() && erase_all(&store, &keyspaces, &stopped) {};
        let thread = thread::Builder::new().name("aether-erase".to_owned()).spawn(run)?;
        Ok(Self { wake, _stop: stop, _thread: Joined(Some(thread)) })
    }

    /// Makes the thread look for markers.
    pub(super) fn wake(&self) {
        // If the queue is full, it will look anyway.
        let _ = self.wake.try_send(());
    }
}

/// Erases until no marker is left. Returns `false` if the thread is to end.
fn erase_all(store: &Store, keyspaces: &Keyspaces, stopped: &Receiver<()>) -> bool {
    let sleep = |time| stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
    let clock = Clock::start();
    loop {
        let markers = keyspaces.committed_markers();
        if markers.is_empty() {
            return true;
        }
        let started = clock.now();
        let mut waited = Duration::ZERO;
        let erased = store.erase(&keyspaces.all(), &mut || {
            waited += POLL_INTERVAL;
            waited < MAX_WAIT && sleep(POLL_INTERVAL)
        });
        let mut pause = clock.now().since(started).saturating_sub(waited) * REST_FACTOR;
        match erased.and_then(|()| Ok(keyspaces.remove_markers(store, &markers)?)) {
            Ok(()) => tracing::info!("erased the deleted data of spaces from the store's files"),
            Err(EraseError::InUse { .. }) if waited < MAX_WAIT => return false,
            Err(_) if store.health().is_err() => return false,
            Err(error) => {
                tracing::warn!(%error, "deleted data is still in the store's files: will retry");
                pause += RETRY_INTERVAL;
            }
        }
        if !sleep(pause) {
            return false;
        }
    }
}
