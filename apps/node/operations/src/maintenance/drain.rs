//! `aether drain`: waits until a node may be stopped.
//!
//! It moves no leaders. A node hands over all its Raft groups when it stops, and one that did so
//! earlier could be elected again.

use std::{collections::BTreeSet, time::Duration};

use aether_node_api::{
    client::ClientError,
    groups::{Group, GroupMembers},
    replication::{
        OnlyCopy, ReplicaHealth, ReplicationKind, ReplicationState,
        kind::{Cluster, Kind, Membership},
    },
};
use aether_node_frame::{
    replication::readers,
    terminal::{Common, Connected, Output, TimedOut, output, unchanged, until_stopped},
};

use super::cli::Drain;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn drain(
    common: &Common,
    raft_kinds: &[&'static Kind],
    args: &Drain,
) -> anyhow::Result<()> {
    let node = Connected::new(common, &args.remote)?;
    if args.leave
        && let Some(all) = unchanged::look(node.client.replication()).await
    {
        let is_member = all.iter().any(|one| raft_kinds.iter().any(|kind| kind.id == one.kind));
        let maps = unchanged::look(node.client.pmaps()).await;
        let is_member = is_member || maps.is_some_and(|listed| !listed.maps.is_empty());
        unchanged::note_if(!is_member, "this node is in no store, sharded map or broker");
    }
    let mut drain = Draining {
        node,
        raft_kinds,
        leaves: args.leave,
        maps: BTreeSet::new(),
        last_copies: Vec::new(),
    };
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
    } else {
        for OnlyCopy { what, .. } in drain.only_copies().await? {
            drain.last_copies.push(format!("this node has the only copy of {what}"));
        }
    }
    Ok(show(common, &drain.last_copies)?)
}

fn show(common: &Common, last_copies: &[String]) -> std::io::Result<()> {
    last_copies.iter().for_each(|why| output::note(&output::sanitize(why)));
    match common.output {
        Output::Json => {
            output::json(&serde_json::json!({ "may_stop": true, "only_copies": last_copies }))
        }
        Output::Table if last_copies.is_empty() => output::line("this node may be stopped"),
        Output::Table => output::line("this node may be restarted, but keep its data folder"),
    }
}

struct Draining<'a> {
    node: Connected,
    raft_kinds: &'a [&'static Kind],
    leaves: bool,
    /// The maps that have agreed to move their shards away.
    maps: BTreeSet<String>,
    /// Why this node may stop, but must keep its disk.
    last_copies: Vec<String>,
}

impl Draining<'_> {
    /// Takes the next steps, and returns what there is to wait for.
    async fn obstacles(&mut self) -> anyhow::Result<Vec<String>> {
        let mut obstacles = Vec::new();
        self.last_copies.clear();
        for report in &self.reports().await? {
            let why = match self.raft_kinds.iter().find(|kind| kind.id == report.kind) {
                Some(kind) if self.leaves => self.leave(kind, report).await?,
                _ if self.leaves => readers::need(report).or_else(|| readers::last_copy(report)),
                _ => readers::need(report),
            };
            let name = format!("{} {}", report.kind, report.name);
            self.last_copies.extend(readers::last_copy(report).map(|why| format!("{name}: {why}")));
            obstacles.extend(why.map(|why| output::sanitize(&format!("{name}: {why}"))));
        }
        obstacles.extend(self.of_sites().await?.iter().map(|why| output::sanitize(why)));
        if self.leaves && obstacles.is_empty() {
            for OnlyCopy { what, advice, .. } in self.only_copies().await? {
                obstacles.push(output::sanitize(&format!("another copy of {what}: {advice}")));
            }
        }
        Ok(obstacles)
    }

    async fn only_copies(&self) -> anyhow::Result<Vec<OnlyCopy>> {
        let client = &self.node.client;
        let only = if self.leaves { client.hand_over().await } else { client.only_copies().await };
        match only {
            // Release 0.1.2 lacks the route.
            Err(ClientError::Refused(problem)) if problem.status == 404 => {
                let what = "blobs, spaces or results, for all that release 0.1.2 can tell";
                Ok(vec![OnlyCopy::new(what, "upgrade the node first")])
            }
            only => self.node.explain(only),
        }
    }

    async fn of_sites(&self) -> anyhow::Result<Vec<String>> {
        let sites = self.node.explain(self.node.client.sites().await)?;
        Ok(sites.into_iter().flat_map(|site| site.waits_for).collect())
    }

    async fn reports(&self) -> anyhow::Result<Vec<ReplicaHealth>> {
        self.node.explain(self.node.client.replica_health().await)
    }

    /// Asks to leave, and returns why the node is still a member, if it is. The other members
    /// refuse a removal that would cost their majority.
    async fn leave(
        &mut self,
        kind: &'static Kind,
        report: &ReplicaHealth,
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
    async fn seats(&self, kind: ReplicationKind, name: &str) -> anyhow::Result<Vec<GroupMembers>> {
        let mut seats = Vec::new();
        if !kind.waits_for_founders() {
            return Ok(seats);
        }
        let groups = self.node.explain(self.node.client.groups().await)?.groups;
        let is_open = |group: &Group| group.has_begun && group.next.is_none();
        for group in groups.iter().filter(|group| group.name == name && is_open(group)) {
            seats.push(self.node.explain(self.node.client.group_members(&group.id).await)?);
        }
        seats.retain(|seat| seat.members.iter().any(|member| member.is_self));
        Ok(seats)
    }

    async fn warn_of_seats(&self) -> anyhow::Result<()> {
        for report in self.reports().await? {
            let seats = match self.seats(report.kind, &report.name).await {
                Err(_) if report.state == ReplicationState::Stopped => continue,
                seats => seats?,
            };
            if !seats.is_empty() {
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
