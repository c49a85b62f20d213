use std::time::Duration;

use aether_core::{Protocol, Time};
use bytes::Bytes;

use super::*;
use crate::services::proto::frame::{Frame, Payload, Request, Shape};

mod calling;
mod serving;

const START: Time = Time::from_millis(1_000_000);

fn zeros(len: usize) -> Bytes {
    vec![0; len].into()
}

/// One side of a session under test: its state machine, its outputs, and whether its mock driver
/// writes frames immediately.
struct End<P> {
    protocol: P,
    now: Time,
    writes: bool,
}

impl<P> End<P> {
    fn new(protocol: P) -> Self {
        Self { protocol, now: START, writes: true }
    }
}

/// Separates the frames from the other outputs.
fn split<O>(outputs: Vec<O>, frame: impl Fn(&O) -> Option<Frame>) -> (Vec<Frame>, Vec<O>) {
    let frames = outputs.iter().filter_map(&frame).collect();
    (frames, outputs.into_iter().filter(|output| frame(output).is_none()).collect())
}

fn payloads(frames: Vec<Frame>) -> Vec<Payload> {
    frames.into_iter().map(|frame| frame.payload).collect()
}

/// Returns the call number and data length of each frame that carries data.
fn pieces(frames: &[Frame]) -> Vec<(u64, usize)> {
    let piece = |frame: &Frame| match &frame.payload {
        Payload::Chunk(piece) | Payload::Part(piece) | Payload::Item(piece) => {
            Some((frame.call, piece.len()))
        }
        _ => None,
    };
    frames.iter().filter_map(piece).collect()
}
