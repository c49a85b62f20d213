//! Lines, secrets, and who is in whose mesh.

use std::{collections::BTreeSet, fs};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use super::{World, replicas};
use crate::{
    clock::{PATIENCE, until},
    http::{list, text},
    proto::privacy::{
        Mesh, Transport,
        laws::{APART, LISTED, USED_LINE},
    },
};

/// The account's secret, within its home folder.
const SECRET_FILE: &str = ".local/share/aether.secret";

impl World {
    /// Returns the secret that a node proves, if it has one yet.
    pub(super) fn secret(&self, node: usize) -> Option<String> {
        if self.plan.mesh() == Mesh::Cluster {
            return Some(replicas::mesh_secret(self.plan.seed, self.nodes[node].generation));
        }
        let home = &self.nodes[node].machine.account.as_ref()?.home;
        Some(fs::read_to_string(home.join(SECRET_FILE)).ok()?.lines().next()?.to_owned())
    }

    /// Runs a command that gives a node's home folder the secret of a circle.
    fn replace_secret(&mut self, node: usize, line: &str, circle: usize) -> Result<()> {
        let former = self.secret(node);
        self.must(node, line)?;
        let place = self.plan.places[node];
        for (other, _) in
            self.plan.places.iter().enumerate().filter(|(_, at)| at.has_home_of(place))
        {
            self.nodes[other].former_secrets.extend(former.clone());
            self.nodes[other].circle = circle;
        }
        Ok(())
    }

    pub(super) fn join(&mut self, node: usize, inviter: usize) -> Result<()> {
        // A running node takes a moment to follow a line, and hands out its former secret so long.
        self.await_secret(inviter)?;
        let printed = self.must(inviter, "mesh invite")?;
        let line = printed.strip_prefix("aether ").context("`mesh invite` prints no command")?;
        self.configure(node)?;
        self.replace_secret(node, line, self.nodes[inviter].circle)?;
        line.clone_into(&mut self.used_line);
        Ok(())
    }

    pub(super) fn paste_used_line(&mut self, node: usize) -> Result<()> {
        self.configure(node)?;
        let reply = self.nodes[node].machine.command(&self.used_line, PATIENCE)?;
        ensure!(!reply.is_ok(), anyhow!("{}", reply.output).context(USED_LINE));
        ensure!(reply.errors.contains("used already"), "it fails otherwise: {}", reply.errors);
        Ok(())
    }

    pub(super) fn rekey(&mut self, node: usize) -> Result<()> {
        let circle = self.next_number().into();
        self.replace_secret(node, "mesh rekey", circle)
    }

    /// Closes a node's mesh once all of the owner's nodes have proved the secret there.
    pub(super) fn close(&mut self, node: usize, neighbour: Option<usize>) -> Result<()> {
        let expected = json!(Vec::from_iter(neighbour.map(|neighbour| self.peer(neighbour))));
        until(|| {
            let lacking = self.api(node).get("/v1/mesh")?["lacking_secret"].take();
            ensure!(lacking == expected, "node {node} would cut off {lacking}, not {expected}");
            Ok(())
        })
        .context(APART)?;
        if let Some(neighbour) = neighbour {
            let reply = self.nodes[node].machine.command("mesh close", PATIENCE)?;
            let is_named = !reply.is_ok() && reply.errors.contains(self.peer(neighbour));
            ensure!(is_named, "`mesh close` doesn't name the neighbour: {}", reply.text());
            self.nodes[neighbour].circle = neighbour;
        }
        self.must(node, if neighbour.is_some() { "mesh close --force" } else { "mesh close" })?;
        let earlier = 0..self.nodes[node].generation;
        let earlier = earlier.map(|generation| replicas::mesh_secret(self.plan.seed, generation));
        self.nodes[node].former_secrets.extend(earlier);
        Ok(())
    }

    pub(super) fn await_closing(&self) -> Result<()> {
        for node in self.plan.owners_nodes() {
            until(|| {
                let kept = self.api(node).get("/v1/mesh")?["kept"].take();
                ensure!(list(&kept)?.is_empty(), "node {node} still admits {kept} by their keys");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Returns the nodes whose entries in a node's list of peers meet a condition.
    pub(super) fn peers_with(
        &self,
        node: usize,
        is_meant: impl Fn(&serde_json::Value) -> bool,
    ) -> Result<BTreeSet<usize>> {
        let peers = self.api(node).get("/v1/peers")?;
        let meant = list(&peers)?.iter().filter(|peer| is_meant(peer));
        let ids = meant.map(|peer| text(&peer["peer"])).collect::<Result<Vec<_>>>()?;
        Ok((0..self.nodes.len()).filter(|other| ids.contains(&self.peer(*other))).collect())
    }

    pub(super) fn meet(&self) -> Result<()> {
        let running = self.running();
        for &node in &running {
            let is_near = |other: &usize| self.nodes[*other].circle == self.nodes[node].circle;
            let others = running.iter().copied().filter(|other| *other != node);
            let (near, far): (BTreeSet<_>, BTreeSet<_>) = others.partition(is_near);
            until(|| {
                let is_member = |peer: &serde_json::Value| {
                    peer["state"] == "alive" && peer["connected"] == true
                };
                let members = self.peers_with(node, is_member)?;
                let says = || anyhow!("node {node} is connected to the members {members:?}");
                ensure!(near.is_subset(&members), says().context(APART));
                // The last release takes anybody for a member.
                ensure!(
                    far.is_disjoint(&members) || !self.is_current(node),
                    says().context(LISTED)
                );
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Has a stranger's node dial, until the other node has judged it.
    pub(super) fn knock(&mut self, stranger: usize, at: usize) -> Result<()> {
        let address = format!("{}/p2p/{}", self.nodes[at].address(Transport::Tcp), self.peer(at));
        let is_member = until(|| {
            self.api(stranger).post("/v1/peers/dial", &json!({ "address": address }))?;
            let members = self.peers_with(at, |peer| peer["state"] == "alive")?;
            let outsiders = self.api(at).get("/v1/mesh")?["outsiders"].take();
            let is_outsider = list(&outsiders)?.contains(&json!(self.peer(stranger)));
            ensure!(is_outsider || members.contains(&stranger), "the stranger doesn't connect");
            Ok(!is_outsider)
        })?;
        ensure!(!is_member, LISTED);
        self.audit(stranger)
    }
}
