//! The exchange of founding transcripts between two nodes.
//!
//! Each exchange has its own stream, on which both ends prove that they know the draft's id. The
//! opener sends a frame with its transcript. The answer is 0 and the other node's transcript, or 1
//! and the reason for a refusal in UTF-8.

use std::time::Duration;

use aether_core::{Hash, PublicKey};
use aether_mesh::{Node, OpenError, Stream, identity};
use futures::{StreamExt as _, stream};
use tokio::{sync::mpsc, time::timeout};

use super::{
    error::FoundingError,
    proto::{Founding, Transcript},
    service,
    table::Table,
};
use crate::participants::{Channel, Participants};

/// The timeout of one exchange.
pub(super) const DEADLINE: Duration = Duration::from_secs(5);
/// Enough for the longest transcript.
const MAX_FRAME: usize = 128 * 1024;
/// The maximum number of answers in progress for one founding.
const MAX_ANSWERS: usize = 64;
/// The most characters of a peer's reason that are shown.
const MAX_REASON: usize = 200;

const TRANSCRIPT: u8 = 0;
const REFUSAL: u8 = 1;

pub(super) const NOT_FOUNDING: &str = "the node is not taking part in founding this group";

pub(super) fn channel(draft: &Hash) -> Channel {
    Channel { name: "group-founding/1".to_owned(), id: *draft }
}

impl Table {
    /// Answers the streams of one founding.
    pub(super) async fn answer_all(&self, id: &Hash, mut incoming: mpsc::Receiver<Stream>) {
        let streams = stream::poll_fn(|context| incoming.poll_recv(context));
        let answer = |stream| async move {
            // A peer without an answer asks again.
            self.answer(id, stream).await;
        };
        streams.for_each_concurrent(MAX_ANSWERS, answer).await;
    }

    async fn answer(&self, id: &Hash, stream: Stream) -> Option<()> {
        let from = identity::public_key(&stream.peer())?;
        let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
        let frame = timeout(DEADLINE, reader.next()).await.ok()?.ok()??;
        // This isn't cancelled, since it may be writing a signature to disk.
        let answer = match self.on_transcript(id, &from, Transcript::decode(&frame).ok()?).await {
            Ok(transcript) => [vec![TRANSCRIPT], transcript?.encode()],
            Err(FoundingError::Fault(fault)) => [vec![REFUSAL], fault.to_string().into_bytes()],
            // Its sources may name this node's files.
            Err(error) => [vec![REFUSAL], error.to_string().into_bytes()],
        };
        let answering = async {
            writer.send(answer.concat().into()).await.ok()?;
            // Dropping the stream before the peer has read the frame may reset it.
            reader.next().await.ok().map(drop)
        };
        timeout(DEADLINE, answering).await.ok()?
    }
}

/// Sends the transcript to a peer, and returns the peer's transcript.
pub(super) async fn call_peer(
    node: &Node,
    founding: &Founding,
    key: &PublicKey,
) -> Result<Transcript, String> {
    let peer = identity::peer_id(key);
    let participants = Participants::new(node, founding.id());
    let calling = async {
        match participants.open_proved(peer, &channel(founding.id())).await {
            Ok(Some(stream)) => call(stream, founding.transcript()).await,
            Err(OpenError::NotTaken { .. }) if !node.is_outsider(&peer) => {
                service::call(node, founding, &peer).await
            }
            Ok(None) | Err(OpenError::NotTaken { .. }) => Err(NOT_FOUNDING.to_owned()),
            Err(error) => Err(error_chain(&error)),
        }
    };
    timeout(DEADLINE, calling).await.map_err(|_| format!("no answer within {DEADLINE:?}"))?
}

async fn call(stream: Stream, transcript: &Transcript) -> Result<Transcript, String> {
    let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
    writer.send(transcript.encode().into()).await.map_err(|error| error_chain(&error))?;
    let answer = reader.next().await.map_err(|error| error_chain(&error))?.unwrap_or_default();
    match answer.split_first() {
        Some((&TRANSCRIPT, bytes)) => {
            Transcript::decode(bytes).map_err(|error| error_chain(&error))
        }
        Some((&REFUSAL, reason)) => {
            let reason = String::from_utf8_lossy(reason);
            Err(reason.chars().filter(|letter| !letter.is_control()).take(MAX_REASON).collect())
        }
        _ => Err("the node has closed the stream without an answer".to_owned()),
    }
}

/// Formats an error with its sources.
pub(super) fn error_chain(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
