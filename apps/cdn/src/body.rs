//! Message bodies that are received once and read by many clients, during the transfer or after it.

use std::{
    collections::BTreeMap,
    error::Error,
    fmt,
    ops::Range,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use futures::{Stream, stream};
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt as _, StreamBody, combinators::UnsyncBoxBody};

/// An error that ended a body early.
pub type Failure = Box<dyn Error + Send + Sync>;

/// Maximum bytes by which the slowest reader may lag before the origin is paused. Applies only to
/// bodies that aren't retained.
const WINDOW: u64 = 1 << 20;

/// Chunks are coalesced into buffers of about this many bytes, which are faster to serve.
const COALESCE_SIZE: u64 = 1 << 20;

/// The body of a request or a response.
pub struct Body(Kind);

enum Kind {
    Whole(Option<Bytes>),
    Shared(Reader),
    Streaming(UnsyncBoxBody<Bytes, Failure>),
}

impl Body {
    /// Returns an empty body.
    pub const fn empty() -> Self {
        Self(Kind::Whole(None))
    }

    /// Wraps another body and streams it through.
    pub fn new<B>(body: B) -> Self
    where
        B: http_body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Failure>,
    {
        Self(Kind::Streaming(body.map_err(Into::into).boxed_unsync()))
    }

    /// Returns a body of `len` bytes from a stream.
    pub(crate) fn sized<S>(frames: S, len: u64) -> Self
    where
        S: Stream<Item = Result<Frame<Bytes>, Failure>> + Send + 'static,
    {
        Self::new(Inspected { body: Self::new(StreamBody::new(frames)), left: Some(len), see: nop })
    }

    /// Calls `see` on each frame as it is read.
    pub(crate) fn inspect(self, see: impl FnMut(&Frame<Bytes>) + Send + Unpin + 'static) -> Self {
        Self::new(Inspected { body: self, left: None, see })
    }

    /// Returns a byte range of this body. The body must not end before the range does.
    pub(crate) fn part(self, part: Range<u64>) -> Self {
        let start = part.start;
        let end = part.end;
        let frames = stream::try_unfold((self, 0), move |(mut body, mut at)| async move {
            while at < end {
                let frame =
                    body.frame().await.ok_or("the body is shorter than its declared length")??;
                let Ok(chunk) = frame.into_data() else { continue };
                let wanted = slice_chunk(&chunk, at, start.max(at)..end);
                at += len(&chunk);
                if let Some(wanted) = wanted {
                    return Ok(Some((Frame::data(wanted), (body, at))));
                }
            }
            Ok(None)
        });
        Self::sized(frames, end - start)
    }

    /// Keeps `guard` alive until the body is dropped.
    pub(crate) fn guard(self, guard: impl Send + Unpin + 'static) -> Self {
        self.inspect(move |_| {
            let _held = &guard;
        })
    }
}

const fn nop(_: &Frame<Bytes>) {}

/// A body that calls a function on each frame. Unlike the adapters of `http_body_util`, it
/// preserves the size hint.
struct Inspected<F> {
    body: Body,
    /// The number of bytes remaining, if `body` doesn't report it.
    left: Option<u64>,
    see: F,
}

impl<F: FnMut(&Frame<Bytes>) + Unpin> http_body::Body for Inspected<F> {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let next = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &next {
            (self.see)(frame);
            self.left = self.left.map(|left| left.saturating_sub(frame.data_ref().map_or(0, len)));
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map_or_else(|| self.body.size_hint(), SizeHint::with_exact)
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self(Kind::Whole(Some(bytes).filter(|bytes| !bytes.is_empty())))
    }
}

