//! The handle that a protocol handler gets for one connection.

use std::{
    future::ready,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    sync::watch,
    time::timeout,
};
use tokio_rustls::{
    LazyConfigAcceptor,
    rustls::{
        ServerConfig,
        server::{Acceptor, ClientHello},
    },
    server::TlsStream,
};

use crate::{
    account,
    budget::{Files, Share},
    now,
    throttle::Throttle,
};

/// How long a rejected client's input is read and discarded before closing.
const LINGER: Duration = Duration::from_secs(1);

/// A TLS configuration that can be replaced at run time. Each connection uses the value that is
/// current at its handshake.
pub type Tls = watch::Receiver<Arc<ServerConfig>>;

/// State shared by a listener and its connections.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) name: &'static str,
    pub(crate) share: Arc<Share>,
    pub(crate) is_stopping: watch::Sender<bool>,
    refusals: Throttle,
    failed_handshakes: Throttle,
}

impl Shared {
    pub(crate) fn new(name: &'static str) -> Arc<Self> {
        Arc::new(Self {
            name,
            share: Share::new(),
            is_stopping: watch::Sender::new(false),
            refusals: Throttle::default(),
            failed_handshakes: Throttle::default(),
        })
    }

    pub(crate) fn log_refusal(&self, peer: SocketAddr, reason: &str) {
        if let Some(skipped) = self.refusals.admit(now()) {
            tracing::warn!(listener = self.name, %peer, skipped, "refused a client: {reason}");
        }
    }

    pub(crate) fn log_lack_of_files(&self, peer: SocketAddr) {
        self.log_refusal(peer, "too many open files; raise the limit (ulimit -n, LimitNOFILE)");
    }
}

/// A handle for an accepted connection, through which the protocol handler and the listener
/// communicate.
#[derive(Clone, Debug)]
pub struct Accepted(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    listener: Arc<Shared>,
    peer: SocketAddr,
    is_established: AtomicBool,
}

impl Accepted {
    pub(crate) fn new(listener: Arc<Shared>, peer: SocketAddr) -> Self {
        Self(Arc::new(Inner { listener, peer, is_established: AtomicBool::new(false) }))
    }

    /// Returns the client's address.
    pub fn peer(&self) -> SocketAddr {
        self.0.peer
    }

    /// Records that the client has sent its greeting or first request. Until then the connection is
    /// closed at the [greeting timeout](crate::Listener::greeting_timeout), on shutdown, or when a
    /// new client needs its slot.
    pub fn set_established(&self) {
        self.0.is_established.store(true, Relaxed);
    }

    pub(crate) fn is_established(&self) -> bool {
        self.0.is_established.load(Relaxed)
    }

    /// Returns why the client must be refused, if it doesn't run under this process's
    /// [account](crate::account). The refusal ends with `advice`, and is logged, because many
    /// clients don't show it.
    pub async fn refusal_of_stranger(&self, stream: &TcpStream, advice: &str) -> Option<String> {
        let stranger = account::check_client(stream).await.err()?;
        let refusal = format!("{stranger}; {advice}");
        self.0.listener.log_refusal(self.peer(), &refusal);
        Some(refusal)
    }

    /// Waits until the listener stops. The protocol should then end its streams, finish the
    /// requests in flight, and close the connection.
    pub async fn stopping(&self) {
        let mut is_stopping = self.0.listener.is_stopping.subscribe();
        // Waiting can't fail, as `self` holds the sender.
        let _ = is_stopping.wait_for(|is_stopping| *is_stopping).await;
    }

    /// Reserves one more file descriptor for this client. If none is available, that is logged, and
    /// the protocol should refuse the request.
    pub fn reserve_file(&self) -> Option<Files> {
        let file = self.0.listener.share.take(1);
        if file.is_none() {
            self.0.listener.log_lack_of_files(self.peer());
        }
        file
    }

    /// Performs the TLS handshake. A failure is logged with the client's address and the reason.
    pub async fn handshake<S>(&self, stream: S, config: Arc<ServerConfig>) -> Option<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.handshake_after(stream, config, |_| ready(())).await
    }

    /// Performs the TLS handshake, but answers the client's hello only when `prepare` has ended.
    pub async fn handshake_after<S, F>(
        &self,
        stream: S,
        config: Arc<ServerConfig>,
        prepare: impl FnOnce(ClientHello<'_>) -> F,
    ) -> Option<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        F: Future<Output = ()>,
    {
        let handshake = Box::pin(async {
            let mut acceptor = LazyConfigAcceptor::new(Acceptor::default(), stream);
            let start = (&mut acceptor).await.map_err(|error| (error, acceptor.take_io()))?;
            let prepared = prepare(start.client_hello());
            prepared.await;
            let finished = start.into_stream(config).into_fallible().await;
            finished.map_err(|(error, stream)| (error, Some(stream)))
        });
        match handshake.await {
            Ok(stream) => Some(stream),
            Err((error, stream)) => {
                self.log_failed_handshake(&error);
                self.reject(stream?, b"").await;
                None
            }
        }
    }

    fn log_failed_handshake(&self, error: &io::Error) {
        let listener = self.0.listener.name;
        let peer = self.peer();
        // Port probes just connect and disconnect. Real TLS errors have the kind `InvalidData`.
        if error.kind() != io::ErrorKind::InvalidData {
            tracing::debug!(
                listener,
                %peer,
                %error,
                "client disconnected during the TLS handshake"
            );
        } else if let Some(skipped) = self.0.listener.failed_handshakes.admit(now()) {
            // rustls has no variant for this error.
            let hint = match error.to_string().contains("UnsupportedCertVersion") {
                true => ": the client certificate must be X.509 version 3",
                false => "",
            };
            tracing::warn!(listener, %peer, %error, skipped, "TLS handshake failed{hint}");
        }
    }

    /// Sends a final message and closes the connection. Discards input for a moment, since closing
    /// with unread input resets the connection, and the client could miss the message.
    pub async fn reject(&self, mut stream: impl AsyncRead + AsyncWrite + Unpin, words: &[u8]) {
        let closing = async {
            stream.write_all(words).await?;
            stream.shutdown().await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        let _ = timeout(LINGER, closing).await;
    }
}
