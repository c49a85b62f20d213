//! Diffs of lines or words.
//!
//! The functions at the root of `similar` choose among six algorithms at run time, so each caller
//! would compile all six for several types. This compiles one, for numbers.

use std::time::Instant;

use similar::{
    DiffOp,
    algorithms::{Capture, Compact, IdentifyDistinct, Replace, myers},
};

/// Returns the steps from `old` to `new`. After the deadline, they are no longer minimal.
///
/// This is shared with the `aether` program, and is not part of the stable API.
#[doc(hidden)]
pub fn diff_tokens(old: &[&str], new: &[&str], deadline: Instant) -> Vec<DiffOp> {
    let numbers = IdentifyDistinct::<u32>::new(old, 0..old.len(), new, 0..new.len());
    let old = numbers.old_lookup();
    let new = numbers.new_lookup();
    let mut steps = Compact::new(Replace::new(Capture::new()), old, new);
    let Ok(()) = myers::diff_deadline(
        &mut steps,
        old,
        numbers.old_range(),
        new,
        numbers.new_range(),
        Some(deadline),
    );
    steps.into_inner().into_inner().into_ops()
}
