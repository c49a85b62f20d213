//! Model checking of the real Raft core: three members, exhaustively within a budget of faults.
//!
//! # The model
//!
//! Initially, replica 0 has just been elected. Messages and disk syncs wait in one queue, and are
//! processed in order unless a *deviation* (a fault or reordering) intervenes. Whenever the queue
//! is empty, any *stimulus* (an external event) left in the budget may occur at any replica. At
//! most one replica may then be partitioned from the others until the queue is empty again.
//!
//! - **Stimuli**: an election timeout or a proposal at a follower. At a leader, a heartbeat, a
//!   proposal, a read, or the removal of another member. A heartbeat promotes a learner, if there
//!   is one.
//! - **Deviations**, possible at any point: the next message or sync is deferred until some time
//!   when the queue is empty, or forever; a message is delivered and a duplicate is deferred; a
//!   replica crashes, keeps any prefix of its unsynced writes, and restarts; or a stimulus or a
//!   deferred event occurs while the queue is not empty.
//! - **Time** does not pass, and all timeouts are zero. So there is no leader stickiness, and no
//!   leader notices that it has lost its quorum. Safety must not depend on either mechanism.
//!
//! The invariants: each term has one leader; a leader has every entry committed in earlier terms;
//! all replicas apply the same entries; a committed entry is on a majority's disks; a read sees
//! everything committed before it; after any crash, the disk passes `Stored::check`.
//!
//! Not modelled: snapshots, transfers, joining, lost disks and liveness. The simulation has those.
//!
//! # State space size
//!
//! These are the budgets with `FULL_SIZE=1`. By default, four have an election or a deviation less.
//!
//! | voters | elections | heartbeats | proposals | reads | removals | deviations | states |
//! |---|---|---|---|---|---|---|---|
//! | 3 | 2 | 0 | 0 | 0 | 1 | 1 | 19,163 |
//! | 3 | 1 | 0 | 0 | 0 | 1 | 2 | 61,532 |
//! | 2, and a learner | 2 | 1 | 1 | 0 | 0 | 1 | 60,697 |
//! | 3 | 1 | 0 | 1 | 1 | 0 | 1 | 24,663 |
//! | 3 | 3 | 0 | 1 | 1 | 1 | 0 | 73,080 |
//! | 3 | 1 | 0 | 1, at a follower | 1 | 0 | 1 | 32,335 |
//! | 3 | 1 | 0 | 1, at a follower | 0 | 1 | 1 | 32,228 |
//! | 2, and a learner | 1 | 1 | 1, at a follower | 0 | 0 | 1 | 21,041 |
//!
//! These tests take about 30 seconds on one core. Once the budget of deviations is used up, only
//! states with an empty queue are counted, though the invariants are checked at every step.

mod world;

use std::sync::Arc;

use aether_checks::size;
use stateright::{Checker as _, HasDiscoveries, Model, Property};

use self::world::{Budget, Stimulus, World};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Next,
    SetAside,
    Duplicate,
    /// Processes the deferred message or sync at this index.
    Resume(usize),
    /// Restarts a replica, keeping the given number of its unsynced writes.
    Crash(usize, usize),
    /// Triggers a stimulus at a replica, and optionally partitions one replica from the others.
    Stimulate(usize, Stimulus, Option<usize>),
}

struct Space {
    voters: usize,
    budget: Budget,
}

impl Model for Space {
    type State = Arc<World>;
    type Action = Action;

    fn init_states(&self) -> Vec<Arc<World>> {
        vec![Arc::new(World::new(self.voters, self.budget))]
    }

