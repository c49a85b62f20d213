//! A bare libp2p connection to a node, on which a test asks for any protocol by its name.

use std::{pin::pin, task::Poll, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use futures::{
    AsyncReadExt as _, AsyncWriteExt as _,
    future::{Either, poll_fn, select},
};
use libp2p::{
    PeerId, Transport as _,
    core::{
        Endpoint,
        muxing::{StreamMuxerBox, StreamMuxerExt as _, SubstreamBox},
        transport::{DialOpts, PortUse, upgrade::Version},
    },
    identity::Keypair,
    noise, quic, tcp, yamux,
};
use tokio::{runtime::Runtime, time::timeout};

use crate::http::TIMEOUT;

const MULTISTREAM: &str = "/multistream/1.0.0";
const IDENTIFY: &str = "/ipfs/id/1.0.0";
/// The tag of a protocol's name in an identify message.
const PROTOCOL_FIELD: u8 = 3 << 3 | 2;
/// How long an answer is collected from a stream that stays open. No verdict waits for this.
const LINGER: Duration = Duration::from_millis(300);

pub(super) struct Stream(SubstreamBox);

pub(super) struct Client {
    muxer: StreamMuxerBox,
    /// The streams that the node has opened. They get no answer.
    inbound: Vec<SubstreamBox>,
    local: PeerId,
    node: PeerId,
    /// All that the node has sent on the client's streams, apart from negotiations.
    pub(super) heard: Vec<u8>,
    runtime: Runtime,
}

impl Client {
    /// Connects by TCP or QUIC, as the address says.
    pub(super) fn connect(address: &str, key: &Keypair) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (node, muxer) = runtime.block_on(async {
            let mut transport = if address.ends_with("quic-v1") {
                let quic = quic::tokio::Transport::new(quic::Config::new(key));
                quic.map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection))).boxed()
            } else {
                let tcp = tcp::tokio::Transport::default().upgrade(Version::V1);
                let secured = tcp.authenticate(noise::Config::new(key)?);
                secured.multiplex(yamux::Config::default()).boxed()
            };
            let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
            anyhow::Ok(timeout(TIMEOUT, transport.dial(address.parse()?, options)?).await??)
        })?;
        let local = key.public().to_peer_id();
        Ok(Self { muxer, inbound: Vec::new(), local, node, heard: Vec::new(), runtime })
    }

    /// Runs a future, and the connection meanwhile.
    fn drive<T>(&mut self, future: impl Future<Output = Result<T>>) -> Result<T> {
        let connection = poll_fn(|cx| {
            while let Poll::Ready(stream) = self.muxer.poll_inbound_unpin(cx) {
                self.inbound.push(stream?);
            }
            self.muxer.poll_unpin(cx)
        });
        self.runtime.block_on(async {
            match timeout(TIMEOUT, select(pin!(future), pin!(connection))).await? {
                Either::Left((result, _)) => result,
                Either::Right((event, _)) => bail!("the connection has ended: {event:?}"),
            }
        })
    }

    /// Proposes a protocol on a new stream, and returns the node's answer.
    fn propose(&mut self, protocol: &str) -> Result<(Stream, String)> {
        let opening = poll_fn(|cx| self.muxer.poll_outbound_unpin(cx));
        let mut stream = self.runtime.block_on(async { timeout(TIMEOUT, opening).await })??;
        let answer = self.drive(async {
            stream.write_all(&[line(MULTISTREAM), line(protocol)].concat()).await?;
            stream.flush().await?;
            read_message(&mut stream).await?;
            read_message(&mut stream).await
        })?;
        Ok((Stream(stream), String::from_utf8(answer)?.trim_end().to_owned()))
    }

    /// Proves a secret, and claims to know the node's key. That must be the first stream.
    pub(super) fn prove(&mut self, secret: &str) -> Result<()> {
        let key = blake3::derive_key("aether 2027-01 mesh secret v1", secret.as_bytes());
        let bound = [key.to_vec(), self.local.to_bytes(), self.node.to_bytes()].concat();
        let proof = blake3::Hash::from(blake3::derive_key("aether 2027-01 mesh proof v1", &bound));
        self.propose(&format!("/aether/proof/1/1/{:.32}", proof.to_hex().as_str())).map(drop)
    }

    /// Opens a protocol. Returns `None` only if the node says that it has none of that name.
    pub(super) fn open(&mut self, protocol: &str) -> Result<Option<Stream>> {
        let (stream, answer) = self.propose(protocol).with_context(|| protocol.to_owned())?;
        ensure!(answer == protocol || answer == "na", "{protocol} is answered with {answer:?}");
        Ok((answer == protocol).then_some(stream))
    }

    /// Like [`open`](Self::open), but through the protocol that all of Aether's streams share.
    pub(super) fn open_through(&mut self, common: &str, protocol: &str) -> Result<Option<Stream>> {
        let mut stream = self.open(common)?.context("the node has no common protocol")?;
        let name = [&[u8::try_from(protocol.len())?], protocol.as_bytes()].concat();
        let [is_accepted] = self.ask(&mut stream, &name).with_context(|| protocol.to_owned())?;
        Ok((is_accepted == 1).then_some(stream))
    }

    /// Sends bytes, and returns the first bytes of the answer.
    pub(super) fn ask<const N: usize>(&mut self, on: &mut Stream, bytes: &[u8]) -> Result<[u8; N]> {
        let mut answer = [0; N];
        self.drive(async {
            on.0.write_all(bytes).await?;
            on.0.flush().await?;
            Ok(on.0.read_exact(&mut answer).await?)
        })?;
        self.heard.extend(answer);
        Ok(answer)
    }

    /// Sends last words, and collects what comes back. The node may reset the stream at any time.
    pub(super) fn finish(&mut self, Stream(mut stream): Stream, bytes: &[u8]) -> Result<()> {
        let mut answer = Vec::new();
        self.drive(async {
            if stream.write_all(bytes).await.is_ok() && stream.close().await.is_ok() {
                let _ = timeout(LINGER, stream.read_to_end(&mut answer)).await;
            }
            Ok(())
        })?;
        self.heard.extend(answer);
        Ok(())
    }

    /// Returns the protocols that the node announces to this client.
    pub(super) fn identify(&mut self) -> Result<Vec<String>> {
        let Stream(mut stream) = self.open(IDENTIFY)?.context("the node has no identify")?;
        let (message, protocols) = self.drive(async {
            let message = read_message(&mut stream).await?;
            let mut protocols = Vec::new();
            // Each field is a tag, a length and bytes.
            let mut rest = message.as_slice();
            while let Some((&tag, after)) = rest.split_first() {
                rest = after;
                let value = read_message(&mut rest).await?;
                if tag == PROTOCOL_FIELD {
                    protocols.push(String::from_utf8(value)?);
                }
            }
            Ok((message, protocols))
        })?;
        self.heard.extend(message);
        Ok(protocols)
    }
}

/// Encodes a line of multistream-select.
fn line(text: &str) -> Vec<u8> {
    let [low, high, ..] = (text.len() + 1).to_le_bytes();
    let length = match high << 1 | low >> 7 {
        0 => vec![low],
        rest => vec![low | 0x80, rest],
    };
    [&length, text.as_bytes(), b"\n"].concat()
}

/// Reads bytes that follow their length, a varint of at most two bytes.
async fn read_message(from: &mut (impl futures::AsyncRead + Unpin)) -> Result<Vec<u8>> {
    let mut length = [0; 2];
    from.read_exact(&mut length[..1]).await?;
    if length[0] >= 0x80 {
        from.read_exact(&mut length[1..]).await?;
    }
    let mut message = vec![0; usize::from(length[0] & 0x7f) | usize::from(length[1]) << 7];
    from.read_exact(&mut message).await?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn lines_of_any_length_are_read_back() {
        assert_eq!(line("na"), b"\x03na\n");
        for length in [126, 127, 128, 255, 256, 1000] {
            let text = "x".repeat(length);
            let read = read_message(&mut line(&text).as_slice()).now_or_never().unwrap().unwrap();
            assert_eq!(read, format!("{text}\n").as_bytes());
        }
    }
}