impl From<String> for Body {
    fn from(text: String) -> Self {
        Bytes::from(text).into()
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hint = http_body::Body::size_hint(self);
        write!(f, "Body({}..)", hint.lower())
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        match &mut self.get_mut().0 {
            Kind::Whole(bytes) => Poll::Ready(bytes.take().map(|bytes| Ok(Frame::data(bytes)))),
            Kind::Shared(reader) => reader.poll(cx).map(|chunk| Some(chunk?.map(Frame::data))),
            Kind::Streaming(body) => Pin::new(body).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Kind::Whole(bytes) => bytes.is_none(),
            Kind::Shared(reader) => reader.end == Some(reader.at),
            Kind::Streaming(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Kind::Whole(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, len)),
            Kind::Shared(reader) => match reader.end {
                Some(end) => SizeHint::with_exact(end - reader.at),
                None => SizeHint::default(),
            },
            Kind::Streaming(body) => body.size_hint(),
        }
    }
}

fn len(bytes: &Bytes) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}

/// A body buffer with one producer and any number of readers.
///
/// A retained body can be read from the start at any time. Otherwise bytes are held only until the
/// slowest reader has consumed them, which applies backpressure to the producer.
pub(crate) struct SharedBody {
    /// The complete body, if it is a single chunk. A fast path: most popular bodies are small.
    whole: OnceLock<Bytes>,
    state: Mutex<State>,
}

struct State {
    /// Chunks, keyed by the offset of their first byte.
    chunks: BTreeMap<u64, Bytes>,
    len: u64,
    /// Offset up to which the chunks have been coalesced.
    coalesced: u64,
    ended: Option<Result<(), Arc<str>>>,
    is_retained: bool,
    readers: BTreeMap<u64, ReaderState>,
    next_reader_id: u64,
    producer: Option<Waker>,
}

#[derive(Default)]
struct ReaderState {
    at: u64,
    waker: Option<Waker>,
}

/// The error for a body that isn't retained and has no readers left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoReaders;

impl SharedBody {
    pub(crate) fn new(is_retained: bool) -> Arc<Self> {
        let state = State {
            chunks: BTreeMap::new(),
            len: 0,
            coalesced: 0,
            ended: None,
            is_retained,
            readers: BTreeMap::new(),
            next_reader_id: 0,
            producer: None,
        };
        Arc::new(Self { whole: OnceLock::new(), state: Mutex::new(state) })
    }

