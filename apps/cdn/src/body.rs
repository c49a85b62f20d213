//! Message bodies.

mod feed;
mod shared;

use std::{
    error::Error,
    fmt,
    ops::Range,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{Stream, stream};
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt as _, StreamBody, combinators::UnsyncBoxBody};

use self::shared::Reader;
pub(crate) use self::{
    feed::Feed,
    shared::{Backing, NoReaders, SharedBody},
};

/// An error that ended a body early.
pub type Failure = Box<dyn Error + Send + Sync>;

/// The size of the buffers in which bodies are kept and read from disk. A slow client holds two.
pub(crate) const CHUNK: u64 = 64 << 10;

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
            Kind::Shared(reader) => Pin::new(reader).poll_frame(cx),
            Kind::Streaming(body) => Pin::new(body).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Kind::Whole(bytes) => bytes.is_none(),
            Kind::Shared(reader) => reader.is_end_stream(),
            Kind::Streaming(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Kind::Whole(bytes) => SizeHint::with_exact(bytes.as_ref().map_or(0, len)),
            Kind::Shared(reader) => reader.size_hint(),
            Kind::Streaming(body) => body.size_hint(),
        }
    }
}

fn len(bytes: &Bytes) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}

/// Returns the `wanted` range of the chunk at `start`, if the chunk contains its first byte.
fn slice_chunk(chunk: &Bytes, start: u64, wanted: Range<u64>) -> Option<Bytes> {
    let from = wanted.start - start;
    let to = wanted.end.saturating_sub(start).min(len(chunk));
    let bounds = (usize::try_from(from).ok()?, usize::try_from(to).ok()?);
    (from < to).then(|| chunk.slice(bounds.0..bounds.1))
}
