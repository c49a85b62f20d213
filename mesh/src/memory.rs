//! The process's memory limit, and the budget shared by client requests and responses.
//!
//! Any buffer whose size a client controls is [reserved](Reservation::grow) before it is built, and
//! released when it is sent. A request that doesn't fit is refused, so that the system never has to
//! kill the process. The budget is local: no replicated state may depend on it.
//!
//! ```
//! use aether_mesh::memory::Budget;
//!
//! let budget = Budget::new(1000);
//! let mut response = budget.reserve(600)?;
//! assert!(budget.reserve(600).is_err());
//! response.shrink_to(100);
//! assert!(budget.reserve(600).is_ok());
//! # Ok::<(), aether_mesh::memory::Exhausted>(())
//! ```
//!
//! Other buffers are sized by the limit too:
//!
//! - The responses of a store's writes take half the size of the budget while the writes are
//!   applied, and the watches of the etcd-compatible API a quarter.
//! - The storage engine's cache takes 1/32 of the limit, up to 16 MiB, and the write buffer of each
//!   keyspace 1/128, up to 8 MiB.
//! - The log that a Raft group keeps for a member that catches up takes an eighth, up to 256 MiB.

mod system;

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::Bytes;

/// The environment variable that overrides the [`limit`]. See [`parse_limit`] for its values.
pub const VARIABLE: &str = "AETHER_MEMORY_LIMIT";

const MIB: usize = 1 << 20;
/// The lowest limit that can be set.
const MIN_LIMIT: usize = 64 * MIB;
/// The memory assumed to be used by the program itself, its storage engine, its logs and its peer
/// connections.
const BASE: usize = 256 * MIB;

/// Returns the bytes of memory that this process may use, as determined at the first call.
///
/// That is the value of [`VARIABLE`], or else the lowest of the machine's memory and, on Linux, the
/// limits of the process's cgroup and its ancestors, `RLIMIT_AS` and `RLIMIT_DATA`.
pub fn limit() -> usize {
    static LIMIT: LazyLock<usize> = LazyLock::new(|| {
        let given = std::env::var(VARIABLE).ok().map(|text| parse_limit(&text));
        let given = given.transpose().inspect_err(|error| tracing::warn!(%error, "{VARIABLE}"));
        given.ok().flatten().unwrap_or_else(system::limit)
    });
    *LIMIT
}

/// Parses a limit: a number of bytes, or a number followed by `MiB` or `GiB`.
///
/// # Errors
/// Fails if the text has any other format, or if the limit is below 64 MiB.
pub fn parse_limit(text: &str) -> Result<usize, InvalidLimit> {
    let with_unit = |(name, unit)| Some((text.strip_suffix(name)?, unit));
    let found = [("MiB", MIB), ("GiB", 1024 * MIB)].into_iter().find_map(with_unit);
    let (number, unit) = found.unwrap_or((text, 1));
    let bytes = number.trim().parse::<usize>().ok().map(|number| number.saturating_mul(unit));
    bytes.filter(|bytes| *bytes >= MIN_LIMIT).ok_or_else(|| InvalidLimit(text.to_owned()))
}

/// The error of [`parse_limit`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid memory limit {0:?}: expected a size of at least 64MiB, such as 536870912, 512MiB or \
     2GiB"
)]
pub struct InvalidLimit(String);

/// An error reserving memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Exhausted {
    /// The reservation would not fit even if nothing else were reserved.
    #[error(
        "request too large: it needs more than this node's memory limit of {} MiB per request; ask \
         for less at a time, or give the node more memory",
        max / MIB
    )]
    #[non_exhaustive]
    TooLarge {
        /// The largest possible reservation, in bytes.
        max: usize,
    },
    /// The reservation may fit once others are released.
    #[error(
        "this node's {} MiB of memory for requests is in use by other requests: try again",
        capacity / MIB
    )]
    #[non_exhaustive]
    Busy {
        /// The budget's capacity, in bytes.
        capacity: usize,
    },
}

/// A memory budget shared by reservations. Clones refer to the same budget.
///
/// A reservation succeeds only if it leaves headroom: as many free bytes as its own size, or a
/// quarter of the budget if that is less. Large reservations are thus refused first, while small
/// ones still succeed.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    capacity: usize,
    used: AtomicUsize,
}

