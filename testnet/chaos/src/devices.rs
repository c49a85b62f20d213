//! Carries out a plan for the devices that share a space.
//!
//! A space has no quorum and no operator, and a write is at first only on the device that took it.
//! So it is no [`Workload`](crate::workloads::Workload), and has steps and promises of its own.

mod meeting;
mod notes;
mod private;
mod writing;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use self::notes::{NAME, SPACE};
use crate::{
    clock::{PATIENCE, note, now, until},
    machine::Machine,
    proto::{
        devices::{
            ADMIN, FOUNDER, PHONE, Plan, Saving, Step,
            promises::{Item, Promises, Write},
        },
        dice::Dice,
        laws::Rule,
    },
    run::{Outcome, Programs},
    sandbox::Sandbox,
};

pub(crate) struct Devices {
    plan: Plan,
    programs: Programs,
    sandbox: Option<Sandbox>,
    /// For the details that a plan leaves open.
    dice: Dice,
    machines: Vec<Machine>,
    awake: BTreeSet<usize>,
    asleep: BTreeSet<usize>,
    promises: Promises,
    /// Such edits since the last meeting.
    typed_by_last_release: Vec<Write>,
    /// The number of the latest item.
    number: u32,
    tally: BTreeMap<&'static str, u64>,
}

impl Devices {
    pub(crate) fn new(plan: Plan, programs: Programs) -> Result<Self> {
        let sandbox = Sandbox::find();
        let machine = |device| {
            let old = plan.released.contains(&device).then(|| programs.old_or_omit()).flatten();
            Machine::new(device, old.unwrap_or(&programs.current), sandbox)
        };
        Ok(Self {
            machines: (0..plan.devices).chain(plan.keeper()).map(machine).collect::<Result<_>>()?,
            dice: Dice::new(!plan.seed),
            plan,
            programs,
            sandbox,
            awake: BTreeSet::new(),
            asleep: BTreeSet::new(),
            promises: Promises::default(),
            typed_by_last_release: Vec::new(),
            number: 0,
            tally: BTreeMap::new(),
        })
    }

    /// Carries out the plan. Prints it, then the history as it happens, and last the verdict.
    pub(crate) fn perform(mut self) -> Outcome {
        println!("{}", self.plan);
        let title = format!("seed {}, space of {}", self.plan.seed, self.plan.devices);
        let ended = self.take_steps();
        let has_passed = ended.is_ok();
        if let Err(error) = ended {
            let error = if error.is::<Rule>() { error } else { error.context(Rule::FAILED) };
            println!("{title}: FAILED at {:.2?}. {error:#}", now());
            self.keep_evidence();
        } else {
            let writes = self.tally.get("writes acknowledged").unwrap_or(&0);
            println!("{title}: ok, {writes} writes in {:.0?}", now());
        }
        Outcome { has_passed, tally: self.tally }
    }

    fn keep_evidence(&mut self) {
        for machine in self.awake.iter().map(|device| &self.machines[*device]) {
            if let Ok(sync) = machine.api.get(&format!("{SPACE}/sync")) {
                let _ = fs::write(machine.file("sync.json"), format!("{sync:#}"));
            }
        }
        self.machines.iter_mut().for_each(Machine::kill);
        self.machines.iter().filter(|_| self.sandbox.is_some()).for_each(Machine::keep_data);
    }

    fn take_steps(&mut self) -> Result<()> {
        self.found()?;
        for step in self.plan.steps.clone() {
            self.disturb_keeper()?;
            self.write_everywhere()?;
            note(&format!("== {step:?}"));
            match step {
                Step::Sleep(device) => self.sleep(device)?,
                Step::Kill(device) => self.kill_while_writing(device)?,
                Step::Quit(device) => self.quit(device)?,
                Step::Wake(device) => self.wake(device)?,
                Step::Upgrade(device) => self.upgrade(device)?,
                Step::Save(device, saving) => self.save(device, saving)?,
                Step::Restore { device, from, waits } => self.restore(device, from, waits)?,
                Step::ExpelAt(device) => self.expel(device)?,
                Step::Compact => self.compact()?,
                Step::Meet => self.meet()?,
                Step::Relay => self.relay()?,
                Step::Wreck => self.wreck()?,
                Step::Recover => self.recover()?,
            }
        }
        Ok(())
    }

    fn found(&mut self) -> Result<()> {
        for device in 0..self.plan.devices {
            self.configure(device)?;
            self.wake(device)?;
            note(&format!("node {device} is {}", self.machines[device].peer));
        }
        if self.plan.keeper().is_some() {
            return self.found_private();
        }
        self.must(FOUNDER, &format!("space create {NAME} --access {}", self.plan.access))?;
        let founder = self.machines[FOUNDER].api;
        let ticket = until(|| founder.get(&format!("{SPACE}/ticket")))?;
        for (device, machine) in self.machines.iter().enumerate().skip(1) {
            let role = json!(if device == ADMIN { "admin" } else { "writer" });
            if device == ADMIN || self.plan.access != "open" {
                until(|| founder.put(&format!("{SPACE}/members/{}", machine.peer), &role))?;
            }
            until(|| machine.api.post("/v1/spaces/join", &ticket))?;
        }
        self.meet()
    }

