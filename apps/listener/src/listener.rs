//! The accept loop.

use std::{
    collections::BTreeMap,
    io::{self, Read as _, Write as _},
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::future::{BoxFuture, FutureExt as _};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};

use crate::{
    accepted::{Accepted, Shared},
    budget::Files,
    now,
    throttle::Throttle,
};

/// Maximum number of connections per listener, regardless of the open file limit.
const MAX_CONNECTIONS: usize = 16_384;
/// The default timeout for everything before a client's first request.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client that has sent no request is protected from being evicted for a new client.
const MIN_SILENCE: Duration = Duration::from_secs(1);
/// The default time for requests to finish on shutdown. It is half of the time that Docker waits
/// before killing a process.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed `accept`, which would probably fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// TCP keepalive probes start after 30 idle seconds.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(10));

/// A listening socket, with limits and timeouts for its clients. It holds a share of the file
/// descriptor [budget](crate::budget) for as long as it exists.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    shared: Arc<Shared>,
    refusal: Vec<u8>,
    files_per_connection: usize,
    greeting_timeout: Duration,
    drain_timeout: Duration,
    max_connections: usize,
}

impl Listener {
    /// Wraps a socket, and raises its backlog. `name` identifies the listener in logs.
    pub fn new(name: &'static str, socket: TcpListener) -> Self {
        // A burst of connections overflows the default backlog of 128, and each dropped client
        // waits a second to retry. The OS caps the requested backlog at its own maximum.
        let _ = SockRef::from(&socket).listen(i32::MAX);
        Self {
            socket,
            shared: Shared::new(name),
            refusal: Vec::new(),
            files_per_connection: 1,
            greeting_timeout: GREETING_TIMEOUT,
            drain_timeout: DRAIN_TIMEOUT,
            max_connections: MAX_CONNECTIONS,
        }
    }

    /// Sets the plaintext response sent to a client that is refused for lack of capacity. Default:
    /// nothing.
    #[must_use]
    pub fn refusal(self, words: impl Into<Vec<u8>>) -> Self {
        Self { refusal: words.into(), ..self }
    }

    /// Sets the number of file descriptors per connection, including its socket. Default: 1.
    #[must_use]
    pub fn files_per_connection(self, files_per_connection: usize) -> Self {
        Self { files_per_connection, ..self }
    }

    /// Sets the time within which a connection must be [established](Accepted::set_established).
    /// Default: 10 seconds.
    #[must_use]
    pub fn greeting_timeout(self, greeting_timeout: Duration) -> Self {
        Self { greeting_timeout, ..self }
    }

    /// Sets the time that connections get to finish on shutdown. Default: 5 seconds.
    #[must_use]
    pub fn drain_timeout(self, drain_timeout: Duration) -> Self {
        Self { drain_timeout, ..self }
    }

    /// Sets the maximum number of connections. Default: 16,384.
    #[must_use]
    pub fn max_connections(self, max_connections: usize) -> Self {
        Self { max_connections, ..self }
    }

    /// Runs `protocol` for each client, in a task of its own, until `stop` completes. Then closes
    /// the port, and returns when all connections have ended, or aborts them after the [drain
    /// timeout](Self::drain_timeout). Dropping the future aborts them immediately.
    pub async fn serve<F>(
        self,
        stop: impl Future<Output = ()>,
        protocol: impl Fn(TcpStream, Accepted) -> F,
    ) where
        F: Future + Send + 'static,
    {
        let mut connections = Connections::default();
        let mut stop = pin!(stop);
        let failures = Throttle::default();
        loop {
            let (stream, peer) = tokio::select! {
                biased;
                () = &mut stop => break,
                Some(()) = connections.reap() => continue,
                next = retry(self.shared.name, &failures, || self.socket.accept()) => next,
            };
            let Some(files) = self.find_room(&mut connections, peer).await else {
                refuse(stream, &self.refusal);
                continue;
            };
            // Both calls fail only if the client has disconnected, which the protocol will notice.
            let _ = stream.set_nodelay(true);
            let _ = SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE);
            let accepted = Accepted::new(Arc::clone(&self.shared), peer);
            let serving = protocol(stream, accepted.clone());
            connections.spawn(serving.map(drop).boxed(), accepted, files, self.greeting_timeout);
        }
        drop(self.socket);
        self.shared.is_stopping.send_replace(true);
        connections.drain(self.shared.name, self.drain_timeout).await;
    }

    /// Reserves file descriptors for a new connection. If necessary, closes connections that have
    /// sent no request yet.
    async fn find_room(&self, connections: &mut Connections, peer: SocketAddr) -> Option<Files> {
        loop {
            let has_slot = connections.tasks.len() < self.max_connections;
            if has_slot && let Some(files) = self.shared.share.take(self.files_per_connection) {
                return Some(files);
            }
            if !connections.close_oldest_silent().await {
                match has_slot {
                    true => self.shared.log_lack_of_files(peer),
                    false => self.shared.log_refusal(peer, "too many connections"),
                }
                return None;
            }
        }
    }
}

