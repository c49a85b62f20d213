//! A member's options.

use std::time::Duration;

use crate::simplex::proto::pace::Pacing;

/// A member's options for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The bounds of the view timeout. Default: 400 milliseconds to 20 seconds.
    pub pacing: Pacing,
    /// The interval at which a validator has its peers record a new incarnation number. This
    /// detects a data folder restored from a copy that is older than the interval; the validator
    /// then abstains for some views. Default: 10 seconds.
    pub renewal: Duration,
    /// The time after which a command submitted here expires, at most an hour. No block with a
    /// later time applies it. A command of more than 1 MiB has this time for each MiB that it
    /// begins. Default: 60 seconds.
    pub expiry: Duration,
    /// The maximum bytes of pending commands. Each validator gets an equal share, and all followers
    /// together get one share. Submissions beyond a member's share are
    /// [refused](crate::SubmitError). A [large command](crate::StateMachine::max_command) must fit
    /// in one share. A lagging member lets each peer exceed its share by up to a quarter. Default:
    /// 64 MiB.
    pub max_waiting: usize,
    /// Whether to retain all blocks, as an archive node. Otherwise, blocks before the second-latest
    /// checkpoint, which no peer needs to catch up, are pruned. This member then cannot prove their
    /// items, and subscribers [start](crate::Status::begins_after) at the remaining blocks. After
    /// an outage, an archive node fetches the blocks that it missed instead of a snapshot, if any
    /// validator has them. One that starts from a snapshot fetches and verifies the older blocks in
    /// the background, from any linked member that has them. Default: `true`.
    pub archives: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            pacing: Pacing::default(),
            renewal: Duration::from_secs(10),
            expiry: Duration::from_secs(60),
            max_waiting: 64 << 20,
            archives: true,
        }
    }
}