    fn configure(&self, device: usize) -> Result<()> {
        let machine = &self.machines[device];
        let mut seeds: Vec<_> = self.machines.iter().map(Machine::address).collect();
        let address = seeds.remove(device);
        let settings = format!(
            "preset = 'local'\nmesh = 'devices-{}'\napi.listen = '127.0.0.1:{}'\n\
             network.mdns = false\nnetwork.listen = ['{address}']\nnetwork.seeds = {seeds:?}\n",
            self.plan.seed, machine.api.port
        );
        Ok(fs::write(machine.file("toml"), settings)?)
    }

    fn is_current(&self, device: usize) -> bool {
        self.machines[device].program == self.programs.current
    }

    fn wake(&mut self, device: usize) -> Result<()> {
        let machine = &mut self.machines[device];
        if self.asleep.remove(&device) {
            machine.signal("CONT")?;
        } else if !self.awake.contains(&device) {
            machine.spawn()?;
            machine.comes_up()?;
        }
        ensure!(machine.is_running(), "node {device} has ended: {}", machine.last_words());
        self.awake.insert(device);
        Ok(())
    }

    fn sleep(&mut self, device: usize) -> Result<()> {
        self.count("sleeps");
        if self.upholds(device) {
            self.note_shown(device)?;
        }
        self.awake.remove(&device);
        self.asleep.insert(device);
        self.machines[device].signal("STOP")
    }

    fn kill(&mut self, device: usize) {
        if self.awake.remove(&device) || self.asleep.remove(&device) {
            self.count("kills");
            self.machines[device].kill();
        }
    }

    fn quit(&mut self, device: usize) -> Result<()> {
        self.awake.remove(&device);
        self.machines[device].end("TERM").map(drop)
    }

    fn upgrade(&mut self, device: usize) -> Result<()> {
        if self.is_current(device) {
            return Ok(());
        }
        self.count("upgrades");
        if self.dice.one_in(2) {
            self.quit(device)?;
        } else {
            self.kill_while_writing(device)?;
        }
        self.machines[device].program.clone_from(&self.programs.current);
        self.wake(device)
    }

    fn save(&mut self, device: usize, saving: Saving) -> Result<()> {
        self.promises.on_save(device);
        match saving {
            Saving::Backup => self.must(device, "backup create device.backup"),
            Saving::Copy => self.machines[device].copy_folder(),
        }
    }

    fn restore(&mut self, device: usize, from: Saving, waits: bool) -> Result<()> {
        // The last release can neither wait nor take files.
        let current = self.awake.iter().filter(|one| self.is_current(**one)).count();
        if waits && self.is_current(device) && current > 1 {
            // A person's device waits for its keeper.
            self.wake_keeper()?;
            let api = self.machines[device].api;
            until(|| api.get(&format!("{SPACE}/wait?timeout_seconds=5"))).context(Rule::STUCK)?;
            self.promises.on_wait(device);
            self.count("waits");
        }
        self.kill(device);
        self.promises.on_restore(device);
        self.count("restores");
        if from == Saving::Copy {
            return self.machines[device].put_copy_back();
        }
        fs::remove_dir_all(self.machines[device].data())?;
        self.must(device, "backup restore device.backup")
    }

    /// Whether a device keeps the phone's writes when it hears of the expulsion. A restored one
    /// doesn't at first, and none does beside the last release.
    fn upholds(&self, device: usize) -> bool {
        let restores =
            |step: &Step| matches!(step, Step::Restore { device: one, .. } if *one == device);
        device != PHONE
            && self.promises.expelled().is_none()
            && self.plan.released.is_empty()
            && !self.plan.steps.iter().any(restores)
    }

    /// Notes the keys and letters that a device shows, and the files that it has.
    fn note_shown(&mut self, device: usize) -> Result<()> {
        let has_files = self.is_current(device);
        let view = until(|| notes::read(self.machines[device].api, has_files))?;
        for item in view.items {
            if !matches!(item, Item::File(number) if view.absent.contains(&number)) {
                self.promises.on_shown(device, Write::Add(item));
            }
        }
        Ok(())
    }

    fn expel(&mut self, expeller: usize) -> Result<()> {
        if self.plan.access == "open" && self.is_current(expeller) {
            // Only an earlier release expels from an open space.
            return Ok(());
        }
        self.note_shown(expeller)?;
        self.must(expeller, &format!("space expel {NAME} {}", self.machines[PHONE].peer))?;
        let upholders = (0..self.plan.devices).filter(|one| *one == expeller || self.upholds(*one));
        self.promises.on_expulsion(PHONE, &Vec::from_iter(upholders));
        self.count("expulsions");
        Ok(())
    }

    /// Runs a command that must succeed.
    fn must(&self, device: usize, line: &str) -> Result<()> {
        self.output_of(device, line).map(drop)
    }

    fn output_of(&self, device: usize, line: &str) -> Result<String> {
        let reply = self.machines[device].command(line, PATIENCE)?;
        ensure!(reply.is_ok(), "`aether {line}` at node {device}: {}", reply.errors);
        Ok(reply.output)
    }

    /// Makes a checkpoint, unless a device began with the last release. Then compacts the space,
    /// unless the founder refuses because it was restored and hasn't synced.
    fn compact(&self) -> Result<()> {
        let words = if self.plan.keeper().is_some() { private::WORDS } else { "" };
        if self.plan.released.is_empty() {
            self.must(FOUNDER, &format!("space checkpoint {NAME} {words}"))?;
        }
        match self.must(FOUNDER, &format!("space compact {NAME} {words}")) {
            Err(error) if error.to_string().contains("may run on a restored copy") => Ok(()),
            result => result,
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.tally.entry(what).or_default() += 1;
    }
}
