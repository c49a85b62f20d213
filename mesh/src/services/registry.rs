//! The registry of local services, and admission control for calls.
//!
//! All sessions share the registry. Each acquires a permit per call, and releases it when the call
//! ends.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, OnceLock, PoisonError, RwLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use aether_core::Time;
use libp2p::PeerId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{
    proto::{
        directory::{Health, Load},
        frame::{CallError, Code, Request},
    },
    service::{Endpoint, Service},
};
use crate::{common::proto::rate::TokenBucket, requests::RequestSeries};

/// Bytes reserved per item stream: see [`crate::proto::service::session::server::Config`].
const STREAM_QUOTA: usize = 128 * 1024;

/// The minimum and maximum retry delay sent to callers.
const RETRY_AFTER: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(5));

/// Maximum number of peers tracked for rate limiting, per service.
const MAX_RATES: usize = 1024;

/// The services that this node serves.
#[derive(Debug)]
pub(super) struct ServiceRegistry {
    instances: RwLock<BTreeMap<String, Arc<Instance>>>,
    /// The byte quota for the requests and replies of all calls.
    memory: Arc<Semaphore>,
    max_memory: usize,
    is_draining: AtomicBool,
}

/// A local service instance.
#[derive(Debug)]
pub(super) struct Instance {
    pub(super) name: String,
    pub(super) service: Service,
    /// The service's own metrics, from its first call on.
    pub(super) series: OnceLock<Arc<RequestSeries>>,
    in_flight: AtomicU32,
    /// The sum of the start times of the calls in flight, in microseconds.
    start_sum: AtomicU64,
    /// The smoothed handler duration, in microseconds.
    latency: AtomicU64,
    rates: Mutex<BTreeMap<PeerId, TokenBucket>>,
    is_healthy: AtomicBool,
    is_draining: AtomicBool,
}

/// A permit for one call, released on drop.
#[derive(Debug)]
pub(super) struct CallPermit {
    pub(super) instance: Arc<Instance>,
    pub(super) started: Time,
    memory: OwnedSemaphorePermit,
}

impl ServiceRegistry {
    pub(super) fn new(max_memory: usize) -> Self {
        let max_memory = max_memory.min(u32::MAX as usize).min(Semaphore::MAX_PERMITS);
        Self {
            instances: RwLock::default(),
            memory: Arc::new(Semaphore::new(max_memory)),
            max_memory,
            is_draining: AtomicBool::new(false),
        }
    }

    /// Returns the bytes reserved for requests and replies.
    pub(super) fn used(&self) -> usize {
        self.max_memory - self.memory.available_permits()
    }

    /// Registers an instance. Returns false if the name is taken.
    pub(super) fn add(&self, instance: Arc<Instance>) -> bool {
        let mut instances = self.instances.write().unwrap_or_else(PoisonError::into_inner);
        let is_free = !instances.contains_key(&instance.name);
        if is_free {
            instances.insert(instance.name.clone(), instance);
        }
        is_free
    }

    pub(super) fn remove(&self, name: &str) {
        self.instances.write().unwrap_or_else(PoisonError::into_inner).remove(name);
    }

    pub(super) fn instances(&self) -> Vec<Arc<Instance>> {
        let instances = self.instances.read().unwrap_or_else(PoisonError::into_inner);
        instances.values().cloned().collect()
    }

    /// Stops accepting new calls.
    pub(super) fn drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
    }

    /// Admits a call and returns its permit and handler, or refuses it.
    pub(super) fn admit(
        &self,
        now: Time,
        caller: PeerId,
        request: &Request,
    ) -> Result<(CallPermit, Endpoint), CallError> {
        let found = {
            let instances = self.instances.read().unwrap_or_else(PoisonError::into_inner);
            instances.get(&*request.service).cloned()
        };
        let Some(instance) = found else {
            let message = format!("service {:?} not found on this node", request.service);
            return Err(CallError::new(Code::NotFound, message));
        };
        let Some(endpoint) = instance.service.endpoints.get(&*request.endpoint).cloned() else {
            let message =
                format!("service {:?} has no endpoint {:?}", instance.name, request.endpoint);
            return Err(CallError::new(Code::NotFound, message));
        };
        if matches!(endpoint, Endpoint::Items(_)) && !request.streaming {
            let message = "this is a streaming endpoint: make a streaming call";
            return Err(CallError::new(Code::Malformed, message));
        }
        if self.is_draining.load(Ordering::Relaxed) || instance.is_draining() {
            return Err(instance.overloaded(now, "the instance is draining"));
        }
        if let Err(wait) = instance.take_token(now, caller) {
            let retry_after = Some(wait);
            let message = "rate limit exceeded";
            return Err(CallError { retry_after, ..CallError::new(Code::Overloaded, message) });
        }
        let memory = request.length as usize + if request.streaming { STREAM_QUOTA } else { 0 };
        let Some(memory) = self.reserve(memory) else {
            return Err(instance.overloaded(now, "the node has no buffer space for the request"));
        };
        let permit = instance.try_acquire(now, memory);
        let permit = permit.ok_or_else(|| instance.overloaded(now, "all handlers are busy"))?;
        Ok((permit, endpoint))
    }

    fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes).ok()?;
        self.memory.clone().try_acquire_many_owned(bytes).ok()
    }

    /// Reserves memory for a reply. Returns false if the quota is exhausted.
    pub(super) fn reserve_reply(&self, permit: &mut CallPermit, bytes: usize) -> bool {
        let memory = self.reserve(bytes);
        let fits = memory.is_some();
        if let Some(memory) = memory {
            permit.memory.merge(memory);
        }
        fits
    }
}

