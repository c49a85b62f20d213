//! `aether drain`: waits until a node may be stopped.
//!
//! It moves no leaders. A node hands over all its Raft groups when it stops, and one that did so
//! earlier could be elected again.

use std::{collections::BTreeSet, time::Duration};

use aether_node_api::{
    client::ClientError,
    groups::GroupMembers,
    replication::{
        Replication, ReplicationState,
        kind::{Cluster, Kind, Membership},
    },
};
use aether_node_frame::terminal::{Common, Connected, Output, TimedOut, output, until_stopped};

use super::cli::Drain;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn drain(
    common: &Common,
    raft_kinds: &[&'static Kind],
    args: &Drain,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.remote)?;
    let mut drain = Draining { node, raft_kinds, leaves: args.leave, maps: BTreeSet::new() };
    let mut awaited = vec!["the node's answer".to_owned()];
    let poll = until_stopped(false, async {
        loop {
            let obstacles = drain.obstacles().await?;
            if obstacles.is_empty() {
                return Ok(());
            }
            for new in obstacles.iter().filter(|obstacle| !awaited.contains(obstacle)) {
                output::note(&format!("waiting for {new}"));
            }
            awaited = obstacles;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    let waited = tokio::time::timeout(args.timeout, poll).await;
    let late = || format!("timed out after {:?} waiting for {}", args.timeout, awaited.join("; "));
    waited.map_err(|_| TimedOut(late()))??;
    if args.leave {
        drain.warn_of_seats().await?;
    }
    match common.output {
        Output::Json => Ok(output::json(&serde_json::json!({ "may_stop": true }))?),
        Output::Table => Ok(output::line("this node may be stopped")?),
    }
}

struct Draining<'a> {
    node: Connected,
    raft_kinds: &'a [&'static Kind],
    leaves: bool,
    /// The maps that have agreed to move their shards away.
    maps: BTreeSet<String>,
}

impl Draining<'_> {
    /// Takes the next steps, and returns what there is to wait for.
    async fn obstacles(&mut self) -> anyhow::Result<Vec<String>> {
        let reports = match self.node.client.replication().await {
            Err(ClientError::Refused(problem)) if problem.status == 404 => anyhow::bail!(
                "the node runs a release that can't tell whether it may stop: check with `aether \
                 kv status` and `aether queue status` that all members are up"
            ),
            reports => self.node.explain(reports)?,
        };
        let mut obstacles = Vec::new();
        for report in &reports {
            let why = match self.raft_kinds.iter().find(|kind| kind.id == report.kind) {
                Some(kind) if self.leaves => self.leave(kind, report).await?,
                Some(_) => need_of_member(report),
                None => self
                    .seats(report)
                    .await?
                    .iter()
                    .find_map(|seat| need_of_validator(seat, report)),
            };
            let name = format!("{} {}", report.kind, report.name);
            obstacles.extend(why.map(|why| output::sanitize(&format!("{name}: {why}"))));
        }
        Ok(obstacles)
    }

    /// Asks to leave, and returns why the node is still a member, if it is. The other members
    /// refuse a removal that would cost their majority.
    async fn leave(
        &mut self,
        kind: &'static Kind,
        report: &Replication,
    ) -> anyhow::Result<Option<String>> {
        let client = &self.node.client;
        let name = &report.name;
        let asked = if kind.membership == Membership::Voters {
            client.leave_cluster(Cluster { kind, name }, false).await.map(|()| None)
        } else {
            let own = report.members.iter().find(|member| member.is_self);
            let moving = Some(format!("this node's shards are to move away ({})", report.summary));
            match own {
                None => Ok(moving.filter(|_| report.members.is_empty())),
                Some(_) if self.maps.contains(name) => Ok(moving),
                Some(own) => client.drain_shardmap(name, own.peer).await.map(|()| {
                    self.maps.insert(name.clone());
                    moving
                }),
            }
        };
        match asked {
            Err(ClientError::Refused(problem)) if !matches!(problem.status, 401 | 403) => {
                Ok(Some(format!("can't leave yet: {}", problem.detail)))
            }
            asked => self.node.explain(asked),
        }
    }

    /// Returns the members of each running group of this name in which the node is a validator.
    async fn seats(&self, report: &Replication) -> anyhow::Result<Vec<GroupMembers>> {
        let mut seats = Vec::new();
        if !report.kind.waits_for_founders() || report.state == ReplicationState::Stopped {
            return Ok(seats);
        }
        let groups = self.node.explain(self.node.client.groups().await)?.groups;
        for group in groups.iter().filter(|group| group.name == report.name && group.has_begun) {
            seats.push(self.node.explain(self.node.client.group_members(&group.id).await)?);
        }
        seats.retain(|seat| seat.members.iter().any(|member| member.is_self));
        Ok(seats)
    }

    async fn warn_of_seats(&self) -> anyhow::Result<()> {
        for report in self.node.explain(self.node.client.replication().await)? {
            if !self.seats(&report).await?.is_empty() {
                output::note(&format!(
                    "warning: this node is still a validator of the {} {}, which counts it as \
                     failed until the validators remove it: see `aether group expel --help`",
                    report.kind,
                    output::sanitize(&report.name)
                ));
            }
        }
        Ok(())
    }
}

/// Returns why a store, map or broker needs this node now, if it does.
fn need_of_member(report: &Replication) -> Option<String> {
    let may_stop = match report.members.iter().find(|member| member.is_self) {
        _ if report.state == ReplicationState::Stopped => true,
        Some(own) => own.may_stop,
        // No members are listed if they couldn't be asked.
        None => !report.members.is_empty(),
    };
    let advice = report.advice.as_ref().map(|advice| format!("; {advice}")).unwrap_or_default();
    (!may_stop).then(|| format!("it can't spare this node ({}{advice})", report.summary))
}

/// Returns why a group needs this validator now, if it does.
fn need_of_validator(seat: &GroupMembers, report: &Replication) -> Option<String> {
    let others = seat.members.iter().filter(|member| member.is_linked && !member.is_self);
    let stake: u64 = others.map(|member| member.stake).sum();
    if stake < seat.quorum {
        return Some(format!(
            "the other connected validators have a stake of {stake}, but a quorum is {}",
            seat.quorum
        ));
    }
    (report.state == ReplicationState::Unavailable).then(|| report.summary.clone())
}
