//! A parser for the subset of server-sent events (WHATWG HTML, section 9.2) that the API uses.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, future::ok, stream};

/// An event, or only a new id.
#[derive(Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Event {
    pub id: Option<String>,
    pub data: Option<String>,
}

/// A reader that extracts each event's data from a byte stream. Event names are ignored, because
/// the data repeats them.
#[derive(Debug)]
pub struct EventReader<S> {
    bytes: S,
    parser: Parser,
}

impl<S, E> EventReader<S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
{
    /// Creates a reader of a response's body.
    pub fn new(bytes: S) -> Self {
        Self { bytes, parser: Parser::default() }
    }

    /// Returns a stream of each event's data.
    pub(crate) fn into_stream(self) -> impl Stream<Item = Result<String, E>> {
        self.with_ids().try_filter_map(|event| ok(event.data))
    }

    /// Returns the events, each with its id.
    pub fn with_ids(self) -> impl Stream<Item = Result<Event, E>> {
        stream::try_unfold(self, |mut reader| async move {
            loop {
                if let Some(event) = reader.parser.ready.pop_front() {
                    return Ok(Some((event, reader)));
                }
                match reader.bytes.next().await {
                    Some(bytes) => reader.parser.push(&bytes?),
                    None => return Ok(None),
                }
            }
        })
    }
}

#[derive(Debug, Default)]
struct Parser {
    line: Vec<u8>,
    event: Event,
    ready: VecDeque<Event>,
}

impl Parser {
    fn push(&mut self, bytes: &[u8]) {
        for byte in bytes {
            match byte {
                b'\n' => self.end_line(),
                byte => self.line.push(*byte),
            }
        }
    }

    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        let line = String::from_utf8_lossy(&line);
        let line = line.strip_suffix('\r').unwrap_or(&line);
        if line.is_empty() {
            let event = std::mem::take(&mut self.event);
            self.ready.extend((event != Event::default()).then_some(event));
        } else if let Some(id) = line.strip_prefix("id:") {
            self.event.id = Some(id.trim_start().to_owned());
        } else if let Some(value) = line.strip_prefix("data:") {
            let value = value.strip_prefix(' ').unwrap_or(value);
            match &mut self.event.data {
                Some(data) => {
                    data.push('\n');
                    data.push_str(value);
                }
                None => self.event.data = Some(value.to_owned()),
            }
        }
    }
}
