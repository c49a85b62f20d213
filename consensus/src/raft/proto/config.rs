//! A replica's settings.

use std::time::Duration;

/// The shortest interval between heartbeats.
const MIN_HEARTBEAT: Duration = Duration::from_millis(1);
/// The longest election timeout, far below what would overflow a deadline.
const MAX_ELECTION: Duration = Duration::from_secs(3600);

/// Timeouts and limits. The members of a group should use the same timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The interval between a leader's heartbeats. Default: 100 ms.
    pub heartbeat: Duration,
    /// The election timeout: how long a leader may be silent before it is presumed dead. Each
    /// replica waits a random time between one and two times this value. Must exceed a round trip
    /// plus two syncs. Default: 1 s.
    pub election: Duration,
    /// The size in bytes at which an append message takes no more entries. Default: 512 KiB.
    pub max_append: u64,
    /// The unacknowledged bytes per follower at which the leader pauses. Default: 4 MiB.
    pub max_inflight: u64,
    /// The uncommitted or unsynced bytes at which the leader drops proposals. Default: 32 MiB.
    pub max_uncommitted: u64,
    /// The bytes of applied entries to retain, so that a member that was briefly offline needs no
    /// snapshot. Default: 4 MiB.
    pub retain: u64,
    /// The maximum bytes of entries retained for a member that is catching up. If the log grows by
    /// more than this while the member fetches a snapshot, it needs another snapshot. Default: 256
    /// MiB.
    pub max_retain: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election: Duration::from_secs(1),
            max_append: 512 << 10,
            max_inflight: 4 << 20,
            max_uncommitted: 32 << 20,
            retain: 4 << 20,
            max_retain: 256 << 20,
        }
    }
}

impl Config {
    /// Checks that a replica can run with these settings.
    ///
    /// # Errors
    /// The first setting that is out of bounds.
    pub fn check(&self) -> Result<(), ConfigError> {
        let Self { heartbeat, election, retain, max_retain, .. } = *self;
        let bounds = [
            ("max_append", self.max_append),
            ("max_inflight", self.max_inflight),
            ("max_uncommitted", self.max_uncommitted),
        ];
        if heartbeat < MIN_HEARTBEAT {
            Err(ConfigError::Heartbeat { heartbeat })
        } else if election <= heartbeat || election > MAX_ELECTION {
            Err(ConfigError::Election { election, heartbeat })
        } else if let Some((field, _)) = bounds.into_iter().find(|(_, bytes)| *bytes == 0) {
            Err(ConfigError::Zero { field })
        } else if max_retain < retain {
            Err(ConfigError::Retain { retain, max_retain })
        } else {
            Ok(())
        }
    }
}

/// A setting with which a replica can't run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The heartbeat interval is so short that the leader would do nothing but send heartbeats.
    #[error("`heartbeat` must be at least 1ms, not {heartbeat:?}")]
    Heartbeat {
        /// The interval between heartbeats.
        heartbeat: Duration,
    },
    /// The election timeout is so short that followers would depose a healthy leader, or so long
    /// that they would wait too long for a dead one.
    #[error(
        "`election` must be above `heartbeat` ({heartbeat:?}) and at most an hour, not \
         {election:?}: ten times `heartbeat` is typical"
    )]
    Election {
        /// The election timeout.
        election: Duration,
        /// The interval between heartbeats.
        heartbeat: Duration,
    },
    /// A size limit is zero, which leaves no room for any entry.
    #[error("`{field}` must be at least 1 byte, not 0")]
    Zero {
        /// The name of the setting.
        field: &'static str,
    },
    /// `retain` exceeds `max_retain`.
    #[error("`max_retain` must be at least `retain` ({retain}), not {max_retain}")]
    Retain {
        /// The bytes to retain.
        retain: u64,
        /// The maximum bytes to retain.
        max_retain: u64,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_is_checked_at_its_edge() {
        let tight = Config {
            heartbeat: MIN_HEARTBEAT,
            election: 2 * MIN_HEARTBEAT,
            max_append: 1,
            max_inflight: 1,
            max_uncommitted: 1,
            retain: 0,
            max_retain: 0,
        };
        for good in [Config::default(), tight, Config { election: MAX_ELECTION, ..tight }] {
            assert_eq!(good.check(), Ok(()));
        }
        let bad = [
            (Config { heartbeat: Duration::ZERO, ..tight }, "`heartbeat`"),
            (Config { election: tight.heartbeat, ..tight }, "`election`"),
            (Config { election: Duration::MAX, ..tight }, "`election`"),
            (Config { max_append: 0, ..tight }, "`max_append`"),
            (Config { max_inflight: 0, ..tight }, "`max_inflight`"),
            (Config { max_uncommitted: 0, ..tight }, "`max_uncommitted`"),
            (Config { retain: 1, ..tight }, "`max_retain`"),
        ];
        for (config, field) in bad {
            let error = config.check().unwrap_err().to_string();
            assert!(error.starts_with(field), "{error}");
        }
    }
}
