//! The validators' votes on decisions, and the rows that keep them.

pub(crate) mod proto;

use aether_consensus::{ReadRows, State, Validators};

use self::proto::Tally;
use crate::rows;

/// Reads the votes of the current validators. Those of former ones don't count.
pub(crate) fn read(rows: &dyn ReadRows, validators: &Validators, now: u64) -> Tally {
    Tally::new(validators, now, |voter| rows::read(rows, &rows::votes_key(voter.as_bytes())))
}

pub(crate) fn write(state: &mut State<'_>, tally: &Tally) {
    for (voter, record) in tally.changed() {
        state.put(&rows::votes_key(voter.as_bytes()), alloy_rlp::encode(record));
    }
}
