//! Concerns in words: each names the member, and what to do.

use aether_consensus::{Activity, Concern};
use aether_core::PublicKey;
use aether_mesh::{PeerId, identity::peer_id};
use aether_node_api::replication::{ConcernKind, ReplicaConcern};
use aether_node_frame::replication::{Subject, advice, concern, span};

use super::{
    GROUP,
    conditions::{cause, way_back},
};

#[warn(clippy::wildcard_enum_match_arm, reason = "finds the concerns that the library gains")]
pub fn explain(subject: Subject<'_>, found: Concern) -> ReplicaConcern {
    match found {
        Concern::Halted { validator, halt } => {
            let peer = peer_id(&validator).to_string();
            let says = format!("{peer} has halted: {}", cause(halt).1);
            concern(ConcernKind::Halted, Some(&validator), says, way_back(subject, halt, &peer))
        }
        Concern::Differs { validator, height } => {
            let says = format!("has another history or state than this node at block {height}");
            subject.concern(ConcernKind::Differs, &validator, &says, advice::DIFFERS)
        }
        Concern::NotVoting { validator, activity } => not_voting(subject, &validator, activity),
        Concern::Clock { member, by, is_ahead } => subject.wrong_clock(&member, by, is_ahead),
        Concern::ClocksDiffer { validator, by, is_ahead } => {
            let keys = if is_ahead { [validator, subject.me] } else { [subject.me, validator] };
            let [fast, slow] = keys.map(|key| peer_id(&key));
            let says = format!("the clock of {fast} is {} ahead of that of {slow}", span(by));
            concern(ConcernKind::Clock, None, says, subject.advice(advice::CLOCKS_DIFFER))
        }
        Concern::OlderRules { member, rules, newest } => {
            let says = format!("has rules up to version {rules}, but others have {newest}");
            subject.concern(ConcernKind::Rules, &member, &says, advice::OLDER_RELEASE)
        }
        Concern::DuplicateKey { validator } => subject.duplicate_key(&validator),
        Concern::FailingLeader { validator } => {
            let says = "keeps failing as the leader, and is skipped";
            subject.concern(ConcernKind::FailingLeader, &validator, says, advice::FAILING_LEADER)
        }
        Concern::Equivocated { validator } => {
            // Only `aether group` has the verb `elect`.
            let group = Subject { kind: &GROUP, ..subject };
            let says = "has signed conflicting votes";
            group.concern(ConcernKind::Equivocated, &validator, says, advice::EQUIVOCATED)
        }
        Concern::TimeJump { by } => subject.time_jump(&subject.me, by, advice::CONFIRM_BLOCK_TIME),
        Concern::BlockTimeAhead { by } => subject.time_ahead(by, advice::BLOCK_TIME_AHEAD),
        _ => concern(
            ConcernKind::Unknown,
            None,
            format!("{found:?}"),
            subject.advice(advice::UNKNOWN),
        ),
    }
}

/// Describes a recovery that a member claims, and that this node's operator hasn't accepted.
pub fn recovered(subject: Subject<'_>, by: PeerId) -> ReplicaConcern {
    let says = format!("{by} has recovered the {}, and goes on without this node", subject.kind);
    let advice = subject.advice_on(advice::RECOVERED, by);
    ReplicaConcern { peer: Some(by), ..concern(ConcernKind::Recovered, None, says, advice) }
}

/// Describes a member that hasn't accepted this node's recovery.
pub(super) fn left_behind(subject: Subject<'_>, peer: PeerId) -> ReplicaConcern {
    let says = format!("{peer} has not accepted the recovery, and stays with the earlier history");
    let advice = subject.advice_on(advice::LEFT_BEHIND, peer);
    ReplicaConcern { peer: Some(peer), ..concern(ConcernKind::Differs, None, says, advice) }
}

/// Describes an archive that is still fetching this node's old blocks.
pub(super) fn last_copy(subject: Subject<'_>, archive: &PublicKey) -> ReplicaConcern {
    let says = "is still fetching old blocks that only this node has";
    subject.concern(ConcernKind::LastCopy, archive, says, advice::LAST_COPY)
}

fn not_voting(
    subject: Subject<'_>,
    member: &PublicKey,
    activity: Option<Activity>,
) -> ReplicaConcern {
    let (kind, why) = match activity {
        None => (ConcernKind::NotVoting, "it has stopped reporting"),
        Some(Activity::CatchingUp) => (ConcernKind::Behind, "it is catching up"),
        Some(Activity::Unadmitted) => (ConcernKind::NotVoting, "it waits to be admitted"),
        Some(Activity::Abstaining) => (ConcernKind::NotVoting, "it has lost votes"),
        Some(Activity::WaitingForDisk) => (ConcernKind::NotVoting, "its disk is full or stuck"),
        Some(Activity::CutOff) => (ConcernKind::NotVoting, "it reaches too few validators"),
        Some(_) => (ConcernKind::NotVoting, "it waits for a quorum to acknowledge its start"),
    };
    let is_full = activity == Some(Activity::WaitingForDisk);
    let advice = if is_full { advice::DISK_FULL } else { advice::NOT_VOTING };
    subject.concern(kind, member, &format!("doesn't vote: {why}"), advice)
}
