//! The state machine that both engines replicate.

use std::{collections::BTreeMap, fmt};

pub(crate) const KEYS: usize = 3;

/// A request. Every kind replies with the register's previous value. Writes store their own id, so
/// that a value names the request that wrote it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub(crate) id: u64,
    pub(crate) key: usize,
    pub(crate) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Read,
    Write,
    /// Writes if the register holds this value.
    Swap(u64),
}

impl Request {
    /// Returns the value that this request leaves in a register that held `value`.
    pub(crate) fn after(&self, value: u64) -> u64 {
        match self.kind {
            Kind::Write => self.id,
            Kind::Swap(expected) if expected == value => self.id,
            Kind::Swap(_) | Kind::Read => value,
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Registers {
    pub(crate) values: [u64; KEYS],
    /// The reply to each applied request, so that a repeated one takes effect once.
    pub(crate) replies: BTreeMap<u64, u64>,
}

impl Registers {
    pub(crate) fn apply(&mut self, request: Request) -> u64 {
        let value = &mut self.values[request.key];
        let first_time = || std::mem::replace(value, request.after(*value));
        *self.replies.entry(request.id).or_insert_with(first_time)
    }
}
