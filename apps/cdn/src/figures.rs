//! The counts of each site's requests and bytes.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Instant,
};

use http::{Response, StatusCode};
use prometheus_client::metrics::histogram::Histogram;

use crate::{body::Body, clock::instant, rules::status::CACHE_STATUS};

/// The number of status codes counted: 100 to 599. Higher codes count as 599.
const STATUSES: usize = 500;
/// The classes of the origin's responses. `failed` means that the request ended without one.
const CLASSES: [&str; 6] = ["failed", "1xx", "2xx", "3xx", "4xx", "5xx"];
const ORIGIN_SECONDS: [f64; 10] = [1e-3, 3e-3, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0];

/// An edge's traffic statistics for one site, since the edge was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Figures {
    /// Requests served from stored responses.
    pub hits: u64,
    /// Requests that the cache forwarded, or collapsed into a forwarded request.
    pub misses: u64,
    /// Responses to clients, by status code.
    pub statuses: BTreeMap<u16, u64>,
    /// Bytes of bodies sent to clients.
    pub bytes_sent: u64,
    /// Requests to the origin.
    pub origin_requests: u64,
    /// Bytes of bodies received from the origin.
    pub origin_bytes: u64,
    /// Responses and slices fetched from other edges instead of the origin.
    pub peer_responses: u64,
    /// Bytes of bodies received from other edges.
    pub peer_bytes: u64,
}

/// Request and response byte counters for one kind of party: clients, the origin or other edges.
#[derive(Default)]
pub(crate) struct Traffic {
    requests: AtomicU64,
    bytes: Arc<AtomicU64>,
}

impl Traffic {
    pub(crate) fn count_request(&self) {
        self.requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts the bytes of a response as they are read.
    pub(crate) fn count_bytes(&self, response: &mut Response<Body>) {
        let bytes = Arc::clone(&self.bytes);
        let body = std::mem::replace(response.body_mut(), Body::empty());
        *response.body_mut() = body.inspect(move |frame| {
            let len = frame.data_ref().map_or(0, |data| data.len() as u64);
            bytes.fetch_add(len, Ordering::Relaxed);
        });
    }
}

/// The counters behind a site's [`Figures`].
pub(crate) struct Counters {
    hits: AtomicU64,
    statuses: Box<[AtomicU64]>,
    /// Client traffic. Only misses are counted as requests here.
    clients: Traffic,
    pub(crate) origin: Traffic,
    pub(crate) peers: Traffic,
    origin_classes: [AtomicU64; CLASSES.len()],
    /// The time until the origin's responses begin.
    pub(crate) origin_seconds: Histogram,
    /// Whether the edge is able to serve the site.
    is_able: AtomicBool,
}

/// A request to the origin. It is recorded when dropped, so that one that times out counts too.
pub(crate) struct OriginTimer<'a> {
    counters: &'a Counters,
    started: Instant,
    /// The status of the response, once there is one.
    pub(crate) status: Option<StatusCode>,
}

impl Drop for OriginTimer<'_> {
    fn drop(&mut self) {
        let class = self.status.map_or(0, |status| usize::from(status.as_u16() / 100));
        self.counters.origin_classes[class.min(CLASSES.len() - 1)].fetch_add(1, Ordering::Relaxed);
        self.counters.origin_seconds.observe(self.started.elapsed().as_secs_f64());
    }
}

impl Counters {
    pub(crate) fn set_able(&self, is_able: bool) {
        self.is_able.store(is_able, Ordering::Relaxed);
    }

    pub(crate) fn is_able(&self) -> bool {
        self.is_able.load(Ordering::Relaxed)
    }

    pub(crate) fn time_origin(&self) -> OriginTimer<'_> {
        OriginTimer { counters: self, started: instant(), status: None }
    }

    /// Returns the number of the origin's responses in each class.
    pub(crate) fn origin_classes(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = self.origin_classes.iter().map(|count| count.load(Ordering::Relaxed));
        CLASSES.into_iter().zip(counts)
    }

    /// Counts a response to a client.
    pub(crate) fn count(&self, response: &mut Response<Body>) {
        match response.headers().get_all(CACHE_STATUS).iter().next_back() {
            Some(own) if own.as_bytes().starts_with(b"aether; hit") => {
                self.hits.fetch_add(1, Ordering::Relaxed);
            }
            Some(_) => self.clients.count_request(),
            None => {}
        }
        let index = usize::from(response.status().as_u16() - StatusCode::CONTINUE.as_u16());
        self.statuses[index.min(STATUSES - 1)].fetch_add(1, Ordering::Relaxed);
        self.clients.count_bytes(response);
    }

    pub(crate) fn read(&self) -> Figures {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let statuses = (StatusCode::CONTINUE.as_u16()..).zip(self.statuses.iter().map(read));
        Figures {
            hits: read(&self.hits),
            misses: read(&self.clients.requests),
            statuses: statuses.filter(|(_, count)| *count > 0).collect(),
            bytes_sent: read(&self.clients.bytes),
            origin_requests: read(&self.origin.requests),
            origin_bytes: read(&self.origin.bytes),
            peer_responses: read(&self.peers.requests),
            peer_bytes: read(&self.peers.bytes),
        }
    }
}

/// A site's name, and a prefix of its id.
pub(crate) type SiteLabel = (String, String);

/// The counters of the sites that share a cache, for as long as their edges exist.
#[derive(Default)]
pub(crate) struct Sites(Mutex<BTreeMap<SiteLabel, Weak<Counters>>>);

impl Sites {
    pub(crate) fn add(&self, label: SiteLabel) -> Arc<Counters> {
        let statuses = (0..STATUSES).map(|_| AtomicU64::default()).collect();
        let counters = Arc::new(Counters {
            hits: AtomicU64::default(),
            statuses,
            clients: Traffic::default(),
            origin: Traffic::default(),
            peers: Traffic::default(),
            origin_classes: Default::default(),
            is_able: AtomicBool::default(),
            origin_seconds: Histogram::new(ORIGIN_SECONDS),
        });
        let mut sites = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        sites.retain(|_, counters| counters.strong_count() > 0);
        sites.insert(label, Arc::downgrade(&counters));
        counters
    }

    pub(crate) fn all(&self) -> Vec<(SiteLabel, Arc<Counters>)> {
        let sites = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let read = |(label, counters): (&SiteLabel, &Weak<Counters>)| {
            Some((label.clone(), counters.upgrade()?))
        };
        sites.iter().filter_map(read).collect()
    }
}
