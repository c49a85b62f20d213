//! The client history of a lease, and its checker. After an acknowledged renewal is sent, the lease
//! must last for at least its time to live.

use std::time::Duration;

/// The history of one lease. Times are relative to an arbitrary origin.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) ttl: Duration,
    /// When the grant and each acknowledged renewal were sent.
    pub(crate) renewals: Vec<Duration>,
    /// When the first response reported the lease as expired. This is an upper bound on its expiry.
    pub(crate) gone: Duration,
}

impl Lease {
    pub(crate) fn has_ended_early(&self) -> bool {
        self.renewals.iter().any(|sent| self.gone < *sent + self.ttl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_ended_early(renewals: &[u64], gone: u64) -> bool {
        let renewals = renewals.iter().copied().map(Duration::from_millis).collect();
        let ttl = Duration::from_secs(2);
        let gone = Duration::from_millis(gone);
        Lease { ttl, renewals, gone }.has_ended_early()
    }

    #[test]
    fn a_lease_may_end_late() {
        assert!(!has_ended_early(&[0], 2000));
        assert!(!has_ended_early(&[0, 700], 9000));
    }

    #[test]
    fn a_lease_that_ends_early_is_found() {
        assert!(has_ended_early(&[0], 1999));
        assert!(has_ended_early(&[0, 700, 1400], 2800), "the last renewal was ignored");
    }
}
