//! Friends who share one thing, and stay outside each other's meshes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, ensure};

use super::{
    World,
    replicas::creation,
    things::{CLUB, Part, SPACE},
};
use crate::{
    clock::{PATIENCE, until},
    http::{list, number, status_of, text},
    process::tool,
    proto::privacy::{
        OWNER, Thing,
        laws::{CHANGED, LEAKED, LISTED, OLD_TICKET, READS_ON, UNSHARED},
    },
    workloads::{BULK, LEDGER, NAME},
};

/// A ledger that has no snapshot after so many bytes never will.
const PAST_HOPE: usize = 32 << 20;

#[derive(Default)]
pub(super) struct Sharing {
    /// The owner's first ticket, or the app's link.
    ticket: String,
    participants: BTreeSet<usize>,
    pub(super) reader: Option<usize>,
    has_snapshot: bool,
    writes: BTreeMap<u64, Part>,
}

impl Sharing {
    pub(super) fn written(&self, part: Part) -> BTreeSet<u64> {
        self.writes.iter().filter(|(_, of)| **of == part).map(|(number, _)| *number).collect()
    }

    fn next_write(&self) -> u64 {
        self.writes.len() as u64 + 1
    }
}

impl World {
    pub(super) fn found(&mut self) -> Result<()> {
        self.sharing.participants.insert(OWNER);
        self.sharing.ticket = match self.thing()? {
            Thing::Space => {
                self.must(OWNER, &format!("space create {CLUB}"))?;
                self.must(OWNER, &format!("space ticket {CLUB}"))?
            }
            Thing::Ledger { validators } => self.must(OWNER, &creation(LEDGER, validators))?,
            Thing::App { has_ledger } => {
                let mut grants = format!("--grant space:{CLUB}");
                if has_ledger {
                    self.must(OWNER, &creation(LEDGER, 1))?;
                    self.must(OWNER, &format!("group status {NAME} --wait 60s"))?;
                    grants += &format!(" --grant ledger:{NAME}");
                }
                self.publish(&BTreeSet::new(), &grants)?
            }
        };
        Ok(())
    }

    /// Returns the command with which a friend takes a ticket.
    fn acceptance(&self, ticket: &str) -> Result<String> {
        Ok(match self.thing()? {
            Thing::Space => format!("space join {ticket}"),
            Thing::Ledger { .. } => format!("ledger join {ticket}"),
            Thing::App { .. } => format!("app open {ticket} --accept"),
        })
    }

    pub(super) fn share(&mut self, from: usize, to: usize) -> Result<()> {
        let is_ledger = matches!(self.thing()?, Thing::Ledger { .. });
        let ticket = match is_ledger && (from != OWNER || self.sharing.has_snapshot) {
            true => self.must(from, &LEDGER.command("ticket"))?,
            false => self.sharing.ticket.clone(),
        };
        self.must(to, &self.acceptance(&ticket)?).context(UNSHARED)?;
        self.sharing.participants.insert(to);
        if is_ledger && self.sharing.has_snapshot {
            until(|| {
                ensure!(self.agreed(to, "begins_after")? > 0, "node {to} begins with no snapshot");
                Ok(())
            })
            .context(UNSHARED)?;
        }
        Ok(())
    }

    pub(super) fn invite_reader(&mut self, friend: usize) -> Result<()> {
        let invite = self.must(OWNER, &format!("space invite {CLUB} reader"))?;
        self.must(friend, &self.acceptance(&invite)?).context(UNSHARED)?;
        self.sharing.participants.insert(friend);
        self.sharing.reader = Some(friend);
        self.ensure_refused(friend).context(CHANGED)
    }

    /// Checks that a node refuses a write to the space.
    fn ensure_refused(&self, node: usize) -> Result<()> {
        let status = until(|| match self.write(node, Part::Space, 0) {
            Ok(()) => Ok(200),
            Err(error) => status_of(&error).ok_or(error),
        })?;
        ensure!(status == 403, "node {node} answers a write with {status}");
        Ok(())
    }

    /// Returns a height from a node's status of the ledger.
    fn agreed(&self, node: usize, field: &str) -> Result<u64> {
        number(&self.api(node).get(&format!("/v1/groups/{NAME}"))?["agreed"][field])
    }

    pub(super) fn pass_snapshot(&mut self) -> Result<()> {
        self.sharing.has_snapshot = true;
        if self.thing()? == Thing::Space {
            self.must(OWNER, &format!("space checkpoint {CLUB}"))?;
            return self.must(OWNER, &format!("space compact {CLUB}")).map(drop);
        }
        self.exchange()?;
        for _ in 0..PAST_HOPE / BULK {
            if until(|| self.agreed(OWNER, "snapshot"))? > 0 {
                return Ok(());
            }
            until(|| LEDGER.age(self.api(OWNER)))?;
        }
        Err(anyhow!("no snapshot follows {PAST_HOPE} bytes of transactions"))
    }

