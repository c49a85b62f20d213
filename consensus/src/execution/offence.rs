//! What a member knows of a validator that has equivocated.

use aether_core::wire::Reader;
use aether_light::Evidence;

/// A validator's conflicting votes. Snapshots, and rows without evidence, have only the epoch and
/// the index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Offence {
    /// The epoch of the votes.
    pub epoch: u64,
    /// The validator's index in that epoch.
    pub index: u16,
    /// The view of the votes, if this member has seen them.
    pub view: Option<u64>,
    /// The height of the block with the evidence, if this member has applied it.
    pub height: Option<u64>,
}

impl Offence {
    pub(super) const fn new(evidence: &Evidence, height: Option<u64>) -> Self {
        let view = Some(evidence.view());
        Self { epoch: evidence.epoch(), index: evidence.offender(), view, height }
    }

    /// Returns the key and the value of its row.
    pub(super) fn to_row(self) -> (Vec<u8>, Vec<u8>) {
        let key = [&self.epoch.to_be_bytes()[..], &self.index.to_be_bytes()].concat();
        (key, self.view.into_iter().chain(self.height).flat_map(u64::to_be_bytes).collect())
    }

    pub(super) fn from_row(key: &[u8], value: &[u8]) -> Option<Self> {
        let mut key = Reader::new(key);
        let mut value = Reader::new(value);
        Some(Self {
            epoch: key.u64().ok()?,
            index: key.u16().ok()?,
            view: value.u64().ok(),
            height: value.u64().ok(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_reads_back_also_without_the_details() {
        let whole = Offence { epoch: 1, index: 2, view: Some(3), height: Some(4) };
        let (key, value) = whole.to_row();
        assert_eq!(Offence::from_row(&key, &value), Some(whole));
        let bare = Offence { view: None, height: None, ..whole };
        assert_eq!(Offence::from_row(&key, &[]), Some(bare));
    }
}
