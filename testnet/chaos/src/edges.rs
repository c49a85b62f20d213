//! Carries out a plan for the edges of one site.
//!
//! Edges have no quorum, and their clients find them by DNS. So they are no
//! [`Workload`](crate::workloads::Workload), and have steps and laws of their own. They use the
//! ports of a real site, and run only in a [`Sandbox`].

mod authority;
pub(crate) mod browser;
mod origin;
pub(crate) mod places;
mod record;
pub(crate) mod resolver;
mod steps;
mod visitors;

use std::{collections::BTreeSet, fs, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};

use self::{browser::Browser, origin::Origins, record::Record, visitors::Visitors};
use crate::{
    clock::{self, PATIENCE, note, now, until},
    machine::Machine,
    proto::{
        edges::{
            Challenge, Change, Plan, Round, Source, Step,
            laws::{FALSE_ALARM, Judge, LIMIT},
            pages::Versions,
        },
        laws::Rule,
    },
    run::{Outcome, Programs},
    sandbox::Sandbox,
};

const HEALTH_PATH: &str = "/health";

pub(crate) struct Edges {
    plan: Plan,
    sandbox: Sandbox,
    /// One for each edge that may join.
    machines: Vec<Machine>,
    origins: Origins,
    record: Record,
    visitors: Visitors,
    /// `None` until the site is founded.
    ticket: Option<String>,
    /// The edges whose settings name the site's first origin.
    with_origin: BTreeSet<usize>,
    versions: Versions,
}

impl Edges {
    pub(crate) fn new(plan: Plan, programs: &Programs) -> Result<Self> {
        let sandbox = Sandbox::find().context("edges run only in namespaces of their own")?;
        let machine = |edge| {
            let mut machine = Machine::new(edge, &programs.current, Some(sandbox))?;
            machine.set_host(places::ORIGIN, places::origin_of(edge))?;
            Ok(machine)
        };
        let setting = &plan.setting;
        let record = Record::new(Judge::new(setting));
        let browser = match setting.https {
            Some(_) => authority::start(setting.renews, &record)?,
            None => Browser::default(),
        };
        let has_private_pages = setting.source != Source::Folder;
        Ok(Self {
            machines: (0..setting.near.len()).map(machine).collect::<Result<_>>()?,
            visitors: Visitors { record: record.clone(), browser, has_private_pages },
            plan,
            sandbox,
            origins: Origins::default(),
            record,
            ticket: None,
            with_origin: BTreeSet::from([0]),
            versions: Versions::new(),
        })
    }

    /// Carries out the plan. Prints it, then the history as it happens, and last the verdict.
    pub(crate) fn perform(mut self) -> Outcome {
        println!("{}", self.plan);
        if let Err(error) = self.take_rounds() {
            let rule = error.downcast_ref().copied().unwrap_or(Rule::FAILED);
            let causes = error.chain().skip(usize::from(error.is::<Rule>()));
            let causes: Vec<String> = causes.map(ToString::to_string).collect();
            self.record.judge().convict(now(), rule, causes.join(": "));
        }
        // From here on, the other threads wait for the judge.
        let record = self.record.clone();
        let mut judge = record.judge();
        judge.tally.insert("certificates issued", authority::issued());
        let has_passed = judge.breaches.is_empty();
        let title = format!("seed {}, site of {}", self.plan.seed, judge.facts.edges());
        clock::end_history();
        for (rule, (time, detail)) in &judge.breaches {
            println!("{title}: FAILED at {time:.2?}. {rule}: {detail}");
        }
        if has_passed {
            let wait = judge.longest_wait;
            println!("{title}: ok in {:.0?}; the longest wait was {wait:.1?}", now());
        } else {
            self.keep_evidence();
        }
        Outcome { has_passed, tally: judge.tally.clone() }
    }

    fn keep_evidence(&mut self) {
        for machine in &mut self.machines {
            let _ = machine.signal("CONT");
            for (path, file) in [("/v1/doctor", "doctor.json"), ("/v1/cdn/details", "site.json")] {
                if let Ok(answer) = machine.api.get(path) {
                    let _ = fs::write(machine.file(file), format!("{answer:#}"));
                }
            }
        }
        self.machines.iter_mut().for_each(Machine::kill);
    }

    fn take_rounds(&mut self) -> Result<()> {
        self.found()?;
        for round in self.plan.rounds.clone() {
            self.go_through(&round)?;
        }
        self.expect_no_alarm();
        Ok(())
    }

    fn found(&mut self) -> Result<()> {
        self.origins.start(0)?;
        self.record.judge().on_step(now(), Step::Join(0));
        self.join(0)?;
        self.set_up()?;
        self.record.judge().on_changed(Change::Purge, 0);
        for edge in 1..self.plan.setting.founders {
            self.record.judge().on_step(now(), Step::Join(edge));
            self.join(edge)?;
        }
        if self.plan.setting.source == Source::Folder {
            self.change(Change::Source, 0)?;
        }
        self.visitors.start(self.plan.seed);
        self.await_calm()
    }