    fn present(&self) -> Vec<usize> {
        self.running().into_iter().filter(|node| self.sharing.participants.contains(node)).collect()
    }

    pub(super) fn exchange(&mut self) -> Result<()> {
        let present = self.present();
        for &node in &present {
            for &part in
                self.parts().iter().filter(|part| self.can_write(node, **part)).collect::<Vec<_>>()
            {
                let number = self.sharing.next_write();
                let failed = || format!("node {node} can't write to the {part:?}");
                until(|| self.write(node, part, number)).with_context(failed).context(UNSHARED)?;
                self.sharing.writes.insert(number, part);
                self.count("writes among friends", 1);
            }
        }
        present.iter().try_for_each(|node| until(|| self.has_all(*node))).context(UNSHARED)?;
        // Whoever goes off next, the others must know each other by then.
        present.iter().try_for_each(|node| until(|| self.knows_all(*node))).context(UNSHARED)
    }

    fn has_all(&self, node: usize) -> Result<()> {
        for &part in self.parts() {
            let written = self.sharing.written(part);
            let held = self.read(node, part)?;
            ensure!(held == written, "node {node} has {held:?} of {written:?} in the {part:?}");
        }
        Ok(())
    }

    fn knows_all(&self, node: usize) -> Result<()> {
        let connected = self.peers_with(node, |peer| peer["connected"] == true)?;
        let is_known = |other: &usize| *other == node || connected.contains(other);
        ensure!(self.present().iter().all(is_known), "node {node} reaches only {connected:?}");
        Ok(())
    }

    pub(super) fn expel(&mut self, friend: usize, newcomer: usize) -> Result<()> {
        self.must(OWNER, &format!("space expel {CLUB} {}", self.peer(friend)))?;
        until(|| {
            let standing = self.api(friend).get(&format!("{SPACE}/standing"))?;
            let is_told = list(&standing["problems"])?.iter().any(|one| one["kind"] == "expelled");
            ensure!(is_told, "the expelled friend says {standing}");
            Ok(())
        })?;
        self.ensure_refused(friend).context(READS_ON)?;
        let line = self.acceptance(&self.sharing.ticket)?;
        let reply = self.nodes[newcomer].machine.command(&line, PATIENCE)?;
        ensure!(reply.text().contains("aether space invite"), "no advice in {}", reply.text());

        let before = self.read(friend, Part::Space)?;
        self.sharing.participants.remove(&friend);
        self.exchange()?;
        let members = self.api(OWNER).get(&format!("{SPACE}/members"))?.to_string();
        let seen = self.read(newcomer, Part::Space).unwrap_or_default();
        let is_out = !members.contains(self.peer(newcomer)) && seen.is_empty();
        ensure!(
            is_out,
            anyhow!("it reads {seen:?}, and the members are {members}").context(OLD_TICKET)
        );
        let after = self.read(friend, Part::Space)?;
        ensure!(after == before, anyhow!("it reads {after:?} after {before:?}").context(READS_ON));
        Ok(())
    }

    /// Checks that another account's node has nothing beside what was shared.
    pub(super) fn audit(&self, node: usize) -> Result<()> {
        let api = self.api(node);
        for (route, part, name) in [
            ("spaces", Part::Space, CLUB),
            ("groups", Part::Ledger, NAME),
            ("apps", Part::Page, CLUB),
        ] {
            let all = api.get(&format!("/v1/{route}"))?;
            let names = list(all.get(route).unwrap_or(&all))?.iter().map(|one| text(&one["name"]));
            let names = names.collect::<Result<Vec<_>>>()?;
            let expected = Vec::from_iter(self.parts().contains(&part).then_some(name));
            ensure!(names == expected, anyhow!("it has the {route} {names:?}").context(LEAKED));
        }
        let members = self.peers_with(node, |peer| peer["state"] == "alive")?;
        let is_alone = members.is_empty() || !self.is_current(node);
        ensure!(is_alone, anyhow!("node {node} lists {members:?}").context(LISTED));
        if self.plan.has_services {
            let ticket = self.must(OWNER, "kv ticket")?;
            let reply = self.nodes[node].machine.command(&format!("kv join {ticket}"), PATIENCE)?;
            let is_refused = !reply.is_ok() && reply.errors.contains("aether mesh invite");
            ensure!(is_refused, anyhow!("a store's ticket: {}", reply.text()).context(LEAKED));
        }
        let machine = &self.nodes[node].machine;
        let marker = &self.belongings.marker;
        if let Ok(files) = tool("grep", &["-rlF", marker, &machine.name, &machine.file("log")]) {
            return Err(anyhow!("the owner's marker is in {files}").context(LEAKED));
        }
        self.check_belongings()
    }
}
