//! Warnings about problems that a replica can't fix itself, such as wrong clocks and keys shared by
//! two nodes. See rule 17 of the [module](super).

use std::{mem, time::Duration};

use aether_core::{PublicKey, Time};

use super::{Output, Warning, outbox::Outbox};

/// Maximum number of active warnings. An attacker can create any number of keys.
const MAX_WARNINGS: usize = 16;
/// How long a warning lasts after its cause was last seen. Rejected entries are offered again every
/// 30 to 45 seconds.
pub(super) const SHORT: Duration = Duration::from_secs(180);
/// How long a warning lasts whose cause isn't seen again soon.
pub(super) const LONG: Duration = Duration::from_secs(24 * 3600);

/// The issued warnings and their expiry times.
#[derive(Clone, Debug, Default)]
pub(super) struct Warnings(Vec<(Warning, Time)>);

impl Warnings {
    pub(super) fn active(&self, now: Time) -> impl Iterator<Item = Warning> {
        self.0.iter().filter(move |(_, until)| *until > now).map(|(warning, _)| *warning)
    }

    /// Issues a warning, or only refreshes it if it is still active.
    pub(super) fn issue(&mut self, now: Time, warning: Warning, lasts: Duration, to: &mut Outbox) {
        self.0.retain(|(_, until)| *until > now);
        let is_alike = |(known, _): &&mut (Warning, Time)| subject(known) == subject(&warning);
        if let Some(known) = self.0.iter_mut().find(is_alike) {
            *known = (warning, now + lasts);
        } else if self.0.len() < MAX_WARNINGS {
            self.0.push((warning, now + lasts));
            to.push(Output::Warned(warning));
        }
    }
}

/// Returns a warning's deduplication key. A later warning replaces one with the same key.
fn subject(warning: &Warning) -> (mem::Discriminant<Warning>, Option<PublicKey>) {
    let author = if let Warning::Early { author, .. } = warning { Some(*author) } else { None };
    (mem::discriminant(warning), author)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::proto::time::Wall;

    #[test]
    fn any_number_of_authors_cause_a_bounded_number_of_warnings() {
        let mut warnings = Warnings::default();
        let mut outbox = Outbox::default();
        for seed in [0, 0].into_iter().chain(1..100) {
            let author = PublicKey::from_bytes([seed; 32]);
            let warning = Warning::Early { author, until: Wall::default() };
            warnings.issue(Time::ZERO, warning, SHORT, &mut outbox);
        }
        assert_eq!(warnings.active(Time::ZERO).count(), MAX_WARNINGS);
        assert_eq!(std::iter::from_fn(|| outbox.pop()).count(), MAX_WARNINGS);
        assert_eq!(warnings.active(Time::ZERO + SHORT).count(), 0);
    }
}