    fn go_through(&mut self, round: &Round) -> Result<()> {
        for (index, step) in round.steps.iter().enumerate() {
            clock::pass(if index == 0 { 0 } else { round.gap });
            note(&format!("== {step:?}"));
            self.record.judge().on_step(now(), *step);
            self.take(*step)?;
        }
        clock::wait(Duration::from_secs(round.lasts), || false);
        self.wait(3 * LIMIT, Judge::has_heard_all)?;
        note("== the faults end");
        self.heal()?;
        self.await_calm()
    }

    /// Waits for the judge, and fails if an edge ends by itself. Returns `false` after `limit`.
    fn wait(&mut self, limit: Duration, holds: impl Fn(&Judge) -> bool) -> Result<bool> {
        let facts = self.record.judge().facts.clone();
        let mut ended = None;
        let has_held = clock::wait(limit, || {
            let mut started = (0..facts.edges()).filter(|edge| !facts.edge(*edge).is_down);
            ended = started.find(|edge| !self.machines[*edge].is_running());
            ended.is_some() || holds(&self.record.judge())
        });
        match ended {
            Some(edge) => bail!("edge {edge} has ended: {}", self.machines[edge].last_words()),
            None => Ok(has_held),
        }
    }

    fn await_calm(&mut self) -> Result<()> {
        let is_calm = self.wait(PATIENCE, |judge| judge.amiss().is_none())?;
        let mut judge = self.record.judge();
        if let Some(amiss) = judge.amiss().filter(|_| !is_calm) {
            return Err(anyhow::anyhow!(amiss).context(Rule::STUCK));
        }
        judge.on_calm(now());
        note("== the site is calm");
        Ok(())
    }

    fn await_api(&mut self, edge: usize) -> Result<()> {
        let machine = &mut self.machines[edge];
        ensure!(machine.comes_up()?, "edge {edge} has ended: {}", machine.last_words());
        Ok(())
    }

    /// Checks that `doctor` becomes content. A failed order may first have to be repeated.
    fn expect_no_alarm(&self) {
        let edges = self.record.judge().facts.edges();
        for (edge, machine) in self.machines[..edges].iter().enumerate() {
            let content = until(|| {
                let problems = visitors::problems(machine.api)?;
                ensure!(problems.is_empty(), "edge {edge}: {}", problems.join(", "));
                Ok(())
            });
            if let Err(error) = content {
                return self.record.judge().convict(now(), FALSE_ALARM, error.to_string());
            }
        }
    }

    fn join(&mut self, edge: usize) -> Result<()> {
        self.start(edge)?;
        self.visitors.watch(edge, self.machines[edge].api);
        Ok(())
    }

    /// Starts an edge, and doesn't wait for it: it may not be able to reach the others.
    fn start(&mut self, edge: usize) -> Result<()> {
        let machine = &self.machines[edge];
        let joined = self.record.judge().facts.edges();
        let others = (0..joined).filter(|other| *other != edge);
        let seeds: Vec<String> = others.map(|other| self.machines[other].address()).collect();
        let address = places::edge(edge);
        let near = self.plan.setting.near[edge].map(places::resolver);
        let near = near.into_iter().chain([places::doorstep(edge)]);
        let networks: Vec<String> = near.map(places::network).collect();
        let settings = format!(
            "preset = 'local'\nmesh = 'edges-{}'\napi.listen = '127.0.0.1:{}'\n\
             network.mdns = false\nnetwork.listen = ['{}']\nnetwork.seeds = {seeds:?}\n\
             [edge]\naddresses = ['{address}']\nnetworks = {networks:?}\ndns = '{address}:{}'\n\
             dns_servers = ['ns1.example.test', 'ns2.example.test']\n{}",
            self.plan.seed,
            machine.api.port,
            machine.address(),
            resolver::PORT,
            self.site_settings(edge),
        );
        fs::write(machine.file("toml"), settings)?;
        self.machines[edge].spawn()
    }

    /// Returns the end of the section `edge`, and the section `cdn`.
    fn site_settings(&self, edge: usize) -> String {
        let setting = &self.plan.setting;
        let address = places::edge(edge);
        let name =
            if setting.https == Some(Challenge::Dns) { places::WILDCARD } else { places::NAME };
        let mut settings = match setting.https {
            Some(_) => format!("[cdn]\ndomains = ['{name}']\n{}", authority::settings()),
            None => format!("dns_names = ['{name}']\n[cdn]\n"),
        };
        settings += &format!("listen = '{address}:{}'\n", self.visitors.browser.port());
        if setting.https == Some(Challenge::Http) {
            settings += &format!("redirect = '{address}:80'\n");
        }
        if let Some(ticket) = &self.ticket {
            settings += &format!("site = '{ticket}'\n");
        }
        if self.with_origin.contains(&edge) && setting.source != Source::Folder {
            settings += &format!("origin = ['{}']\n", origin::url(0));
            if setting.source == Source::CheckedOrigin {
                settings += &format!("health = '{HEALTH_PATH}'\n");
            }
        }
        settings
    }
}
