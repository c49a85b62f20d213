//! Brings faults about, and ends them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use anyhow::{Result, ensure};

use super::{PATIENCE, Run};
use crate::{
    clock::{self, now},
    machine::Machine,
    process::tool,
    proto::{
        laws::{Law, NOTICE},
        plan::{Fault, Healing, Trouble},
    },
};

/// The numbers of machines that run a second copy of a node begin here.
const FIRST_TWIN: usize = 100;

/// What there is to know while a trouble lasts.
#[derive(Default)]
struct Scene {
    voters: BTreeSet<usize>,
    /// The writes that each node had shown when it was backed up.
    backups: BTreeMap<usize, BTreeSet<u64>>,
    /// The faults that have struck a voter, which `doctor` should name.
    visible: Vec<Fault>,
    twin: Option<Machine>,
}

impl Run {
    pub(super) fn go_through(&mut self, trouble: &Trouble) -> Result<()> {
        let mut scene = Scene { voters: self.voters()?, ..Scene::default() };
        if !trouble.faults.iter().any(|(fault, nodes)| self.can_strike(&scene, *fault, nodes)) {
            self.clients.note("left out".to_owned());
            return Ok(());
        }
        for node in trouble.struck(|fault| fault == Fault::RestoredDisk) {
            scene.backups.insert(node, self.clients.record().judge.held(node));
            self.must(node, &format!("backup create {}", self.machines[node].file("backup")))?;
            self.works_within(PATIENCE);
        }
        // Clients must be kept from a copy whose history was given up, so a later one is used.
        let is_first_history = self.counted("recoveries") + self.counted("restores") == 0;
        let is_taken = |fault| fault == Fault::FirstCopy && is_first_history;
        for node in trouble.struck(|fault| fault.is_copy() && !is_taken(fault)) {
            self.copy_folder(node)?;
            self.settle()?;
        }
        // What was acknowledged last is the most likely to be lost.
        self.clients.await_write(PATIENCE);
        for (fault, nodes) in &trouble.faults {
            if self.can_strike(&scene, *fault, nodes) {
                self.clients.note(format!("{fault:?} at {nodes:?}"));
                self.count("faults");
                self.strike(&mut scene, *fault, nodes)?;
            }
            clock::pass(trouble.gap);
        }
        clock::pass(1);
        if trouble.is_watched && !self.clients.attached().is_empty() {
            self.watch(&mut scene, trouble)?;
        }
        self.heal(scene, trouble)?;
        // A node can't know at once what a cut has done to its connections.
        if trouble.struck(|fault| matches!(fault, Fault::Cut | Fault::KeyTwice)).is_empty() {
            self.try_to_drain(trouble.drained)?;
        }
        if trouble.healing == Healing::Late {
            self.bring_back_late(trouble.abandoned())?;
        }
        Ok(())
    }

    /// Copies the founder's folder, if the plan needs that later.
    pub(super) fn take_first_copy(&mut self) -> Result<()> {
        let faults = self.plan.troubles().flat_map(|trouble| &trouble.faults);
        let copies = faults.filter(|(fault, _)| *fault == Fault::FirstCopy).count();
        if copies > 0 { self.copy_folder(0) } else { Ok(()) }
    }

    fn copy_folder(&mut self, node: usize) -> Result<()> {
        self.clients.note(format!("copy the folder of {node}"));
        self.machines[node].copy_folder()
    }

    fn can_strike(&self, scene: &Scene, fault: Fault, nodes: &[usize]) -> bool {
        match fault {
            Fault::Cut | Fault::FullDisk => self.sandbox.is_some(),
            Fault::Clock(_) => self.faketime.is_some(),
            // Each of the two processes would be the whole quorum of its shards.
            Fault::KeyTwice if self.plan.setting.has_lone_shards() => false,
            Fault::KeyTwice => scene.voters.len() >= 4 || !scene.voters.contains(&nodes[0]),
            _ => true,
        }
    }

    fn strike(&mut self, scene: &mut Scene, fault: Fault, nodes: &[usize]) -> Result<()> {
        if nodes.iter().any(|node| scene.voters.contains(node)) {
            scene.visible.push(fault);
        }
        if fault == Fault::Kill || fault.destroys() {
            nodes.iter().for_each(|node| self.kill(*node));
        }
        for node in nodes.iter().copied() {
            let machine = &mut self.machines[node];
            match (fault, self.sandbox) {
                (Fault::Pause, _) => {
                    self.clients.detach(node);
                    machine.signal("STOP")?;
                }
                (Fault::Cut, _) if nodes.len() == self.members.len() => self.cut(&[node])?,
                (Fault::Cut, _) => return self.cut(nodes),
                (Fault::Clock(seconds), _) => machine.set_clock(seconds)?,
                (Fault::FullDisk, Some(sandbox)) => {
                    self.until(|run| sandbox.fill_disk(&run.machines[node].name))?;
                }
                (Fault::KeyTwice, _) => scene.twin = Some(self.start_twin(node)?),
                // Disks are changed when their nodes return.
                _ if fault.destroys() => self.write_off(node),
                _ => {}
            }
        }
        Ok(())
    }

