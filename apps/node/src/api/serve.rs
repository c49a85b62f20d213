//! The HTTP server, with a connection limit, handshake and header timeouts, and graceful shutdown.

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use axum::{
    Router,
    http::{HeaderValue, StatusCode, header},
};
use hyper::{server::conn::http1, service::Service as _, service::service_fn};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinSet,
};

use tokio_rustls::{TlsAcceptor, server::TlsStream};

use super::{Problem, Shutdown};

/// Maximum concurrent connections; further ones wait in the listen backlog.
const MAX_CONNECTIONS: usize = 256;
/// Time limit for the TLS handshake, including reporting a failure to the client.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of a TLS connection: the handshake record type (RFC 8446, section 5.1).
const HANDSHAKE: u8 = 22;
/// Time limit for sending a request's headers, and for idling between requests.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle time before TCP keepalive probes are sent.
const KEEPALIVE_TIME: Duration = Duration::from_secs(60);
/// Time that requests may continue after the shutdown signal.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Serves until the shutdown signal, then drains. Returns once every connection is closed.
pub(crate) async fn serve(
    listener: TcpListener,
    router: Router,
    tls: Option<TlsAcceptor>,
    mut shutdown: Shutdown,
) {
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = shutdown.wait() => break,
            accepted = accept(&listener, &slots) => accepted,
        };
        match accepted {
            Ok((stream, permit)) => {
                let (tls, shutdown) = (tls.clone(), shutdown.clone());
                let server = Server { router: router.clone(), slots: slots.clone() };
                let connection = connection(stream, tls, server, shutdown);
                connections.spawn(async move {
                    connection.await;
                    drop(permit);
                });
            }
            Err(error) => {
                // Probably out of file descriptors. That is transient, but retrying now would spin.
                tracing::warn!(%error, "can't accept a connection to the interface");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
    drop(listener);
    let drained = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        tracing::warn!(open = connections.len(), "requests did not end in time, and are cut off");
        connections.shutdown().await;
    }
}

async fn accept(
    listener: &TcpListener,
    slots: &Arc<Semaphore>,
) -> io::Result<(TcpStream, tokio::sync::OwnedSemaphorePermit)> {
    let permit = slots.clone().acquire_owned().await.map_err(io::Error::other)?;
    let (stream, _) = listener.accept().await?;
    // Events are small and should be sent immediately.
    stream.set_nodelay(true)?;
    // Free the slots of clients that vanish without closing the connection.
    SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME))?;
    Ok((stream, permit))
}

async fn connection(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    server: Server,
    mut shutdown: Shutdown,
) {
    let Some(tls) = tls else { return serve_http(stream, server, shutdown).await };
    let result = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake(stream, &tls));
    let result = tokio::select! {
        () = shutdown.wait() => return,
        result = result => result.unwrap_or_else(|late| Err(late.into())),
    };
    match result {
        Ok(stream) => serve_http(stream, server, shutdown).await,
        Err(error) => tracing::debug!(%error, "no TLS with a client of the interface"),
    }
}

async fn handshake(mut stream: TcpStream, tls: &TlsAcceptor) -> io::Result<TlsStream<TcpStream>> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 1 && first[0] != HANDSHAKE {
        stream.write_all(&plaintext_response()?).await?;
        close_gracefully(stream).await?;
        return Err(io::Error::other("the client doesn't speak TLS"));
    }
    match tls.accept(stream).into_fallible().await {
        Ok(stream) => Ok(stream),
        Err((error, stream)) => {
            close_gracefully(stream).await?;
            Err(error)
        }
    }
}

/// Builds the response for a client that doesn't use TLS.
fn plaintext_response() -> io::Result<Vec<u8>> {
    let detail = "this interface speaks TLS: its URL begins with https://";
    let problem = serde_json::to_vec(&Problem::new(StatusCode::BAD_REQUEST, detail))?;
    let mut answer = format!(
        "HTTP/1.1 400 Bad Request\r\nContent-Type: application/problem+json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        problem.len()
    )
    .into_bytes();
    answer.extend(problem);
    Ok(answer)
}

/// Closes a connection so that the client can read the last response. Drains the input, since
/// closing with unread data would reset the connection.
async fn close_gracefully(mut stream: TcpStream) -> io::Result<()> {
    stream.shutdown().await?;
    let mut unread = [0; 1024];
    while stream.read(&mut unread).await? > 0 {}
    Ok(())
}

/// The router and the connection slots, shared by all connections.
struct Server {
    router: Router,
    slots: Arc<Semaphore>,
}

async fn serve_http<S>(stream: S, Server { router, slots }: Server, mut shutdown: Shutdown)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |request| {
        let (answer, slots) = (router.call(request), slots.clone());
        async move {
            let mut answer = answer.await?;
            if slots.available_permits() == 0 {
                // Other clients are waiting for a slot, so don't let this connection idle.
                let close = HeaderValue::from_static("close");
                answer.headers_mut().insert(header::CONNECTION, close);
            }
            Ok::<_, Infallible>(answer)
        }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    let result = tokio::select! {
        result = connection.as_mut() => result,
        () = shutdown.wait() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(%error, "a connection to the interface broke");
    }
}
