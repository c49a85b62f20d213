//! Going back: to a snapshot, by some blocks, or to the start.

use std::collections::BTreeMap;

use alloy_primitives::{Bytes, U64};
use alloy_rpc_types_eth::TransactionRequest;
use serde::Deserialize;
use serde_json::Value;

use super::{Session, Turn};
use crate::{
    env::wall,
    rpc::{Answer, answer, error::Error},
    steering::{Action, Controls},
};

/// The most memory for snapshots, beyond which the oldest are forgotten.
const MAX_BYTES: usize = 128 << 20;

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    last_id: u64,
    saved: BTreeMap<u64, Saved>,
    bytes: usize,
}

/// The chain's history has the state, so a snapshot only names it.
#[derive(Debug)]
struct Saved {
    number: u64,
    controls: Controls,
    waiting: Vec<Bytes>,
}

impl Saved {
    fn size(&self) -> usize {
        size_of::<Self>() + self.waiting.iter().map(|raw| raw.len()).sum::<usize>()
    }
}

impl Snapshots {
    fn add(&mut self, saved: Saved) -> u64 {
        self.bytes += saved.size();
        while self.bytes > MAX_BYTES
            && let Some((_, oldest)) = self.saved.pop_first()
        {
            self.bytes -= oldest.size();
        }
        self.last_id += 1;
        self.saved.insert(self.last_id, saved);
        self.last_id
    }

    /// Forgets the latest snapshots while they match, and returns the oldest of them.
    fn forget(&mut self, matches: impl Fn(u64, &Saved) -> bool) -> Option<Saved> {
        let mut oldest = None;
        while let Some(last) = self.saved.last_entry().filter(|one| matches(*one.key(), one.get()))
        {
            self.bytes -= last.get().size();
            oldest = Some(last.remove());
        }
        oldest
    }
}

/// A transaction for a block that replaces another.
#[derive(Deserialize)]
#[serde(untagged)]
enum Replacement {
    Signed(Bytes),
    Request(Box<TransactionRequest>),
}

pub(super) fn no_forks() -> Error {
    Error::failed("this chain can't fork another: use anvil --fork-url, or Hardhat's node")
}

impl Turn<'_> {
    pub(super) async fn snapshot(&mut self) -> Answer {
        self.driver.take_over().await?;
        let waiting = self.driver.mempool.waiting();
        let latest = self.driver.latest()?;
        let mut controls = latest.controls.unwrap_or_default();
        controls.clock.stop(wall());
        let saved = Saved { number: latest.head.number, controls, waiting };
        answer(U64::from(self.session.snapshots.add(saved)))
    }

    /// Uses up a snapshot, and all later ones.
    pub(super) async fn revert(&mut self) -> Answer {
        let id = self.number(0)?;
        let snapshots = &mut self.session.snapshots;
        let is_known = snapshots.saved.contains_key(&id);
        let Some(saved) = snapshots.forget(|other, _| is_known && other >= id) else {
            return answer(false);
        };
        let Saved { number, controls, waiting } = saved;
        self.change_nonces(Action::Revert { number, controls }, waiting).await?;
        answer(true)
    }

    /// Carries out an action after which the mempool must start anew, with these transactions.
    pub(super) async fn change_nonces(
        &self,
        action: Action,
        waiting: Vec<Bytes>,
    ) -> Result<(), Error> {
        self.driver.act(action).await?;
        self.driver.mempool.clear();
        self.rpc.chain.submit(waiting).await?;
        Ok(())
    }

    pub(super) async fn rollback(&mut self) -> Result<(), Error> {
        let action = Action::Rollback(self.number_or(0, 1)?);
        self.change_nonces(action, Vec::new()).await?;
        let head = self.driver.latest()?.head.number;
        self.session.snapshots.forget(|_, saved| saved.number > head);
        Ok(())
    }

    /// Replaces the latest blocks by as many new ones.
    pub(super) async fn reorg(&mut self) -> Result<(), Error> {
        let depth = self.number(0)?;
        let all: Vec<(Replacement, u64)> = self.params.optional(1)?.unwrap_or_default();
        if let Some((_, block)) = all.iter().find(|(_, block)| *block >= depth) {
            return Err(Error::params(format_args!("invalid block {block}: the depth is {depth}")));
        }
        self.rollback().await?;
        for block in 0..depth {
            let mut transactions = Vec::new();
            let mut sent = BTreeMap::new();
            for (replacement, _) in all.iter().filter(|(_, named)| *named == block) {
                transactions.push(match replacement {
                    Replacement::Signed(raw) => raw.clone(),
                    Replacement::Request(request) => {
                        let count = sent.entry(request.from).or_insert(0);
                        *count += 1;
                        self.complete((**request).clone(), *count - 1).await?
                    }
                });
            }
            self.driver.act(Action::Mine { count: 1, interval: None, transactions }).await?;
        }
        Ok(())
    }

    pub(super) async fn reset(&mut self) -> Result<(), Error> {
        let options: Value = self.params.optional(0)?.unwrap_or_default();
        if !options["forking"]["jsonRpcUrl"].is_null() || !options["jsonRpcUrl"].is_null() {
            return Err(no_forks());
        }
        self.change_nonces(Action::Reset, Vec::new()).await?;
        let snapshots = Snapshots { last_id: self.session.snapshots.last_id, ..Default::default() };
        *self.session = Session { snapshots, ..Session::default() };
        self.driver.mempool.pause(false);
        Ok(())
    }
}
