//! The laws, which must hold once all devices are awake and have stopped writing.
//!
//! Within 90 seconds:
//!
//! - *Kept*: each remaining member has every acknowledged write. A restore may lose what was
//!   neither saved nor known to be on another device. An expulsion may lose what no remaining
//!   writer had, and more beside the last release.
//! - *Same*: the remaining members have the same entries, maps and text, and no feed has forked.
//! - *Honest*: no member's write is refused. The expelled device refuses writes, and says why.

use anyhow::{Context as _, Result, ensure};

use super::{
    Devices,
    notes::{self, SPACE, View},
};
use crate::{
    clock::{PATIENCE, until},
    http::{list, status_of},
    proto::{
        devices::promises::{Item, Write},
        laws::Rule,
    },
};

impl Devices {
    pub(super) fn meet(&mut self) -> Result<()> {
        for device in self.dice.some(usize::MAX, &Vec::from_iter(0..self.plan.devices)) {
            self.wake(device)?;
        }
        self.wake_keeper()?;
        let expelled = self.promises.expelled();
        // The last release destroys the expelled device's edits that its own were built on.
        for write in self.typed_by_last_release.drain(..).filter(|_| expelled.is_some()) {
            self.promises.give_up(write);
        }
        let members: Vec<_> = (0..self.plan.devices).filter(|one| Some(*one) != expelled).collect();
        until(|| self.check_members(&members))?;
        for device in members {
            for write in self.owed_by(device) {
                if let Write::Add(Item::File(number)) = write {
                    let read = until(|| notes::check_file(self.machines[device].api, number));
                    read.context(format!("file {number} at node {device}")).context(Rule::LOST)?;
                }
                self.promises.on_shown(device, write);
            }
        }
        if let Some(device) = expelled
            && (0..self.plan.devices).all(|device| self.is_current(device))
        {
            self.check_expelled(device).context(Rule::UNTOLD)?;
        }
        Ok(())
    }

    /// The last release can't read the edits that were built on an expelled device's.
    fn reads_all_text(&self, device: usize) -> bool {
        self.is_current(device) || self.promises.expelled().is_none()
    }

    fn owed_by(&self, device: usize) -> Vec<Write> {
        let is_readable = |write: &Write| match write.item() {
            Item::Key(_) => true,
            Item::Letter(_) => self.reads_all_text(device),
            Item::File(_) => self.is_current(device),
        };
        self.promises.owed().into_iter().filter(is_readable).collect()
    }

    fn check_members(&self, members: &[usize]) -> Result<()> {
        let mut hashes = Vec::new();
        for &device in members {
            let space = self.machines[device].api.get(&format!("{SPACE}?state=true"));
            let space = space.with_context(|| format!("node {device}")).context(Rule::STUCK)?;
            ensure!(space["status"]["forked"] == 0, Rule::FORKED_FEED);
            hashes.push((device, format!("{} {}", space["status"]["digest"], space["state"])));
        }
        agree("entries or states", hashes)?;
        let view = |device: &usize| {
            let view = self.check_kept(*device).with_context(|| format!("node {device}"));
            view.context(Rule::LOST).map(|view| (*device, view))
        };
        let mut views = members.iter().map(view).collect::<Result<Vec<_>>>()?;
        agree("maps", views.iter().map(|(device, view)| (*device, view.entries.to_string())))?;
        views.retain(|(device, _)| self.reads_all_text(*device));
        agree("texts", views.iter().map(|(device, view)| (*device, format!("{:?}", view.letters))))
    }

    pub(super) fn check_kept(&self, device: usize) -> Result<View> {
        let view = notes::read(self.machines[device].api, self.is_current(device))?;
        let mut lacking = self.owed_by(device);
        lacking.retain(|write| match write {
            Write::Add(Item::File(number)) if view.absent.contains(number) => true,
            _ => !write.shows_in(&view.items),
        });
        ensure!(lacking.is_empty(), "it lacks {lacking:?}");
        Ok(view)
    }

    fn check_expelled(&mut self, device: usize) -> Result<()> {
        let api = self.machines[device].api;
        until(|| {
            let standing = api.get(&format!("{SPACE}/standing"))?;
            let problems = &standing["problems"];
            let is_told = list(problems)?.iter().any(|problem| problem["kind"] == "expelled");
            ensure!(is_told, "it says {standing}");
            Ok(())
        })?;
        for kind in [Item::Key, Item::Letter, Item::File] {
            let write = Write::Add(kind(self.next_number()));
            let status = until(|| match notes::write(api, write) {
                Ok(()) => Ok(200),
                Err(error) => status_of(&error).ok_or(error),
            })?;
            ensure!(status == 403, "it answers {write:?} with {status}");
        }
        let said = self.machines[device].command("doctor", PATIENCE)?.output;
        ensure!(said.contains("expelled"), "doctor says {said}");
        Ok(())
    }
}

fn agree(what: &str, answers: impl IntoIterator<Item = (usize, String)>) -> Result<()> {
    let answers = Vec::from_iter(answers);
    let Some([(one, this), (other, that)]) = answers.windows(2).find(|two| two[0].1 != two[1].1)
    else {
        return Ok(());
    };
    let error = anyhow::anyhow!("their {what}: node {one} has {this}, and node {other} {that}");
    Err(error.context(Rule::DIFFERENT))
}
