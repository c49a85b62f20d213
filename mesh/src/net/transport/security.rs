//! Authentication and encryption of TCP connections: TLS 1.3, or Noise with peers that lack it.
//!
//! Both follow libp2p's specifications. TLS comes first because it can use the processor's AES
//! instructions, while libp2p's Noise has only ChaCha20. Dialing a peer without TLS costs one more
//! round trip.

mod tls;
mod whole_frames;

use std::io;

use futures::{
    AsyncRead, AsyncWrite, FutureExt as _, TryFutureExt as _,
    future::{BoxFuture, Either},
};
use libp2p::{
    PeerId,
    core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo},
    identity::Keypair,
    noise,
};

use self::tls::Tls;

const TLS: &str = "/tls/1.0.0";
const NOISE: &str = "/noise";

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for S {}

type Secured<S> = (PeerId, Either<tls::Stream<S>, noise::Output<S>>);

/// The handshake of a TCP connection.
#[derive(Clone)]
pub(super) struct Security {
    tls: Tls,
    noise: noise::Config,
}

impl Security {
    pub(super) fn new(key: &Keypair, noise: noise::Config) -> io::Result<Self> {
        Ok(Self { tls: Tls::new(key)?, noise })
    }
}

impl UpgradeInfo for Security {
    type Info = &'static str;
    type InfoIter = [&'static str; 2];

    fn protocol_info(&self) -> Self::InfoIter {
        [TLS, NOISE]
    }
}

impl<S: Socket> InboundConnectionUpgrade<S> for Security {
    type Output = Secured<S>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Secured<S>>>;

    fn upgrade_inbound(self, socket: S, protocol: &'static str) -> Self::Future {
        match protocol {
            TLS => self.tls.accept(socket).map_ok(by_tls).boxed(),
            _ => self.noise.upgrade_inbound(socket, protocol).map(by_noise).boxed(),
        }
    }
}

impl<S: Socket> OutboundConnectionUpgrade<S> for Security {
    type Output = Secured<S>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Secured<S>>>;

    fn upgrade_outbound(self, socket: S, protocol: &'static str) -> Self::Future {
        match protocol {
            TLS => self.tls.connect(socket).map_ok(by_tls).boxed(),
            _ => self.noise.upgrade_outbound(socket, protocol).map(by_noise).boxed(),
        }
    }
}

fn by_tls<S>((peer, stream): (PeerId, tls::Stream<S>)) -> Secured<S> {
    (peer, Either::Left(stream))
}

fn by_noise<S>(result: Result<(PeerId, noise::Output<S>), noise::Error>) -> io::Result<Secured<S>> {
    let (peer, stream) = result.map_err(io::Error::other)?;
    Ok((peer, Either::Right(stream)))
}

#[cfg(test)]
mod tests;
