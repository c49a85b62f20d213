//! A group's validators, and votes to change them.

use aether_mesh::PeerId;
use aether_node_api::{
    groups::{GroupMember, GroupMembers, GroupMotion, GroupSupport},
    replication::ReplicaHealth,
};
use aether_node_frame::terminal::{Common, Connected, Output, output};
use comfy_table::{Cell, Color};

use crate::groups::cli::GroupCallArgs;

/// Votes for a validator change and prints the resulting tally.
pub(super) async fn vote(
    common: &Common,
    args: &GroupCallArgs,
    motion: &GroupMotion,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.target.remote)?;
    let voted = node.client.vote_group(&args.target.group, motion, args.call(false)).await;
    show(common, &node.explain(voted)?, None)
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
pub(crate) fn trouble(health: &ReplicaHealth, peer: &PeerId, is_self: bool) -> Option<String> {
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
