//! Carries out a plan for the machines of several accounts, and checks six laws:
//!
//! - *Private*: an outsider or another account reads and changes exactly what its tickets name.
//! - *Met*: nodes with one secret meet, whoever is off and whatever their clocks say.
//! - *Shared*: sharing goes on without the inviter, after a move, and through a snapshot.
//! - *Ended*: used lines, former secrets, and tickets after a removal admit nobody.
//! - *Kept*: at each step of an upgrade, folders open, quorums hold and acknowledged writes remain.
//! - *Own*: no command reaches another folder's node.
//!
//! No check waits for nothing to happen. It waits for a refusal, or for an event that comes later.

mod accounts;
mod allowed;
mod belongings;
mod caller;
mod client;
mod friends;
mod members;
mod nodes;
mod outsiders;
mod replicas;
mod things;

use std::{collections::BTreeMap, fs};

use anyhow::Result;

use self::{belongings::Belongings, friends::Sharing, nodes::Node, replicas::Replicas};
use crate::{
    clock::{self, note, now},
    proto::{
        laws::Rule,
        privacy::{Plan, Step},
    },
    run::{Outcome, Programs},
    sandbox::Sandbox,
};

pub(crate) struct World {
    plan: Plan,
    /// At paths that every account can reach.
    programs: Programs,
    sandbox: Sandbox,
    /// Whether each account is a user of its own.
    has_users: bool,
    nodes: Vec<Node>,
    belongings: Belongings,
    /// The line that was used last.
    used_line: String,
    sharing: Sharing,
    replicas: Option<Replicas>,
    /// The last number that was given to a secret or an address.
    counter: u8,
    tally: BTreeMap<&'static str, u64>,
}

impl World {
    /// Carries out the plan. Prints it, then the history as it happens, and last the verdict.
    pub(crate) fn perform(mut self) -> Outcome {
        println!("{}", self.plan);
        let title = format!("seed {}, {:?}", self.plan.seed, self.plan.story);
        let needs_old = self.plan.places.iter().any(|place| place.is_released);
        if needs_old && self.programs.old_or_omit().is_none() {
            println!("{title}: left out");
            return Outcome { has_passed: true, tally: [("stories left out", 1)].into() };
        }
        let ended = self.take_steps();
        clock::end_history();
        let has_passed = ended.is_ok();
        if let Err(error) = ended {
            let error = if error.is::<Rule>() { error } else { error.context(Rule::FAILED) };
            println!("{title}: FAILED at {:.2?}. {error:#}", now());
            self.keep_evidence();
        } else {
            println!("{title}: ok, {} steps in {:.0?}", self.plan.steps.len(), now());
        }
        Outcome { has_passed, tally: self.tally }
    }

    fn take_steps(&mut self) -> Result<()> {
        self.count(self.plan.story.tally(), 1);
        self.count(self.plan.preset.tally(), 1);
        for step in self.plan.steps.clone() {
            note(&format!("== {step:?}"));
            self.take(step)?;
            self.count(step.tally(), 1);
        }
        Ok(())
    }

    fn take(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Start(node) => self.start(node),
            Step::Stop(node) => self.stop(node, "TERM"),
            Step::Kill(node) => self.stop(node, "KILL"),
            Step::ChangePorts(node) => self.change_ports(node),
            Step::ChangeAddress(node) => self.change_address(node),
            Step::Clock(node, seconds) => self.nodes[node].machine.set_clock(seconds),
            Step::Stow => self.stow(),
            Step::Join { node, inviter } => self.join(node, inviter),
            Step::PasteUsedLine(node) => self.paste_used_line(node),
            Step::Rekey(node) => self.rekey(node),
            Step::ChangeSecret(node) => self.change_secret(node),
            Step::Close { node, neighbour } => self.close(node, neighbour),
            Step::AwaitClosing => self.await_closing(),
            Step::Meet => self.meet(),
            Step::Found => self.found(),
            Step::Share { from, to } => self.share(from, to),
            Step::InviteReader(friend) => self.invite_reader(friend),
            Step::Snapshot => self.pass_snapshot(),
            Step::Exchange => self.exchange(),
            Step::Expel { friend, newcomer } => self.expel(friend, newcomer),
            Step::Audit(friend) => self.audit(friend),
            Step::Replicate(count) => self.replicate(count),
            Step::Upgrade(node) => self.upgrade(node),
            Step::CountWrites => self.count_writes(),
            Step::Knock { stranger, at } => self.knock(stranger, at),
            Step::Probe { node, transport, key_of } => self.probe(node, transport, key_of),
            Step::TryListeners => self.try_listeners(),
            Step::TakePort { taker, stopped } => self.take_port(taker, stopped),
        }
    }

    fn keep_evidence(&mut self) {
        for machine in self.running().into_iter().map(|node| &self.nodes[node].machine) {
            for report in ["status", "peers", "mesh", "doctor"] {
                if let Ok(json) = machine.api.get(&format!("/v1/{report}")) {
                    let _ = fs::write(machine.file(&format!("{report}.json")), format!("{json:#}"));
                }
            }
        }
        for node in &mut self.nodes {
            node.machine.kill();
            node.machine.keep_data();
        }
    }

    fn count(&mut self, what: &'static str, count: usize) {
        *self.tally.entry(what).or_default() += count as u64;
    }

    fn next_number(&mut self) -> u8 {
        self.counter += 1;
        self.counter
    }
}