impl Instance {
    pub(super) fn new(name: String, service: Service) -> Self {
        Self {
            name,
            service,
            series: OnceLock::new(),
            in_flight: AtomicU32::new(0),
            start_sum: AtomicU64::new(0),
            latency: AtomicU64::new(0),
            rates: Mutex::default(),
            is_healthy: AtomicBool::new(true),
            is_draining: AtomicBool::new(false),
        }
    }

    pub(super) fn load(&self) -> Load {
        let in_flight = self.in_flight.load(Ordering::Relaxed);
        Load { in_flight, capacity: self.service.concurrency }
    }

    pub(super) fn health(&self) -> Health {
        if self.is_draining() {
            Health::Draining
        } else if self.is_healthy.load(Ordering::Relaxed) {
            Health::Serving
        } else {
            Health::Unhealthy
        }
    }

    pub(super) fn set_healthy(&self, is_healthy: bool) {
        self.is_healthy.store(is_healthy, Ordering::Relaxed);
    }

    pub(super) fn drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
    }

    fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    /// Builds an overload error with a retry delay that estimates when a handler will be free. With
    /// `n` calls running, the delay is `1/n` of the call duration: the smoothed latency or the mean
    /// age of the running calls, whichever is longer.
    fn overloaded(&self, now: Time, message: &str) -> CallError {
        let (now, running) = (now.as_micros(), u64::from(self.in_flight.load(Ordering::Relaxed)));
        let started = self.start_sum.load(Ordering::Relaxed).checked_div(running).unwrap_or(now);
        let took = self.latency.load(Ordering::Relaxed).max(now.saturating_sub(started));
        let wait = Duration::from_micros(took / running.max(1));
        let retry_after = Some(wait.clamp(RETRY_AFTER.0, RETRY_AFTER.1));
        CallError { retry_after, ..CallError::new(Code::Overloaded, message) }
    }

    fn try_acquire(
        self: &Arc<Self>,
        now: Time,
        memory: OwnedSemaphorePermit,
    ) -> Option<CallPermit> {
        let max = self.service.concurrency;
        let more = |calls| (calls < max).then_some(calls + 1);
        // Update `start_sum` before `in_flight`, so that a concurrent reader can only underestimate
        // the age of the calls.
        self.start_sum.fetch_add(now.as_micros(), Ordering::Relaxed);
        if self.in_flight.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more).is_err() {
            self.start_sum.fetch_sub(now.as_micros(), Ordering::Relaxed);
            return None;
        }
        Some(CallPermit { instance: self.clone(), started: now, memory })
    }

    /// Takes a token for `caller`, or returns the time to wait if it exceeds the rate.
    fn take_token(&self, now: Time, caller: PeerId) -> Result<(), Duration> {
        let Some(rate) = self.service.rate.map(f64::from) else { return Ok(()) };
        let mut rates = self.rates.lock().unwrap_or_else(PoisonError::into_inner);
        if rates.len() >= MAX_RATES && !rates.contains_key(&caller) {
            rates.retain(|_, bucket| bucket.refill(now, rate, rate) < rate);
            if rates.len() >= MAX_RATES {
                return Err(RETRY_AFTER.1);
            }
        }
        let bucket = rates.entry(caller).or_insert(TokenBucket::full(rate, now));
        if bucket.refill(now, rate, rate) < 1.0 {
            return Err(Duration::from_secs_f64((1.0 - bucket.tokens) / rate));
        }
        bucket.tokens -= 1.0;
        Ok(())
    }
}

impl CallPermit {
    /// Records the duration of the finished handler.
    pub(super) fn record_latency(&self, now: Time) {
        let took = u64::try_from(now.since(self.started).as_micros()).unwrap_or(u64::MAX);
        let before = self.instance.latency.load(Ordering::Relaxed);
        // A gain of 1/8, as in TCP's smoothed round-trip time (RFC 6298, section 2).
        let smoothed = if before == 0 { took } else { before - before / 8 + took / 8 };
        self.instance.latency.store(smoothed, Ordering::Relaxed);
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.instance.in_flight.fetch_sub(1, Ordering::Relaxed);
        self.instance.start_sum.fetch_sub(self.started.as_micros(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
