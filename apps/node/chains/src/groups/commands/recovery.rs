//! `recover`, `resync`, `admit` and `confirm-time`, of groups, ledgers and chains.

use aether_mesh::PeerId;
use aether_node_api::{
    groups::recovery::{GroupCopy, GroupRecovery, NewGroupRecovery},
    replication::{ConcernKind, ReplicaCondition},
};
use aether_node_frame::terminal::{Common, Connected, Output, output, unchanged};
use serde::Serialize;

use crate::groups::cli::{GroupArgs, Recovery};

pub(super) async fn run(common: &Common, command: Recovery) -> anyhow::Result<()> {
    match command {
        Recovery::Recover { target, validator, dry_run, force } => {
            let node = Connected::new(common, &target.remote)?;
            let mut new = NewGroupRecovery::default();
            new.validators = validator;
            new.dry_run = dry_run;
            new.force = force;
            show(common, &node.explain(node.client.recover_group(&target.group, &new).await)?)
        }
        Recovery::Resync { target, force } => {
            let node = Connected::new(common, &target.remote)?;
            let source = node.explain(node.client.resync_group(&target.group, force).await)?;
            let GroupCopy { peer, height, .. } = &source;
            let note = format!(
                "discarded this node's copy; it is ready once it has reached block {height}, \
                 which {peer} has"
            );
            report(common, &source, &note)
        }
        Recovery::Admit(GroupArgs { group, remote }) => {
            let node = Connected::new(common, &remote)?;
            let before = unchanged::look(node.client.group_health(&group)).await;
            let group = node.explain(node.client.admit_to_group(&group).await)?;
            if before.is_some_and(|health| health.condition == ReplicaCondition::Working) {
                return report_unchanged(
                    common,
                    &group,
                    "this node was not waiting to be admitted",
                );
            }
            let note = "this node no longer waits to be admitted; if it has lost its votes and \
                        the other validators are no quorum, the group must still be recovered: \
                        see `aether doctor`";
            report(common, &group, note)
        }
        Recovery::ConfirmTime(GroupArgs { group, remote }) => {
            let node = Connected::new(common, &remote)?;
            let before = unchanged::look(node.client.group_health(&group)).await;
            let group = node.explain(node.client.confirm_group_time(&group).await)?;
            let concerns = before.map(|health| health.concerns);
            if concerns.is_some_and(|all| all.iter().all(|one| one.kind != ConcernKind::TimeJump)) {
                return report_unchanged(common, &group, "no jump of the clock was waiting");
            }
            report(common, &group, "this node's blocks now follow its clock")
        }
    }
}

fn report(common: &Common, answer: &impl Serialize, note: &str) -> anyhow::Result<()> {
    match common.output {
        Output::Json => output::json(answer)?,
        Output::Table => output::note(note),
    }
    Ok(())
}

fn report_unchanged(common: &Common, answer: &impl Serialize, why: &str) -> anyhow::Result<()> {
    unchanged::note_if(true, why);
    if common.output == Output::Json {
        output::json(answer)?;
    }
    Ok(())
}

fn show(common: &Common, recovery: &GroupRecovery) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(recovery)?);
    }
    let lines = recovery.copies.iter().map(describe).chain(consequences(recovery));
    let Some(ticket) = &recovery.ticket else {
        for line in lines {
            output::line(&output::sanitize(&line))?;
        }
        return Ok(());
    };
    lines.for_each(|line| output::note(&output::sanitize(&line)));
    output::line(ticket)?;
    output::note(
        "recovered: run `aether group join TICKET` on every other member, and give the ticket to \
         all who verify proofs; blocks are made once a quorum of the new validators has it",
    );
    Ok(())
}

fn describe(copy: &GroupCopy) -> String {
    let GroupCopy { peer, epoch, height, block, root, .. } = copy;
    let this = if copy.is_self { " (this node)" } else { "" };
    let halted = if copy.has_halted { ", halted" } else { "" };
    format!(
        "copy: {peer}{this}, block {height} ({block:.8}), state {root:.8}, epoch {epoch}{halted}"
    )
}

fn consequences(recovery: &GroupRecovery) -> Vec<String> {
    let GroupRecovery { height, lost_blocks, undecided_blocks, missing, .. } = recovery;
    let list = |peers: &[PeerId]| Vec::from_iter(peers.iter().map(PeerId::to_string)).join(", ");
    let mut lines = vec![format!("kept: the state and history up to block {height}")];
    lines.push(match lost_blocks {
        0 => format!("lost: every block after {height}; no copy that answered has one"),
        _ => format!("lost: every block after {height}; another copy has {lost_blocks} of them"),
    });
    if *undecided_blocks > 0 {
        lines.push(format!(
            "lost: {undecided_blocks} blocks with commands that were being voted on, which a lost \
             node may have acknowledged"
        ));
    }
    if !missing.is_empty() {
        lines.push(format!("no answer, and may have later blocks: {}", list(missing)));
    }
    lines.push(format!("new validators: {}", list(&recovery.validators)));
    lines.extend(recovery.objections.iter().map(|objection| format!("objection: {objection}")));
    lines
}
