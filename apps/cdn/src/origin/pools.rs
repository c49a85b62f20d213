//! The pools of connections to an origin server.
//!
//! A connection to an origin takes requests for 30 seconds, and then the origin's name is looked up
//! again.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use http::Uri;
use hyper_rustls::{FixedServerNameResolver, HttpsConnector};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::sync::Semaphore;

use crate::{body::Body, clock::instant, uploads::OriginConnector, windows};

pub(super) type Http = Client<HttpsConnector<OriginConnector>, Body>;

/// Timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an idle connection stays in the pool, and the TCP keepalive time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle timeout of the connections used for non-retryable requests. It is shorter than servers'
/// idle timeouts.
const FRESH_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum concurrent HTTP/2 requests; further requests use HTTP/1.1. HTTP/2 requests share one
/// connection, on which most servers allow 100 streams, so without this limit 100 event streams
/// would block the site.
const MAX_STREAMS: usize = 64;
/// The maximum number of headers in a response, and their maximum size.
const MAX_FIELDS: usize = 500;
const MAX_HEAD: u32 = 256 << 10;
/// How long a connection pool is used for new requests. It is then replaced, so that the server's
/// name is resolved again.
const MAX_AGE: Duration = Duration::from_secs(30);

/// The connections to a server.
pub(super) struct Connections {
    connector: OriginConnector,
    name: ServerName<'static>,
    tls: ClientConfig,
    /// The pools, and when they were made.
    current: Mutex<Option<(Arc<Pools>, Instant)>>,
}

pub(super) struct Pools {
    pub(super) usual: Http,
    /// A pool of only recently used connections. Many servers close a connection after a few idle
    /// seconds, and a request sent at that moment is lost.
    pub(super) fresh: Http,
    pub(super) http1: Http,
    pub(super) grpc: Http,
    pub(super) streams: Arc<Semaphore>,
}

impl Connections {
    pub(super) fn new(
        server: Uri,
        name: ServerName<'static>,
        tls: ClientConfig,
        timeout: Duration,
    ) -> Self {
        let mut http = HttpConnector::new();
        http.enforce_http(false);
        http.set_nodelay(true);
        http.set_keepalive(Some(IDLE_TIMEOUT));
        http.set_connect_timeout(Some(timeout.min(CONNECT_TIMEOUT)));
        Self { connector: OriginConnector(http, server), name, tls, current: Mutex::default() }
    }

    /// Returns the pools for a new request. Connections in replaced pools close once their requests
    /// finish.
    pub(super) fn pools(&self) -> Arc<Pools> {
        self.pools_at(instant())
    }

    fn pools_at(&self, now: Instant) -> Arc<Pools> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        current.take_if(|(_, made)| now >= *made + MAX_AGE);
        let (pools, _) = current.get_or_insert_with(|| {
            let pools = Pools {
                usual: self.pool(&["h2", "http/1.1"], IDLE_TIMEOUT),
                fresh: self.pool(&["h2", "http/1.1"], FRESH_IDLE_TIMEOUT),
                http1: self.pool(&["http/1.1"], FRESH_IDLE_TIMEOUT),
                grpc: self.pool(&["h2"], IDLE_TIMEOUT),
                streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            };
            (Arc::new(pools), now)
        });
        Arc::clone(pools)
    }

    /// Opens a connection, with its TLS handshake, and closes it again.
    #[cfg(feature = "mesh")]
    pub(super) async fn connect(&self) -> Result<(), crate::body::Failure> {
        let server = self.connector.1.clone();
        tower_service::Service::call(&mut self.connector(&["http/1.1", "h2"]), server)
            .await
            .map(drop)
    }

    fn connector(&self, protocols: &[&str]) -> HttpsConnector<OriginConnector> {
        let mut tls = self.tls.clone();
        tls.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        let name = Arc::new(FixedServerNameResolver::new(self.name.clone()));
        HttpsConnector::new(self.connector.clone(), tls, false, name)
    }

    fn pool(&self, protocols: &[&str], idle: Duration) -> Http {
        let mut client = Client::builder(TokioExecutor::new());
        client.timer(TokioTimer::new()).pool_timer(TokioTimer::new()).pool_idle_timeout(idle);
        let is_grpc = protocols == ["h2"];
        let windows = if is_grpc { windows::GRPC } else { windows::ORIGIN };
        client.http2_only(is_grpc).http2_initial_stream_window_size(windows.stream);
        client.http2_initial_connection_window_size(windows.connection);
        client.http1_max_headers(MAX_FIELDS).http2_max_header_list_size(MAX_HEAD);
        // The connection's buffer grows to this size, and stays so while a slow client reads.
        client.http1_max_buf_size(MAX_HEAD as usize);
        client.http1_allow_obsolete_multiline_headers_in_responses(true);
        client.http1_ignore_invalid_headers_in_responses(true);
        client.build(self.connector(protocols))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_are_replaced_however_busy_they_are() {
        let server = Uri::from_static("http://app");
        let name = "app".try_into().unwrap();
        let tls = super::super::upstream::tls().unwrap();
        let connections = Connections::new(server, name, tls, MAX_AGE);
        let start = instant();
        let first = connections.pools_at(start);
        let is_first = |seconds| {
            Arc::ptr_eq(&first, &connections.pools_at(start + Duration::from_secs(seconds)))
        };
        assert!((0..30).all(is_first) && !is_first(30));
    }
}
