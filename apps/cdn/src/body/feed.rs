//! A large response from the origin, which is handed out in consecutive parts.

use std::{
    ops::Range,
    sync::{Mutex, PoisonError},
};

use bytes::Bytes;
use futures::stream;
use http_body::Frame;
use http_body_util::BodyExt as _;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{Body, Failure, len};

/// A body that is cut into parts as they are asked for. So it advances at the pace of its fastest
/// reader, whichever that is.
pub(crate) struct Feed {
    /// The offset of the next part, and the source once the part before it has been read.
    next: Mutex<(u64, oneshot::Receiver<Source>)>,
    end: u64,
}

struct Source {
    body: Body,
    /// Bytes that have been taken from the body, and their offset.
    pending: Bytes,
    at: u64,
}

impl Source {
    /// Returns the next bytes within `part`.
    async fn next(&mut self, part: &Range<u64>) -> Result<Bytes, Failure> {
        loop {
            if self.pending.is_empty() {
                let frame = self.body.frame().await;
                let frame = frame.ok_or("the body is shorter than its declared length")??;
                self.pending = frame.into_data().unwrap_or_default();
                continue;
            }
            let is_wanted = self.at >= part.start;
            let limit = if is_wanted { part.end } else { part.start } - self.at;
            let piece = self.pending.split_to(len(&self.pending).min(limit) as usize);
            self.at += len(&piece);
            if is_wanted {
                return Ok(piece);
            }
        }
    }
}

fn at_hand(source: Source) -> oneshot::Receiver<Source> {
    let (sender, receiver) = oneshot::channel();
    // The receiver is right here.
    let _ = sender.send(source);
    receiver
}

impl Feed {
    /// Creates the feed of a body that has `range` of a file. Its first part begins at `first`.
    pub(crate) fn new(body: Body, range: Range<u64>, first: u64) -> Self {
        let source = at_hand(Source { body, pending: Bytes::new(), at: range.start });
        Self { next: Mutex::new((first, source)), end: range.end }
    }

    /// Returns a non-empty part, if it is the next one and the parts before it haven't failed.
    pub(crate) fn take(&self, part: Range<u64>) -> Option<Body> {
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        if part.start != next.0 || part.end > self.end {
            return None;
        }
        match next.1.try_recv() {
            Ok(source) => next.1 = at_hand(source),
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Closed) => return None,
        }
        let (handover, following) = oneshot::channel();
        let (_, source) = std::mem::replace(&mut *next, (part.end, following));
        let size = part.end - part.start;
        let frames = stream::try_unfold(Some((source, handover)), move |state| {
            let part = part.clone();
            async move {
                let Some((source, handover)) = state else { return Ok(None) };
                let mut source = source.await.map_err(|_| "the download was interrupted")?;
                let frame = Frame::data(source.next(&part).await?);
                if source.at < part.end {
                    return Ok(Some((frame, Some((at_hand(source), handover)))));
                }
                // The feed may have been dropped.
                let _ = handover.send(source);
                Ok(Some((frame, None)))
            }
        });
        Some(Body::sized(frames, size))
    }
}
