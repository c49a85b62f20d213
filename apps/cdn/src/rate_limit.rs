//! Limits on each client's requests and connections.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr},
    num::NonZeroU32,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

use governor::{
    DefaultKeyedRateLimiter, Quota, RateLimiter,
    clock::{Clock as _, DefaultClock},
};

/// Number of requests between sweeps, which drop clients whose quota has fully refilled.
const SWEEP_INTERVAL: usize = 64 << 10;

/// A per-client limit on requests per second, with a burst of the same size. IPv6 addresses in one
/// /64 count as one client, since a single network owns them all.
#[derive(Debug)]
pub(crate) struct ClientLimiter {
    limiter: DefaultKeyedRateLimiter<IpAddr>,
    clock: DefaultClock,
    requests: AtomicUsize,
}

impl ClientLimiter {
    pub(crate) fn new(per_second: NonZeroU32) -> Self {
        let limiter = RateLimiter::keyed(Quota::per_second(per_second));
        Self { limiter, clock: DefaultClock::default(), requests: AtomicUsize::default() }
    }

    /// Counts a request. If it exceeds the limit, returns the seconds until the next is allowed.
    pub(crate) fn throttle(&self, client: IpAddr) -> Option<u64> {
        if self.requests.fetch_add(1, Ordering::Relaxed) % SWEEP_INTERVAL == SWEEP_INTERVAL - 1 {
            self.limiter.retain_recent();
        }
        let next = self.limiter.check_key(&network(client)).err()?;
        Some(next.wait_time_from(self.clock.now()).as_secs() + 1)
    }
}

/// A per-client limit on open connections. Clients are grouped as by [`ClientLimiter`].
#[derive(Debug)]
pub(crate) struct ConnectionLimiter {
    max: NonZeroU32,
    open: Mutex<BTreeMap<IpAddr, u32>>,
}

/// A guard that counts one open connection against the limit until it is dropped.
pub(crate) struct Slot(Arc<ConnectionLimiter>, IpAddr);

impl ConnectionLimiter {
    pub(crate) fn new(max: NonZeroU32) -> Self {
        Self { max, open: Mutex::default() }
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<IpAddr, u32>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a connection, unless the client has reached its limit.
    pub(crate) fn admit(self: Arc<Self>, client: IpAddr) -> Option<Slot> {
        let mut open = self.open();
        let count = open.entry(network(client)).or_default();
        *count = Some(*count + 1).filter(|count| *count <= self.max.get())?;
        drop(open);
        Some(Slot(self, network(client)))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut open = self.0.open();
        if let Some(count) = open.remove(&self.1).filter(|count| *count > 1) {
            open.insert(self.1, count - 1);
        }
    }
}

pub(crate) fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_grouped_by_network() {
        let same = |one: &str, other: &str| {
            network(one.parse().unwrap()) == network(other.parse().unwrap())
        };
        assert!(same("192.0.2.1", "::ffff:192.0.2.1") && !same("192.0.2.1", "192.0.2.2"));
        assert!(same("2001:db8::1", "2001:db8::ffff:0:0:3"));
        assert!(!same("2001:db8::1", "2001:db8:0:1::1"));
    }

    #[test]
    fn each_client_has_a_rate_of_its_own() {
        let rates = ClientLimiter::new(NonZeroU32::new(1).unwrap());
        let refuses = |client: [u8; 4]| rates.throttle(client.into());
        assert_eq!(refuses([192, 0, 2, 1]), None);
        // On a slow machine, a second may have passed and refilled the quota.
        while refuses([192, 0, 2, 1]).is_none() {}
        assert_eq!(refuses([192, 0, 2, 2]), None);
    }
}
