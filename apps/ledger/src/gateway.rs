//! An HTTP server for the clients of a ledger.

mod routes;
mod server;

use std::fmt;

use aether_consensus::{Group, SubmitError};
use aether_listener::Tls;
use axum::Router;
use tokio::net::TcpListener;

use self::server::Server;
use crate::{
    ledger::{Application, Ledger},
    mempool::{Bounds, Mempool},
};

/// Serves a ledger to [clients](aether_ledger_client::Client) over HTTP, from a validator or a
/// follower. Its routes are those of the `aether` program that fit any application.
///
/// ```no_run
/// # use aether_ledger::{Gateway, Ledger, tokens::Tokens};
/// # type Group = aether_consensus::Group<Ledger<Tokens>>;
/// # async fn example(ledger: Group) -> Result<(), Box<dyn std::error::Error>> {
/// let socket = tokio::net::TcpListener::bind("127.0.0.1:8600").await?;
/// Gateway::open(ledger).await?.run_until(socket, tokio::signal::ctrl_c()).await;
/// # Ok(())
/// # }
/// ```
///
/// It holds no keys, so whoever reaches it can read the ledger and submit what they have signed.
/// The gateways of a ledger are one endpoint: each answers as of all that any has shown, or with
/// 503. A balancer should watch `/health/ready`.
///
/// **Limits.** 4,096 connections with one request each, bodies of 64 KiB that arrive within ten
/// seconds, deadlines of a minute, and the mempool's [`Bounds`].
pub struct Gateway<A: Application> {
    mempool: Mempool<A>,
    server: Server,
}

impl<A: Application> Gateway<A> {
    /// Creates a gateway with a mempool of its own.
    ///
    /// # Errors
    /// The member has stopped.
    pub async fn open(group: Group<Ledger<A>>) -> Result<Self, SubmitError> {
        Mempool::open(group, Bounds::default()).await.map(Self::new)
    }

    /// Creates a gateway for a member that has a mempool already.
    pub fn new(mempool: Mempool<A>) -> Self {
        Self { mempool, server: Server::default() }
    }

    /// Also answers under these host names, besides `localhost` and IP addresses, or any for `*`.
    #[must_use]
    pub fn hosts(mut self, hosts: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.server.guard.hosts = hosts.into_iter().map(Into::into).collect();
        self
    }

    /// Also admits web pages of these origins, such as `https://app.example`, or of any for `*`.
    /// Otherwise only pages from the browser's own machine and its extensions are admitted.
    #[must_use]
    pub fn origins(mut self, origins: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.server.guard.origins = origins.into_iter().map(Into::into).collect();
        self
    }

    /// Enables TLS, with a configuration that can be replaced while the gateway runs. It must not
    /// offer HTTP/2.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.server.tls = Some(tls);
        self
    }

    /// Serves the application's own routes too, such as lists and searches, under the same limits.
    /// They run once this member has caught up, so [`Group::query_local`] is current in them.
    #[must_use]
    pub fn routes(mut self, routes: Router) -> Self {
        self.server.router = self.server.router.merge(routes);
        self
    }

    /// Serves until `stop` completes. Requests in flight then get five seconds to finish.
    ///
    /// # Panics
    /// If one of the application's routes is also the gateway's.
    pub async fn run_until(self, socket: TcpListener, stop: impl Future) {
        let Self { mempool, mut server } = self;
        server.router = routes::table(mempool, server.router);
        let stop = async { drop(stop.await) };
        aether_listener::run_until(stop, |stop| server.run(socket, stop)).await;
    }
}

impl<A: Application> fmt::Debug for Gateway<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gateway").field("mempool", &self.mempool).finish_non_exhaustive()
    }
}
