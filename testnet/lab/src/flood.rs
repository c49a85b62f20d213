//! A flooder: a malicious peer that attacks one node through its own libp2p stack.
//!
//! The flooder uses the transports directly rather than a swarm. It therefore ignores a swarm's
//! limits, answers no requests, and can abandon each exchange at the point most expensive for the
//! target. Each connection has its own identity, and closed connections are replaced.

mod attack;
mod peer;
mod stream_plan;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use aether_mesh::proto::blob::BlobId;
use anyhow::{Context as _, Result};
use libp2p::Multiaddr;
use tokio::sync::oneshot;

pub use self::attack::Attack;

/// The time allowed for connections to close after a flood.
const CLOSE_GRACE: Duration = Duration::from_millis(200);

/// The node to flood.
#[derive(Clone, Debug)]
pub struct Target {
    /// The node's listen addresses, for each transport to use.
    pub addresses: Vec<Multiaddr>,
    /// The mesh id as it appears in protocol names.
    pub mesh: String,
    /// A blob that the node stores, and its size in bytes.
    pub blob: (BlobId, u64),
}

/// Counts of attempted and concurrently open connections or streams.
#[derive(Debug, Default)]
pub struct Count {
    tried: AtomicUsize,
    open: AtomicUsize,
    peak: AtomicUsize,
}

impl Count {
    /// Returns the number of attempts.
    pub fn tried(&self) -> usize {
        self.tried.load(Ordering::Relaxed)
    }

    /// Returns the peak number open at the same time.
    pub fn most(&self) -> usize {
        self.peak.load(Ordering::Relaxed)
    }

    fn record_attempt(&self) {
        self.tried.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a connection or stream as open until the returned guard is dropped.
    fn open(&self) -> OpenGuard<'_> {
        let open = self.open.fetch_add(1, Ordering::Relaxed) + 1;
        self.peak.fetch_max(open, Ordering::Relaxed);
        OpenGuard(self)
    }
}

struct OpenGuard<'a>(&'a Count);

impl Drop for OpenGuard<'_> {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A flooder's statistics.
#[derive(Debug, Default)]
pub struct Tally {
    /// Connections, including those that never complete their handshake.
    pub connections: Count,
    /// Streams. A stream counts as open once the target has accepted its protocol. A stream that
    /// never negotiates a protocol counts once its first bytes are written.
    pub streams: Count,
    /// Bytes sent on streams after protocol negotiation.
    pub said: AtomicUsize,
}

/// A running flooder. It has its own thread, separate from the measurements. Dropping it closes its
/// connections.
#[derive(Debug)]
pub struct Flood {
    tally: Arc<Tally>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Flood {
    /// Starts an attack.
    pub fn start(attack: Attack, target: Target) -> Result<Self> {
        let tally = Arc::<Tally>::default();
        let (end, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let counts = tally.clone();
        let flood = move || {
            runtime.block_on(async {
                tokio::select! {
                    _ = stopped => {}
                    () = attack.run(target, counts) => {}
                }
                // Give QUIC time to notify the target that the connections are closed.
                tokio::time::sleep(CLOSE_GRACE).await;
            });
        };
        let thread = thread::Builder::new().name("flood".to_owned()).spawn(flood);
        let thread = thread.context("can't start a thread")?;
        Ok(Self { tally, stop: Some(end), thread: Some(thread) })
    }

    /// Returns the statistics so far.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // The tally holds the thread's results even if it panicked.
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_open_at_a_time_is_counted() {
        let count = Count::default();
        let one = count.open();
        let other = count.open();
        drop(one);
        let third = count.open();
        assert_eq!(count.most(), 2);
        drop((other, third));
        assert_eq!((count.most(), count.open.load(Ordering::Relaxed)), (2, 0));
    }
}