    fn actions(&self, world: &Arc<World>, actions: &mut Vec<Action>) {
        let (is_idle, may_deviate) = (world.queue.is_empty(), world.budget.deviations > 0);
        if is_idle || may_deviate {
            actions.extend((0..world.aside.len()).map(Action::Resume));
        }
        if !is_idle {
            actions.push(Action::Next);
        }
        if !is_idle && may_deviate {
            actions.push(Action::SetAside);
            actions.extend(world.is_message_next().then_some(Action::Duplicate));
        }
        for n in 0..3 {
            if may_deviate {
                actions.extend((0..=world.unsynced(n)).map(|kept| Action::Crash(n, kept)));
            }
            for stimulus in world.stimuli(n) {
                if is_idle {
                    // An election at a partitioned replica would fail its pre-vote, and change
                    // nothing.
                    let is_useful = |cut: &_| stimulus != Stimulus::Election || *cut != Some(n);
                    let cuts = [None, Some(0), Some(1), Some(2)].into_iter().filter(is_useful);
                    actions.extend(cuts.map(|cut| Action::Stimulate(n, stimulus, cut)));
                } else if may_deviate {
                    actions.push(Action::Stimulate(n, stimulus, world.cut));
                }
            }
        }
    }

    fn next_state(&self, world: &Arc<World>, action: Action) -> Option<Arc<World>> {
        let mut world = World::clone(world);
        let deviates = match action {
            Action::Next => false,
            Action::Stimulate(..) | Action::Resume(_) => !world.queue.is_empty(),
            Action::SetAside | Action::Duplicate | Action::Crash(..) => true,
        };
        world.budget.deviations -= u8::from(deviates);
        match action {
            Action::Next => world.next(),
            Action::SetAside => world.aside.extend(world.queue.pop_front()),
            Action::Duplicate => {
                world.aside.extend(world.queue.front().cloned());
                world.next();
            }
            Action::Resume(position) => {
                let event = world.aside.remove(position);
                world.happen(event);
            }
            Action::Crash(n, kept) => world.crash(n, kept),
            Action::Stimulate(n, stimulus, cut) => world.stimulate(n, stimulus, cut),
        }
        // States with only one successor need not be stored.
        if world.budget.deviations == 0 {
            world.settle();
        }
        Some(Arc::new(world))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        type Check = fn(&Space, &Arc<World>) -> bool;
        let always = |name, check: Check| Property::always(name, check);
        let sometimes = |name, check: Check| Property::sometimes(name, check);
        vec![
            always("the invariants hold", |_, world| world.violation.is_none()),
            sometimes("a later leader commits, a change if one can happen", |space, world| {
                world.has_committed_late(space.voters < 3 || space.budget.removals > 0)
            }),
        ]
    }
}

/// Explores all states, checking that every invariant holds and every goal state is reached.
fn exhaust(voters: usize, budget: Budget) {
    let began = crate::now();
    let checker = Space { voters, budget }.checker().finish_when(HasDiscoveries::AnyFailures);
    let checker = checker.spawn_dfs().join();
    let (states, seconds) = (checker.unique_state_count(), began.elapsed().as_secs_f64());
    println!("{voters} voters, {budget:?}: {states} states in {seconds:.1} s");
    if let Some(path) = checker.discovery("the invariants hold") {
        let violation = path.last_state().violation;
        panic!("{violation:?} does not hold after {:?}", path.into_actions());
    }
    checker.assert_properties();
}

const NOTHING: Budget = Budget {
    elections: 0,
    heartbeats: 0,
    proposals: 0,
    forwarded: 0,
    reads: 0,
    removals: 0,
    deviations: 0,
};

#[test]
fn a_voter_is_removed() {
    exhaust(3, Budget { elections: 2, removals: 1, deviations: 1, ..NOTHING });
    exhaust(3, Budget { elections: 1, removals: 1, deviations: size(1, 2), ..NOTHING });
}

#[test]
fn a_learner_is_promoted() {
    let elections = size(1, 2);
    exhaust(2, Budget { elections, heartbeats: 1, proposals: 1, deviations: 1, ..NOTHING });
}

#[test]
fn clients_write_and_read() {
    exhaust(3, Budget { elections: 1, proposals: 1, reads: 1, deviations: 1, ..NOTHING });
    exhaust(3, Budget { elections: size(2, 3), proposals: 1, reads: 1, removals: 1, ..NOTHING });
}

#[test]
fn a_follower_commits_its_own_proposal() {
    let forwarded = Budget { elections: 1, forwarded: 1, deviations: 1, ..NOTHING };
    exhaust(3, Budget { reads: 1, ..forwarded });
    exhaust(3, Budget { removals: 1, deviations: size(0, 1), ..forwarded });
    exhaust(2, Budget { heartbeats: 1, ..forwarded });
}
