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
            "this node's clock is {} ahead of peer {}, which accepts this node's writes only once \
             its own clock catches up: correct whichever clock is wrong",
            humanize(*by),
            peer_id(peer)
        ),
        Warning::Waiting { until } => format!(
            "this node's clock was ahead: peers will accept the writes made during that time in \
             {}; new writes, including repeats of those, are accepted immediately",
            humanize(until.since(now))
        ),
        Warning::Early { author, until } => format!(
            "the clock of peer {} is or was ahead of this node's: its writes from that time will \
             be accepted in {}; correct whichever clock is wrong",
            peer_id(author),
            humanize(until.since(now))
        ),
        Warning::NearLimit(usage) => usage.to_string(),
        Warning::Twin => {
            "another node is writing with this node's key, which is unsupported and may lose \
             writes of either node: stop one of them and give it its own data folder"
                .to_owned()
        }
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
