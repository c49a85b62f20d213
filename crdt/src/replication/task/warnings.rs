//! Warnings about problems that a node can't fix itself. They are logged and can be queried.

use std::time::Duration;

use aether_mesh::identity::peer_id;

use super::{Driver, active_space, wall};
use crate::{
    log::proto::{id::SpaceId, time::Wall},
    replication::proto::replica::Warning,
};

impl Driver {
    pub(super) fn on_warning(&self, space: SpaceId, warning: &Warning) {
        tracing::warn!(%space, "{}", describe(warning, wall()));
    }

    pub(super) fn warnings(&mut self, space: &SpaceId) -> Option<Vec<String>> {
        let now = self.now();
        let open = active_space(&mut self.spaces, space)?;
        Some(open.replica.warnings(now).map(|warning| describe(&warning, wall())).collect())
    }
}

fn describe(warning: &Warning, now: Wall) -> String {
    match warning {
        Warning::Ahead { peer, by } => format!(
            "this node's clock is {} ahead of that of {}, which takes what this node writes only \
             when its own shows that time: set the one that is wrong",
            humanize(*by),
            peer_id(peer)
        ),
        Warning::Waiting { until } => format!(
            "this node's clock was ahead, and what it wrote then is taken by others in {}; what \
             it writes now they take at once, also if it is the same again",
            humanize(until.since(now))
        ),
        Warning::Early { author, until } => format!(
            "the clock of {} is ahead of this node's, or was: what it wrote then is taken in {}; \
             set the one that is wrong",
            peer_id(author),
            humanize(until.since(now))
        ),
        Warning::Twin => "another node writes with this node's key, which isn't supported, and \
                          some of what either writes may reach nobody: stop one of the two, and \
                          give it a data folder of its own"
            .to_owned(),
    }
}

/// Formats a duration for humans, rounding up.
fn humanize(duration: Duration) -> String {
    let minutes = duration.as_secs().div_ceil(60);
    match minutes {
        0..=1 => "1 minute".to_owned(),
        2..120 => format!("{minutes} minutes"),
        120..2880 => format!("{} hours", minutes.div_ceil(60)),
        _ => format!("{} days", minutes.div_ceil(1440)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_shown_in_the_unit_that_people_use() {
        let said = [0, 61, 7140, 7200, 172_740, 172_800, 31_536_000];
        let said = said.map(|seconds| humanize(Duration::from_secs(seconds)));
        let all = ["1 minute", "2 minutes", "119 minutes", "2 hours", "48 hours", "2 days"];
        assert_eq!(said[..6], all);
        assert_eq!(said[6], "365 days");
    }
}
