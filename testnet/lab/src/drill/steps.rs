//! The steps of a drill. Each is a procedure from the guide.

use std::fs;

use anyhow::{Context as _, Result, ensure};

use super::{Drill, NODES, subject::Subject, until};
use crate::api::Replication;

/// The error messages for removing a node that was already removed.
const IS_GONE: [&str; 2] = ["is not a member of the", "is not in the map"];
/// The error message for recovering a map that was already recovered.
const IS_RECOVERED: [&str; 1] = ["nothing to recover"];

impl Drill {
    /// Creates the system under test on the first node, and adds two or three more nodes.
    pub(super) async fn found(&mut self) -> Result<()> {
        let options: &[&str] = if self.subject == Subject::Map { &["--shards", "4"] } else { &[] };
        self.ticket = self.run(0, &self.subject.command("create", options)).await?;
        self.members.insert(0);
        self.serve();
        for node in 1..3 + self.draw(2) {
            self.join(node, None).await?;
        }
        Ok(())
    }

    pub(super) async fn step(&mut self) -> Result<()> {
        match self.draw(6) {
            0 => self.give_new_disk().await,
            1 => self.replace().await,
            2 | 3 => match (0..NODES).find(|node| !self.members.contains(node)) {
                Some(outsider) => self.join(outsider, None).await,
                None => self.remove().await,
            },
            4 => self.restore().await,
            _ => self.recover().await,
        }
    }

    /// Returns a node's replication status, or `None` if the node isn't a member.
    async fn health(&self, node: usize) -> Result<Option<Replication>> {
        Ok(self.cluster.nodes()[node].api()?.replication().await?.pop())
    }

    /// Kills a node as soon as the status reports one as safe to stop, and checks that the system
    /// stays available.
    pub(super) async fn stop_one(&mut self) -> Result<usize> {
        let asked = self.draw_running();
        let allowed = until(async || {
            let health =
                self.health(asked).await?.context("a member reports no replication health")?;
            let mut allowed = self.running();
            allowed.retain(|node| health.may_stop(&self.peer(*node)));
            ensure!(!allowed.is_empty(), "node {asked} reports that no node may stop: {health:?}");
            Ok(allowed)
        });
        let allowed = allowed.await?;
        let node = allowed[self.draw(allowed.len())];
        self.kill(&[node])?;
        self.tally.stops += 1;
        let mark = self.writes.mark();
        let other = self.draw_running();
        let works = until(async || {
            ensure!(self.writes.has_written_after(mark), "no write is acknowledged");
            if self.subject == Subject::Map {
                self.writes.scan_map(self.cluster.nodes()[other].api()?.url()).await?;
            }
            Ok(())
        });
        works.await.with_context(|| format!("node {asked} reported that node {node} may stop"))?;
        Ok(node)
    }

    /// Deletes a stopped node's data, including its key if `is_key_lost` is set.
    fn wipe(&mut self, node: usize, is_key_lost: bool) -> Result<()> {
        self.note(format!("wipe {node}{}", if is_key_lost { " and its key" } else { "" }));
        self.members.remove(&node);
        let data = &self.cluster.nodes()[node].data;
        fs::remove_dir_all(if is_key_lost { data.clone() } else { data.join("store") })?;
        Ok(fs::create_dir_all(data)?)
    }

    /// Adds a node using the saved ticket. If `old` is given, the node replaces that peer.
    async fn join(&mut self, node: usize, old: Option<&str>) -> Result<()> {
        let subject = self.subject;
        let join = match old.filter(|_| subject != Subject::Map) {
            Some(old) => subject.command("join", &[&self.ticket, "--replace", old]),
            None => subject.command("join", &[&self.ticket]),
        };
        self.run_roughly(node, &join, &[]).await?;
        if let Some(old) = old.filter(|_| subject == Subject::Map) {
            self.run_roughly(node, &subject.command("remove", &[old]), &IS_GONE).await?;
        }
        self.members.insert(node);
        self.serve();
        Ok(())
    }

    async fn give_new_disk(&mut self) -> Result<()> {
        let node = self.stop_one().await?;
        self.wipe(node, false)?;
        self.start(&[node]).await?;
        self.tally.new_disks += 1;
        self.join(node, None).await
    }

    async fn replace(&mut self) -> Result<()> {
        let node = self.stop_one().await?;
        let old = self.peer(node);
        self.wipe(node, true)?;
        self.start(&[node]).await?;
        self.tally.replacements += 1;
        self.join(node, Some(&old)).await
    }

