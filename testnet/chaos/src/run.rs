//! The operator, who carries out one plan, and knows only what the program and its guides say.

mod age;
mod books;
mod commands;
mod drill;
mod faults;
mod honesty;
mod nodes;
mod procedures;
mod recovery;
mod stakes;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};

use crate::{
    clients::Clients,
    clock::{self, PATIENCE, now},
    machine::{Machine, faketime_library},
    needs,
    proto::{
        dice::Dice,
        laws::Rule,
        plan::{Family, Fault, Plan, Step},
    },
    sandbox::Sandbox,
    workloads::{self, Workload},
};

pub(crate) struct Programs {
    pub(crate) current: PathBuf,
    pub(crate) old: Option<PathBuf>,
}

impl Programs {
    /// Returns the last release's program, or reports that there is none.
    pub(crate) fn old_or_omit(&self) -> Option<&PathBuf> {
        if self.old.is_none() {
            let reason = "a node of the last release needs its program: name it with --old";
            aether_checks::omit("chaos/old-release", reason);
        }
        self.old.as_ref()
    }
}

pub(crate) struct Outcome {
    pub(crate) has_passed: bool,
    pub(crate) tally: BTreeMap<&'static str, u64>,
}

pub(crate) struct Run {
    plan: Plan,
    workload: &'static dyn Workload,
    programs: Programs,
    sandbox: Option<Sandbox>,
    /// The library for wrong clocks, if the plan has any.
    faketime: Option<String>,
    /// For the details that a plan leaves open.
    dice: Dice,
    machines: Vec<Machine>,
    clients: Clients,
    /// The nodes that are expected to serve once all faults have healed.
    members: BTreeSet<usize>,
    /// The nodes that have lost data, or were given up, since all members last served.
    damaged: BTreeSet<usize>,
    /// Whether clients are kept away from all nodes.
    is_closed: bool,
    /// The first ticket since the founding, or since the last restore or recovery.
    ticket: String,
    tally: BTreeMap<&'static str, u64>,
}

impl Run {
    pub(crate) fn new(plan: Plan, programs: Programs) -> Result<Self> {
        let workload = workloads::ALL.into_iter().find(|one| one.name() == plan.setting.workload);
        let workload = workload.context("the plan names no workload")?;
        let has = |is_meant: fn(Fault) -> bool| {
            plan.troubles().any(|trouble| !trouble.struck(is_meant).is_empty())
        };
        let sandbox = Sandbox::find();
        let needs_sandbox = has(|fault| matches!(fault, Fault::Cut | Fault::FullDisk));
        if sandbox.is_none() && (needs_sandbox || plan.setting.narrow.is_some()) {
            needs::NAMESPACES.omit();
        }
        let sets_clocks = has(|fault| matches!(fault, Fault::Clock(_))) && needs::CLOCKS.check();
        Ok(Self {
            workload,
            programs,
            sandbox,
            faketime: sets_clocks.then(faketime_library).transpose()?,
            dice: Dice::new(!plan.seed),
            machines: Vec::new(),
            clients: Clients::new(workload),
            members: BTreeSet::new(),
            damaged: BTreeSet::new(),
            is_closed: false,
            ticket: String::new(),
            tally: BTreeMap::new(),
            plan,
        })
    }

    /// Carries out the plan. Prints it, then the history as it happens, and last the verdict.
    pub(crate) fn perform(mut self) -> Outcome {
        println!("{}", self.plan);
        self.clients.roam(&self.plan);
        if let Err(error) = self.take_steps()
            && !self.is_over()
        {
            let rule = error.downcast_ref::<Rule>().copied();
            let causes = error.chain().skip(usize::from(rule.is_some())).map(ToString::to_string);
            self.convict(rule.unwrap_or(Rule::FAILED), causes.collect::<Vec<_>>().join(": "));
        }
        self.clients.attached().into_iter().for_each(|node| self.clients.detach(node));
        if self.has_failed() {
            self.members.iter().for_each(|node| self.note_doctor(*node));
            self.keep_evidence();
        }
        let record = self.clients.record();
        let Plan { seed, setting, .. } = self.plan;
        let title = format!("seed {seed}, {} of {}", setting.workload, setting.nodes);
        for (rule, (time, detail)) in &record.judge.breaches {
            let detail = record.with_names(detail.clone());
            println!("{title}: FAILED at {time:.2?}. {rule}: {detail}");
        }
        let has_passed = record.judge.breaches.is_empty();
        if has_passed {
            println!("{title}: ok, {} writes in {:.0?}", record.acknowledged, now());
        }
        self.tally.insert("writes acknowledged", record.acknowledged);
        self.tally.insert("payments through a balancer", record.balanced);
        self.tally.insert("requests with ids answered", record.requests);
        self.tally.insert("payments looked up at nodes that weren't ready", record.unready_answers);
        Outcome { has_passed, tally: self.tally }
    }

    /// Saves what the nodes report and their data, as far as it can: the disks end with the seed.
    fn keep_evidence(&mut self) {
        for machine in &self.machines {
            if let Ok(health) = machine.api.get("/v1/replication/health") {
                let _ = fs::write(machine.file("health.json"), format!("{health:#}"));
            }
        }
        self.machines.iter_mut().for_each(Machine::kill);
        self.machines.iter().filter(|_| self.sandbox.is_some()).for_each(Machine::keep_data);
    }

    fn take_steps(&mut self) -> Result<()> {
        if self.plan.is_drill() {
            return self.drill();
        }
        self.found()?;
        self.settle()?;
        for step in self.plan.steps.clone() {
            if self.has_failed() {
                return Ok(());
            }
            self.clients.note(format!("== {step:?}"));
            match step {
                Step::Trouble(trouble) => self.go_through(&trouble)?,
                Step::Restart(node) => self.restart(node)?,
                Step::NewDisk(node) => self.give_new_disk(node)?,
                Step::Add(node) => self.add(node)?,
                Step::Remove(node) => self.remove(node)?,
                Step::Replace { old, new } => self.replace(old, new)?,
                Step::Vanish(node) => self.vanish(node)?,
                Step::Rewind(node) => self.rewind(node)?,
                Step::UnknownRules => self.schedule_unknown_rules(),
            }
            self.settle()?;
        }
        self.check_block_time();
        self.close_books()
    }

    fn is_simplex(&self) -> bool {
        self.workload.family() == Family::Simplex
    }

    fn is_sharded(&self) -> bool {
        self.workload.family() == Family::Shards
    }

    fn has_failed(&self) -> bool {
        !self.clients.record().judge.breaches.is_empty()
    }

    fn is_over(&self) -> bool {
        self.clients.record().judge.is_over()
    }

    fn convict(&self, rule: Rule, detail: String) {
        self.clients.record().judge.convict(now(), rule, detail);
    }

    fn count(&mut self, what: &'static str) {
        *self.tally.entry(what).or_default() += 1;
    }

    fn counted(&self, what: &str) -> u64 {
        self.tally.get(what).copied().unwrap_or(0)
    }

    /// Repeats an attempt until it succeeds, and fails with its last error.
    fn until<T>(&mut self, mut attempt: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        let mut last = None;
        clock::wait(PATIENCE, || last.insert(attempt(self)).is_ok() || self.is_over());
        ensure!(!self.is_over(), "a law is broken");
        last.expect("a wait makes at least one attempt")
    }

    /// Waits until some node has answered a new write and a read.
    fn works_within(&self, limit: Duration) -> bool {
        let began = now();
        clock::wait(limit, || self.is_over() || self.clients.record().worked > began)
    }
}
