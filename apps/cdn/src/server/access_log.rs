//! The access log entry for each request.

use std::{
    fmt,
    net::IpAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version, header};
use http_body::Frame;

use crate::{body::Body, clock::clock, forwarding::authority, rules::status::CACHE_STATUS};

/// A request and its outcome, for an access log. Headers are as the client sent them, so a log has
/// to escape them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Access {
    /// When the request arrived.
    pub time: SystemTime,
    /// The client's address, as reported by trusted proxies.
    pub client: IpAddr,
    /// The host that the client requested.
    pub host: Option<String>,
    /// The method.
    pub method: Method,
    /// The path and query.
    pub path: String,
    /// The version of HTTP.
    pub version: Version,
    /// The `Referer` header.
    pub referer: Option<HeaderValue>,
    /// The `User-Agent` header.
    pub user_agent: Option<HeaderValue>,
    /// The response's status; `None` if the client disconnected first.
    pub status: Option<StatusCode>,
    /// This cache's `Cache-Status`.
    pub cache_status: Option<HeaderValue>,
    /// The bytes of the body that were sent.
    pub bytes: u64,
    /// The time until the last byte was sent.
    pub duration: Duration,
}

#[derive(Clone)]
pub(super) struct AccessLog(pub(super) Arc<dyn Fn(&Access) + Send + Sync>);

impl fmt::Debug for AccessLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AccessLog")
    }
}

impl AccessLog {
    pub(super) fn begin<B>(&self, request: &Request<B>, client: IpAddr) -> Box<Entry> {
        let access = Access {
            time: clock(),
            client,
            host: authority(request).map(|host| host.to_string()),
            method: request.method().clone(),
            path: request.uri().path_and_query().map(ToString::to_string).unwrap_or_default(),
            version: request.version(),
            referer: request.headers().get(header::REFERER).cloned(),
            user_agent: request.headers().get(header::USER_AGENT).cloned(),
            status: None,
            cache_status: None,
            bytes: 0,
            duration: Duration::ZERO,
        };
        Box::new(Entry { access, log: self.clone() })
    }
}

/// A guard that logs its request when dropped.
pub(super) struct Entry {
    access: Access,
    log: AccessLog,
}

impl Entry {
    pub(super) fn attach(mut self: Box<Self>, response: Response<Body>) -> Response<Body> {
        self.access.status = Some(response.status());
        self.access.cache_status = cache_status(&response).cloned();
        response.map(|body| body.inspect(move |frame| self.count(frame)))
    }

    fn count(&mut self, frame: &Frame<Bytes>) {
        self.access.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.access.duration = clock().duration_since(self.access.time).unwrap_or_default();
        (self.log.0)(&self.access);
    }
}

fn cache_status(response: &Response<Body>) -> Option<&HeaderValue> {
    response.headers().get_all(CACHE_STATUS).iter().next_back()
}

/// Emits a request as a `tracing` event.
pub(super) fn trace(client: IpAddr, method: &Method, path: &Uri, response: &Response<Body>) {
    tracing::debug!(
        target: "aether_cdn::access",
        peer = %client,
        %method,
        %path,
        status = response.status().as_u16(),
        bytes = http_body::Body::size_hint(response.body()).exact(),
        cache = cache_status(response).and_then(|value| value.to_str().ok()),
        "request"
    );
}
