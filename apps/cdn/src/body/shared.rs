//! A body that is received once and read by many clients, during the transfer or after it.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt as _;

use super::{Body, CHUNK, Failure, Kind, len, slice_chunk};
use crate::memory::Buffers;

/// Maximum bytes by which the slowest reader may lag before the origin is paused. Applies only to
/// bodies that aren't retained.
const WINDOW: u64 = 2 * CHUNK;

/// A copy of a body on disk. It streams a range, or returns `None` if the copy is gone.
pub(crate) type Backing = Arc<dyn Fn(Range<u64>) -> Option<Body> + Send + Sync>;

/// A body buffer with one producer and any number of readers.
///
/// A retained body can be read from the start at any time. Otherwise bytes are held only until the
/// slowest reader has consumed them, which applies backpressure to the producer. Readers don't keep
/// a body retained: once it is [released](Self::release) or dropped, they go on from its backing.
pub(crate) struct SharedBody {
    /// The complete body, if it is a single chunk. A fast path: most popular bodies are small.
    whole: OnceLock<Bytes>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Chunks, each with the offset of its first byte.
    chunks: VecDeque<(u64, Bytes)>,
    len: u64,
    /// Offset up to which the chunks are the cache's own buffers.
    copied: u64,
    ended: Option<Result<(), Arc<str>>>,
    is_released: bool,
    /// The copy on disk, and its length.
    backing: Option<(Backing, u64)>,
    readers: BTreeMap<u64, ReaderState>,
    next_reader_id: u64,
    producer: Option<Waker>,
}

#[derive(Default)]
struct ReaderState {
    at: u64,
    end: Option<u64>,
    waker: Option<Waker>,
    /// The rest of the range, once it comes from the backing.
    rest: Option<Box<Body>>,
}

