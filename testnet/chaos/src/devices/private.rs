//! What a private space adds: a person with two devices, invited members, a keeper, and recovery.

use std::fs;

use anyhow::{Context as _, Result, ensure};

use super::{
    Devices,
    notes::{self, NAME, SPACE},
};
use crate::{
    clock::{PATIENCE, date, note, until},
    proto::{
        devices::{
            ADMIN, FOUNDER,
            promises::{Item, Write},
        },
        laws::Rule,
    },
};

pub(super) const WORDS: &str = "--words-file words.txt";

/// A map's name, key and value, which the keeper must not have.
const MARKER: &str = "marker-5d41402abc4b2a76";

impl Devices {
    fn keeper(&self) -> usize {
        self.plan.keeper().expect("the space is private")
    }

    pub(super) fn found_private(&mut self) -> Result<()> {
        self.configure(self.keeper())?;
        self.wake_keeper()?;
        fs::write("words.txt", self.output_of(FOUNDER, "person create Ada --name laptop")?)?;
        // The space is made before, between or after the links.
        for device in self.dice.some(usize::MAX, &[FOUNDER, ADMIN, self.keeper()]) {
            let code = |flag| self.output_of(FOUNDER, &format!("person link {flag} {WORDS}"));
            let line = match device {
                FOUNDER => format!("space create {NAME} --access private"),
                ADMIN => format!("person join {} --name desktop", code("")?),
                _ => format!("keeper add {}", code("--keeper")?),
            };
            self.must(device, &line)?;
        }
        self.must(FOUNDER, &format!("map put {NAME} {MARKER} {MARKER} {MARKER} --text"))?;
        for device in ADMIN + 1..self.plan.devices {
            if self.dice.one_in(2) {
                self.must(device, "person create Bo")?;
            }
            let link = self.output_of(FOUNDER, &format!("space invite {NAME} writer"))?;
            self.must(device, &format!("space join {link}"))?;
        }
        self.meet()
    }

    /// Starts the keeper, if there is one. It never counts as awake, since it doesn't write.
    pub(super) fn wake_keeper(&mut self) -> Result<()> {
        if let Some(keeper) = self.plan.keeper()
            && !self.machines[keeper].is_running()
        {
            self.wake(keeper)?;
            self.awake.remove(&keeper);
        }
        Ok(())
    }

    /// Sometimes kills the keeper, or starts it again.
    pub(super) fn disturb_keeper(&mut self) -> Result<()> {
        let Some(keeper) = self.plan.keeper().filter(|_| self.dice.one_in(5)) else {
            return Ok(());
        };
        if !self.machines[keeper].is_running() {
            note("the keeper starts");
            return self.wake_keeper();
        }
        note("the keeper is killed");
        self.count("keepers killed");
        self.machines[keeper].kill();
        Ok(())
    }

    fn members(&self) -> Vec<usize> {
        (0..self.plan.devices).filter(|device| Some(*device) != self.promises.expelled()).collect()
    }

    /// Waits until so many other nodes hold all that a device has.
    fn deliver(&self, device: usize, nodes: usize) -> Result<()> {
        let path = format!("{SPACE}/wait?timeout_seconds=5&nodes={nodes}");
        until(|| self.machines[device].api.get(&path)).context(Rule::STUCK).map(drop)
    }

    pub(super) fn relay(&mut self) -> Result<()> {
        self.count("relays");
        self.wake_keeper()?;
        (0..self.plan.devices).for_each(|device| self.kill(device));
        for device in self.members() {
            self.wake(device)?;
            self.write_at(device)?;
            self.deliver(device, 1)?;
            self.quit(device)?;
        }
        for device in self.members() {
            self.wake(device)?;
            until(|| self.check_kept(device)).context(Rule::LOST)?;
            self.quit(device)?;
        }
        Ok(())
    }

    pub(super) fn wreck(&mut self) -> Result<()> {
        self.count("restores from the trash");
        self.meet()?;
        let since = date();
        let api = self.machines[ADMIN].api;
        let thief = &self.machines[ADMIN].peer;
        for item in notes::read(api, true)?.items {
            if !matches!(item, Item::Letter(_)) {
                notes::write(api, Write::Remove(item))?;
            }
        }
        self.deliver(ADMIN, self.members().len())?;
        // Files that no member ever got can't come back, and aren't owed.
        let line = format!("space restore {NAME} --device {thief} --since {since}");
        self.machines[FOUNDER].command(&line, PATIENCE)?;
        self.meet()
    }

    pub(super) fn recover(&mut self) -> Result<()> {
        self.count("recoveries");
        self.meet()?;
        let members = self.members();
        members.iter().try_for_each(|device| self.deliver(*device, members.len()))?;
        let digest = |device: usize| {
            anyhow::Ok(self.machines[device].api.get(SPACE)?["status"]["digest"].take())
        };
        until(|| {
            ensure!(digest(FOUNDER)? == digest(self.keeper())?, Rule::DIFFERENT);
            Ok(())
        })?;
        (0..self.plan.devices).for_each(|device| self.kill(device));
        fs::remove_dir_all(self.machines[FOUNDER].data())?;
        self.wake(FOUNDER)?;
        self.must(FOUNDER, &format!("person recover --name new {WORDS}"))?;
        self.must(FOUNDER, &format!("person remove laptop {WORDS}"))?;
        self.compact()?;
        until(|| self.check_kept(FOUNDER)).context(Rule::LOST)?;
        for write in self.promises.owed() {
            if let Write::Add(Item::File(number)) = write {
                notes::check_file(self.machines[FOUNDER].api, number).context(Rule::LOST)?;
            }
        }
        ensure!(self.has_marker(FOUNDER)?, "the search doesn't find the marker on a device");
        ensure!(!self.has_marker(self.keeper())?, Rule::LEAKED);
        Ok(())
    }

    /// Searches a node's backup, which has its rows uncompressed.
    fn has_marker(&self, device: usize) -> Result<bool> {
        self.must(device, "backup create searched.backup")?;
        Ok(String::from_utf8_lossy(&fs::read("searched.backup")?).contains(MARKER))
    }
}