    fn cut(&self, nodes: &[usize]) -> Result<()> {
        let [inside, outside] = [true, false].map(|is_inside| {
            let side = self.members.iter().filter(|node| nodes.contains(node) == is_inside);
            side.map(|node| self.machines[*node].endpoint()).collect::<Vec<_>>()
        });
        let sandbox = self.sandbox.filter(|_| !outside.is_empty());
        sandbox.map_or(Ok(()), |sandbox| sandbox.cut(&inside, &outside))
    }

    fn start_twin(&mut self, node: usize) -> Result<Machine> {
        let mut twin = self.new_machine(FIRST_TWIN + usize::try_from(self.tally["faults"])?)?;
        self.stop(node)?;
        tool("cp", &["-a", &self.machines[node].data(), &twin.data()])?;
        self.configure(&twin, node, false)?;
        twin.spawn()?;
        self.start(node)?;
        // Either copy may be the one that steps aside.
        self.damaged.insert(node);
        Ok(twin)
    }

    /// Lets the faults last until the nodes have had their time to tell of them.
    fn watch(&mut self, scene: &mut Scene, trouble: &Trouble) -> Result<()> {
        let began = now();
        clock::pass(6);
        scene.visible.retain(|fault| trouble.has_witness(*fault, &self.members));
        let has_twin_ended = scene.twin.as_mut().is_some_and(|twin| !twin.is_running());
        if !scene.visible.is_empty() && !has_twin_ended {
            self.expect_named(&format!("{:?}", scene.visible));
        }
        self.hear_out(Law::Honest);
        if let Some(node) = trouble.drained.filter(|node| self.clients.attached().contains(node))
            && trouble.struck(|_| true).iter().any(|struck| *struck != node)
            && !clock::wait(NOTICE.saturating_sub(now() - began), || {
                clock::pass(2);
                !self.may_stop(node).unwrap_or(false)
            })
            && self.works_within(NOTICE / 3)
            && self.may_stop(node)?
        {
            self.stop_as_allowed(node)?;
        }
        Ok(())
    }

    /// Restarts a node while others still find their feet, if `drain` allows it.
    fn try_to_drain(&mut self, node: Option<usize>) -> Result<()> {
        if let Some(node) = node.filter(|node| self.clients.attached().contains(node))
            && self.clients.record().judge.excused.is_none()
            && self.works_within(NOTICE / 10)
            && self.may_stop(node)?
        {
            self.stop_as_allowed(node)?;
            self.bring_up(node)?;
        }
        Ok(())
    }

    fn heal(&mut self, mut scene: Scene, trouble: &Trouble) -> Result<()> {
        self.clients.note("the faults end".to_owned());
        scene.twin = None;
        let members = Vec::from_iter(self.members.iter().copied());
        for node in trouble.abandoned() {
            self.kill(*node);
            self.write_off(*node);
            self.members.remove(node);
        }
        self.sandbox.map(|sandbox| sandbox.reconnect()).transpose()?;
        for node in &members {
            let machine = &self.machines[*node];
            machine.set_clock(0)?;
            self.sandbox.map(|sandbox| sandbox.free_disk(&machine.name)).transpose()?;
            self.change_disk(&scene, trouble, *node, scene.backups.len() == members.len())?;
        }
        if !scene.backups.is_empty() && scene.voters.is_subset(&self.damaged) {
            // `backup restore` has said that all after the backup is lost.
            self.clients.record().judge.accept_loss();
        }
        for node in self.dice.some(members.len(), &members) {
            if !self.members.contains(&node) || self.clients.attached().contains(&node) {
                continue;
            }
            if self.machines[node].is_running() {
                self.machines[node].signal("CONT")?;
                self.serve(node);
            } else {
                self.bring_up(node)?;
            }
            clock::pass(trouble.gap);
            if trouble.gap > 0 || trouble.is_watched {
                clock::wait(NOTICE / 10, || self.clients.record().visited.contains_key(&node));
            }
            self.hear_out(Law::Kept);
            ensure!(!self.is_over(), "a law is broken");
        }
        Ok(())
    }

    /// Gives a node that is down the disk that the trouble has left it.
    fn change_disk(
        &mut self,
        scene: &Scene,
        trouble: &Trouble,
        node: usize,
        is_whole_mesh: bool,
    ) -> Result<()> {
        let has = |meant: Fault| trouble.struck(|fault| fault == meant).contains(&node);
        if has(Fault::LostDisk) {
            return self.machines[node].wipe();
        }
        if trouble.struck(Fault::is_copy).contains(&node) {
            return self.machines[node].put_copy_back();
        }
        if let Some(held) = scene.backups.get(&node) {
            fs::remove_dir_all(self.machines[node].data())?;
            let flag = if is_whole_mesh && scene.backups.len() > 1 { "--whole-mesh" } else { "" };
            let file = self.machines[node].file("backup");
            self.must(node, &format!("backup restore {file} {flag}"))?;
            if self.members.contains(&node) {
                self.clients.record().judge.set_held(node, held.clone());
            }
        }
        if has(Fault::FlippedBit) {
            let which = self.machines[node].flip_bit(&mut self.dice)?;
            self.clients.note(format!("flipped a bit: {which}"));
            self.write_off(node);
        }
        Ok(())
    }
}
