//! How much one client of a public door may ask, so that a flood holds up nobody else. A client is
//! a visitor who has signed up, or else an address.

use std::{
    net::{IpAddr, Ipv6Addr},
    num::{NonZeroU32, NonZeroUsize},
    sync::{Arc, Mutex, PoisonError},
};

use aether_node_api::problem::Problem;
use aether_node_frame::server::{limiter::Limiter, serve::ClientAddress};
use axum::{extract::Request, http::StatusCode};
use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use lru::LruCache;
use tokio::sync::OwnedSemaphorePermit;

/// The header in which an edge, or a proxy on this machine, names the client.
pub(in crate::apps) const FORWARDED_FOR: &str = "x-forwarded-for";

const fn count(number: u32) -> NonZeroU32 {
    NonZeroU32::new(number).expect("a quota isn't zero")
}

const CALLS: Quota = Quota::per_second(count(20)).allow_burst(count(400));
const SIGN_UPS: Quota = Quota::per_minute(count(1)).allow_burst(count(40));
/// The most sockets, calls and watches of one client at a time, and of all clients together.
const MAX_OPEN: usize = 512;
const MAX_OPEN_IN_ALL: usize = 12_288;
/// The most requests of one client at a time. A slow upload holds one of the listener's 256.
const MAX_REQUESTS: usize = 48;
/// The number of clients that are remembered.
const MAX_CLIENTS: NonZeroUsize = NonZeroUsize::new(20_000).expect("it isn't zero");

/// Returns the client's address, or its network for IPv6. A request that came over the mesh is from
/// the node's own edge.
pub(in crate::apps) fn address_of(request: &Request) -> IpAddr {
    let peer = request.extensions().get::<ClientAddress>().map(|peer| peer.0.ip().to_canonical());
    let stated = || {
        let line = request.headers().get_all(FORWARDED_FOR).iter().next_back()?.to_str().ok()?;
        line.rsplit(',').next()?.trim().parse().ok()
    };
    let client = peer.filter(|peer| !peer.is_loopback()).or_else(stated).or(peer);
    match client.unwrap_or(Ipv6Addr::UNSPECIFIED.into()).to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

pub(super) struct Limits {
    clients: Mutex<LruCache<String, Arc<Client>>>,
    open: Limiter,
}

pub(super) struct Client {
    calls: DefaultDirectRateLimiter,
    sign_ups: DefaultDirectRateLimiter,
    /// The writes a minute for which the limiter was made.
    rate: u32,
    writes: DefaultDirectRateLimiter,
    requests: Limiter,
    open: Limiter,
    open_in_all: Limiter,
}

/// Room for a socket, a call or a watch, until it is dropped.
pub(super) type Slot = [OwnedSemaphorePermit; 2];

impl Limits {
    pub(super) fn new() -> Self {
        Self {
            clients: Mutex::new(LruCache::sparse(MAX_CLIENTS)),
            open: Limiter::new(MAX_OPEN_IN_ALL),
        }
    }

    /// Returns the limits of a client, who may write `rate` times a minute.
    pub(super) fn of(&self, client: String, rate: u32) -> Arc<Client> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = clients.get(&client).filter(|known| known.rate == rate) {
            return Arc::clone(known);
        }
        let writes = Quota::per_minute(NonZeroU32::new(rate).unwrap_or(NonZeroU32::MIN));
        let new = Arc::new(Client {
            calls: RateLimiter::direct(CALLS),
            sign_ups: RateLimiter::direct(SIGN_UPS),
            rate,
            writes: RateLimiter::direct(writes),
            requests: Limiter::new(MAX_REQUESTS),
            open: Limiter::new(MAX_OPEN),
            open_in_all: self.open.clone(),
        });
        clients.put(client, Arc::clone(&new));
        new
    }
}

fn too_many(what: &str) -> Problem {
    Problem::new(StatusCode::TOO_MANY_REQUESTS, format!("too many {what}: try again later"))
}

impl Client {
    /// Counts a request. Its slot is for a socket that it may open.
    pub(super) fn request(&self) -> Result<(Slot, OwnedSemaphorePermit), Problem> {
        let slot = self.call()?;
        Ok((slot, self.requests.try_acquire().ok_or_else(|| too_many("requests at a time"))?))
    }

    /// Counts a call on a socket.
    pub(super) fn call(&self) -> Result<Slot, Problem> {
        self.calls.check().map_err(|_| too_many("requests"))?;
        let own = self.open.try_acquire().ok_or_else(|| too_many("open pages and watches"))?;
        let busy = || Problem::busy("this app has too many visitors now: try again later");
        Ok([own, self.open_in_all.try_acquire().ok_or_else(busy)?])
    }

    pub(super) fn sign_up(&self) -> Result<(), Problem> {
        self.sign_ups.check().map_err(|_| too_many("sign-ups from this address"))
    }

    /// Counts a write of some keys.
    pub(super) fn write(&self, keys: usize) -> Result<(), Problem> {
        let count = NonZeroU32::new(keys.try_into().unwrap_or(u32::MAX)).unwrap_or(NonZeroU32::MIN);
        let rate = self.rate;
        let within_rate = self.writes.check_n(count).map_err(|_| {
            let detail = format!("too many keys in one write: {keys}, the limit is {rate}");
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail)
        })?;
        within_rate.map_err(|_| too_many(&format!("writes, of which {rate} a minute are allowed")))
    }
}
