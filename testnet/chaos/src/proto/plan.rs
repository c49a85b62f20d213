//! What a seed draws: a setting, and the steps that follow the founding.
//!
//! Each seed turns on only some kinds of fault, so that rare combinations of those come up often.
//! No plan destroys every copy of the data. Half of the plans begin with old data, and some of
//! those replace every machine first.
//!
//! - *The setting* has one to seven nodes, which found by ticket, by elections from one validator,
//!   or by settings that may differ at first. Some may only follow, and one may run the last
//!   release. About one seed in four has links of 1, 2 or 10 Mbit/s. A ledger may have fees, and
//!   may choose its validators by stake.
//! - *The faults* come up to three at once: kills, pauses, cuts, wrong clocks, flipped bits, a key
//!   that runs twice, and disks that fill up, are lost, or return from a backup or a plain copy.
//! - *The operator* drains, restarts, upgrades, adds, removes and replaces nodes, restores a store,
//!   schedules rules that no release has, and expels a staked validator that has vanished. Commands
//!   are sometimes repeated or interrupted.
//!
//! # What the seeds leave out
//!
//! Seeds with a node of the last release only kill, pause and cut, and repeat requests unchanged. A
//! voter's key runs twice only among four or more voters, and never in a map with one copy of each
//! shard. Nodes talk by TCP and keep their disks in memory. A kill loses no unsynced write. Old
//! data moves over no link below 10 Mbit/s, and only one shard of a map gets old. Every stake is
//! one coin. Exports and a proof are checked only in the end, at two nodes. The words of `doctor`
//! aren't compared with the fault.

use std::{collections::BTreeSet, fmt};

use super::dice::Dice;

/// The most members at a time.
const MAX_MEMBERS: usize = 7;
/// The number of nodes that hold each shard.
const REPLICAS: usize = 3;
/// The most members that are replaced in turn. More would only take longer.
const MAX_RENEWED: usize = 4;
/// The narrowest link over which old data moves in a few seconds, in kbit/s.
const WIDE_ENOUGH: u32 = 10_000;
/// Tells the dice of a seed's past from those of its faults.
const PAST: u64 = 1 << 40;
const YEAR_SECONDS: i64 = 365 * 24 * 3600;

/// How a workload is replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Simplex,
    Raft,
    /// By many Raft groups, so that a node has only a part of the data.
    Shards,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Founding {
    Ticket,
    /// By one validator, to which the others are elected.
    Elections,
    /// By one validator of a ledger, after which coins are staked for the others.
    Stakes,
    Settings,
    /// By settings, which differ on this node at first.
    MistypedSettings(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) workload: &'static str,
    pub(crate) family: Family,
    pub(crate) nodes: usize,
    /// The first so many nodes vote, and the others follow.
    pub(crate) voters: usize,
    pub(crate) founding: Founding,
    /// The node that runs the last release until its first planned restart.
    pub(crate) released: Option<usize>,
    /// The rate of the links between nodes, in kbit/s, if they are narrow.
    pub(crate) narrow: Option<u32>,
    /// Whether the first nodes get past an election and a snapshot before the others join.
    pub(crate) is_aged: bool,
    pub(crate) has_fees: bool,
    /// The node that keeps no old blocks.
    pub(crate) pruning: Option<usize>,
}

impl Setting {
    /// Returns a young setting in which all nodes vote.
    pub(crate) const fn plain(workload: &'static str, family: Family, nodes: usize) -> Self {
        Self {
            workload,
            family,
            nodes,
            voters: nodes,
            founding: Founding::Ticket,
            released: None,
            narrow: None,
            is_aged: false,
            has_fees: false,
            pruning: None,
        }
    }

    pub(crate) fn is_ledger(&self) -> bool {
        self.workload == "ledger"
    }

    /// Returns the fewest voters that go on without one of them.
    pub(crate) fn enough_voters(&self) -> usize {
        if self.family == Family::Simplex { 4 } else { 3 }
    }

    pub(crate) const fn is_cluster(&self) -> bool {
        matches!(self.founding, Founding::Settings | Founding::MistypedSettings(_))
    }

