//! Model checking of the real Raft core: three members, exhaustively within a budget of faults.
//!
//! # The model
//!
//! Replica 0 has just been elected. Messages and syncs wait in one queue, and happen in order
//! unless a *deviation* intervenes. Whenever the queue is empty, any *stimulus* that is left may
//! happen at any replica, with any one replica or none cut off until the queue is empty again.
//!
//! - **Stimuli**: an election timeout; at a leader also a heartbeat, a proposal, a read, and the
//!   removal of another member. A heartbeat promotes a learner, if there is one.
//! - **Deviations**, at any point: the next message or sync is set aside, to happen whenever the
//!   queue is empty, or never; a message is delivered and also set aside; a replica crashes, keeps
//!   any prefix of its unsynced writes, and restarts; or a stimulus, or something that was set
//!   aside, happens although the queue is not empty.
//! - **Time** does not pass, and all timeouts are zero. So no follower sticks to its leader, and no
//!   leader notices that it has lost its quorum: safety must depend on neither.
//!
//! The invariants: a term has one leader; it has all that earlier terms committed; all apply the
//! same entries; a committed entry is on a majority's disks; a read covers all that was committed
//! before it; every disk that a crash leaves passes `Stored::check`.
//!
//! Not modelled: snapshots, transfers, joining, lost disks and liveness. The simulation has those.
//!
//! # State space size
//!
//! | voters | elections | heartbeats | proposals | reads | removals | deviations | states |
//! |---|---|---|---|---|---|---|---|
//! | 3 | 2 | 0 | 0 | 0 | 1 | 1 | 19,163 |
//! | 3 | 1 | 0 | 0 | 0 | 1 | 2 | 61,496 |
//! | 2, and a learner | 2 | 1 | 1 | 0 | 0 | 1 | 60,575 |
//! | 3 | 1 | 0 | 1 | 1 | 0 | 1 | 24,663 |
//! | 3 | 3 | 0 | 1 | 1 | 1 | 0 | 73,080 |
//!
//! These take about 15 seconds of one core. Once no deviation is left, only the states with an
//! empty queue are counted, though the invariants are checked at every step.

mod world;

use std::sync::Arc;

use stateright::{Checker as _, HasDiscoveries, Model, Property};

use self::world::{Budget, Stimulus, World};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Next,
    SetAside,
    Duplicate,
    /// Lets what was set aside at this position happen.
    Resume(usize),
    /// Restarts a replica with so many of its unsynced writes.
    Crash(usize, usize),
    /// Stimulates a replica, and cuts one off.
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
                    // An election would fail at its pre-vote, and change nothing.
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
        // States without a choice need not be stored.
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

const NOTHING: Budget =
    Budget { elections: 0, heartbeats: 0, proposals: 0, reads: 0, removals: 0, deviations: 0 };

#[test]
fn a_voter_is_removed() {
    exhaust(3, Budget { elections: 2, removals: 1, deviations: 1, ..NOTHING });
    exhaust(3, Budget { elections: 1, removals: 1, deviations: 2, ..NOTHING });
}

#[test]
fn a_learner_is_promoted() {
    exhaust(2, Budget { elections: 2, heartbeats: 1, proposals: 1, deviations: 1, ..NOTHING });
}

#[test]
fn clients_write_and_read() {
    exhaust(3, Budget { elections: 1, proposals: 1, reads: 1, deviations: 1, ..NOTHING });
    exhaust(3, Budget { elections: 3, proposals: 1, reads: 1, removals: 1, ..NOTHING });
}
