//! Positions in the chain from which filters and subscriptions report.

use std::sync::Arc;

use alloy_primitives::{B256, U128, keccak256};
use alloy_rpc_types_eth::{Filter, Header, Log};
use serde::{Deserialize, Serialize};

use super::{Cost, Rpc, blocks, error::Error, logs, reading::Reading};
use crate::{rows, snapshot::Snapshot};

/// The most blocks in one step of a cursor.
const MAX_BLOCKS: u64 = 1024;
/// The number of transactions after which a step takes no further block.
const MAX_TRANSACTIONS: usize = 10_000;

/// What a cursor reports. Nodes pass this to each other as JSON.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Interest {
    Headers,
    /// Most transactions are never pending at other nodes, so they are reported from their blocks.
    Transactions,
    Logs(Box<Filter>),
}

impl Interest {
    /// Returns the interest in pending transactions, which has one optional parameter.
    pub(super) fn transactions(in_full: Option<bool>) -> Result<Self, Error> {
        match in_full {
            Some(true) => Err(Error::params("full transactions are not supported, only hashes")),
            _ => Ok(Self::Transactions),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Cursor {
    pub(super) interest: Arc<Interest>,
    /// The first block that has not been reported, plus those that a developer's chain had dropped.
    pub(super) next: u64,
}

pub(super) enum Events {
    Headers(Vec<Header>),
    Transactions(Vec<B256>),
    Logs(Vec<Log>),
}

/// Returns an id that other clients can't guess.
pub(super) fn new_id() -> Result<U128, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(Error::internal)?;
    // Some clients take the id for bytes, so it must have an even number of digits.
    bytes[0] |= 0x80;
    Ok(U128::from_be_bytes(bytes))
}

impl Cursor {
    pub(super) fn wants_headers(&self) -> bool {
        matches!(*self.interest, Interest::Headers)
    }

    fn step(&self, reading: &Reading<'_>) -> (Events, u64) {
        let head = reading.head.number;
        let last = head.min(self.next.saturating_add(MAX_BLOCKS - 1));
        let headers = (self.next..=last).filter_map(|number| blocks::sealed(reading, number));
        match &*self.interest {
            Interest::Headers => {
                let headers = headers.map(|header| Header::from_consensus(header, None, None));
                (Events::Headers(headers.collect()), last + 1)
            }
            Interest::Transactions => {
                let mut hashes = Vec::new();
                for header in headers {
                    if hashes.len() >= MAX_TRANSACTIONS {
                        return (Events::Transactions(hashes), header.number);
                    }
                    let all = rows::transactions(reading.rows, header.number);
                    hashes.extend(all.iter().map(|executed| keccak256(&executed.raw)));
                }
                (Events::Transactions(hashes), last + 1)
            }
            Interest::Logs(filter) => {
                let first = self.next.max(filter.get_from_block().unwrap_or(0));
                let last = filter.get_to_block().unwrap_or(head).min(head);
                if first > last {
                    return (Events::Logs(Vec::new()), head + 1);
                }
                let (logs, through) = logs::search(reading, filter, first..=last);
                (Events::Logs(logs), 1 + if through == last { head } else { through })
            }
        }
    }
}

impl Rpc {
    /// Returns a cursor that starts after the latest block.
    pub(super) async fn cursor(&self, interest: Interest) -> Result<Cursor, Error> {
        if let Interest::Logs(filter) = &interest {
            logs::check(filter)?;
        }
        let latest = self.chain.snapshot().await?;
        let next = latest.head.number + 1 + latest.dropped();
        Ok(Cursor { interest: Arc::new(interest), next })
    }

    /// Returns the next events of a cursor, and the block at which to go on.
    pub(super) async fn step(
        &self,
        snapshot: &Snapshot,
        cursor: Cursor,
    ) -> Result<(Events, u64), Error> {
        // Keeping up with the head is cheap.
        let is_near =
            snapshot.head.number + snapshot.dropped() < cursor.next.saturating_add(MAX_BLOCKS);
        let cost = if is_near { Cost::Light } else { Cost::Heavy };
        self.read(snapshot, cost, move |reading| {
            let Some(controls) = reading.controls() else { return Ok(cursor.step(reading)) };
            let first = controls.block_at(reading.rows, cursor.next);
            let (events, next) = Cursor { next: first, ..cursor }.step(reading);
            Ok((events, controls.place_of(reading.rows, next)))
        })
        .await
    }
}