    /// A cluster of one or two founders has one copy of each shard, however many nodes join.
    pub(crate) fn has_lone_shards(&self) -> bool {
        self.family == Family::Shards && self.is_cluster() && self.voters < REPLICAS
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    Kill,
    Pause,
    /// The nodes reach each other, and no other node.
    Cut,
    /// The clock is so many seconds ahead.
    Clock(i64),
    FullDisk,
    /// The node keeps only its key.
    LostDisk,
    /// The node returns from a backup that was taken before the trouble.
    RestoredDisk,
    /// The node returns on a plain copy of its folder from before the trouble, and isn't told.
    OldCopy,
    /// The same for the founder, with a copy from before the members grew.
    FirstCopy,
    FlippedBit,
    /// A copy of the data folder runs as a second node.
    KeyTwice,
}

impl Fault {
    pub(crate) const fn destroys(self) -> bool {
        matches!(self, Self::LostDisk | Self::RestoredDisk | Self::FlippedBit) || self.is_copy()
    }

    pub(crate) const fn is_copy(self) -> bool {
        matches!(self, Self::OldCopy | Self::FirstCopy)
    }
}

/// What becomes of the nodes that a trouble's first fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Healing {
    Soon,
    /// They return once the others have gone on without them.
    Late,
    Never,
}

/// Faults that overlap, and how the operator behaves meanwhile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Trouble {
    pub(crate) faults: Vec<(Fault, Vec<usize>)>,
    pub(crate) healing: Healing,
    /// Whether the faults last until `doctor` names them, and nodes that can't serve say so.
    pub(crate) is_watched: bool,
    /// The seconds between two faults, and between the healing of two nodes.
    pub(crate) gap: u64,
    /// A node that the operator stops in the meantime, if `drain` allows it.
    pub(crate) drained: Option<usize>,
}

impl Trouble {
    /// Returns the nodes that some kinds of fault strike.
    pub(crate) fn struck(&self, is_meant: impl Fn(Fault) -> bool) -> BTreeSet<usize> {
        let faults = self.faults.iter().filter(|(fault, _)| is_meant(*fault));
        faults.flat_map(|(_, nodes)| nodes).copied().collect()
    }

    /// Whether the members that still run can notice one of the faults. A clock shows only beside
    /// another, and a cut only between two of them.
    pub(crate) fn has_witness(&self, fault: Fault, members: &BTreeSet<usize>) -> bool {
        let stops = |other: Fault| matches!(other, Fault::Kill | Fault::Pause) || other.destroys();
        let running = members - &self.struck(stops);
        let struck = self.struck(|other| other == fault);
        match fault {
            Fault::Cut if struck != *members => {
                !running.is_disjoint(&struck) && !running.is_subset(&struck)
            }
            Fault::Cut | Fault::Clock(_) => running.len() > 1,
            _ => true,
        }
    }

    /// Returns the nodes that the operator gives up.
    pub(crate) fn abandoned(&self) -> &[usize] {
        if self.healing == Healing::Soon { &[] } else { &self.faults[0].1 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Trouble(Trouble),
    /// Drains, stops and starts a node, which upgrades one of the last release.
    Restart(usize),
    /// Drains a node, and gives it an empty disk.
    NewDisk(usize),
    Add(usize),
    Remove(usize),
    Replace {
        old: usize,
        new: usize,
    },
    /// A validator is lost for good with the wallet that has staked for it. The others expel it.
    Vanish(usize),
    /// Starts a store, map or broker over from its own backup, at this node.
    Rewind(usize),
    /// The governor schedules rules that no release has.
    UnknownRules,
}

/// A step of a drill. Which node it takes depends on what the status allows at the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exercise {
    NewDisk,
    Replace,
    /// Adds a fourth member, or removes one of four.
    Resize,
    Rewind,
    LoseTwo,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) setting: Setting,
    pub(crate) steps: Vec<Step>,
    /// What a drill has instead of steps.
    pub(crate) exercises: Vec<Exercise>,
}

