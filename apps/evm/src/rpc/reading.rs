//! Finding the block and the state that a request names, and the methods that read one account.

use std::{cell::OnceCell, ops::RangeInclusive};

use aether_consensus::View;
use alloy_consensus::{Header, TxEnvelope};
use alloy_eips::{BlockId, BlockNumberOrTag};
use alloy_primitives::{Address, B256, U256};

use super::{Answer, answer, error::Error, params::Params};
use crate::{
    retention::{Kept, NotKept},
    rows::{self, Head},
    steering::Controls,
    vm::{StateAt, Vm},
};

/// A snapshot that is being read.
pub(super) struct Reading<'a> {
    pub(super) rows: &'a View<'a>,
    pub(super) vm: &'a Vm,
    pub(super) head: Head,
    /// The time at which calls run: see [`Snapshot::now`](crate::snapshot::Snapshot::now).
    pub(super) now: u64,
    kept: OnceCell<Kept>,
    /// The first history that the request needed, and this member lacks.
    lacking: OnceCell<NotKept>,
}

impl<'a> Reading<'a> {
    /// Runs a request. It fails if it [needs](Self::need) blocks that this member lacks.
    pub(super) fn run<T>(
        rows: &'a View<'a>,
        vm: &'a Vm,
        head: Head,
        now: u64,
        ask: impl FnOnce(&Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let reading = Self { rows, vm, head, now, kept: OnceCell::new(), lacking: OnceCell::new() };
        let answer = ask(&reading);
        reading.lacking.into_inner().map_or(answer, |lacking| Err(lacking.into()))
    }

    /// Returns the controls, if a developer steers the chain.
    pub(super) fn controls(&self) -> Option<Controls> {
        self.vm.config.is_dev.then(|| self.rows.read(rows::CONTROLS))?
    }

    /// Returns the number of the chain's first block.
    pub(super) const fn genesis(&self) -> u64 {
        self.vm.config.first_block
    }

    pub(super) fn kept(&self) -> &Kept {
        self.kept.get_or_init(|| Kept::read(self.rows, self.genesis(), &self.head))
    }

    /// Notes that the answer depends on these blocks, and returns whether this member has them.
    pub(super) fn need(&self, blocks: RangeInclusive<u64>) -> bool {
        let lacking = self.kept().check_blocks(blocks).err();
        lacking.map(|lacking| self.lacking.get_or_init(|| lacking)).is_none()
    }

    /// Returns the number that a tag stands for. Every block is final.
    pub(super) const fn resolve(&self, block: BlockNumberOrTag) -> u64 {
        match block {
            BlockNumberOrTag::Number(number) => number,
            BlockNumberOrTag::Earliest => self.genesis(),
            _ => self.head.number,
        }
    }

    /// Returns the number of a block, if it exists.
    pub(super) fn find(&self, block: BlockId) -> Option<u64> {
        match block {
            BlockId::Hash(hash) => rows::read(self.rows, &rows::block_hash_key(&hash.block_hash)),
            BlockId::Number(tag) => {
                let all = self.genesis()..=self.head.number;
                Some(self.resolve(tag)).filter(|number| all.contains(number))
            }
        }
    }

    pub(super) fn header(&self, block: BlockId) -> Result<Header, Error> {
        let header = self.find(block).and_then(|number| rows::header(self.rows, number));
        header.ok_or_else(|| Error::failed("header not found"))
    }

    /// Returns the wei per gas that a transaction has paid in its block.
    pub(super) fn paid_price(&self, header: &Header, transaction: &TxEnvelope) -> u128 {
        self.vm.paid_price(self.rows, header, transaction)
    }

    /// Returns the state after a block.
    pub(super) fn state(&self, block: BlockId) -> Result<StateAt<'_>, Error> {
        let number = self.find(block).ok_or_else(|| Error::failed("header not found"))?;
        if number < self.head.number {
            self.kept().check_state(number)?;
        }
        let latest = self.vm.state(self.rows);
        Ok(if number == self.head.number { latest } else { latest.after(number) })
    }
}

pub(super) fn balance(reading: &Reading<'_>, params: &Params) -> Answer {
    answer(reading.state(params.block(1)?)?.account(&params.required(0)?).balance)
}

pub(super) fn code(reading: &Reading<'_>, params: &Params) -> Answer {
    let state = reading.state(params.block(1)?)?;
    answer(state.code(state.account(&params.required(0)?).code_hash).original_bytes())
}

pub(super) fn storage(reading: &Reading<'_>, params: &Params) -> Answer {
    let address: Address = params.required(0)?;
    let slot: U256 = params.required(1)?;
    answer(B256::from(reading.state(params.block(2)?)?.slot(&address, slot)))
}
