//! Spreading the parts of pipelines over the members.

use std::collections::BTreeMap;

/// A part that a member runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held<'a> {
    pub(crate) member: &'a str,
    pub(crate) pipeline: &'a str,
}

/// Returns the indexes of the parts of which a member should take over one: it would even out a
/// pipeline's parts, or even out the members without harm to that. So the moves come to an end.
pub(crate) fn worth_taking(parts: &[Held<'_>], member: &str) -> Vec<usize> {
    let mut counts = BTreeMap::<_, i64>::new();
    for part in parts {
        *counts.entry((part.member, Some(part.pipeline))).or_default() += 1;
        *counts.entry((part.member, None)).or_default() += 1;
    }
    let count = |member, pipeline| counts.get(&(member, pipeline)).copied().unwrap_or(0);
    let helps = |at: &usize| {
        let surplus = |pipeline| count(parts[*at].member, pipeline) - count(member, pipeline);
        (surplus(Some(parts[*at].pipeline)), surplus(None)) > (1, 1)
    };
    (0..parts.len()).filter(helps).collect()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    const NAMES: &[&str] = &["a", "b", "c", "d"];

    proptest! {
        #[test]
        fn moves_end_with_even_shares(start in vec((select(NAMES), select(NAMES)), 0..20)) {
            let held = |(member, pipeline)| Held { member, pipeline };
            let mut parts: Vec<_> = start.into_iter().map(held).collect();
            for member in NAMES.repeat(20) {
                if let Some(at) = worth_taking(&parts, member).pop() {
                    parts[at].member = member;
                }
            }
            prop_assert!(NAMES.iter().all(|member| worth_taking(&parts, member).is_empty()));
            for prefix in NAMES.iter().chain(&[""]) {
                let some = parts.iter().filter(|part| part.pipeline.starts_with(prefix));
                let share = |member: &&str| some.clone().filter(|p| p.member == *member).count();
                let shares = NAMES.iter().map(share);
                prop_assert!(shares.clone().max().unwrap() - shares.min().unwrap() <= 1);
            }
        }
    }
}