    /// Creates a body that is already complete.
    pub(crate) fn from_bytes(bytes: Bytes) -> Arc<Self> {
        let content = Self::new(true);
        // Can't fail: the cell was just created.
        let _ = content.whole.set(bytes);
        content
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the length in bytes, once the body is complete.
    pub(crate) fn len(&self) -> Option<u64> {
        if let Some(whole) = self.whole.get() {
            return Some(len(whole));
        }
        let state = self.state();
        state.ended.as_ref().filter(|ended| ended.is_ok()).map(|_| state.len)
    }

    /// Whether more of the body is to come. `declared` is its length, if known.
    pub(crate) fn is_arriving(&self, declared: Option<u64>) -> bool {
        let state = self.state();
        self.whole.get().is_none()
            && state.ended.is_none()
            && declared.is_none_or(|declared| state.len < declared)
    }

    /// Returns the number of bytes buffered.
    #[cfg(test)]
    fn buffered(&self) -> u64 {
        let state = self.state();
        state.chunks.values().map(len).sum()
    }

    /// Returns a copy of the body, if it is complete and retained.
    #[cfg(feature = "mesh")]
    pub(crate) fn whole(&self) -> Option<Vec<u8>> {
        if let Some(whole) = self.whole.get() {
            return Some(whole.to_vec());
        }
        let state = self.state();
        let is_whole = matches!(state.ended, Some(Ok(()))) && state.is_retained;
        is_whole.then(|| state.chunks.values().flatten().copied().collect())
    }

    /// Reads from `from` to `to`, or to the end. Returns `None` if those bytes were discarded.
    pub(crate) fn read(self: &Arc<Self>, from: u64, to: Option<u64>) -> Option<Body> {
        if let Some(whole) = self.whole.get() {
            let part = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(whole.len());
            let end = to.map_or(whole.len(), part);
            return Some(whole.slice(part(from).min(end)..end).into());
        }
        let mut state = self.state();
        let first = state.chunks.keys().next().copied().unwrap_or(state.len);
        if first > from {
            return None;
        }
        let end = to.or_else(|| matches!(state.ended, Some(Ok(()))).then_some(state.len));
        let id = state.next_reader_id;
        state.next_reader_id += 1;
        state.readers.insert(id, ReaderState { at: from, waker: None });
        drop(state);
        Some(Body(Kind::Shared(Reader { content: self.clone(), id, at: from, end })))
    }

    /// Appends a chunk, waiting for capacity first.
    pub(crate) async fn push(&self, bytes: Bytes) -> Result<u64, NoReaders> {
        std::future::poll_fn(|cx| {
            let mut state = self.state();
            if state.is_retained {
                return Poll::Ready(Ok(()));
            }
            let Some(slowest) = state.readers.values().map(|it| it.at).min() else {
                return Poll::Ready(Err(NoReaders));
            };
            if state.len.saturating_sub(slowest) < WINDOW {
                return Poll::Ready(Ok(()));
            }
            state.producer = Some(cx.waker().clone());
            Poll::Pending
        })
        .await?;
        let mut state = self.state();
        let at = state.len;
        state.len += len(&bytes);
        if !bytes.is_empty() {
            state.chunks.insert(at, bytes);
        }
        if state.is_retained && state.len - state.coalesced >= COALESCE_SIZE {
            state.coalesce();
        }
        state.wake();
        Ok(state.len)
    }

    /// Marks the body as complete or failed.
    pub(crate) fn end(&self, ended: Result<(), &Failure>) {
        let mut state = self.state();
        if ended.is_ok() && state.is_retained {
            let is_small = state.coalesced == 0;
            state.coalesce();
            if is_small {
                // Can't fail: only the producer ends the body.
                let _ = self.whole.set(state.chunks.values().next().cloned().unwrap_or_default());
                self.drop_chunks(&mut state);
            }
        }
        state.ended = Some(ended.map_err(|error| error.to_string().into()));
        state.wake();
    }

    /// Drops the chunks once `whole` is set and no reader needs them.
    fn drop_chunks(&self, state: &mut State) {
        if state.readers.is_empty() && self.whole.get().is_some() {
            state.chunks.clear();
        }
    }

    pub(crate) fn has_readers(&self) -> bool {
        !self.state().readers.is_empty()
    }

    /// Stops retaining the body. After this call, bytes are held only for the current readers.
    pub(crate) fn release(&self) {
        let mut state = self.state();
        state.is_retained = false;
        state.discard_consumed();
    }
}

impl State {
    fn wake(&mut self) {
        for reader in self.readers.values_mut() {
            if let Some(waker) = reader.waker.take() {
                waker.wake();
            }
        }
    }

    /// Merges the chunks received since the last call. Each chunk takes one write to a client, so
    /// small chunks are slower to serve. Even a single chunk is copied, as it may be a small slice
    /// of the buffer read from the origin.
    fn coalesce(&mut self) {
        let loose = self.chunks.split_off(&self.coalesced);
        if !loose.is_empty() {
            let loose: Vec<&[u8]> = loose.values().map(|chunk| &chunk[..]).collect();
            self.chunks.insert(self.coalesced, loose.concat().into());
        }
        self.coalesced = self.len;
    }

