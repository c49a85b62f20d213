//! The rules of a block: all that its execution depends on, besides the rows.
//!
//! Ledgers have been founded in several [forms](Start), and each may have been upgraded since.
//! Members replay old blocks, so every combination must give the same rows for ever.

use aether_ledger_client::{Prices, Transaction};

use crate::{
    application::Application,
    genesis::{GenesisConfig, Start},
    upgrades::InForce,
};

/// The rules of one block.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    /// The version of the application's rules.
    pub(crate) version: u32,
    /// The previous version, if this is the first block after it.
    pub(crate) follows: Option<u32>,
    /// Whether the ledger has been strict from its first block.
    pub(crate) began_strict: bool,
    /// Whether the ledger is [strict](crate::Ledger::is_strict).
    pub(crate) is_strict: bool,
    /// Whether the ledger is in its [second edition](crate::Ledger::is_second_edition).
    pub(crate) is_second_edition: bool,
    /// Whether a refused call that offers no fee keeps its nonce, although the ledger is strict.
    spares_free_calls: bool,
}

impl Rules {
    pub(crate) fn new<A: Application>(
        config: &GenesisConfig,
        start: &Start,
        InForce { rules: version, began_strict, follows }: InForce,
    ) -> Self {
        let mut firsts = A::STRICT_FROM.into_iter().chain(A::SECOND_EDITION_FROM);
        let is_strict_by_version = firsts.any(|first| version >= first);
        let is_free = *start == Start::ByFirstBlock && config.prices == Prices::default();
        Self {
            version,
            follows,
            began_strict,
            is_strict: began_strict || is_strict_by_version,
            is_second_edition: is_second_edition::<A>(start, version),
            spares_free_calls: is_free && !is_strict_by_version,
        }
    }

    /// Whether a transaction whose call is refused pays, and uses its nonce.
    pub(crate) const fn charges_refusal(self, transaction: &Transaction) -> bool {
        self.is_strict && !(self.spares_free_calls && transaction.fee == 0)
    }
}

/// Whether a ledger is in its second edition under a version of the application's rules.
pub(crate) fn is_second_edition<A: Application>(start: &Start, version: u32) -> bool {
    matches!(start, Start::Strict { is_second_edition: true, .. })
        || A::SECOND_EDITION_FROM.is_some_and(|first| version >= first)
}
