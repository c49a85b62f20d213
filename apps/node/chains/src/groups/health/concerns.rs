//! Concerns in words: each names the member, and what to do.
//!
//! Even this node is named by its peer id, so that the overview can merge the members' findings.

use std::time::Duration;

use aether_consensus::{Activity, Concern};
use aether_core::PublicKey;
use aether_mesh::{PeerId, identity::peer_id};
use aether_node_api::replication::{ConcernKind, ReplicaConcern};
use aether_node_frame::{
    replication::{Subject, concern},
    terminal::output,
};

use super::{
    GROUP,
    conditions::{cause, upgrade, way_back},
};

#[warn(clippy::wildcard_enum_match_arm, reason = "finds the concerns that the library gains")]
pub fn explain(subject: Subject<'_>, found: Concern) -> ReplicaConcern {
    match found {
        Concern::Halted { validator, halt } => {
            let says = format!("has halted: {}", cause(halt).1);
            about(ConcernKind::Halted, &validator, &says, |peer| way_back(subject, halt, peer))
        }
        Concern::Differs { validator, height } => {
            let says = format!("has another history or state than this node at block {height}");
            let compare = subject.command("recover", "--dry-run");
            let resync = subject.command("resync", "--force");
            about(ConcernKind::Differs, &validator, &says, |peer| {
                format!("compare the copies with {compare}; if it is wrong, run {resync} on {peer}")
            })
        }
        Concern::NotVoting { validator, activity } => not_voting(&validator, activity),
        Concern::Clock { member, by, is_ahead } => {
            let way = if is_ahead { "ahead of" } else { "behind" };
            let says = format!("has a clock that is {} {way} the other validators'", span(by));
            about(ConcernKind::Clock, &member, &says, |peer| {
                format!("set the clock of {peer} with NTP; if it is right, set the others' clocks")
            })
        }
        Concern::ClocksDiffer { validator, by, is_ahead } => {
            let keys = if is_ahead { [validator, subject.me] } else { [subject.me, validator] };
            let [fast, slow] = keys.map(|key| peer_id(&key));
            let says = format!("the clock of {fast} is {} ahead of that of {slow}", span(by));
            let advice = "too few clocks agree to tell which is wrong: set both with NTP";
            concern(ConcernKind::Clock, None, says, advice.to_owned())
        }
        Concern::OlderRules { member, rules, newest } => {
            let says = format!("has rules up to version {rules}, but others have {newest}");
            about(ConcernKind::Rules, &member, &says, upgrade)
        }
        Concern::DuplicateKey { validator } => {
            about(ConcernKind::DuplicateKey, &validator, "runs twice", |peer| {
                format!("stop one of the two nodes that have the key of {peer}")
            })
        }
        Concern::FailingLeader { validator } => {
            let says = "keeps failing as the leader, and is skipped";
            about(ConcernKind::FailingLeader, &validator, says, |peer| {
                format!("run `aether doctor` on {peer}, and check its clock, load and network")
            })
        }
        Concern::Equivocated { validator } => equivocated(subject, &validator),
        Concern::TimeJump { by } => time_jump(subject, by),
        Concern::BlockTimeAhead { by } => {
            let says = format!("the latest block is dated {} ahead of this node's clock", span(by));
            let advice = "set this node's clock if it is slow; otherwise blocks keep that date \
                          until it has come, because their time never goes back";
            concern(ConcernKind::BlockTime, None, says, advice.to_owned())
        }
        _ => concern(ConcernKind::Unknown, None, format!("{found:?}"), "see the log".to_owned()),
    }
}

/// Describes a recovery that a member claims, and that this node's operator hasn't accepted.
pub fn recovered(subject: Subject<'_>, by: PeerId) -> ReplicaConcern {
    let says = format!("{by} has recovered the {}, and goes on without this node", subject.kind);
    let advice = format!(
        "if you agree, run {} on {by}, and then {} here",
        subject.command("ticket", ""),
        subject.command("join", "TICKET"),
    );
    ReplicaConcern { peer: Some(by), ..concern(ConcernKind::Recovered, None, says, advice) }
}

/// Describes a member that hasn't accepted this node's recovery.
pub(super) fn left_behind(subject: Subject<'_>, peer: PeerId) -> ReplicaConcern {
    let says = format!("{peer} has not accepted the recovery, and stays with the earlier history");
    let advice = format!(
        "run {} here, and then {} on {peer}; if the recovery was a mistake, join here with that \
         node's ticket and --force, which loses all blocks since",
        subject.command("ticket", ""),
        subject.command("join", "TICKET"),
    );
    ReplicaConcern { peer: Some(peer), ..concern(ConcernKind::Differs, None, says, advice) }
}

/// Returns a concern about a member, whose peer id is given to `advice`.
fn about(
    kind: ConcernKind,
    member: &PublicKey,
    says: &str,
    advice: impl FnOnce(&str) -> String,
) -> ReplicaConcern {
    let peer = peer_id(member).to_string();
    concern(kind, Some(member), format!("{peer} {says}"), advice(&peer))
}

fn not_voting(validator: &PublicKey, activity: Option<Activity>) -> ReplicaConcern {
    let (kind, why) = match activity {
        None => (ConcernKind::NotVoting, "it has stopped reporting"),
        Some(Activity::CatchingUp) => (ConcernKind::Behind, "it is catching up"),
        Some(Activity::Unadmitted) => (ConcernKind::NotVoting, "it waits to be admitted"),
        Some(Activity::Abstaining) => (ConcernKind::NotVoting, "it has lost votes"),
        Some(Activity::WaitingForDisk) => (ConcernKind::NotVoting, "its disk is full or stuck"),
        Some(Activity::CutOff) => (ConcernKind::NotVoting, "it reaches too few validators"),
        Some(_) => (ConcernKind::NotVoting, "it waits for a quorum to acknowledge its start"),
    };
    about(kind, validator, &format!("doesn't vote: {why}"), |peer| match activity {
        Some(Activity::WaitingForDisk) => format!("free up disk space on {peer}"),
        _ => format!("stop no other validator; if this lasts, run `aether doctor` on {peer}"),
    })
}

fn equivocated(subject: Subject<'_>, validator: &PublicKey) -> ReplicaConcern {
    // Only `aether group` has this verb.
    let group = Subject { kind: &GROUP, ..subject };
    about(ConcernKind::Equivocated, validator, "has signed conflicting votes", |peer| {
        format!(
            "its key ran on two nodes, or is stolen: join a node with a new key, and run {} on the \
             other validators",
            group.command("elect", &format!("NEW --replace {peer}"))
        )
    })
}

fn time_jump(subject: Subject<'_>, by: Duration) -> ReplicaConcern {
    let says = format!("has a clock that jumped {} ahead, which blocks don't follow", span(by));
    let confirm = subject.command("confirm-time", "");
    about(ConcernKind::TimeJump, &subject.me, &says, |peer| {
        format!("set its clock; if that is right, run {confirm} on {peer}, which can't be undone")
    })
}

fn span(time: Duration) -> String {
    output::duration(time.as_secs_f64())
}
