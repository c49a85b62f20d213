//! Response sharing between edges, using HTTP/2 over one mesh stream.
//!
//! A request is the client's original request plus the header `aether-lookup`. The `aether-offer`
//! header gives the kind of reply. No edge contacts the origin on another's behalf, so an edge that
//! gets no reply can always fall back to the origin itself.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use aether_mesh::{Incoming as Streams, PeerId, Stream};
use aether_task::{JoinSet, Spawn as _};
use data_encoding::BASE64;
use futures::{
    StreamExt as _,
    stream::{self, FuturesUnordered},
};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Uri, header, request::Parts};
use hyper::{
    body::Incoming,
    client::conn::http2::{self as client, SendRequest},
    server::conn::http2 as server,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::{sync::watch, time::timeout};

use super::{
    Edge, PEER_TIMEOUT,
    claims::{Claim, Holder, short_hash},
    origin::ORIGIN_TIMEOUT,
    service::{EdgeService, NAME},
};
use crate::{
    body::{Body, Failure},
    cache::{Lookup, Offer},
    clock::{clock, instant},
    keys::split_site,
    loops,
    origin::{Born, FileVersion, HeadOnly},
    spans,
    store::NO_FLIGHT,
    windows,
};

/// The header with the sender's settings digest and its [`Lookup`], as base64-encoded CBOR.
const LOOKUP: HeaderName = HeaderName::from_static("aether-lookup");
/// The header with the kind of [`Offer`]. The kind `head` is followed by the length of the body.
pub(super) const OFFER: HeaderName = HeaderName::from_static("aether-offer");
/// The header with the time from which an offered response ages, in microseconds after the lookup
/// came, so that clocks needn't agree.
const BORN: HeaderName = HeaderName::from_static("aether-born");

/// Maximum concurrent requests from one edge to another.
const MAX_STREAMS: u32 = 4096;
const MAX_HEAD: u32 = 1 << 20;
/// Maximum number of edges that are asked for an expired copy.
const MAX_ASKED_FOR_STALE: usize = 8;
/// The idle time before a connection is pinged, and the timeout for the ping's reply.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// A connection to another edge. Locked while connecting.
type Link = Arc<tokio::sync::Mutex<Option<SendRequest<Body>>>>;

/// The connections to the other nodes, which all sites share.
#[derive(Default)]
pub(super) struct Links(Mutex<BTreeMap<PeerId, Link>>);

impl Links {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<PeerId, Link>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn retain(&self, peers: &BTreeSet<PeerId>) {
        self.lock().retain(|peer, _| peers.contains(peer));
    }
}

pub(super) fn encode(offer: Offer) -> Response<Body> {
    let empty = || Response::new(Body::empty());
    let (mut response, kind) = match offer {
        Offer::Copy(response) => (response, "copy".to_owned()),
        Offer::Head(mut response, len) => {
            response.headers_mut().remove(header::CONTENT_LENGTH);
            (response, format!("head {len}"))
        }
        Offer::Failed(response) => (response, "failed".to_owned()),
        Offer::Uncacheable => (empty(), "uncacheable".to_owned()),
        Offer::Stale => (empty(), "stale".to_owned()),
        Offer::Other => (empty(), "other".to_owned()),
    };
    response
        .headers_mut()
        .insert(OFFER, kind.try_into().expect("the offer kind is a valid header value"));
    response
}

/// Decodes the reply to a lookup that was sent at `asked`.
pub(super) fn decode(response: Response<Body>, asked: SystemTime) -> Result<Offer, Failure> {
    let (mut parts, body) = response.into_parts();
    let kind = parts
        .headers
        .remove(OFFER)
        .ok_or("malformed response from another edge: no offer header")?;
    let mut response = Response::new(body);
    if let Some(micros) = parts.headers.remove(BORN) {
        let micros: i64 = micros.to_str()?.parse()?;
        let offset = Duration::from_micros(micros.unsigned_abs());
        let born = if micros < 0 { asked.checked_sub(offset) } else { asked.checked_add(offset) };
        let born = born.ok_or("malformed response from another edge: invalid age")?;
        response.extensions_mut().insert(Born(born));
    }
    (*response.status_mut(), *response.headers_mut()) = (parts.status, parts.headers);
    Ok(match kind.to_str()? {
        "copy" => Offer::Copy(response),
        "failed" => Offer::Failed(response),
        "uncacheable" => Offer::Uncacheable,
        "stale" => Offer::Stale,
        kind => match kind.strip_prefix("head ") {
            Some(len) => Offer::Head(response, len.parse()?),
            None => Offer::Other,
        },
    })
}

/// Says when an offered response was born, relative to the arrival of the lookup.
fn date(response: &mut Response<Body>, asked: SystemTime) {
    let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
    let born = response.extensions().get().map_or(asked, |Born(born)| *born);
    let offset = born.duration_since(asked).map_or_else(|early| -micros(early.duration()), micros);
    response.headers_mut().insert(BORN, offset.into());
}

/// Turns a response head into a response without a body. The cache will fetch the body in slices.
fn without_body(mut response: Response<Body>, len: u64) -> Response<Body> {
    *response.body_mut() = Body::sized(
        stream::iter([Err("the body was omitted and must be fetched in slices".into())]),
        len,
    );
    response.headers_mut().insert(header::CONTENT_LENGTH, len.into());
    response.extensions_mut().insert(HeadOnly);
    response
}

impl Edge {
    /// On a cache miss, gets the response from another edge that has it or is fetching it, if there
    /// is one.
    pub(super) async fn ask_peers(&self, request: &Parts) -> Option<Response<Body>> {
        let lookup = request.extensions.get::<Lookup>().filter(|lookup| !lookup.is_last_resort)?;
        let mut name = lookup.key.clone().into_bytes();
        name.extend(loops::marks(&request.headers).flatten());
        if lookup.partition != 0 {
            name.extend(lookup.partition.to_be_bytes());
        }
        name.extend(lookup.base.iter().flat_map(|base| base.bytes()));
        let url = short_hash(&name);
        let slice = lookup.slice.as_ref();
        let claim = Claim { url, slice: slice.map(|slice| slice.start), flight: lookup.flight };
        let holders = self.claim(claim).await;
        if self.state().writes.is_settling(instant(), &lookup.key) {
            return None;
        }
        let version: Option<&FileVersion> = request.extensions.get();
        let is_useless = |copy: &Response<Body>| {
            let ages = copy.extensions().get().zip(lookup.newer_than);
            ages.is_some_and(|(Born(born), known)| *born <= known)
        };
        for holder in holders {
            match self.ask(holder, &request.headers, lookup).await {
                Ok(Offer::Copy(copy) | Offer::Head(copy, _)) if is_useless(&copy) => {}
                Ok(Offer::Copy(response)) if version.is_none_or(|it| it.matches(&response)) => {
                    return Some(response);
                }
                Ok(Offer::Head(response, len)) if len > self.inner.cache.slice_size() => {
                    return Some(without_body(response, len));
                }
                Ok(Offer::Failed(response)) => return Some(response),
                Ok(Offer::Uncacheable) => {
                    self.inner.cache.bypass(lookup);
                    return None;
                }
                Ok(Offer::Stale) => return None,
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(peer = %holder.0, %error, "failed to fetch from another edge")
                }
            }
        }
        None
    }

    /// Returns what other edges are asked if the origin fails, unless that couldn't help.
    pub(super) fn question_for_stale(&self, request: &Parts) -> Option<(HeaderMap, Lookup)> {
        let lookup: &Lookup = request.extensions.get()?;
        let is_missing = lookup.newer_than.is_none() && lookup.slice.is_none();
        (is_missing && self.state().roster.cooperating().next().is_some())
            .then(|| (request.headers.clone(), Lookup { accepts_stale: true, ..lookup.clone() }))
    }

    /// Returns the first copy that another edge has, even if it has expired.
    pub(super) async fn ask_for_stale(
        &self,
        (headers, lookup): (HeaderMap, Lookup),
    ) -> Option<Response<Body>> {
        let peers: Vec<_> = {
            let state = self.state();
            (!state.writes.is_settling(instant(), &lookup.key)).then_some(())?;
            let own = state.roster.cooperating().filter(|peer| state.is_trusted(peer));
            own.take(MAX_ASKED_FOR_STALE).collect()
        };
        let ask = |peer| timeout(PEER_TIMEOUT, self.ask((peer, NO_FLIGHT), &headers, &lookup));
        let mut offers: FuturesUnordered<_> = peers.into_iter().map(ask).collect();
        while let Some(offer) = offers.next().await {
            match offer {
                Ok(Ok(Offer::Copy(copy))) => return Some(copy),
                Ok(Ok(Offer::Head(head, len))) if len > self.inner.cache.slice_size() => {
                    return Some(without_body(head, len));
                }
                _ => {}
            }
        }
        None
    }

    /// Asks one edge, and waits as long as that edge is responsive and still working on the
    /// request.
    async fn ask(
        &self,
        (peer, flight): Holder,
        headers: &HeaderMap,
        lookup: &Lookup,
    ) -> Result<Offer, Failure> {
        let digest = {
            let state = self.state();
            state.is_trusted(&peer).then_some(()).ok_or("the peer is not an edge of this site")?;
            (!state.is_purging).then_some(state.digest()).ok_or("a purge is under way")?
        };
        let mut encoded = Vec::new();
        ciborium::into_writer(&(digest, lookup.in_flight(flight)), &mut encoded)?;
        let mut question = Request::new(Body::empty());
        *question.uri_mut() = Uri::from_static("http://edge/");
        question.headers_mut().clone_from(headers);
        question.headers_mut().remove(header::HOST);
        question.headers_mut().insert(LOOKUP, HeaderValue::try_from(BASE64.encode(&encoded))?);
        let mut span = spans::to_edge(question.headers_mut());
        span.set("aether.peer", peer);
        let reply = async {
            let mut link = timeout(PEER_TIMEOUT, self.link(peer)).await??;
            let asked = clock();
            let reply = timeout(ORIGIN_TIMEOUT, link.send_request(question)).await??;
            decode(reply.map(Body::new), asked)
        };
        let silent = self.wait_for(|state| (!state.roster.answers(&peer)).then_some(()));
        let offer = tokio::select! {
            biased;
            () = silent => Err("the edge stopped responding".into()),
            offer = reply => offer,
        };
        span.finish(offer)
    }

    async fn link(&self, peer: PeerId) -> Result<SendRequest<Body>, Failure> {
        let link = Arc::clone(self.inner.service.links.lock().entry(peer).or_default());
        let mut link = link.lock().await;
        if let Some(open) = link.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(open.clone());
        }
        let stream = self.inner.node.open_stream(peer, NAME).await?;
        let mut builder = client::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).max_header_list_size(MAX_HEAD);
        builder.keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_INTERVAL);
        builder.initial_stream_window_size(windows::EDGE.stream);
        builder.initial_connection_window_size(windows::EDGE.connection).max_frame_size(256 << 10);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
        // The task ends when its senders and responses are dropped.
        self.inner.node.runtime().spawn_task(connection);
        Ok(link.insert(sender).clone())
    }
}

