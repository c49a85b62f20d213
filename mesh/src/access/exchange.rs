//! The capability exchange, a transport upgrade at the start of a connection.
//!
//! It runs on the connection's first stream, after authentication and multiplexing, and completes
//! before the swarm sees the connection. Version 1:
//!
//! | sender | bytes | content |
//! |---|---|---|
//! | dialer | 1 | version, 1 |
//! | | 2, n | its capability, with its length, big endian |
//! | listener | 1 | 0 if the dialer is admitted; otherwise a refusal code, ending the exchange |
//! | | 2, n | its own capability |
//! | dialer | 1 | 0 if the listener is a member; otherwise a refusal code, ending the exchange |
//!
//! | code | reason |
//! |---|---|
//! | 1 | not a member: the capability is malformed, forged, or for another mesh or peer |
//! | 2 | the capability has expired |
//! | 3 | it was revoked |
//! | 4 | it is not yet valid |
//! | 5 | unknown version |
//!
//! An admin node that refuses with code 2 or 3 may continue by sending a length-prefixed
//! replacement capability (rules 13 and 14 of [`proto::access`](crate::proto::access)). The peer
//! adopts the replacement, presents it with a length prefix, and receives a second response. Nodes
//! without this extension stop at the refusal.
//!
//! A listener reveals nothing about itself to non-members. Only peers whose capability an admin
//! really signed get a more specific reason than "not a member".

use std::{io, time::Duration};

use aether_core::PublicKey;
use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use libp2p::{
    PeerId,
    core::{
        ConnectedPoint,
        muxing::{StreamMuxerBox, SubstreamBox},
    },
};

use super::{
    Admission,
    proto::{Capability, MAX_CAPABILITY, Pass, Refusal},
};
use crate::{
    common::handshake::{drive, first_stream, is_dialer},
    identity::public_key,
};

const VERSION: u8 = 1;
const ACCEPTED: u8 = 0;

/// Timeout for the whole exchange.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a refused peer to read the reason.
const LINGER: Duration = Duration::from_secs(1);

/// An error in the exchange, which aborts the connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExchangeError {
    #[error("refused: {0}")]
    Refused(String),
    #[error("peer rejected: {0}")]
    NotAdmitted(Refusal),
    #[error("peer rejected: it presented no capability")]
    NoCapability,
    #[error("peer rejected: its key is not an Ed25519 key")]
    Key,
    #[error("capability exchange timed out; check that the peer belongs to a closed mesh")]
    Timeout,
    #[error("connection lost during the capability exchange")]
    Lost(#[source] io::Error),
}

impl From<io::Error> for ExchangeError {
    fn from(error: io::Error) -> Self {
        Self::Lost(error)
    }
}

/// Exchanges capabilities on a new connection and returns it if both ends are members.
pub(crate) async fn exchange(
    admission: Admission,
    peer: PeerId,
    muxer: StreamMuxerBox,
    point: ConnectedPoint,
) -> Result<(PeerId, StreamMuxerBox), ExchangeError> {
    let dials = is_dialer(&point);
    let result = match tokio::time::timeout(TIMEOUT, run(&admission, peer, muxer, dials)).await {
        Ok(result) => result,
        Err(_) => Err(ExchangeError::Timeout),
    };
    if let Err(error) = &result {
        log_failure(&admission, &peer, error);
    }
    result.map(|muxer| (peer, muxer))
}

/// Logs a failed exchange. Refusing a non-member is routine; refusing a member is not.
fn log_failure(admission: &Admission, peer: &PeerId, error: &ExchangeError) {
    match error {
        ExchangeError::Refused(why) => {
            // Every attempt fails the same way, so warn only on the first.
            match admission.on_refused(why) {
                true => tracing::warn!(%peer, why, "a peer refused to admit this node"),
                false => tracing::debug!(%peer, why, "refused again"),
            }
        }
        ExchangeError::NotAdmitted(
            refusal @ (Refusal::Expired { .. } | Refusal::Revoked { .. } | Refusal::NotYet { .. }),
        ) => {
            let key = public_key(peer);
            match key.is_some_and(|key| admission.record_rejected(key, *refusal)) {
                true => tracing::info!(%peer, %refusal, "refused a member"),
                false => tracing::debug!(%peer, %refusal, "refused a member again"),
            }
        }
        error => tracing::debug!(%peer, %error, "refused a stranger"),
    }
}

async fn run(
    admission: &Admission,
    peer: PeerId,
    mut muxer: StreamMuxerBox,
    dials: bool,
) -> Result<StreamMuxerBox, ExchangeError> {
    let key = public_key(&peer).ok_or(ExchangeError::Key)?;
    let stream = first_stream(&mut muxer, dials).await?;
    let handshake = async {
        let mut stream = stream;
        let result = match dials {
            true => dial(admission, &key, &mut stream).await,
            false => listen(admission, &key, &mut stream).await,
        };
        if matches!(result, Err(ExchangeError::NotAdmitted(_) | ExchangeError::NoCapability)) {
            // Dropping the connection immediately could discard the reply.
            let _ = tokio::time::timeout(LINGER, drain(&mut stream)).await;
        }
        result
    };
    let presented = drive(&mut muxer, handshake).await?;
    admission.record_presented(key, presented);
    Ok(muxer)
}

