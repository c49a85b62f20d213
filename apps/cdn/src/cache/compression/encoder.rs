//! The content codings, for whole bodies and for streams.

use std::{
    io::{self, Write},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::HeaderMap;
use http_body::Frame;

use crate::body::{Body, Failure};

/// Maximum bytes of a stream to compress before yielding to other tasks.
const STEP: usize = 64 << 10;

/// A content coding. Earlier ones are preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Coding {
    Brotli,
    Zstd,
    Gzip,
}

impl Coding {
    pub(super) const ALL: [Self; 3] = [Self::Brotli, Self::Zstd, Self::Gzip];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Brotli => "br",
            Self::Zstd => "zstd",
            Self::Gzip => "gzip",
        }
    }

    /// Returns the entity tag suffix for this coding.
    pub(super) const fn suffix(self) -> &'static str {
        match self {
            Self::Brotli => "-aether-br\"",
            Self::Zstd => "-aether-zstd\"",
            Self::Gzip => "-aether-gzip\"",
        }
    }
}

enum Encoder {
    Brotli(Box<brotli::CompressorWriter<Vec<u8>>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
    Gzip(Box<flate2::write::GzEncoder<Vec<u8>>>),
}

impl Encoder {
    fn new(coding: Coding, is_stream: bool) -> io::Result<Self> {
        let output = Vec::new();
        Ok(match coding {
            Coding::Brotli => {
                let (quality, window) = if is_stream { (3, 18) } else { (6, 22) };
                Self::Brotli(Box::new(brotli::CompressorWriter::new(output, 4096, quality, window)))
            }
            Coding::Zstd => Self::Zstd(zstd::Encoder::new(output, if is_stream { 1 } else { 6 })?),
            Coding::Gzip => {
                let level = flate2::Compression::new(if is_stream { 3 } else { 7 });
                Self::Gzip(Box::new(flate2::write::GzEncoder::new(output, level)))
            }
        })
    }

    fn writer(&mut self) -> &mut dyn Write {
        match self {
            Self::Brotli(encoder) => encoder,
            Self::Zstd(encoder) => encoder,
            Self::Gzip(encoder) => encoder,
        }
    }

    fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(match self {
            Self::Brotli(encoder) => encoder.get_mut(),
            Self::Zstd(encoder) => encoder.get_mut(),
            Self::Gzip(encoder) => encoder.get_mut(),
        })
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Brotli(encoder) => Ok(encoder.into_inner()),
            Self::Zstd(encoder) => encoder.finish(),
            Self::Gzip(encoder) => encoder.finish(),
        }
    }
}

pub(super) fn encode(bytes: &[u8], coding: Coding) -> io::Result<Bytes> {
    let mut encoder = Encoder::new(coding, false)?;
    encoder.writer().write_all(bytes)?;
    encoder.finish().map(Bytes::from)
}

/// A body that is compressed as it is read.
pub(super) struct Encoded {
    body: Body,
    /// `None` once the data has ended.
    encoder: Option<Encoder>,
    input: Bytes,
    is_flushed: bool,
    trailers: Option<HeaderMap>,
}

impl Encoded {
    /// Takes ownership of the body on success, and leaves it in place on failure.
    pub(super) fn new(body: &mut Body, coding: Coding) -> io::Result<Self> {
        let encoder = Some(Encoder::new(coding, true)?);
        let body = std::mem::replace(body, Body::empty());
        Ok(Self { body, encoder, input: Bytes::new(), is_flushed: true, trailers: None })
    }
}

impl http_body::Body for Encoded {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let this = self.get_mut();
        let Some(encoder) = &mut this.encoder else {
            return Poll::Ready(this.trailers.take().map(|fields| Ok(Frame::trailers(fields))));
        };
        if this.input.is_empty() {
            match Pin::new(&mut this.body).poll_frame(cx)? {
                Poll::Pending if this.is_flushed => return Poll::Pending,
                Poll::Pending => {
                    encoder.writer().flush()?;
                    this.is_flushed = true;
                }
                Poll::Ready(Some(frame)) if frame.is_data() => {
                    this.input = frame.into_data().unwrap_or_default();
                }
                Poll::Ready(last) => {
                    this.trailers = last.and_then(|frame| frame.into_trailers().ok());
                    let rest = this.encoder.take().map(Encoder::finish).transpose()?;
                    return Poll::Ready(rest.map(|rest| Ok(Frame::data(rest.into()))));
                }
            }
        }
        let step = this.input.split_to(this.input.len().min(STEP));
        encoder.writer().write_all(&step)?;
        this.is_flushed &= step.is_empty();
        let output = encoder.take_output();
        if output.is_empty() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(Some(Ok(Frame::data(output.into()))))
    }
}