/// Calls `accept` until it succeeds. Its errors concern only one client, or a temporary lack of
/// resources.
async fn retry<T, F>(listener: &str, failures: &Throttle, mut accept: impl FnMut() -> F) -> T
where
    F: Future<Output = io::Result<T>>,
{
    use io::ErrorKind::{ConnectionAborted, ConnectionReset};
    loop {
        match accept().await {
            Ok(accepted) => return accepted,
            Err(error) if matches!(error.kind(), ConnectionAborted | ConnectionReset) => {}
            Err(error) => {
                if let Some(skipped) = failures.admit(now()) {
                    tracing::warn!(
                        listener,
                        %error,
                        skipped,
                        "failed to accept a connection: retrying"
                    );
                }
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Sends a refusal and closes the connection immediately, since waiting would keep a file open.
fn refuse(stream: TcpStream, words: &[u8]) {
    let Ok(mut stream) = stream.into_std() else { return };
    let _ = stream.write(words);
    // Unread input would turn the close into a reset.
    let _ = stream.read(&mut [0; 4096]);
}

/// The tasks that serve a listener's connections.
#[derive(Default)]
struct Connections {
    /// Each task returns its connection's number.
    tasks: JoinSet<u64>,
    /// The connections that may not have sent a request yet, keyed by sequence number, so the
    /// oldest is first.
    newcomers: BTreeMap<u64, Newcomer>,
    next_number: u64,
}

struct Newcomer {
    accepted: Accepted,
    since: Instant,
    task: AbortHandle,
}

impl Connections {
    fn spawn(
        &mut self,
        serving: BoxFuture<'static, ()>,
        accepted: Accepted,
        files: Files,
        greeting_timeout: Duration,
    ) {
        let number = self.next_number;
        self.next_number += 1;
        let overdue = overdue(accepted.clone(), greeting_timeout);
        let task = self.tasks.spawn(async move {
            let _files = files;
            tokio::select! {
                () = serving => {}
                () = overdue => {}
            }
            number
        });
        self.newcomers.insert(number, Newcomer { accepted, since: now(), task });
    }

    /// Waits for a connection to end. Returns `None` if there is none.
    async fn reap(&mut self) -> Option<()> {
        match self.tasks.join_next().await? {
            Ok(number) => drop(self.newcomers.remove(&number)),
            Err(error) if error.is_panic() => {
                self.newcomers.retain(|_, newcomer| newcomer.task.id() != error.id());
            }
            Err(_) => {}
        }
        Some(())
    }

    /// Closes the oldest connection that has sent no request yet, unless it is still in its grace
    /// period.
    async fn close_oldest_silent(&mut self) -> bool {
        while let Some(oldest) = self.newcomers.first_entry() {
            if now() < oldest.get().since + MIN_SILENCE {
                break;
            }
            let Newcomer { accepted, task, .. } = oldest.remove();
            if !accepted.is_established() {
                task.abort();
                while !task.is_finished() && self.reap().await.is_some() {}
                return true;
            }
        }
        false
    }

    async fn drain(mut self, listener: &str, limit: Duration) {
        let ended = async { while self.reap().await.is_some() {} };
        if timeout(limit, ended).await.is_err() {
            let open = self.tasks.len();
            tracing::warn!(listener, open, "shutdown timed out: aborting the remaining requests");
            self.tasks.shutdown().await;
        }
    }
}

/// Completes if a connection isn't established in time, or when the listener stops.
async fn overdue(accepted: Accepted, greeting_timeout: Duration) {
    let _ = timeout(greeting_timeout, accepted.stopping()).await;
    if accepted.is_established() {
        std::future::pending().await
    }
    tracing::debug!(peer = %accepted.peer(), "closed a connection that sent no request");
}

#[cfg(test)]
mod tests;
