//! Deciding which proofs to believe.

use std::time::Duration;

use aether_core::Hash;
use aether_light::{GroupId, LightClient, LightError, ProofFile, ProofFileError, Proved};
use serde::Deserialize;

use crate::{error::ClientError, prices::Prices, ticket};

/// Checks proofs of a ledger's rows, and remembers the newest state that it has seen.
///
/// It trusts the validators of the ticket's time and their successors, however old the ticket is.
/// Once it has seen validators replaced, their signatures count no more.
#[derive(Clone, Debug)]
pub struct Verifier {
    chain: GroupId,
    prices: Prices,
    light: LightClient,
    /// The height of the ticket's latest block.
    pinned: u64,
    /// The height of the newest state, and the root of its rows.
    height: u64,
    rows: Option<Hash>,
}

/// The part of a ledger's genesis that a client needs.
#[derive(Deserialize)]
struct Terms {
    prices: Prices,
}

impl Verifier {
    /// Creates a verifier that trusts a ticket.
    ///
    /// # Errors
    /// The text is not the ticket of a ledger that has started.
    pub fn new(ticket: &str) -> Result<Self, ClientError> {
        let (genesis, checkpoint) =
            ticket::decode(ticket).map_err(|reason| ClientError::Ticket { reason })?;
        let of_ledger = || {
            let Terms { prices } = ciborium::from_reader(&genesis.application[..]).ok()?;
            let pinned = checkpoint.height();
            let light = LightClient::new(&genesis, Duration::MAX).ok()?.with_checkpoint(checkpoint);
            Some(Self { chain: genesis.id().ok()?, prices, light, pinned, height: 0, rows: None })
        };
        of_ledger().ok_or(ClientError::Ticket { reason: "its group is not a ledger" })
    }

    /// Returns the chain id that transactions are signed for.
    pub const fn chain(&self) -> GroupId {
        self.chain
    }

    /// Returns the ledger's fees.
    pub const fn prices(&self) -> Prices {
        self.prices
    }

    /// Returns the height of the newest state that has been proved.
    pub const fn height(&self) -> u64 {
        self.height
    }

    /// Returns a row's value from an encoded [`ProofFile`], or `None` if the row is proved missing.
    /// `since` is the earliest acceptable time of the proof's block, in milliseconds since 1970.
    ///
    /// # Errors
    /// The proof is invalid, too old, or older than the ticket or an earlier proof.
    pub fn verify(
        &mut self,
        row: &[u8],
        file: &[u8],
        since: u64,
    ) -> Result<Option<Vec<u8>>, VerifyError> {
        let file = ProofFile::decode(file)?;
        let proof = match &file.proved {
            Proved::Row { key, proof } if key == row => proof,
            _ => return Err(VerifyError::OtherRow),
        };
        let mut light = self.light.clone();
        let epoch = light.epoch();
        for handover in file.handovers().iter().filter(|next| next.header.epoch >= epoch) {
            light.follow(0, handover)?;
        }
        let header = light.check_row(0, row, proof)?;
        let height = header.applied.height;
        let rows = proof.presence.root(row, proof.value.as_deref());
        // An earlier block with the very same rows is as good.
        if header.height < self.pinned || (height < self.height && rows != self.rows) {
            return Err(VerifyError::Behind { height, seen: self.height.max(self.pinned) });
        }
        if header.time < since {
            return Err(VerifyError::Old { seconds: (since - header.time).div_ceil(1000) });
        }
        self.light = light;
        self.height = self.height.max(height);
        self.rows = rows;
        Ok(proof.value.clone())
    }

    /// Takes over what a copy has seen, if that is newer.
    pub(crate) fn merge(&mut self, copy: Self) {
        if (copy.light.epoch(), copy.height) >= (self.light.epoch(), self.height) {
            *self = copy;
        }
    }
}

/// The reason a [`Verifier`] doesn't believe a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VerifyError {
    /// The bytes are not a proof.
    #[error(transparent)]
    Malformed(#[from] ProofFileError),
    /// The proof is about something else.
    #[error("the proof is for another row")]
    OtherRow,
    /// The validators have not signed this value.
    #[error(transparent)]
    Invalid(#[from] LightError),
    /// A later state is known.
    #[error("the proof is for block {height}, but the ledger has reached block {seen}")]
    Behind {
        /// The height of the proved state.
        height: u64,
        /// The greatest height that is known.
        seen: u64,
    },
    /// The proof's block is too old.
    #[error("the proof is {seconds} s older than allowed: check this clock, or raise `max_age`")]
    Old {
        /// By how much it is too old.
        seconds: u64,
    },
}
