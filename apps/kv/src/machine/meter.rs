//! Counting a response against its limit and the node's memory, before its values are loaded.

use aether_mesh::memory::{Budget, Reservation};

use crate::error::Error;

/// The memory that a key takes until it is sent, with all copies that its encoding makes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    per_byte: usize,
    per_key: usize,
}

impl Cost {
    /// For what has a fixed share of the memory.
    pub(crate) const FREE: Self = Self { per_byte: 0, per_key: 0 };
    pub(crate) const UNENCODED: Self = Self { per_byte: 1, per_key: 192 };
    pub(crate) const PROTOBUF: Self = Self { per_byte: 2, per_key: 128 };
    /// A tree of JSON values with base64, and its text.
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
    /// The size up to which the response is built even without memory.
    assured: u64,
    /// The first refusal of memory.
    shortage: Option<Error>,
}

impl Meter {
    /// Creates a meter that reserves from the process's budget.
    pub(crate) fn new(cost: Cost, max_size: u64) -> Self {
        Self::within(Budget::global(), cost, max_size)
    }

    pub(super) fn within(budget: &Budget, cost: Cost, max_size: u64) -> Self {
        let memory = budget.empty();
        Self { budget: budget.clone(), memory, cost, size: 0, max_size, assured: 0, shortage: None }
    }

    /// Makes sure that a response of up to this size is built, whatever memory there is.
    pub(super) const fn assure(&mut self, size: u64) {
        self.assured = size;
    }

    /// Whether the response is within the assured size. That doesn't depend on the memory.
    pub(super) const fn is_assured(&self) -> bool {
        self.size <= self.assured
    }

    /// Whether memory was refused for a part of the response.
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

    /// Reserves memory that isn't for the response.
    pub(super) fn reserve(&mut self, bytes: u64) -> Result<(), Error> {
        Ok(self.memory.grow(usize::try_from(bytes).unwrap_or(usize::MAX))?)
    }

    /// Returns a meter for keys that are held only to be sorted. They may be many even if the
    /// response is small, so an assured response gets them in any case.
    pub(super) fn for_sorting(&self) -> Self {
        let mut meter = Self::within(&self.budget, Cost::UNENCODED, u64::MAX);
        meter.assure(if self.assured > 0 { u64::MAX } else { 0 });
        meter
    }

    /// Gives up on the response after an error.
    pub(super) fn fail(&mut self, error: Error) {
        self.shortage.get_or_insert(error);
    }

    pub(crate) fn into_memory(self) -> Reservation {
        self.memory
    }
}