impl Budget {
    /// Creates a budget that is independent of the process-wide budget.
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Shared { capacity, used: AtomicUsize::new(0) }))
    }

    /// Returns the process's budget: half of the [`limit`] after subtracting 256 MiB, but at least
    /// a quarter of the limit.
    pub fn global() -> &'static Self {
        static GLOBAL: LazyLock<Budget> =
            LazyLock::new(|| Budget::new((limit().saturating_sub(BASE) / 2).max(limit() / 4)));
        &GLOBAL
    }

    /// Returns the budget's capacity, in bytes.
    pub fn capacity(&self) -> usize {
        self.0.capacity
    }

    /// Returns the bytes that are reserved.
    pub fn used(&self) -> usize {
        self.0.used.load(Relaxed)
    }

    /// Returns an empty reservation.
    pub fn empty(&self) -> Reservation {
        Reservation { budget: self.clone(), bytes: 0 }
    }

    /// Reserves bytes.
    ///
    /// # Errors
    /// The bytes don't fit in the budget.
    pub fn reserve(&self, bytes: usize) -> Result<Reservation, Exhausted> {
        let mut reservation = self.empty();
        reservation.grow(bytes).map(|()| reservation)
    }
}

/// Memory reserved from a budget, released on drop. The default is an empty reservation in the
/// process-wide budget.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    bytes: usize,
}

impl Default for Reservation {
    fn default() -> Self {
        Budget::global().empty()
    }
}

impl Reservation {
    /// Returns the bytes reserved.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reserves more bytes.
    ///
    /// # Errors
    /// The bytes don't fit in the budget. The reservation is unchanged.
    pub fn grow(&mut self, bytes: usize) -> Result<(), Exhausted> {
        if bytes == 0 {
            return Ok(());
        }
        let Shared { capacity, used } = &*self.budget.0;
        let total = self.bytes.saturating_add(bytes);
        let max = capacity - total.min(capacity / 4);
        if total > max {
            return Err(Exhausted::TooLarge { max });
        }
        let add = |used: usize| used.checked_add(bytes).filter(|used| *used <= max);
        let added = used.fetch_update(Relaxed, Relaxed, add);
        added.map(|_| self.bytes = total).map_err(|_| Exhausted::Busy { capacity: *capacity })
    }

    /// Grows or shrinks the reservation to the given size.
    ///
    /// # Errors
    /// The bytes don't fit in the budget. The reservation is unchanged.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Exhausted> {
        self.shrink_to(bytes);
        self.grow(bytes - self.bytes)
    }

    /// Shrinks the reservation to at most the given size.
    pub fn shrink_to(&mut self, bytes: usize) {
        if let Some(surplus @ 1..) = self.bytes.checked_sub(bytes) {
            self.budget.0.used.fetch_sub(surplus, Relaxed);
            self.bytes = bytes;
        }
    }

    /// Sets the reservation to the size of memory that is already allocated, even if that exceeds
    /// the budget.
    pub fn settle(&mut self, bytes: usize) {
        self.shrink_to(bytes);
        self.budget.0.used.fetch_add(bytes - self.bytes, Relaxed);
        self.bytes = bytes;
    }

    /// Takes over the bytes of another reservation.
    pub fn merge(&mut self, other: Self) {
        self.settle(self.bytes + other.bytes);
    }

    /// [Sets](Self::settle) the reservation to the length of an encoded response. The reservation
    /// is held until the response's last clone is dropped, which happens once the server has sent
    /// it.
    pub fn attach(mut self, response: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        self.settle(response.as_ref().len());
        Bytes::from_owner(Attached { response, _reservation: self })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

struct Attached<T> {
    response: T,
    _reservation: Reservation,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for Attached<T> {
    fn as_ref(&self) -> &[u8] {
        self.response.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_reservations_leave_room_for_small_ones() {
        let budget = Budget::new(1000);
        assert_eq!(budget.reserve(751).unwrap_err(), Exhausted::TooLarge { max: 750 });
        let large = budget.reserve(750).unwrap();
        assert_eq!(budget.reserve(126).unwrap_err(), Exhausted::Busy { capacity: 1000 });
        let mut medium = budget.reserve(125).unwrap();
        assert!(medium.grow(1).is_err());
        assert!(budget.reserve(60).is_ok());
        drop(large);
        medium.resize(700).unwrap();
        assert_eq!(budget.used(), 700);
    }

    #[test]
    fn a_response_counts_until_its_last_part_is_dropped() {
        let budget = Budget::new(1000);
        let mut reservation = budget.reserve(100).unwrap();
        reservation.merge(budget.reserve(200).unwrap());
        assert_eq!(budget.used(), 300);
        let rest = reservation.attach(vec![0; 2000]).slice(1999..);
        assert_eq!(budget.used(), 2000);
        assert!(budget.reserve(1).is_err());
        drop(rest);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn limits_are_bytes_or_have_a_unit() {
        for text in ["1073741824", "1024MiB", "1 GiB"] {
            assert_eq!(parse_limit(text), Ok(1 << 30));
        }
        for text in ["", "512", "512M", "-1", "1.5GiB"] {
            assert!(parse_limit(text).is_err(), "{text}");
        }
    }
}