/// The error for a body that isn't retained and has no readers left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoReaders;

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SharedBody {
    /// Creates a retained body that has yet to arrive.
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { whole: OnceLock::new(), state: Arc::default() })
    }

    /// Creates a body that is already complete.
    pub(crate) fn from_chunks(chunks: impl IntoIterator<Item = Bytes>) -> Arc<Self> {
        let content = Self::new();
        let mut state = content.state();
        chunks.into_iter().for_each(|chunk| state.append(chunk));
        content.complete(&mut state);
        drop(state);
        content
    }

    /// Creates a complete body that is only on disk.
    #[cfg(feature = "mesh")]
    pub(crate) fn on_disk(backing: Backing, len: u64) -> Arc<Self> {
        let backing = Some((backing, len));
        let state =
            State { len, ended: Some(Ok(())), is_released: true, backing, ..State::default() };
        Arc::new(Self { whole: OnceLock::new(), state: Arc::new(Mutex::new(state)) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Notes that the whole body, of `len` bytes, is on disk too.
    pub(crate) fn back_with(&self, backing: Backing, len: u64) {
        self.state().backing = Some((backing, len));
    }

    /// Returns the length in bytes, once the body is complete.
    pub(crate) fn len(&self) -> Option<u64> {
        if let Some(whole) = self.whole.get() {
            return Some(len(whole));
        }
        let state = self.state();
        state.ended.as_ref().filter(|ended| ended.is_ok()).map(|_| state.len)
    }

    pub(crate) fn is_retained(&self) -> bool {
        !self.state().is_released
    }

    /// Whether more of the body is to come. `declared` is its length, if known.
    pub(crate) fn is_arriving(&self, declared: Option<u64>) -> bool {
        let state = self.state();
        state.ended.is_none() && declared.is_none_or(|declared| state.len < declared)
    }

    /// Returns the body, if it is complete and retained.
    #[cfg(feature = "mesh")]
    pub(crate) fn chunks(&self) -> Option<Vec<Bytes>> {
        let state = self.state();
        let is_whole = matches!(state.ended, Some(Ok(()))) && !state.is_released;
        is_whole.then(|| state.chunks.iter().map(|(_, chunk)| chunk.clone()).collect())
    }

    /// Reads from `from` to `to`, or to the end. Returns `None` if those bytes are gone.
    pub(crate) fn read(&self, from: u64, to: Option<u64>) -> Option<Body> {
        if let Some(whole) = self.whole.get() {
            let part = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(whole.len());
            let end = to.map_or(whole.len(), part);
            return Some(whole.slice(part(from).min(end)..end).into());
        }
        let mut state = self.state();
        if state.is_released
            && let Some((backing, len)) = state.backing.clone()
        {
            drop(state);
            return self.read_backing(&backing, from..to.unwrap_or(len));
        }
        if state.chunks.front().map_or(state.len, |(first, _)| *first) > from {
            return None;
        }
        let end = to.or_else(|| matches!(state.ended, Some(Ok(()))).then_some(state.len));
        let id = state.next_reader_id;
        state.next_reader_id += 1;
        state.readers.insert(id, ReaderState { at: from, end, ..ReaderState::default() });
        let state = Arc::clone(&self.state);
        Some(Body(Kind::Shared(Reader { state, id, at: from, end, rest: None })))
    }

    /// Reads from the backing. If that is gone or damaged, the body no longer counts as complete,
    /// so that it is fetched again.
    fn read_backing(&self, backing: &Backing, part: Range<u64>) -> Option<Body> {
        let state = Arc::clone(&self.state);
        let lose = move || {
            let mut state = lock(&state);
            state.ended = Some(Err("the cached body is no longer available".into()));
            state.backing = None;
        };
        let Some(body) = backing(part.clone()) else {
            lose();
            return None;
        };
        let watched = body.map_err(move |error| {
            lose();
            error
        });
        Some(Body::sized(http_body_util::BodyStream::new(watched), part.end - part.start))
    }

    /// Appends bytes, waiting for capacity first. Returns the length so far.
    pub(crate) async fn push(&self, bytes: Bytes, buffers: &Buffers) -> Result<u64, NoReaders> {
        std::future::poll_fn(|cx| {
            let mut state = self.state();
            if !state.is_released {
                return Poll::Ready(Ok(()));
            }
            let Some(slowest) = state.slowest() else { return Poll::Ready(Err(NoReaders)) };
            if state.len.saturating_sub(slowest) < WINDOW {
                return Poll::Ready(Ok(()));
            }
            state.producer = Some(cx.waker().clone());
            Poll::Pending
        })
        .await?;
        let mut state = self.state();
        state.append(bytes);
        if !state.is_released && state.len - state.copied >= CHUNK {
            let end = state.len / CHUNK * CHUNK;
            state.copy_up_to(end, buffers);
        }
        state.wake();
        Ok(state.len)
    }

    /// Marks the body as complete or failed.
    pub(crate) fn end(&self, ended: Result<(), &Failure>, buffers: &Buffers) {
        let mut state = self.state();
        match ended {
            Ok(()) if !state.is_released => {
                let end = state.len;
                state.copy_up_to(end, buffers);
                self.complete(&mut state);
            }
            ended => state.ended = Some(ended.map_err(|error| error.to_string().into())),
        }
        state.wake();
    }

    fn complete(&self, state: &mut State) {
        state.ended = Some(Ok(()));
        state.chunks.shrink_to_fit();
        if state.chunks.len() <= 1 {
            let only = state.chunks.front().map(|(_, chunk)| chunk.clone());
            self.whole.get_or_init(|| only.unwrap_or_default());
        }
    }

    pub(crate) fn has_readers(&self) -> bool {
        self.state().slowest().is_some()
    }

    /// Stops retaining the body. Its readers go on from the backing, if there is one. For the
    /// others, the bytes are held that they have yet to read.
    pub(crate) fn release(&self) {
        let mut state = self.state();
        state.is_released = true;
        if let Some((backing, len)) = state.backing.clone() {
            for reader in state.readers.values_mut().filter(|reader| reader.rest.is_none()) {
                reader.rest = backing(reader.at..reader.end.unwrap_or(len)).map(Box::new);
            }
            state.wake();
        }
        state.discard_consumed();
    }
}

impl Drop for SharedBody {
    fn drop(&mut self) {
        self.release();
    }
}

impl State {
    fn append(&mut self, bytes: Bytes) {
        let at = self.len;
        self.len += len(&bytes);
        if !bytes.is_empty() {
            self.chunks.push_back((at, bytes));
        }
    }

    fn wake(&mut self) {
        self.readers.values_mut().filter_map(|reader| reader.waker.take()).for_each(Waker::wake);
    }

    /// Returns the position of the slowest reader that needs the chunks.
    fn slowest(&self) -> Option<u64> {
        self.readers.values().filter(|reader| reader.rest.is_none()).map(|reader| reader.at).min()
    }

    /// Copies what has arrived into buffers of a whole chunk each. A piece as it arrives may be a
    /// small part of the connection's buffer, and would keep all of that alive.
    fn copy_up_to(&mut self, end: u64, buffers: &Buffers) {
        let first_loose = self.chunks.partition_point(|(at, _)| *at < self.copied);
        let mut loose = self.chunks.split_off(first_loose);
        while self.copied < end {
            let size = CHUNK.min(end - self.copied) as usize;
            let mut buffer = Vec::with_capacity(size);
            while buffer.len() < size
                && let Some((at, piece)) = loose.front_mut()
            {
                let taken = piece.split_to(piece.len().min(size - buffer.len()));
                buffer.extend_from_slice(&taken);
                *at += len(&taken);
                if piece.is_empty() {
                    loose.pop_front();
                }
            }
            self.chunks.push_back((self.copied, buffers.adopt(buffer)));
            self.copied += size as u64;
        }
        self.chunks.append(&mut loose);
    }

    /// Discards the chunks that every reader has consumed.
    fn discard_consumed(&mut self) {
        if !self.is_released {
            return;
        }
        let slowest = self.slowest().unwrap_or(self.len);
        let consumed = self.chunks.partition_point(|(at, chunk)| at + len(chunk) <= slowest);
        self.chunks.drain(..consumed);
        if let Some(producer) = self.producer.take() {
            producer.wake();
        }
    }

    fn remove_reader(&mut self, id: u64) {
        self.readers.remove(&id);
        if self.readers.is_empty() {
            // An emptied map keeps a node allocated.
            self.readers = BTreeMap::new();
        }
        self.discard_consumed();
    }
}

/// A cursor into a [`SharedBody`].
pub(super) struct Reader {
    state: Arc<Mutex<State>>,
    id: u64,
    at: u64,
    /// The end offset, or `None` if it is unknown.
    end: Option<u64>,
    rest: Option<Box<Body>>,
}

impl Reader {
    /// Returns the next chunk, or `None` after it has switched to the backing.
    fn poll_chunks(&mut self, cx: &Context<'_>) -> Option<Poll<Option<Result<Bytes, Failure>>>> {
        let mut state = lock(&self.state);
        self.rest = state.readers.get_mut(&self.id).and_then(|reader| reader.rest.take());
        if self.rest.is_some() {
            state.remove_reader(self.id);
            return None;
        }
        let wanted = self.at..self.end.unwrap_or(u64::MAX);
        let after = state.chunks.partition_point(|(start, _)| *start <= self.at);
        let held = after.checked_sub(1).and_then(|index| state.chunks.get(index));
        let Some(chunk) = held.and_then(|(start, chunk)| slice_chunk(chunk, *start, wanted)) else {
            return Some(match &state.ended {
                Some(Ok(())) if self.end.is_none() => Poll::Ready(None),
                Some(Ok(())) => Poll::Ready(Some(Err(
                    "the body ended before the end of the requested range".into(),
                ))),
                Some(Err(error)) => Poll::Ready(Some(Err(error.to_string().into()))),
                None => {
                    state.readers.entry(self.id).or_default().waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            });
        };
        state.readers.entry(self.id).or_default().at = self.at + len(&chunk);
        state.discard_consumed();
        Some(Poll::Ready(Some(Ok(chunk))))
    }
}

impl http_body::Body for Reader {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        if self.is_end_stream() {
            return Poll::Ready(None);
        }
        let next = loop {
            if let Some(rest) = &mut self.rest {
                break Pin::new(&mut **rest).poll_frame(cx);
            }
            if let Some(chunk) = self.poll_chunks(cx) {
                break chunk.map_ok(Frame::data);
            }
        };
        if let Poll::Ready(Some(Ok(frame))) = &next {
            self.at += frame.data_ref().map_or(0, len);
        }
        next
    }

    fn is_end_stream(&self) -> bool {
        self.end == Some(self.at)
    }

    fn size_hint(&self) -> SizeHint {
        self.end.map_or_else(SizeHint::default, |end| SizeHint::with_exact(end - self.at))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        lock(&self.state).remove_reader(self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    async fn text(body: Body) -> Result<String, Failure> {
        Ok(String::from_utf8(body.collect().await?.to_bytes().to_vec())?)
    }

    #[tokio::test]
    async fn all_read_the_same_whenever_they_come() {
        let (content, buffers) = (SharedBody::new(), Buffers::default());
        content.push("hello ".into(), &buffers).await.unwrap();
        let early = text(content.read(0, None).unwrap());
        let part = text(content.read(4, Some(8)).unwrap());
        let rest = async {
            tokio::task::yield_now().await;
            content.push("world".into(), &buffers).await.unwrap();
            let late = content.read(3, None).unwrap();
            content.end(Ok(()), &buffers);
            text(late).await
        };
        let (early, part, late) = tokio::join!(early, part, rest);
        assert_eq!(early.unwrap(), "hello world");
        assert_eq!(part.unwrap(), "o wo");
        assert_eq!(late.unwrap(), "lo world");
        assert_eq!(text(content.read(6, None).unwrap()).await.unwrap(), "world");
        assert_eq!((content.len(), buffers.bytes()), (Some(11), 11));
    }

    #[tokio::test]
    async fn a_source_that_fails_fails_its_readers() {
        let (content, buffers) = (SharedBody::new(), Buffers::default());
        content.push("hello".into(), &buffers).await.unwrap();
        let early = content.read(0, None).unwrap();
        content.end(Err(&"reset".into()), &buffers);
        assert_eq!(text(early).await.unwrap_err().to_string(), "reset");
        assert_eq!(content.len(), None);
    }

    #[tokio::test]
    async fn what_is_not_kept_waits_for_its_slowest_reader() {
        let (content, buffers) = (SharedBody::new(), Buffers::default());
        content.release();
        let push = || content.push(vec![7; WINDOW as usize / 2].into(), &buffers).now_or_never();
        assert_eq!(push(), Some(Err(NoReaders)));
        let mut slow = content.read(0, None).unwrap();
        assert_eq!([push(), push(), push()], [Some(Ok(WINDOW / 2)), Some(Ok(WINDOW)), None]);
        slow.frame().await.unwrap().unwrap();
        assert_eq!(push(), Some(Ok(WINDOW / 2 * 3)));
        assert_eq!(content.state().chunks.len(), 2, "what was read has gone");
        assert!(content.read(0, None).is_none(), "nobody can begin any more");
        drop(slow);
        assert_eq!(push(), Some(Err(NoReaders)));
        assert!(content.state().chunks.is_empty());
    }

    #[tokio::test]
    async fn a_reader_of_a_dropped_body_holds_only_what_the_disk_lacks() {
        let all: String = (0..40_000).map(|number| format!("{number:08}")).collect();
        let all = Bytes::from(all);
        for (is_on_disk, piece) in [(true, 1000), (false, 1000), (true, 100_000)] {
            let (content, buffers) = (SharedBody::new(), Buffers::default());
            for piece in all.chunks(piece) {
                content.push(all.slice_ref(piece), &buffers).await.unwrap();
            }
            content.end(Ok(()), &buffers);
            let file = all.clone();
            let backing = move |part: Range<u64>| {
                is_on_disk.then(|| file.slice(part.start as usize..part.end as usize).into())
            };
            content.back_with(Arc::new(backing), len(&all));
            let mut slow = content.read(0, None).unwrap();
            drop(slow.frame().await);
            assert_eq!(buffers.bytes(), len(&all));
            drop(content);
            assert_eq!(buffers.bytes(), if is_on_disk { 0 } else { len(&all) - CHUNK });
            assert!(text(slow).await.unwrap().as_bytes() == &all[CHUNK as usize..]);
            assert_eq!(buffers.bytes(), 0);
        }
    }
}