async fn dial(
    admission: &Admission,
    peer: &PublicKey,
    stream: &mut SubstreamBox,
) -> Result<Capability, ExchangeError> {
    let (own, pass) = admission.own();
    present(admission, stream, &pass, [&[VERSION][..], &framed(&own)].concat()).await?;
    let presented = check_peer(admission, peer, stream).await?;
    stream.write_all(&[ACCEPTED]).await?;
    stream.close().await?;
    Ok(presented)
}

async fn listen(
    admission: &Admission,
    peer: &PublicKey,
    stream: &mut SubstreamBox,
) -> Result<Capability, ExchangeError> {
    if read_byte(stream).await? != VERSION {
        refuse(stream, 5).await?;
        return Err(ExchangeError::NoCapability);
    }
    let presented = check_peer(admission, peer, stream).await?;
    let (own, pass) = admission.own();
    present(admission, stream, &pass, [&[ACCEPTED][..], &framed(&own)].concat()).await?;
    stream.close().await?;
    Ok(presented)
}

/// Presents this node's capability and, if refused, any replacement that the peer issues.
async fn present(
    admission: &Admission,
    stream: &mut SubstreamBox,
    own: &Pass,
    mut message: Vec<u8>,
) -> Result<(), ExchangeError> {
    let mut is_renewed = false;
    loop {
        stream.write_all(&message).await?;
        stream.flush().await?;
        let code = match read_byte(stream).await? {
            ACCEPTED => return Ok(()),
            code => code,
        };
        let refused = || ExchangeError::Refused(reason(code, own));
        // A peer with no replacement to offer closes the stream here.
        let renewed = read_capability(stream).await.ok().flatten();
        let renewed = renewed
            .filter(|renewed| !is_renewed && admission.accept_renewal(renewed))
            .ok_or_else(refused)?;
        tracing::info!("an admin's node renewed this node's rejected membership");
        (is_renewed, message) = (true, framed(&renewed.encode()));
    }
}

/// Reads and checks the peer's capability, replying with a refusal if it is invalid. An admin node
/// may issue a replacement, which the peer then presents.
async fn check_peer(
    admission: &Admission,
    peer: &PublicKey,
    stream: &mut SubstreamBox,
) -> Result<Capability, ExchangeError> {
    let Some(presented) = read_capability(stream).await? else {
        refuse(stream, 1).await?;
        return Err(ExchangeError::NoCapability);
    };
    let Err(refusal) = admission.check(peer, &presented) else { return Ok(presented) };
    if let Some(renewed) = admission.readmit(peer, &presented) {
        let renewed = renewed.encode();
        stream.write_all(&[&[code(&refusal)][..], &framed(&renewed)].concat()).await?;
        stream.flush().await?;
        let again = read_capability(stream).await.ok().flatten();
        if let Some(again) = again.filter(|again| admission.check(peer, again).is_ok()) {
            tracing::info!(peer = %crate::identity::peer_id(peer), %refusal, "renewed a member");
            return Ok(again);
        }
    }
    // The peer may already be gone, which doesn't change the result.
    let _ = refuse(stream, code(&refusal)).await;
    Err(ExchangeError::NotAdmitted(refusal))
}

/// Discards input until the peer closes the stream or exceeds a size limit.
async fn drain(stream: &mut SubstreamBox) {
    let mut buffer = [0; 1024];
    for _ in 0..1024 {
        match stream.read(&mut buffer).await {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
    }
}

async fn refuse(stream: &mut SubstreamBox, code: u8) -> io::Result<()> {
    stream.write_all(&[code]).await?;
    stream.close().await
}

async fn read_byte(stream: &mut SubstreamBox) -> io::Result<u8> {
    let mut byte = [0];
    stream.read_exact(&mut byte).await?;
    Ok(byte[0])
}

async fn read_capability(stream: &mut SubstreamBox) -> io::Result<Option<Capability>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).await?;
    let length = usize::from(u16::from_be_bytes(length));
    if length > MAX_CAPABILITY {
        return Ok(None);
    }
    let mut bytes = [0; MAX_CAPABILITY];
    stream.read_exact(&mut bytes[..length]).await?;
    Ok(Capability::decode(&bytes[..length]).ok())
}

fn framed(capability: &[u8]) -> Vec<u8> {
    let length = u16::try_from(capability.len()).expect("a capability's length fits in 16 bits");
    let mut bytes = length.to_be_bytes().to_vec();
    bytes.extend_from_slice(capability);
    bytes
}

fn code(refusal: &Refusal) -> u8 {
    match refusal {
        Refusal::Expired { .. } => 2,
        Refusal::Revoked { .. } => 3,
        Refusal::NotYet { .. } => 4,
        _ => 1,
    }
}

/// Explains a refusal code to the user of the refused node.
fn reason(code: u8, own: &Pass) -> String {
    let text = match code {
        1 => "the peer does not recognize this node as a member; check that both use the same mesh",
        2 if own.provisional => {
            return format!(
                "this node's invite expired at {} before an admin's node made it a full member; \
                 ask an admin for a new invite",
                own.expires
            );
        }
        2 => {
            return format!(
                "this node's membership expired at {}; it will be renewed on connecting to an \
                 admin's node",
                own.expires
            );
        }
        3 => {
            "this node, its invite or the admin who renewed its membership was revoked; unless an \
             admin's node readmits it, it needs a new invite and a new data folder"
        }
        4 => "this node's capability is not yet valid by the peer's clock; check both clocks",
        _ => "the peer uses another version of the capability exchange; upgrade the older node",
    };
    text.to_owned()
}