impl Plan {
    /// Draws a plan for one of the named workloads.
    pub(crate) fn draw(seed: u64, workloads: &[(&'static str, Family)]) -> Self {
        let mut dice = Dice::new(seed);
        let mut past = Dice::new(seed ^ PAST);
        let setting = draw_past(&mut past, draw_setting(&mut dice, workloads));
        let mut planner = Planner::new(dice, setting);
        let opening = planner.opening(&mut past);
        let faults = planner.faults();
        let count = (2 + planner.dice.below(3)).saturating_sub(opening.len()).max(1);
        let steps = (1..=count).flat_map(|number| match planner.dice.one_in(4) {
            true => planner.procedure(),
            false => vec![Step::Trouble(planner.trouble(&faults, number == count))],
        });
        let mut steps: Vec<Step> = opening.into_iter().chain(steps).collect();
        if !matches!(steps.last(), Some(Step::Trouble(Trouble { healing: Healing::Never, .. }))) {
            steps.extend(planner.old_copy().map(Step::Trouble));
        }
        steps.extend(
            setting.released.filter(|node| planner.members.contains(node)).map(Step::Restart),
        );
        let is_narrow = planner.dice.one_in(4) && setting.released.is_none();
        let least = if setting.is_aged { WIDE_ENOUGH } else { 0 };
        let narrow = is_narrow.then(|| planner.dice.pick(&[1000, 2000, WIDE_ENOUGH]).max(least));
        Self { seed, setting: Setting { narrow, ..setting }, steps, exercises: Vec::new() }
    }

    /// Draws a drill: the procedures of Raft's workloads, which consecutive seeds take in turn.
    pub(crate) fn drill(seed: u64, workloads: &[(&'static str, Family)]) -> Self {
        use Exercise::{LoseTwo, NewDisk, Replace, Resize, Rewind};
        let mut workloads = workloads.to_vec();
        workloads.retain(|(_, family)| *family != Family::Simplex);
        let (workload, family) = workloads[(seed % workloads.len() as u64) as usize];
        let mut dice = Dice::new(seed);
        let nodes = 3 + dice.below(2);
        let setting = Setting { voters: 3, ..Setting::plain(workload, family, nodes) };
        let choices = [NewDisk, Replace, Resize, Resize, Rewind, LoseTwo];
        let exercises = (0..4).map(|_| dice.pick(&choices)).collect();
        Self { seed, setting, steps: Vec::new(), exercises }
    }

    pub(crate) const fn is_drill(&self) -> bool {
        !self.exercises.is_empty()
    }

    pub(crate) fn troubles(&self) -> impl Iterator<Item = &Trouble> {
        self.steps.iter().filter_map(|step| match step {
            Step::Trouble(trouble) => Some(trouble),
            _ => None,
        })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {:?}", self.seed, self.setting)?;
        self.exercises.iter().try_for_each(|exercise| write!(f, "\n  {exercise:?}"))?;
        self.steps.iter().try_for_each(|step| write!(f, "\n  {step:?}"))
    }
}

fn draw_setting(dice: &mut Dice, workloads: &[(&'static str, Family)]) -> Setting {
    let (workload, family) = dice.pick(workloads);
    let nodes = dice.pick(&[1, 1, 2, 2, 3, 3, 3, 4, 4, 4, 4, 5, 5, 6, MAX_MEMBERS]);
    let voters = if dice.one_in(3) { 1 + dice.below(nodes) } else { nodes };
    let released = (nodes > 1 && dice.one_in(8)).then(|| dice.below(nodes));
    let has_validators = family == Family::Simplex && voters > 1;
    let founding = match dice.below(9) {
        0 if has_validators && released.is_none() => Founding::MistypedSettings(dice.below(voters)),
        0..3 => Founding::Settings,
        3..6 if has_validators => Founding::Elections,
        _ => Founding::Ticket,
    };
    Setting { voters, founding, released, ..Setting::plain(workload, family, nodes) }
}

/// Draws a setting's age, and a ledger's terms. A cluster's settings have no terms.
fn draw_past(dice: &mut Dice, setting: Setting) -> Setting {
    let is_current = setting.released.is_none();
    let has_terms = setting.is_ledger() && !setting.is_cluster() && is_current;
    let is_aged = dice.one_in(2);
    let may_prune = is_aged && is_current && setting.family == Family::Simplex && setting.nodes > 1;
    let pruning = (may_prune && dice.one_in(3)).then(|| dice.below(setting.nodes));
    let has_fees = has_terms && dice.one_in(2);
    let founding = if has_terms && dice.one_in(2) { Founding::Stakes } else { setting.founding };
    Setting { founding, is_aged, has_fees, pruning, ..setting }
}

/// Draws steps, and follows who is a member after each.
struct Planner {
    dice: Dice,
    setting: Setting,
    members: Vec<usize>,
    /// The number of the next new node.
    next: usize,
}

impl Planner {
    fn new(dice: Dice, setting: Setting) -> Self {
        Self { dice, setting, members: (0..setting.nodes).collect(), next: setting.nodes }
    }

    /// Sometimes draws steps that come before all faults, while each voter still has its vote.
    fn opening(&mut self, dice: &mut Dice) -> Vec<Step> {
        let Setting { nodes, voters, founding, is_aged, released, .. } = self.setting;
        let has_spare = voters >= self.setting.enough_voters();
        if founding == Founding::Stakes && has_spare && !dice.one_in(3) {
            return vec![Step::Vanish(self.members.remove(dice.below(voters)))];
        }
        if !is_aged || released.is_some() || nodes > MAX_RENEWED || !dice.one_in(3) {
            return Vec::new();
        }
        if has_spare && dice.one_in(2) {
            return (0..nodes).map(Step::NewDisk).collect();
        }
        (0..nodes).flat_map(|node| self.replacement(node)).collect()
    }

    /// Draws the kinds of fault that are on. The last release gets only those that it survives.
    fn faults(&mut self) -> Vec<Fault> {
        use Fault::{
            Clock, Cut, FlippedBit, FullDisk, KeyTwice, Kill, LostDisk, Pause, RestoredDisk,
        };
        if self.setting.released.is_some() {
            return vec![Kill, Pause, Cut];
        }
        let clock = Clock(self.dice.pick(&[-120, 120, 3600, YEAR_SECONDS]));
        let others = [Pause, Cut, clock, FullDisk, LostDisk, RestoredDisk, FlippedBit, KeyTwice];
        let count = 1 + self.dice.below(4);
        let mut faults = self.dice.some(count, &others);
        // These two matter most beside the others.
        for fault in [Kill, LostDisk] {
            if !faults.contains(&fault) && self.dice.one_in(2) {
                faults.push(fault);
            }
        }
        faults
    }

    fn procedure(&mut self) -> Vec<Step> {
        let node = self.dice.pick(&self.members);
        let is_simplex = self.setting.family == Family::Simplex;
        let is_current = self.setting.released.is_none();
        let least = if is_simplex { 1 } else { REPLICAS };
        let step = match self.dice.below(6) {
            0 if is_current && self.keeps_a_copy(&[node].into()) => Step::NewDisk(node),
            1 if self.members.len() < MAX_MEMBERS => Step::Add(self.add()),
            2 if self.members.len() > least => {
                self.members.retain(|member| *member != node);
                Step::Remove(node)
            }
            3 => return self.replacement(node),
            4 if !is_simplex => Step::Rewind(node),
            4 if is_current && !self.setting.is_cluster() => Step::UnknownRules,
            _ => Step::Restart(node),
        };
        vec![step]
    }

    fn replacement(&mut self, old: usize) -> Vec<Step> {
        let mut steps = Vec::new();
        // A map lets a node go only if one stays for each replica.
        let is_wide = self.setting.family == Family::Shards && !self.setting.has_lone_shards();
        while is_wide && self.members.len() < REPLICAS {
            steps.push(Step::Add(self.add()));
        }
        self.members.retain(|member| *member != old);
        steps.push(Step::Replace { old, new: self.add() });
        steps
    }

    fn add(&mut self) -> usize {
        self.members.push(self.next);
        self.next += 1;
        self.next - 1
    }

    fn trouble(&mut self, faults: &[Fault], is_last: bool) -> Trouble {
        let mut attempts = 0;
        loop {
            // Some faults are never fair in some settings, such as a lone node's lost disk.
            attempts += 1;
            let faults = if attempts > 20 { &[Fault::Kill] } else { faults };
            let count = self.dice.pick(&[1, 1, 2, 2, 3]);
            let faults = self.dice.some(count, faults);
            let trouble = Trouble {
                faults: faults.into_iter().map(|fault| (fault, self.victims(fault))).collect(),
                healing: match self.dice.below(8) {
                    0 => Healing::Late,
                    1..4 if is_last => Healing::Never,
                    _ => Healing::Soon,
                },
                is_watched: self.dice.one_in(3),
                gap: self.dice.pick(&[0, 0, 1, 2]),
                drained: self.dice.one_in(3).then(|| self.dice.pick(&self.members)),
            };
            if self.is_fair(&trouble) {
                return trouble;
            }
        }
    }

    /// Sometimes draws a return on a plain copy. Only others can tell a node that its folder is
    /// old, so no further fault strikes meanwhile.
    fn old_copy(&mut self) -> Option<Trouble> {
        let is_fair =
            self.members.len() > 1 && self.setting.released.is_none() && self.keeps_all_shards(1);
        // A lone voter needs nobody's vote to go on from an old copy.
        if !is_fair || !self.dice.one_in(if self.setting.voters == 1 { 2 } else { 4 }) {
            return None;
        }
        let (fault, node) = match self.dice.below(3) {
            0 if self.members[0] == 0 && !self.setting.is_cluster() => (Fault::FirstCopy, 0),
            0 | 1 => (Fault::OldCopy, self.members[0]),
            _ => (Fault::OldCopy, self.dice.pick(&self.members)),
        };
        let faults = vec![(fault, vec![node])];
        Some(Trouble { faults, healing: Healing::Soon, is_watched: false, gap: 0, drained: None })
    }

    fn victims(&mut self, fault: Fault) -> Vec<usize> {
        let count = match self.dice.below(5) {
            _ if matches!(fault, Fault::KeyTwice | Fault::Clock(_)) => 1,
            0 => self.members.len(),
            1 => 1 + self.dice.below(self.members.len()),
            // The oldest member has often founded or led.
            2 => return vec![self.members[0]],
            _ => 1,
        };
        self.dice.some(count, &self.members)
    }

    /// Whether the laws can be asked to hold through a trouble.
    fn is_fair(&self, trouble: &Trouble) -> bool {
        let heals = trouble.healing == Healing::Soon;
        if !trouble.struck(|fault| fault == Fault::KeyTwice).is_empty() {
            // A key that runs twice uses up all that a group tolerates.
            return heals && trouble.faults.len() == 1 && self.members.len() > 1;
        }
        let restored = trouble.struck(|fault| fault == Fault::RestoredDisk);
        let damaged = trouble.struck(|fault| matches!(fault, Fault::LostDisk | Fault::FlippedBit));
        if restored.len() == self.members.len() {
            return heals && damaged.is_empty();
        }
        let mut lost = &restored | &damaged;
        lost.extend(trouble.abandoned());
        lost.is_empty() || (self.setting.released.is_none() && self.keeps_a_copy(&lost))
    }

    fn keeps_a_copy(&self, lost: &BTreeSet<usize>) -> bool {
        // The founders of a cluster start over if none of them has its data.
        let counts = |node: usize| !self.setting.is_cluster() || node < self.setting.voters;
        self.members.iter().any(|node| !lost.contains(node) && counts(*node))
            && self.keeps_all_shards(lost.len())
    }

    fn keeps_all_shards(&self, lost: usize) -> bool {
        let copies = if self.setting.has_lone_shards() { 1 } else { REPLICAS };
        self.setting.family != Family::Shards || lost < copies
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKLOADS: [(&str, Family); 3] =
        [("ledger", Family::Simplex), ("store", Family::Raft), ("map", Family::Shards)];

    fn plans() -> impl Iterator<Item = Plan> {
        (0..500).map(|seed| Plan::draw(seed, &WORKLOADS))
    }

    #[test]
    fn a_seed_always_draws_the_same_plan() {
        assert!(plans().eq(plans()));
    }

    #[test]
    fn five_hundred_seeds_draw_everything() {
        let text: String = plans().map(|plan| plan.to_string()).collect();
        let words = "ledger store map Ticket Elections MistypedSettings Kill Pause Cut Clock(- \
            FullDisk LostDisk RestoredDisk FlippedBit KeyTwice Soon Late Never Restart NewDisk Add \
            Remove Replace Rewind UnknownRules OldCopy FirstCopy Stakes Vanish";
        words.split(' ').for_each(|word| assert!(text.contains(word), "no plan has {word}"));
        let sizes: BTreeSet<usize> = plans().map(|plan| plan.setting.nodes).collect();
        assert!(sizes.into_iter().eq(1..=7));
        assert!(plans().any(|plan| plan.setting.voters < plan.setting.nodes));
        assert!(plans().any(|plan| plan.setting.released.is_some()));
        assert!(plans().any(|plan| plan.setting.narrow.is_some()));
        assert!(plans().any(|plan| plan.setting.has_fees));
        assert!(plans().any(|plan| plan.setting.pruning.is_some()));
    }

    #[test]
    fn each_workload_is_aged_and_then_loses_every_first_disk() {
        let renews = |plan: &Plan, node: usize| {
            let mut opening = plan.steps.iter().take(plan.setting.nodes);
            opening.any(|step| match step {
                Step::NewDisk(old) | Step::Replace { old, .. } => *old == node,
                _ => false,
            })
        };
        for (workload, _) in WORKLOADS {
            let aged = plans().filter(|plan| plan.setting.is_aged);
            let aged: Vec<_> = aged.filter(|plan| plan.setting.workload == workload).collect();
            assert!(aged.len() > 50, "{} plans age a {workload}", aged.len());
            let mut large = aged.iter().filter(|plan| plan.setting.nodes == MAX_RENEWED);
            assert!(large.any(|plan| (0..MAX_RENEWED).all(|node| renews(plan, node))));
        }
    }

    #[test]
    fn drills_take_the_workloads_of_raft_in_turn_and_draw_every_exercise() {
        for (first, workload) in [(0, "store"), (1, "map")] {
            let plans = (first..40).step_by(2).map(|seed| Plan::drill(seed, &WORKLOADS));
            assert!(plans.clone().all(|plan| plan.is_drill() && plan.setting.workload == workload));
            let drawn = plans.flat_map(|plan| plan.exercises).map(|one| format!("{one:?}"));
            assert_eq!(drawn.collect::<BTreeSet<_>>().len(), 5);
        }
    }

    #[test]
    fn cuts_and_clocks_show_only_between_members_that_run() {
        for (fault, struck, killed, expected) in [
            (Fault::Cut, vec![0], vec![1], true),
            (Fault::Cut, vec![0], vec![1, 2], false),
            (Fault::Cut, vec![0, 1], vec![2], false),
            (Fault::Cut, vec![0, 1, 2], vec![2], true),
            (Fault::Clock(120), vec![0], vec![1], true),
            (Fault::Clock(120), vec![0], vec![1, 2], false),
            (Fault::FullDisk, vec![0], vec![1, 2], true),
        ] {
            let faults = vec![(fault, struck), (Fault::Kill, killed)];
            let trouble =
                Trouble { faults, healing: Healing::Soon, is_watched: true, gap: 0, drained: None };
            assert_eq!(trouble.has_witness(fault, &[0, 1, 2].into()), expected, "{trouble:?}");
        }
    }

    #[test]
    fn steps_name_members_and_leave_a_copy() {
        for plan in plans() {
            let mut members: BTreeSet<usize> = (0..plan.setting.nodes).collect();
            for step in &plan.steps {
                let is_sound = match step {
                    Step::Add(node) => members.insert(*node),
                    Step::Remove(node) => members.remove(node),
                    Step::Vanish(node) => members.remove(node) && plan.setting.voters >= 4,
                    Step::Replace { old, new } => members.remove(old) && members.insert(*new),
                    Step::Restart(node) | Step::Rewind(node) => members.contains(node),
                    Step::NewDisk(node) => members.contains(node) && members.len() > 1,
                    Step::UnknownRules => plan.setting.family == Family::Simplex,
                    Step::Trouble(trouble) => {
                        let mut lost = trouble
                            .struck(|fault| fault.destroys() && fault != Fault::RestoredDisk);
                        lost.extend(trouble.abandoned());
                        trouble.struck(|_| true).is_subset(&members) && lost != members
                    }
                };
                assert!(is_sound && (1..=7).contains(&members.len()), "{step:?} in {plan}");
            }
        }
    }
}
