//! A group's validators, and votes to change them.

use aether_mesh::PeerId;
use aether_node_api::{
    groups::{GroupMember, GroupMembers, GroupMotion, GroupSupport},
    replication::ReplicaHealth,
};
use aether_node_frame::terminal::{Common, Connected, Output, output, unchanged};
use comfy_table::{Cell, Color};

use crate::groups::cli::GroupCallArgs;

/// Votes for a validator change and prints the resulting tally.
pub(super) async fn vote(
    common: &Common,
    args: &GroupCallArgs,
    motion: &GroupMotion,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.target.remote)?;
    let group = &args.target.group;
    let before = node.explain(node.client.group_members(group).await)?;
    let after = node.explain(node.client.vote_group(group, motion, args.call(false)).await)?;
    show(common, &after, None)?;
    let me = before.members.iter().find(|member| member.is_self).map(|member| member.peer);
    let has_voted = |open: &GroupSupport| {
        open.motion == *motion && me.is_some_and(|me| open.voters.contains(&me))
    };
    unchanged::note_if(
        before.motions.iter().any(has_voted) && after.motions == before.motions,
        "this node had already cast this vote",
    );
    for other in before.motions.iter().filter(|other| other.motion != *motion) {
        output::note(&rival_warning(group, other, me));
    }
    if let Some(peer) = motion.expel {
        output::note(&format!(
            "an expelled validator can still read and submit, as a follower; to shut it out of a \
             closed mesh, run `aether mesh revoke {peer}` after the election"
        ));
    }
    Ok(())
}

/// Says what a vote of the validator `me` means for another open motion.
fn rival_warning(group: &str, other: &GroupSupport, me: Option<PeerId>) -> String {
    let GroupMotion { elect, stake, expel } = other.motion;
    let verb = if elect.is_some() { "elect" } else { "expel" };
    let mut words = vec![format!("aether group {verb} {group}")];
    words.extend(elect.or(expel).map(|peer| peer.to_string()));
    words.extend((stake != 1).then(|| format!("--stake {stake}")));
    words.extend(elect.and(expel).map(|peer| format!("--replace {peer}")));
    let command = words.join(" ");
    if me.is_some_and(|me| other.voters.contains(&me)) {
        format!(
            "warning: this vote replaces this node's earlier vote, since a group makes one change \
             at a time; to make both, run `{command}` again after this election"
        )
    } else {
        format!(
            "warning: other validators have voted for `{command}`; the change that passes first \
             drops the votes for the other, which must then be cast again"
        )
    }
}

pub(super) fn show(
    common: &Common,
    members: &GroupMembers,
    health: Option<&ReplicaHealth>,
) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(members)?);
    }
    let mut table = output::table(&["PEER ID", "STAKE", "SINCE EPOCH", "STATUS"]);
    for member in &members.members {
        let GroupMember { peer, stake, since, .. } = member;
        let status = status_cell(member, health);
        table.add_row([Cell::new(peer), Cell::new(stake), Cell::new(since), status]);
    }
    output::line(&table.trim_fmt())?;
    motions(members)
}

/// Prints the pending proposals to change the validator set.
pub(crate) fn motions(members: &GroupMembers) -> anyhow::Result<()> {
    if !members.motions.is_empty() {
        let mut table = output::table(&["ELECT", "STAKE", "EXPEL", "VOTES"]);
        for support in &members.motions {
            table.add_row(row(support, members.quorum));
        }
        output::line(&format!("\n{}", table.trim_fmt()))?;
    }
    if members.is_decided {
        output::note("a new validator set was elected; the next epoch starts shortly");
    }
    Ok(())
}

/// Returns what is wrong with a member, in a few words.
pub fn trouble(health: &ReplicaHealth, peer: &PeerId, is_self: bool) -> Option<String> {
    let name = if is_self && health.condition.is_outage() {
        format!("this node, {}", health.condition)
    } else {
        health.concerns.iter().find(|concern| concern.peer == Some(*peer))?.kind.to_string()
    };
    Some(format!("{}: see `aether group status`", name.replace('_', " ")))
}

fn status_cell(member: &GroupMember, health: Option<&ReplicaHealth>) -> Cell {
    let trouble = health.and_then(|health| trouble(health, &member.peer, member.is_self));
    if let Some(trouble) = trouble.filter(|_| !member.has_lied) {
        return Cell::new(trouble).fg(Color::Red);
    }
    match member {
        GroupMember { has_lied: true, .. } => {
            Cell::new("misbehaved: see `aether group status`").fg(Color::Red)
        }
        GroupMember { has_signed: false, .. } => Cell::new("has yet to sign").fg(Color::Yellow),
        GroupMember { is_self: true, .. } => Cell::new("this node"),
        GroupMember { is_linked: true, .. } => Cell::new("linked"),
        _ => Cell::new("-"),
    }
}

fn row(support: &GroupSupport, quorum: u64) -> [Cell; 4] {
    let GroupSupport { motion, voters, stake, has_agreed } = support;
    let peer = |peer: Option<PeerId>| peer.map_or("-".to_owned(), |peer| peer.to_string());
    let elected = match has_agreed {
        true => Cell::new(peer(motion.elect)),
        false => Cell::new(format!("{} (has yet to agree)", peer(motion.elect))),
    };
    let weight = motion.elect.map_or("-".to_owned(), |_| motion.stake.to_string());
    let voters: Vec<_> = voters.iter().map(ToString::to_string).collect();
    let for_it = format!("stake {stake} of {quorum} required:\n{}", voters.join("\n"));
    [elected, Cell::new(weight), Cell::new(peer(motion.expel)), Cell::new(for_it)]
}
