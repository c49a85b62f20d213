//! What a seed draws for the edges of one site.
//!
//! A plan has rounds. A round's steps overlap, then all faults end, and the site must become calm
//! before the next round. No round destroys every copy of a setting, unless there is only one edge.
//!
//! There are one to five edges, which are also the site's name servers, and have each other's
//! addresses as seeds. While a cut lasts, an edge that starts reaches no other. Four visitors
//! follow DNS, verify certificates, and speak HTTP/1.0 over IPv4. No seed has partners, several
//! sites, wrong clocks or an earlier release.

pub(crate) mod facts;
pub(crate) mod laws;
pub(crate) mod pages;

use std::fmt;

use self::facts::Facts;
use super::dice::Dice;

const MAX_EDGES: usize = 5;
/// The number of networks in which visitors live.
pub(crate) const NETWORKS: usize = 3;
const ROUNDS: usize = 3;
/// An edge that has been alone for this long has given up every wait for the others.
const LONG_SECONDS: u64 = 13;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Origin,
    /// An origin with a path for health checks.
    CheckedOrigin,
    Folder,
}

/// How the authority validates the site's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Challenge {
    Http,
    TlsAlpn,
    /// The name is a wildcard.
    Dns,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// The first so many edges start together. The others join later.
    pub(crate) founders: usize,
    pub(crate) source: Source,
    /// `None` for plain HTTP.
    pub(crate) https: Option<Challenge>,
    /// Whether certificates last only a minute, so that they are renewed, or expire, amid faults.
    pub(crate) renews: bool,
    /// For each edge, the network of visitors that it is near.
    pub(crate) near: Vec<Option<usize>>,
}

/// How an origin is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    Refused,
    /// Its packets are dropped.
    Silent,
    /// It answers every request with status 503.
    Failing,
}

/// What the operator changes for the whole site. Responses tell the version of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Change {
    /// Names another origin, or publishes another folder.
    Source,
    Rules,
    /// Edits the page that all edges have stored, and purges it.
    Purge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Join(usize),
    Kill(usize),
    /// Sends SIGTERM.
    Stop(usize),
    /// Kills the edge, and starts it at once.
    Restart(usize),
    Freeze(usize),
    Drain(usize),
    /// The edge reaches no other edge, but visitors, the origin and the authority.
    Cut(usize),
    /// Restarts the edge with only its key, the site's ticket and the site's first origin.
    Wipe(usize),
    /// The same, without the key.
    LoseDisk(usize),
    FillDisk(usize),
    /// One edge loses the origin, or all do.
    LoseOrigin(Option<usize>, Outage),
    LoseAuthority,
    /// The operator makes a change at this edge.
    Change(Change, usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Round {
    pub(crate) steps: Vec<Step>,
    /// The seconds between two steps.
    pub(crate) gap: u64,
    /// The least number of seconds between the last step and the end of the faults.
    pub(crate) lasts: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) setting: Setting,
    pub(crate) rounds: Vec<Round>,
}

impl Plan {
    pub(crate) fn draw(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let setting = draw_setting(&mut dice);
        let mut facts = Facts::new(&setting);
        (0..setting.founders).for_each(|edge| facts.apply(Step::Join(edge)));
        facts.settle();
        let mut planner = Planner { dice, setting, facts, steps: Vec::new(), rounds: Vec::new() };
        (0..ROUNDS).for_each(|_| planner.round());
        Self { seed, setting: planner.setting, rounds: planner.rounds }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {:?}", self.seed, self.setting)?;
        self.rounds.iter().try_for_each(|round| write!(f, "\n  {round:?}"))
    }
}

fn draw_setting(dice: &mut Dice) -> Setting {
    use Challenge::{Dns, Http, TlsAlpn};
    let founders = dice.pick(&[1, 1, 2, 2, 2, 3, 3, 3, 4, MAX_EDGES]);
    let source = dice.pick(&[Source::Origin, Source::CheckedOrigin, Source::Folder]);
    let https = dice.pick(&[None, None, Some(Http), Some(TlsAlpn), Some(Dns)]);
    let renews = https.is_some() && dice.one_in(4);
    let near = (0..MAX_EDGES).map(|_| dice.one_in(2).then(|| dice.below(NETWORKS))).collect();
    Setting { founders, source, https, renews, near }
}

/// Draws steps, and follows what each leaves behind.
struct Planner {
    dice: Dice,
    setting: Setting,
    facts: Facts,
    /// The steps of the round that is being drawn.
    steps: Vec<Step>,
    rounds: Vec<Round>,
}

