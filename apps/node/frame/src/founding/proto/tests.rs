//! Runs the rules with seeded starts, kills, slow rounds and one lost disk.

use std::collections::BTreeSet;

use super::*;

#[derive(Default)]
struct Node {
    is_up: bool,
    disk: Option<Copy>,
    /// The answers of the current round, which arrive one by one.
    answers: Vec<Answer>,
}

struct World {
    seed: u64,
    draws: u64,
    members: usize,
    /// The members, then one guest.
    nodes: Vec<Node>,
    founded: usize,
    opened: BTreeSet<String>,
    /// The nodes that have ever opened a copy, on any disk.
    openers: BTreeSet<usize>,
}

impl World {
    fn below(&mut self, limit: usize) -> usize {
        self.draws += 1;
        let mut hasher = std::hash::DefaultHasher::new();
        std::hash::Hash::hash(&[self.seed, self.draws], &mut hasher);
        usize::try_from(std::hash::Hasher::finish(&hasher) % limit as u64).unwrap()
    }

    /// Lets a node receive one answer or, if it has all of them, take its step.
    fn advance(&mut self, at: usize, progress: Progress) {
        if !self.nodes[at].is_up {
            return;
        }
        let mut others = (0..self.members).filter(|other| *other != at);
        if let Some(asked) = others.nth(self.nodes[at].answers.len()) {
            let Node { is_up, disk, .. } = &self.nodes[asked];
            let answer = disk.clone().map_or(Answer::Nothing, Answer::Has);
            let answer = if *is_up { answer } else { Answer::Unknown };
            return self.nodes[at].answers.push(answer);
        }
        let role = match at {
            0 => Role::First,
            _ if at < self.members => Role::Member,
            _ => Role::Guest,
        };
        let others = std::mem::take(&mut self.nodes[at].answers);
        let own = self.nodes[at].disk.clone();
        let joining = |id: String| Copy { id, ticket: String::new(), stage: Stage::Joining };
        let guest = Some(&self.nodes[self.members]).filter(|node| node.is_up && at < self.members);
        let guests = Vec::from_iter(guest.and_then(|node| node.disk.clone()).map(Answer::Has));
        let view = View { role, own: own.as_ref(), others: &others, guests: &guests };
        let step = view.next(progress);
        if matches!(step, Step::Found | Step::Join(_)) && view.is_founding() {
            assert!(!self.openers.contains(&at), "seed {}: {at} would vote twice", self.seed);
        }
        self.openers.extend((step == Step::Mark(Stage::Open)).then_some(at));
        let copy = match step {
            Step::Wait => return,
            Step::Found => {
                self.founded += 1;
                joining(self.founded.to_string())
            }
            Step::Join(copy) => joining(copy.id.clone()),
            Step::Mark(stage) => Copy { stage, ..own.unwrap() },
        };
        self.opened.extend((copy.stage == Stage::Open).then(|| copy.id.clone()));
        assert!(self.opened.len() <= 1, "seed {}: {:?} are open", self.seed, self.opened);
        self.nodes[at].disk = Some(copy);
    }
}

#[test]
fn an_only_member_founds_only_what_no_guest_may_have() {
    let open = Copy { id: "1".to_owned(), ticket: String::new(), stage: Stage::Open };
    for (answer, step) in [
        (Answer::Nothing, Step::Found),
        (Answer::Unknown, Step::Wait),
        (Answer::Has(open.clone()), Step::Join(&open)),
    ] {
        let guests = [Answer::Nothing, answer];
        let view = View { role: Role::First, own: None, others: &[], guests: &guests };
        assert_eq!(view.next(Progress::Pending), step);
        assert_eq!(view.is_founding(), step == Step::Found);
    }
}

#[test]
fn exactly_one_is_opened_in_any_order_with_kills_and_a_lost_disk() {
    let mut founded_again = 0;
    for seed in 0..aether_checks::size(2_000, 20_000) {
        let members = [2, 3, 5][seed % 3];
        let nodes = (0..=members).map(|_| Node::default()).collect();
        let opened = BTreeSet::new();
        let mut world = World {
            seed: seed as u64,
            draws: 0,
            members,
            nodes,
            founded: 0,
            opened,
            openers: BTreeSet::new(),
        };
        let wipe_at = world.below(20 * members);
        for turn in 0..30 * members {
            let at = world.below(members + 1);
            if turn == wipe_at {
                world.nodes[if seed % 2 == 0 { 0 } else { at }] = Node::default();
            }
            world.nodes[at].is_up = world.below(12) > 0;
            if !world.nodes[at].is_up {
                world.nodes[at].answers.clear();
            }
            let progress = [Progress::Stuck, Progress::Pending].get(world.below(8));
            for _ in 0..world.below(3 * members) {
                world.advance(at, progress.copied().unwrap_or(Progress::Complete));
            }
        }
        world.nodes.iter_mut().for_each(|node| node.is_up = true);
        for _ in 0..12 * members {
            (0..=members).for_each(|at| world.advance(at, Progress::Complete));
        }
        let is_open = |node: &Node| node.disk.as_ref().is_some_and(|own| own.stage == Stage::Open);
        assert!(world.nodes.iter().all(is_open), "seed {seed}: not all nodes have opened it");
        founded_again += usize::from(world.founded > 1);
    }
    assert!(
        founded_again > aether_checks::size(10, 100),
        "the founding was hardly ever interrupted"
    );
}