    /// Removes or drains one of four members, dead or alive.
    async fn remove(&mut self) -> Result<()> {
        let is_dead = self.draw(2) == 0;
        let node = if is_dead { self.stop_one().await? } else { self.draw_running() };
        self.members.remove(&node);
        self.serve();
        let at = self.draw_running();
        self.run_roughly(at, &self.subject.command("remove", &[&self.peer(node)]), &IS_GONE)
            .await?;
        if is_dead {
            self.start(&[node]).await?;
        }
        self.tally.removals += 1;
        until(async || {
            let left = self.health(node).await?;
            ensure!(left.is_none(), "node {node} was removed, but still has {left:?}");
            Ok(())
        })
        .await
    }

    /// Saves and checks a backup at a node, and returns its path.
    async fn back_up(&mut self, node: usize) -> Result<String> {
        let file = self.cluster.folder().join("backup");
        let file = file.to_str().context("the path is not UTF-8")?.to_owned();
        self.run_roughly(node, &self.subject.command("backup", &[&file]), &[]).await?;
        self.run(node, &self.subject.command("verify", &[&file])).await?;
        Ok(file)
    }

    /// Makes the other running members join `founder` after a restore or recovery.
    async fn rejoin(&mut self, founder: usize) -> Result<()> {
        self.ticket = self.run(founder, &self.subject.command("ticket", &[])).await?;
        for node in self.running().into_iter().filter(|node| *node != founder) {
            self.join(node, None).await?;
        }
        Ok(())
    }

    /// Starts over from a backup, on nodes that still have their data.
    async fn restore(&mut self) -> Result<()> {
        let mark = self.writes.mark();
        let saver = self.draw_running();
        let file = self.back_up(saver).await?;
        let founder = self.draw_running();
        let restore = self.subject.command("restore", &[&file, "--replace"]);
        self.run_roughly(founder, &restore, &[]).await?;
        self.writes.forgive_since(mark);
        self.tally.restores += 1;
        self.rejoin(founder).await
    }

    /// Kills two members at once, and runs recovery if the status recommends it. Then restarts both
    /// members, with either empty disks or their old data.
    async fn recover(&mut self) -> Result<()> {
        let mark = self.writes.mark();
        let mut survivors = self.running();
        let lost = [(); 2].map(|()| {
            let at = self.draw(survivors.len());
            survivors.swap_remove(at)
        });
        // Linearizable reads bring the survivors' copies up to date: no earlier write may be lost.
        for node in &survivors {
            self.audit(*node).await?;
        }
        self.kill(&lost)?;
        lost.iter().for_each(|node| _ = self.members.remove(node));
        let is_superseded = self.recover_if_advised(mark, &survivors).await?;
        let is_wiped = self.draw(2) == 0;
        if is_wiped {
            lost.iter().try_for_each(|node| self.wipe(*node, false))?;
        }
        self.start(&lost).await?;
        for node in lost {
            if is_superseded && !is_wiped {
                self.wait_until_superseded(node).await?;
            }
            self.join(node, None).await?;
        }
        Ok(())
    }

    /// Runs recovery if a majority was lost. Returns whether recovery produced a new ticket.
    async fn recover_if_advised(&mut self, mark: u64, survivors: &[usize]) -> Result<bool> {
        let outage = until(async || {
            let health = self
                .health(survivors[0])
                .await?
                .context("a member reports no replication health")?;
            let is_advised = health.advice.as_ref().is_some_and(|text| text.contains(" recover"));
            ensure!(
                is_advised || health.state != "unavailable",
                "no leader was elected: {health:?}"
            );
            Ok(is_advised.then_some(health.summary))
        });
        let Some(summary) = outage.await? else { return Ok(false) };
        self.back_up(survivors[0]).await?;
        let recover = self.subject.command("recover", &[]);
        let mut founder = survivors[0];
        if let Err(error) = self.run_roughly(founder, &recover, &IS_RECOVERED).await {
            let said = self.transcript.last().filter(|said| said.contains("recover there"));
            let is_named =
                |node: &&usize| said.is_some_and(|said| said.contains(&self.peer(**node)));
            founder = *survivors.iter().find(is_named).ok_or(error)?;
            self.run_roughly(founder, &recover, &IS_RECOVERED).await?;
        }
        self.writes.forgive_since(mark);
        self.tally.recoveries += 1;
        self.rejoin(founder).await?;
        Ok(self.subject != Subject::Map || summary.contains("for the shard table"))
    }

    /// Waits until a restarted node has stopped its outdated replica and reports the reason.
    async fn wait_until_superseded(&self, node: usize) -> Result<()> {
        until(async || {
            let health = self.health(node).await?.context("the node has deleted its copy")?;
            ensure!(
                health.summary.contains("superseded"),
                "node {node} has not stopped its old copy: {health:?}"
            );
            Ok(())
        })
        .await
    }
}
