//! The stream protocol, version 1. Each stream carries one request and its answer.
//!
//! The viewer sends a [`Request`] as one frame of JSON. The node sends a [`Head`] likewise, and
//! then, unless it refuses, a frame with the route's JSON body. Unknown fields are ignored.

use std::time::Duration;

use aether_core::{Domain, Hash};
use aether_mesh::{FrameReader, FrameWriter, Node, OpenError, PeerId};
use anyhow::Context as _;
use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::value::RawValue;

pub(super) const STREAM: &str = "aether-overview/1";

pub(super) const MAX_REQUEST: usize = 4 << 10;
pub(super) const MAX_BODY: usize = 1 << 20;
/// The time limit of a request. Without a majority, some routes take seven seconds to fail.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(10);

const PROOF: Domain = Domain::new("aether 2026-12 overview viewer v1");

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Request {
    /// The route's path and query.
    pub(super) path: String,
    /// The viewer's [`proof`] in hex, if it is in a cluster.
    pub(super) proof: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "lowercase")]
pub(super) enum Head {
    /// Tells a stranger nothing, not even the name.
    Refused,
    Ok {
        name: String,
        status: u16,
    },
}

/// A node's answer to a route.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) name: String,
    pub(super) status: u16,
    pub(super) body: Box<RawValue>,
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Miss {
    Refused,
    Unsupported,
    TimedOut,
    Failed(String),
}

impl Miss {
    /// Whether the node has at least shown that it is up.
    pub(super) const fn is_reply(&self) -> bool {
        matches!(self, Self::Refused | Self::Unsupported)
    }
}

/// Proves that a viewer knows a cluster's secret. Streams are authenticated, so no other node can
/// use it.
pub(super) fn proof(secret: &[u8; 32], viewer: &PeerId) -> Hash {
    PROOF.hasher().update(secret).update(&viewer.to_bytes()).finish()
}

pub(super) async fn send(writer: &mut FrameWriter, message: &impl Serialize) -> anyhow::Result<()> {
    Ok(writer.send(Bytes::from(serde_json::to_vec(message)?)).await?)
}

pub(super) async fn receive<T: DeserializeOwned>(reader: &mut FrameReader) -> anyhow::Result<T> {
    let frame = reader.next().await?.context("it closed the stream, and may be busy")?;
    // The parser's message could quote much of what the peer sent.
    serde_json::from_slice(&frame).ok().context("it sent an invalid message")
}

/// Asks a peer. The caller limits the time.
pub(super) async fn ask(node: &Node, peer: PeerId, request: &Request) -> Result<Answer, Miss> {
    let stream = node.open_stream(peer, STREAM).await.map_err(|error| match error {
        OpenError::NotTaken { .. } => Miss::Unsupported,
        _ => Miss::Failed("it can't be connected to".to_owned()),
    })?;
    let (mut writer, mut reader) = stream.into_frames(MAX_BODY);
    let failed = |error: anyhow::Error| Miss::Failed(error.to_string());
    send(&mut writer, request).await.map_err(failed)?;
    match receive(&mut reader).await.map_err(failed)? {
        Head::Refused => Err(Miss::Refused),
        Head::Ok { name, status } => {
            let name = super::roll::clean_name(&name).unwrap_or_default();
            Ok(Answer { name, status, body: receive(&mut reader).await.map_err(failed)? })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_keep_their_form_and_may_gain_fields() {
        let head = Head::Ok { name: "a".to_owned(), status: 200 };
        let text = |head| serde_json::to_string(&head).unwrap();
        assert_eq!(text(head), r#"{"answer":"ok","name":"a","status":200}"#);
        assert_eq!(text(Head::Refused), r#"{"answer":"refused"}"#);
        let request: Request = serde_json::from_str(r#"{"path":"/v1/status","later":1}"#).unwrap();
        assert_eq!(request.path, "/v1/status");
    }
}
