//! When each peer was last heard, and simulated one-way cuts.
//!
//! A peer is pinged after ten seconds of silence, so a longer one means that the peer's bytes don't
//! arrive. Indirect probes hide that from the roster.
//!
//! A read only sets a flag. The network driver's tick turns the flags into times.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use aether_core::Time;
use futures::{AsyncRead, AsyncWrite};
use libp2p::{
    PeerId,
    core::{StreamMuxer, muxing::StreamMuxerEvent},
};

use crate::common::clock::Clock;

/// What all connections to one peer share.
#[derive(Debug)]
struct Source {
    clock: Clock,
    /// Whether bytes have arrived since the last sample.
    has_read: AtomicBool,
    /// The time of the last sample that found `has_read` set, in microseconds.
    heard: AtomicU64,
    is_cut: AtomicBool,
    /// The number of cuts that have ended.
    ended_cuts: AtomicU64,
}

#[derive(Debug, Default)]
struct Sources {
    connected: BTreeMap<PeerId, Weak<Source>>,
    cut: BTreeSet<PeerId>,
}

/// What a node hears from its peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hearing(Arc<Mutex<Sources>>);

impl Hearing {
    fn sources(&self) -> MutexGuard<'_, Sources> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the time for the peers that were heard since the last call.
    fn sample(&self) {
        for source in self.sources().connected.values().filter_map(Weak::upgrade) {
            if source.has_read.swap(false, Relaxed) {
                source.heard.store(source.clock.now().as_micros(), Relaxed);
            }
        }
    }

    /// Returns the time since each connected peer's last byte, or since it connected. It is too
    /// short by at most the time between two samples.
    pub(crate) fn silences(&self) -> BTreeMap<PeerId, Duration> {
        self.sample();
        let silence = |(peer, source): (&PeerId, &Weak<Source>)| {
            let source = source.upgrade()?;
            let heard = Time::from_micros(source.heard.load(Relaxed));
            Some((*peer, source.clock.now().since(heard)))
        };
        self.sources().connected.iter().filter_map(silence).collect()
    }

    /// Holds back all that these peers send, and nothing from others. Returns the peers that are
    /// heard again. What was held back is lost, so their streams fail, and the caller must close
    /// their connections.
    pub(crate) fn cut(&self, peers: BTreeSet<PeerId>) -> Vec<PeerId> {
        let mut sources = self.sources();
        for (peer, source) in &sources.connected {
            if let Some(source) = source.upgrade() {
                let is_cut = peers.contains(peer);
                if sources.cut.contains(peer) && !is_cut {
                    source.ended_cuts.fetch_add(1, Relaxed);
                }
                source.is_cut.store(is_cut, Release);
            }
        }
        let restored = sources.cut.difference(&peers).copied().collect();
        sources.cut = peers;
        restored
    }

    pub(super) fn wrap<M>(&self, peer: PeerId, muxer: M) -> Heard<M> {
        let mut sources = self.sources();
        sources.connected.retain(|_, source| source.strong_count() > 0);
        let source = sources.connected.get(&peer).and_then(Weak::upgrade).unwrap_or_else(|| {
            let is_cut = sources.cut.contains(&peer).into();
            Arc::new(Source {
                clock: Clock::start(),
                has_read: false.into(),
                heard: 0.into(),
                is_cut,
                ended_cuts: 0.into(),
            })
        });
        sources.connected.insert(peer, Arc::downgrade(&source));
        Heard::new(muxer, source)
    }
}

/// A muxer, or one of its streams, whose reads are noted.
pub(super) struct Heard<T> {
    inner: T,
    source: Arc<Source>,
    /// The number of cuts that had ended when this was opened.
    earlier_cuts: u64,
}

impl<T> Heard<T> {
    fn new(inner: T, source: Arc<Source>) -> Self {
        Self { inner, earlier_cuts: source.ended_cuts.load(Relaxed), source }
    }

    fn stream<S>(&self, inner: S) -> Heard<S> {
        Heard::new(inner, Arc::clone(&self.source))
    }
}

impl<M: StreamMuxer<Substream: Unpin> + Unpin> StreamMuxer for Heard<M> {
    type Substream = Heard<M::Substream>;
    type Error = M::Error;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Self::Substream, M::Error>> {
        Pin::new(&mut self.inner).poll_inbound(cx).map_ok(|stream| self.stream(stream))
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Self::Substream, M::Error>> {
        Pin::new(&mut self.inner).poll_outbound(cx).map_ok(|stream| self.stream(stream))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), M::Error>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<StreamMuxerEvent, M::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Heard<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.source.is_cut.load(Acquire) {
            return Poll::Pending;
        }
        if self.source.ended_cuts.load(Relaxed) != self.earlier_cuts {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let len = ready!(Pin::new(&mut self.inner).poll_read(cx, buffer))?;
        if len > 0 {
            self.source.has_read.store(true, Relaxed);
        }
        Poll::Ready(Ok(len))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Heard<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _, io::Cursor};

    use super::*;

    #[test]
    fn a_cut_loses_the_reads_from_one_peer_and_no_writes() {
        let hearing = Hearing::default();
        let [cut, other] = [(); 2].map(|()| PeerId::random());
        let connect = |peer| hearing.wrap(peer, Cursor::new(vec![0; 8]));
        let reads =
            |stream: &mut Heard<Cursor<Vec<u8>>>| stream.read(&mut [0]).now_or_never().is_some();
        let mut earlier = connect(cut);
        assert!(reads(&mut earlier));
        assert!(hearing.cut([cut].into()).is_empty());
        assert!(!reads(&mut earlier));
        assert!(earlier.write(&[1]).now_or_never().is_some());
        drop(earlier);
        let mut later = connect(cut);
        assert!(!reads(&mut later));
        assert!(reads(&mut connect(other)));
        assert_eq!(hearing.cut(BTreeSet::new()), [cut]);
        assert!(later.read(&mut [0]).now_or_never().unwrap().is_err());
        let mut afterwards = later.stream(Cursor::new(vec![0; 8]));
        assert_eq!(afterwards.read(&mut [0]).now_or_never().unwrap().unwrap(), 1);
    }

    #[test]
    fn a_read_gets_its_time_from_the_next_sample_alone() {
        const UNTOUCHED: u64 = u64::MAX;
        let hearing = Hearing::default();
        let mut stream = hearing.wrap(PeerId::random(), Cursor::new(vec![0; 8]));
        let source = Arc::clone(&stream.source);
        let is_timed = || source.heard.swap(UNTOUCHED, Relaxed) != UNTOUCHED;
        source.heard.store(UNTOUCHED, Relaxed);
        assert!(stream.read(&mut [0]).now_or_never().is_some());
        assert!(!is_timed());
        hearing.sample();
        assert!(is_timed());
        hearing.sample();
        assert!(!is_timed());
    }

    #[test]
    fn only_connected_peers_are_listed() {
        let hearing = Hearing::default();
        let peer = PeerId::random();
        let [first, second] = [(); 2].map(|()| hearing.wrap(peer, ()));
        drop(first);
        assert!(hearing.silences().contains_key(&peer));
        drop(second);
        assert!(hearing.silences().is_empty());
        let _other = hearing.wrap(PeerId::random(), ());
        assert_eq!(hearing.sources().connected.len(), 1);
    }
}
