//! What a vote log knows of a group's final blocks.

use std::{collections::BTreeMap, sync::Arc};

use aether_core::Hash;
use aether_light::{Certificate, Choice, GroupId};

use crate::{
    simplex::proto::{block::Block, record::Record},
    storage::chain::StoredBlock,
};

#[derive(Default)]
pub(super) struct Logged {
    blocks: BTreeMap<Hash, Arc<Block>>,
    finalizations: BTreeMap<Hash, Certificate>,
    /// The epoch and view of the last block that the member had synced to its rows.
    pub(super) floor: (u64, u64),
}

impl Logged {
    /// Adds the wanted records of one file.
    pub(super) fn read(
        &mut self,
        group: &GroupId,
        file: &[Vec<u8>],
        is_wanted: impl Fn(&Record) -> bool,
    ) {
        let records = file.iter().filter_map(|bytes| Record::decode(group, bytes).ok());
        for record in records.filter(is_wanted) {
            match record {
                Record::Block(block) => drop(self.blocks.insert(*block.hash(), block)),
                Record::Certificate(certificate) => {
                    if let Choice::Finalize(block) = certificate.vote().choice {
                        self.finalizations.insert(block, certificate);
                    }
                }
                Record::Floor { through } => self.floor = self.floor.max(through),
                _ => {}
            }
        }
        self.finalizations.retain(|block, _| self.blocks.contains_key(block));
    }

    /// Returns a block, unless it ends an epoch and lacks the certificate for the handover.
    pub(super) fn block(&self, hash: &Hash) -> Option<StoredBlock> {
        let block = Arc::clone(self.blocks.get(hash)?);
        let finalization = self.finalizations.get(hash).cloned();
        let view = finalization.as_ref().map_or(0, |certificate| certificate.vote().view);
        let is_usable = finalization.is_some() || block.header().next.is_none();
        is_usable.then_some(StoredBlock { view, finalization, block })
    }

    /// Returns the blocks that have a finalization of their own, by height.
    pub(super) fn certified(&self) -> BTreeMap<u64, Hash> {
        self.finalizations.keys().map(|hash| (self.blocks[hash].header().height, *hash)).collect()
    }
}