    /// Discards the chunks that every reader has consumed.
    fn discard_consumed(&mut self) {
        if self.is_retained {
            return;
        }
        let slowest = self.readers.values().map(|it| it.at).min().unwrap_or(self.len);
        while let Some(chunk) = self.chunks.first_entry()
            && chunk.key() + len(chunk.get()) <= slowest
        {
            chunk.remove();
        }
        if let Some(producer) = self.producer.take() {
            producer.wake();
        }
    }
}

/// A cursor into a [`SharedBody`].
struct Reader {
    content: Arc<SharedBody>,
    id: u64,
    at: u64,
    /// The end offset, or `None` if it is unknown.
    end: Option<u64>,
}

impl Reader {
    fn poll(&mut self, cx: &Context<'_>) -> Poll<Option<Result<Bytes, Failure>>> {
        if self.end == Some(self.at) {
            return Poll::Ready(None);
        }
        let mut state = self.content.state();
        let wanted = self.at..self.end.unwrap_or(u64::MAX);
        let held = state.chunks.range(..=self.at).next_back();
        let chunk = held.and_then(|(start, chunk)| slice_chunk(chunk, *start, wanted));
        let Some(chunk) = chunk else {
            return match &state.ended {
                Some(Ok(())) if self.end.is_none() => Poll::Ready(None),
                Some(Ok(())) => Poll::Ready(Some(Err(
                    "the body ended before the end of the requested range".into(),
                ))),
                Some(Err(error)) => Poll::Ready(Some(Err(error.to_string().into()))),
                None => {
                    let reader = state.readers.entry(self.id).or_default();
                    reader.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            };
        };
        self.at += len(&chunk);
        state.readers.entry(self.id).or_default().at = self.at;
        state.discard_consumed();
        Poll::Ready(Some(Ok(chunk)))
    }
}

/// Returns the `wanted` range of the chunk at `start`, if the chunk contains its first byte.
fn slice_chunk(chunk: &Bytes, start: u64, wanted: Range<u64>) -> Option<Bytes> {
    let from = wanted.start - start;
    let to = wanted.end.saturating_sub(start).min(len(chunk));
    let bounds = (usize::try_from(from).ok()?, usize::try_from(to).ok()?);
    (from < to).then(|| chunk.slice(bounds.0..bounds.1))
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut state = self.content.state();
        state.readers.remove(&self.id);
        state.discard_consumed();
        self.content.drop_chunks(&mut state);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    async fn text(body: Body) -> Result<String, Failure> {
        Ok(String::from_utf8(body.collect().await?.to_bytes().to_vec())?)
    }

    #[tokio::test]
    async fn all_read_the_same_whenever_they_come() {
        let content = SharedBody::new(true);
        content.push("hello ".into()).await.unwrap();
        let early = text(content.read(0, None).unwrap());
        let part = text(content.read(4, Some(8)).unwrap());
        let rest = async {
            tokio::task::yield_now().await;
            content.push("world".into()).await.unwrap();
            let late = content.read(3, None).unwrap();
            content.end(Ok(()));
            text(late).await
        };
        let (early, part, late) = tokio::join!(early, part, rest);
        assert_eq!(early.unwrap(), "hello world");
        assert_eq!(part.unwrap(), "o wo");
        assert_eq!(late.unwrap(), "lo world");
        assert_eq!(text(content.read(6, None).unwrap()).await.unwrap(), "world");
        assert_eq!(content.len(), Some(11));
    }

    #[tokio::test]
    async fn a_source_that_fails_fails_its_readers() {
        let content = SharedBody::new(true);
        content.push("hello".into()).await.unwrap();
        let early = content.read(0, None).unwrap();
        content.end(Err(&"reset".into()));
        assert_eq!(text(early).await.unwrap_err().to_string(), "reset");
        assert_eq!(content.len(), None);
    }

    #[tokio::test]
    async fn what_is_not_kept_waits_for_its_slowest_reader() {
        let content = SharedBody::new(false);
        let chunk = Bytes::from(vec![7; 1 << 19]);
        assert_eq!(content.push(chunk.clone()).await, Err(NoReaders));
        let mut slow = content.read(0, None).unwrap();
        for _ in 0..2 {
            content.push(chunk.clone()).await.unwrap();
        }
        let full = tokio::time::timeout(Duration::from_millis(20), content.push(chunk.clone()));
        assert!(full.await.is_err(), "there is no room");
        slow.frame().await.unwrap().unwrap();
        content.push(chunk.clone()).await.unwrap();
        assert_eq!(content.buffered(), 2 << 19, "what was read has gone");
        assert!(content.read(0, None).is_none(), "nobody can begin any more");
        drop(slow);
        assert_eq!(content.push(chunk).await, Err(NoReaders));
        assert_eq!(content.buffered(), 0);
    }
}
