//! Warnings about problems that a node can't fix itself. They are logged and can be queried.

use std::time::Duration;

use aether_mesh::identity::peer_id;

use super::{Driver, wall};
use crate::{
    log::proto::{id::SpaceId, time::Wall},
    replication::{
        Problem, ProblemKind,
        proto::{replica::Warning, sync::Reason},
    },
};

impl Driver {
    pub(super) fn on_warning(&self, space: SpaceId, warning: &Warning) {
        tracing::warn!(%space, "{}", describe(warning, wall()));
    }
}

/// Returns a warning as users see it.
pub(super) fn problem(warning: &Warning) -> Problem {
    let (kind, peer) = match warning {
        Warning::Ahead { peer, .. } | Warning::Early { author: peer, .. } => {
            (ProblemKind::Clock, Some(peer))
        }
        Warning::Waiting { .. } => (ProblemKind::Clock, None),
        Warning::Twin => (ProblemKind::DuplicateKey, None),
        Warning::NearLimit(_) => (ProblemKind::Limit, None),
        Warning::Expelled => (ProblemKind::Expelled, None),
        Warning::Demoted { .. } => (ProblemKind::Demoted, None),
        Warning::Keeper => (ProblemKind::Keeper, None),
        Warning::Locked { author, .. } => (ProblemKind::Locked, Some(author)),
        Warning::NoRole => (ProblemKind::NoRole, None),
        Warning::Denied { peer } => (ProblemKind::Denied, Some(peer)),
        Warning::Refused { peer, .. } => (ProblemKind::Refused, Some(peer)),
        Warning::Different { peer, .. } => (ProblemKind::Different, Some(peer)),
    };
    Problem { kind, peer: peer.map(peer_id), message: describe(warning, wall()) }
}

const EXPELLED: &str = "this node was expelled from the space: it can't write, and its writes that \
                        no writer had received are void; ask an admin to grant it a role \
                        again, or close or delete the space on this node";
const NO_ROLE: &str = "this node has no role in the space, so it receives nothing: ask an admin to \
                       grant it one, or for a link from `aether space invite`";

const KEEPER: &str = "this node is a keeper: it stores the space, and only members can read it";
const LOCKED: &str = "can't be read yet, because their keys haven't arrived: let a writer that \
                      reads them sync, or if none is left, recover with the words again";
const TWIN: &str = "another node is writing with this node's key, which is unsupported and may \
                    lose writes of either node: stop one of them and give it its own data folder";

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
             {}; new writes, including repeats of those, are accepted immediately, so repeat the \
             puts, grants and expulsions, and edit the documents again",
            humanize(until.since(now))
        ),
        Warning::Early { author, until } => format!(
            "the clock of peer {} is or was ahead of this node's: its writes from that time will \
             be accepted in {}; correct whichever clock is wrong",
            peer_id(author),
            humanize(until.since(now))
        ),
        Warning::NearLimit(usage) => usage.to_string(),
        Warning::Expelled => EXPELLED.to_owned(),
        Warning::NoRole => NO_ROLE.to_owned(),
        Warning::Keeper => KEEPER.to_owned(),
        Warning::Locked { entries, .. } => format!("{entries} entries {LOCKED}"),
        Warning::Demoted { from, to } => {
            format!("this node was demoted from {from} to {to}: a new grant can restore its role")
        }
        Warning::Denied { peer } => format!(
            "peer {} knows of no role of this node, and sends it nothing: connect both to an \
             admin's node, and check the members there",
            peer_id(peer)
        ),
        Warning::Refused { peer, reason } => {
            format!("peer {} refuses this node's writes: {}", peer_id(peer), explain(*reason))
        }
        Warning::Different { peer, author } => format!(
            "this node and peer {} stay different in the entries of {}: check the warnings, \
             clocks and free disk space of both, and upgrade both to the same release",
            peer_id(peer),
            peer_id(author)
        ),
        Warning::Twin => TWIN.to_owned(),
    }
}

const fn explain(reason: Reason) -> &'static str {
    match reason {
        Reason::Unknown => "it gives no reason; check on that peer that this node is a writer",
        Reason::Access => "it says that this node may not write; ask an admin to check its role",
        Reason::Limit => {
            "the space has reached a limit on feeds or access changes there; upgrade both nodes, \
             or copy the data to a new space"
        }
        Reason::Quota => {
            "it is a keeper whose quota for the space is used up; raise keeper.space_quota there, \
             or compact the space"
        }
        Reason::Fork => {
            "this node's key has signed conflicting entries; stop any copy of its data folder, \
             and repeat the writes"
        }
        Reason::Dependency => {
            "they depend on entries that it lacks; check its warnings, and connect it to other \
             members"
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