impl EdgeService {
    /// Serves other edges until signalled to stop, and then finishes the bodies in flight.
    pub(super) async fn share(
        self: Arc<Self>,
        mut streams: Streams,
        mut is_stopping: watch::Receiver<bool>,
    ) {
        let mut connections = JoinSet::new();
        let stopping = is_stopping.clone();
        loop {
            let stream = tokio::select! {
                Some(stream) = streams.next() => stream,
                Some(_) = connections.join_next() => continue,
                _ = is_stopping.wait_for(|is_stopping| *is_stopping) => break,
            };
            if self.edges().iter().any(|edge| edge.state().is_member(&stream.peer())) {
                connections.spawn(self.clone().serve_link(stream, stopping.clone()));
            }
        }
        drop(streams);
        while connections.join_next().await.is_some() {}
    }

    async fn serve_link(self: Arc<Self>, stream: Stream, mut is_stopping: watch::Receiver<bool>) {
        let peer = stream.peer();
        let answer = service_fn(move |request: Request<Incoming>| {
            let service = Arc::clone(&self);
            let (parts, _) = request.into_parts();
            async move {
                let reply = service.offer(peer, parts).await;
                Ok::<_, Infallible>(reply.unwrap_or_else(|| encode(Offer::Other)))
            }
        });
        let mut builder = server::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).auto_date_header(false);
        builder.keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_INTERVAL);
        builder.max_concurrent_streams(MAX_STREAMS).max_header_list_size(MAX_HEAD);
        let connection = builder.serve_connection(TokioIo::new(stream), answer);
        let stop = async { _ = is_stopping.wait_for(|is_stopping| *is_stopping).await };
        let served =
            aether_listener::http::drive(connection, stop, |open| open.graceful_shutdown());
        if let Err(error) = served.await {
            tracing::debug!(%peer, %error, "connection from another edge failed");
        }
    }

    async fn offer(&self, peer: PeerId, mut request: Parts) -> Option<Response<Body>> {
        let asked = clock();
        let encoded = BASE64.decode(request.headers.remove(LOOKUP)?.as_bytes()).ok()?;
        let (digest, lookup): (u64, Lookup) = ciborium::from_reader(&encoded[..]).ok()?;
        let (site, path) = split_site(&lookup.key);
        let edge = self.edge(site)?;
        // If the digests differ, one of the two edges has missed a purge.
        let is_fit = super::is_path(path) && edge.state().digest() == digest;
        (is_fit && edge.require_member(&peer).is_ok()).then_some(())?;
        let lent = edge.inner.lent_bodies.subscribe();
        let _span = spans::from_edge(&request.headers);
        let mut reply =
            encode(edge.inner.cache.offer(request, &lookup).await).map(|body| body.guard(lent));
        date(&mut reply, asked);
        Some(reply)
    }
}
