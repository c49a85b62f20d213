//! The blooms and the index of a block's logs.
//!
//! Addresses and topics repeat within a block, so each is hashed and indexed once.

use alloy_primitives::{
    B256, Bloom, BloomInput, Log, keccak256,
    map::{AddressMap, B256Map, B256Set},
};

use crate::rows;

#[derive(Debug, Default)]
pub(super) struct Logs {
    pub(super) count: u64,
    pub(super) bloom: Bloom,
    /// The hashes of the addresses and of the topics.
    addresses: AddressMap<B256>,
    topics: B256Map<B256>,
    first_topics: B256Set,
}

impl Logs {
    /// Adds the logs of a transaction, and returns their bloom.
    pub(super) fn add(&mut self, logs: &[Log]) -> Bloom {
        let mut bloom = Bloom::ZERO;
        for log in logs {
            let hash = self.addresses.entry(log.address).or_insert_with(|| keccak256(log.address));
            bloom.accrue(BloomInput::Hash(*hash));
            for topic in log.topics() {
                let hash = self.topics.entry(*topic).or_insert_with(|| keccak256(topic));
                bloom.accrue(BloomInput::Hash(*hash));
            }
            self.first_topics.extend(log.topics().first());
            self.count += 1;
        }
        self.bloom |= bloom;
        bloom
    }

    /// Returns the rows of the index.
    pub(super) fn index(&self, number: u64) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let by_address = self.addresses.keys().map(rows::logs_by_address);
        let prefixes = by_address.chain(self.first_topics.iter().map(rows::logs_by_topic));
        prefixes.map(move |prefix| (rows::numbered(&prefix, number), Vec::new()))
    }
}