impl Planner {
    fn round(&mut self) {
        let mut lasts = 2;
        while self.steps.is_empty() {
            let edge = self.dice.below(self.facts.edges());
            match self.dice.below(8) {
                0 => {
                    self.take(Step::LoseAuthority);
                    self.take(Step::Join(self.facts.edges()));
                }
                1 => {
                    self.outdate_first_origin();
                    self.take(Step::Cut(edge));
                    let step = self.dice.pick(&[Step::Wipe(edge), Step::LoseDisk(edge)]);
                    self.take(step);
                    lasts = self.dice.pick(&[lasts, LONG_SECONDS]);
                }
                2 => {
                    self.take(Step::Change(Change::Source, edge));
                    let step = self.dice.pick(&[Step::Kill(edge), Step::LoseDisk(edge)]);
                    self.take(step);
                }
                3 => {
                    let outage = self.outage();
                    self.take(Step::LoseOrigin(Some(edge), outage));
                }
                _ => self.any_step(),
            }
        }
        for _ in 0..self.dice.below(4) {
            self.any_step();
        }
        self.end_round(lasts);
    }

    fn end_round(&mut self, lasts: u64) {
        let gap = self.dice.pick(&[0, 0, 1, 2]);
        self.rounds.push(Round { steps: std::mem::take(&mut self.steps), gap, lasts });
        self.facts.heal();
        self.facts.settle();
    }

    /// Changes the source in a round of its own, unless an earlier round has.
    fn outdate_first_origin(&mut self) {
        let mut steps = self.rounds.iter().flat_map(|round| &round.steps);
        if !steps.any(|step| matches!(step, Step::Change(Change::Source, _))) {
            let edge = self.dice.below(self.facts.edges());
            self.take(Step::Change(Change::Source, edge));
            self.end_round(0);
        }
    }

    fn outage(&mut self) -> Outage {
        // Only a health check tells a failing origin from pages that fail.
        let kinds = if self.setting.source == Source::CheckedOrigin { 3 } else { 2 };
        self.dice.pick(&[Outage::Refused, Outage::Silent, Outage::Failing][..kinds])
    }

    fn any_step(&mut self) {
        let edge = self.dice.below(self.facts.edges());
        let outage = self.outage();
        let step = self.dice.pick(&[
            Step::Join(self.facts.edges()),
            Step::Join(self.facts.edges()),
            Step::Kill(edge),
            Step::Stop(edge),
            Step::Restart(edge),
            Step::Freeze(edge),
            Step::Drain(edge),
            Step::Cut(edge),
            Step::Wipe(edge),
            Step::LoseDisk(edge),
            Step::FillDisk(edge),
            Step::LoseOrigin(Some(edge), outage),
            Step::LoseOrigin(None, outage),
            Step::LoseAuthority,
            Step::Change(Change::Source, edge),
            Step::Change(Change::Rules, edge),
            Step::Change(Change::Purge, edge),
        ]);
        self.take(step);
    }

    /// Adds a step to the round, if it can be taken.
    fn take(&mut self, step: Step) {
        let fits = match step {
            Step::Join(edge) => edge < MAX_EDGES,
            Step::LoseOrigin(..) => self.setting.source != Source::Folder,
            Step::LoseAuthority => self.setting.https.is_some(),
            _ => true,
        };
        if fits && self.facts.allows(step) && !self.steps.contains(&step) {
            self.facts.apply(step);
            self.steps.push(step);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_hundred_seeds_draw_every_step_and_every_size() {
        let plans: Vec<Plan> = (0..200).map(Plan::draw).collect();
        let text: String = plans.iter().map(Plan::to_string).collect();
        let words: BTreeSet<&str> = text.split(|letter: char| !letter.is_alphabetic()).collect();
        let wanted = "Join Kill Stop Restart Freeze Drain Cut Wipe LoseDisk FillDisk Refused \
            Silent Failing LoseAuthority Source Rules Purge Origin CheckedOrigin Folder Http \
            TlsAlpn Dns true";
        for word in wanted.split_whitespace() {
            assert!(words.contains(word), "no plan has {word}");
        }
        let sizes: BTreeSet<usize> = plans.iter().map(|plan| plan.setting.founders).collect();
        assert_eq!(sizes, (1..=MAX_EDGES).collect());
    }

    #[test]
    fn only_a_lone_edge_loses_the_settings() {
        for plan in (0..2000).map(Plan::draw) {
            let mut facts = Facts::new(&plan.setting);
            (0..plan.setting.founders).for_each(|edge| facts.apply(Step::Join(edge)));
            for round in &plan.rounds {
                facts.heal();
                facts.settle();
                round.steps.iter().for_each(|step| facts.apply(*step));
                assert!(!round.steps.is_empty() && facts.edges() <= MAX_EDGES, "{plan}");
                assert!(!facts.are_settings_lost() || facts.edges() == 1, "{plan}");
            }
        }
    }
}
