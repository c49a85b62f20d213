//! Tunnels between a client and the origin: `Upgrade` in HTTP/1.1, and extended `CONNECT` in HTTP/2
//! (RFC 8441). The request to the origin always uses `Upgrade`.

use std::{
    hash::{BuildHasher as _, RandomState},
    pin::pin,
    time::Duration,
};

use futures::future::{Either, select};
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use hyper::{ext::Protocol, upgrade::OnUpgrade};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, copy, split};

use crate::{
    body::Body,
    origin::{Upgrade, wanted_upgrade},
    rules::fields::remove_hops,
};

/// How long one side may go on sending after the other has finished.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

/// A client's request for a tunnel.
pub(super) struct Tunnel {
    client: OnUpgrade,
    is_connect: bool,
}

impl Tunnel {
    /// If a request asks for a tunnel, marks it with the [`Upgrade`] extension.
    pub(super) fn requested<B>(request: &mut Request<B>) -> Option<Self> {
        let is_connect = request.method() == Method::CONNECT;
        let protocol = match is_connect {
            true => request.extensions().get::<Protocol>()?.as_str().parse().ok()?,
            false => wanted_upgrade(request)?,
        };
        // Requests inside an h2c tunnel could carry a forged `X-Forwarded-For`.
        if protocol.to_str().ok()?.to_ascii_lowercase().contains("h2c") {
            return None;
        }
        if is_connect {
            *request.method_mut() = Method::GET;
            request.headers_mut().insert(header::SEC_WEBSOCKET_KEY, nonce());
        }
        request.extensions_mut().insert(Upgrade(protocol));
        Some(Self { client: request.extensions_mut().remove()?, is_connect })
    }

    /// Adapts the origin's response, and returns the tunnel's task if the origin accepted the
    /// upgrade.
    pub(super) fn open(
        self,
        response: &mut Response<Body>,
    ) -> Option<impl Future<Output = ()> + use<>> {
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            // Any 2xx response to `CONNECT` would tell the client that the tunnel is open.
            if self.is_connect && response.status().is_success() {
                *response.status_mut() = StatusCode::BAD_GATEWAY;
            }
            return None;
        }
        if self.is_connect {
            *response.status_mut() = StatusCode::OK;
            remove_hops(response.headers_mut());
            response.headers_mut().remove(header::SEC_WEBSOCKET_ACCEPT);
        }
        let origin: OnUpgrade = response.extensions_mut().remove()?;
        Some(async move {
            let Ok((client, origin)) = tokio::try_join!(self.client, origin) else { return };
            let (from_client, to_client) = split(TokioIo::new(client));
            let (from_origin, to_origin) = split(TokioIo::new(origin));
            let up = pin!(pipe(from_client, to_origin));
            let down = pin!(pipe(from_origin, to_client));
            let rest = match select(up, down).await {
                Either::Left(((), down)) => Either::Left(down),
                Either::Right(((), up)) => Either::Right(up),
            };
            let _ = tokio::time::timeout(HALF_CLOSE_TIMEOUT, rest).await;
        })
    }
}

/// Returns a `Sec-WebSocket-Key`, which HTTP/2 clients don't send (RFC 8441, section 5).
fn nonce() -> HeaderValue {
    let bytes = [0, 1].map(|half: u8| RandomState::new().hash_one(half).to_be_bytes()).concat();
    data_encoding::BASE64.encode(&bytes).parse().expect("base64 is a valid header value")
}

/// Copies until either side closes or fails, and then propagates the close.
async fn pipe(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let _ = copy(&mut from, &mut to).await;
    let _ = to.shutdown().await;
}
