//! Checks a response against its size limit and the memory budget before its values are loaded.
//!
//! The member that receives a write makes this check. The response can still outgrow that member's
//! memory by the time the write is applied. The error then says that the write has taken effect. No
//! member's state depends on how much memory it has.

use aether_mesh::memory::{Budget, Reservation};

use crate::error::Error;

/// The memory that a returned key needs until it is sent, including the copies made to encode it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    per_byte: usize,
    per_key: usize,
}

impl Cost {
    /// Reserves nothing. For data that has its own fixed memory limit.
    pub(crate) const FREE: Self = Self { per_byte: 0, per_key: 0 };
    pub(crate) const UNENCODED: Self = Self { per_byte: 1, per_key: 192 };
    pub(crate) const PROTOBUF: Self = Self { per_byte: 2, per_key: 128 };
    /// The cost of a JSON response: the tree of JSON values, with bytes in base64, plus the
    /// serialized text.
    #[cfg(feature = "door")]
    pub(crate) const JSON: Self = Self { per_byte: 4, per_key: 1024 };

    fn of(self, size: u64) -> usize {
        let size = usize::try_from(size).unwrap_or(usize::MAX);
        size.saturating_mul(self.per_byte).saturating_add(self.per_key)
    }
}

/// The size of a response so far, and the memory reserved for it.
#[derive(Debug)]
pub(crate) struct Meter {
    budget: Budget,
    memory: Reservation,
    cost: Cost,
    size: u64,
    max_size: u64,
    /// The size up to which the response is built even if no memory can be reserved.
    assured: u64,
    /// The error from the first failed reservation.
    shortage: Option<Error>,
}

impl Meter {
    /// Creates a meter that reserves from the global memory budget.
    pub(crate) fn new(cost: Cost, max_size: u64) -> Self {
        Self::within(Budget::global(), cost, max_size)
    }

    pub(super) fn within(budget: &Budget, cost: Cost, max_size: u64) -> Self {
        let memory = budget.empty();
        Self { budget: budget.clone(), memory, cost, size: 0, max_size, assured: 0, shortage: None }
    }

    /// Guarantees that a response of up to `size` bytes is built even if the budget is exhausted.
    pub(super) const fn assure(&mut self, size: u64) {
        self.assured = size;
    }

    /// Whether the response is within the guaranteed size. The result doesn't depend on free
    /// memory.
    pub(super) const fn is_assured(&self) -> bool {
        self.size <= self.assured
    }

    /// Whether reserving memory failed for any part of the response.
    pub(super) const fn is_short(&self) -> bool {
        self.shortage.is_some()
    }

    /// Adds a key of this size to the response.
    pub(crate) fn add(&mut self, size: u64) -> Result<(), Error> {
        self.size = self.size.saturating_add(size);
        if self.size > self.max_size {
            return Err(Error::LargeResponse);
        }
        if self.shortage.is_none() {
            self.shortage = self.memory.grow(self.cost.of(size)).err().map(Error::from);
        }
        self.shortage.clone().filter(|_| !self.is_assured()).map_or(Ok(()), Err)
    }

    /// Reserves working memory, which doesn't count towards the response size.
    pub(super) fn reserve(&mut self, bytes: u64) -> Result<(), Error> {
        Ok(self.memory.grow(usize::try_from(bytes).unwrap_or(usize::MAX))?)
    }

    /// Returns a meter for keys that are held only for sorting. Even a small response may need to
    /// sort many keys, so if the response is guaranteed to be built, the returned meter never
    /// fails.
    pub(super) fn for_sorting(&self) -> Self {
        let mut meter = Self::within(&self.budget, Cost::UNENCODED, u64::MAX);
        meter.assure(if self.assured > 0 { u64::MAX } else { 0 });
        meter
    }

    /// Marks the response as incomplete because of an error.
    pub(super) fn fail(&mut self, error: Error) {
        self.shortage.get_or_insert(error);
    }

    pub(crate) fn into_memory(self) -> Reservation {
        self.memory
    }
}
