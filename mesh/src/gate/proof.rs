//! The proof of the secret, a transport upgrade at the start of a connection. It takes one round
//! trip on the first stream.
//!
//! The dialer's message has the form of a multistream-select proposal, so a peer that knows no
//! proofs answers `na`, and the connection goes on. A listener that finds another proposal on the
//! first stream hands that stream to the swarm. Both messages are multistream-select's header, and
//! then a length byte and this line:
//!
//! ```text
//! /aether/proof/1/<1 if the sender admits the receiver by its key, else 0>[/<proof>]...
//! ```
//!
//! A proof is 32 hexadecimal digits. The dialer sends one for each of its secrets, at most two. The
//! listener sends one for the first of its secrets that is among those, or none.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures::{AsyncReadExt as _, AsyncWriteExt as _, io::Cursor};
use libp2p::{
    PeerId,
    core::{
        ConnectedPoint, StreamMuxer,
        muxing::{StreamMuxerBox, StreamMuxerEvent, StreamMuxerExt as _, SubstreamBox},
    },
};
use tokio_util::compat::{
    FuturesAsyncReadCompatExt as _, FuturesAsyncWriteCompatExt as _, TokioAsyncReadCompatExt as _,
};

use super::{Gate, Secret, Standing, Terms};
use crate::common::handshake::{drive, first_stream, is_dialer};

const HEADER: &[u8] = b"\x13/multistream/1.0.0\n";
const PROTOCOL: &str = "/aether/proof/1/";

/// Timeout for the whole exchange. The connection then fails, since a slow member must not be taken
/// for an outsider.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Message {
    keeps_receiver: bool,
    proofs: Vec<u128>,
}

impl Message {
    pub(super) fn encode(&self) -> Vec<u8> {
        let proofs: String = self.proofs.iter().map(|proof| format!("/{proof:032x}")).collect();
        let line = format!("{PROTOCOL}{}{proofs}\n", u8::from(self.keeps_receiver));
        let len = u8::try_from(line.len()).expect("a line with two proofs has 84 bytes");
        [HEADER, &[len], line.as_bytes()].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let line = std::str::from_utf8(bytes.strip_prefix(HEADER)?.get(1..)?).ok()?;
        let mut parts = line.strip_prefix(PROTOCOL)?.strip_suffix('\n')?.split('/');
        let keeps_receiver = parts.next()? == "1";
        let proofs = parts.map(|proof| u128::from_str_radix(proof, 16).ok());
        Some(Self { keeps_receiver, proofs: proofs.collect::<Option<_>>()? })
    }
}

/// One end of an exchange.
pub(super) struct End {
    pub(super) terms: Terms,
    pub(super) local: PeerId,
    pub(super) peer: PeerId,
}

impl End {
    fn message<'a>(&self, secrets: impl IntoIterator<Item = &'a Secret>) -> Message {
        let proofs = secrets.into_iter().map(|secret| secret.proof(&self.local, &self.peer));
        Message { keeps_receiver: self.terms.keeps(&self.peer), proofs: proofs.collect() }
    }

    pub(super) fn offer(&self) -> Message {
        self.message(self.terms.secrets())
    }

    pub(super) fn answer(&self, standing: &Standing) -> Message {
        match standing {
            Standing::Proved(secret) => self.message([secret]),
            Standing::Kept | Standing::Outsider => self.message([]),
        }
    }

    /// Judges the peer by its message, or by its lack of one. Two private nodes judge alike.
    pub(super) fn judge(&self, message: Option<&Message>) -> Standing {
        let proofs = message.map_or(&[][..], |message| &message.proofs);
        let is_proved = |secret: &&Secret| proofs.contains(&secret.proof(&self.peer, &self.local));
        let is_mutual = message.is_none_or(|message| message.keeps_receiver);
        match self.terms.secrets().find(is_proved) {
            Some(secret) => Standing::Proved(secret.clone()),
            None if self.terms.is_open => Standing::Kept,
            None if self.terms.keeps(&self.peer) && is_mutual => Standing::Kept,
            None => Standing::Outsider,
        }
    }
}

/// Exchanges proofs on a new connection, and tells the gate the result.
pub(crate) async fn exchange_proofs(
    gate: Gate,
    peer: PeerId,
    mut muxer: StreamMuxerBox,
    point: ConnectedPoint,
) -> io::Result<(PeerId, StreamMuxerBox)> {
    let generation = gate.generation();
    let (Some(inner), Some(terms)) = (&gate.0, gate.terms()) else { return Ok((peer, muxer)) };
    let end = End { terms, local: inner.local, peer };
    let exchange = async {
        let stream = first_stream(&mut muxer, is_dialer(&point)).await?;
        match is_dialer(&point) {
            true => Ok((drive(&mut muxer, dial(&end, stream)).await?, None)),
            false => drive(&mut muxer, listen(&end, stream)).await,
        }
    };
    let (standing, first) = tokio::time::timeout(TIMEOUT, exchange).await??;
    gate.on_proof(peer, standing, generation);
    match first {
        Some(_) => Ok((peer, StreamMuxerBox::new(HandedBack { first, muxer }))),
        None => Ok((peer, muxer)),
    }
}

async fn dial(end: &End, mut stream: SubstreamBox) -> io::Result<Standing> {
    stream.write_all(&end.offer().encode()).await?;
    stream.flush().await?;
    let answer = Message::decode(&read(&mut stream).await?);
    Ok(end.judge(answer.as_ref()))
}

/// Also returns the stream, if it is of another protocol.
async fn listen(
    end: &End,
    mut stream: SubstreamBox,
) -> io::Result<(Standing, Option<SubstreamBox>)> {
    let bytes = read(&mut stream).await?;
    let Some(offer) = Message::decode(&bytes) else {
        let (reader, writer) = stream.split();
        let reader = Cursor::new(bytes).chain(reader).compat();
        let rewound = tokio::io::join(reader, writer.compat_write()).compat();
        return Ok((end.judge(None), Some(SubstreamBox::new(rewound))));
    };
    let standing = end.judge(Some(&offer));
    stream.write_all(&end.answer(&standing).encode()).await?;
    stream.close().await?;
    Ok((standing, None))
}

/// Reads the header and one line. Stops early at anything that can't be a short line.
async fn read(stream: &mut SubstreamBox) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; HEADER.len() + 1];
    stream.read_exact(&mut bytes).await?;
    if let Some(&[len @ ..0x80]) = bytes.strip_prefix(HEADER) {
        let start = bytes.len();
        bytes.resize(start + usize::from(len), 0);
        stream.read_exact(&mut bytes[start..]).await?;
    }
    Ok(bytes)
}

/// A connection whose first inbound stream has been accepted already.
struct HandedBack {
    first: Option<SubstreamBox>,
    muxer: StreamMuxerBox,
}

impl StreamMuxer for HandedBack {
    type Substream = SubstreamBox;
    type Error = io::Error;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<SubstreamBox>> {
        match self.first.take() {
            Some(first) => Poll::Ready(Ok(first)),
            None => self.muxer.poll_inbound_unpin(cx),
        }
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<SubstreamBox>> {
        self.muxer.poll_outbound_unpin(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.muxer).poll_close(cx)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        self.muxer.poll_unpin(cx)
    }
}
