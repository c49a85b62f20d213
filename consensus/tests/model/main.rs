//! Model checking of the real protocol: exhaustive for two views, and sampled for four.
//!
//! `cargo test -p aether-mesh-consensus --test model -- --nocapture` prints the state counts. Where
//! there are too many states, `AETHER_SECONDS` sets the duration of the random walks, and
//! `AETHER_SEED` their seed.
//!
//! # The model
//!
//! There are four validators with equal stakes. Three are honest, and run the production `Simplex`.
//! The fourth is Byzantine and needs no state: it may send anything to anyone at any time.
//! Signatures are abstract and cannot be forged.
//!
//! - **The network** is the set of all messages ever sent. Each may be delivered to any validator
//!   in any order, any number of times, or never. It needs no state beyond each validator's sent
//!   messages.
//! - **The Byzantine validator** signs everything, so two honest votes make a quorum. In its view
//!   it may propose, on any existing block, one of two valid blocks or a block with a false parent
//!   view, and may send each validator a different one.
//! - **Time** does not pass. The timeout is zero, and fires all its stages at once whenever the
//!   model chooses.
//! - **The application** always has work, always builds the same block in a given view, and accepts
//!   every block immediately.
//! - **The store** is as slow as possible: except in random walks, nothing is ever reported as
//!   stored. A restarting validator finds either all finalized blocks on its disk, or none.
//! - **Bounds**: there are no proposals or timeouts after the last view. Earlier messages may still
//!   be delivered.
//!
//! # Why certificates can replace votes
//!
//! A single vote has one of four effects. First, it may complete a quorum. That is equivalent to
//! delivering the certificate, which is possible as soon as two honest validators have voted.
//! Second, a nullify vote may start a validator's timer, but in the model a timeout is always
//! possible. Third, it may reveal equivocation, which only the Byzantine validator commits, and
//! which only causes a report. Fourth, it may arrive late and trigger a reply, but that reply is
//! deliverable anyway. Random walks still deliver single votes.
//!
//! # Why deliveries can be batched
//!
//! A delivery is silent if the validator neither sends nor finalizes anything in response. No other
//! validator can observe a silent delivery, and messages never disappear. The delivery can
//! therefore be postponed until just before the validator acts, or further if the action does not
//! depend on it. A step consists of all deliveries up to an action, and is discarded if one of them
//! could be postponed. Proposals are delivered in their own view: an early proposal would wait, and
//! a late one has the same effect as delivering its block. A test checks that delivering everything
//! one by one, at any time, gives the same observable states.
//!
//! States that differ only in irrelevant details are merged: see `unsigned`. All validators know
//! the Byzantine validator from the start, so it does not matter who detects it. Random walks cover
//! detection.
//!
//! # Not modelled
//!
//! - Requests and replies, since the requested data is deliverable anyway. Likewise chunks, which
//!   are equivalent to a finalization and its blocks.
//! - Invalid blocks, verification time, and unequal stakes.
//! - Lost or restored logs: a restarted validator may vote immediately. Crashes within a step.
//! - Liveness.
//!
//! # State space size
//!
//! | the Byzantine validator leads | states | restarts |
//! |---|---|---|
//! | view 1 of two | 269,624 | none |
//! | view 2 of two | 634,807 | none |
//! | neither of two | 55,627 | none |
//! | neither of two | 924,046 | one |
//! | the only view | 10,348 | one |
//!
//! These tests take about 40 seconds in total, and random walks visit about 15,000 states per
//! second. Two larger models were checked once and passed: three views with honest leaders
//! (12,062,586 states, seven minutes), and two views with a Byzantine first leader and one restart
//! (4,708,361 states, 80 s).

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod event;
mod group;
mod node;
mod raft;
mod space;
mod table;
mod unsigned;
mod walk;

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use stateright::{Checker, CheckerBuilder, HasDiscoveries, Model};

use self::{
    event::{Delivery, Params},
    space::Space,
    walk::Walker,
};

const TWO_VIEWS: Params = Params { views: 2, restarts: 0, delivery: Delivery::Batches };
const ONE_VIEW: Params = Params { views: 1, ..TWO_VIEWS };

#[expect(clippy::disallowed_methods, reason = "the elapsed time is only printed")]
fn now() -> Instant {
    Instant::now()
}

/// Reads a number from an environment variable.
fn number(name: &str, usual: u64) -> u64 {
    let text = std::env::var(name).ok();
    text.map_or(usual, |text| text.parse().unwrap_or_else(|_| panic!("{name}: {text}")))
}

fn checker(space: Space) -> CheckerBuilder<Space> {
    space.checker().finish_when(HasDiscoveries::AnyFailures)
}

/// Explores all states, checking that every invariant holds and every goal state is reached.
fn exhaust(what: &str, params: Params, liar: u16) {
    let began = now();
    let checker = checker(Space::new(params, &[liar])).spawn_bfs().join();
    let (states, depth) = (checker.unique_state_count(), checker.max_depth());
    let (nodes, steps) = checker.model().table().len();
    let seconds = began.elapsed().as_secs_f64();
    println!("{what}: {states} states, at most {depth} steps away, in {seconds:.1} s");
    println!("{what}: a validator has {nodes} states and {steps} steps between them");
    checker.assert_properties();
}

#[test]
#[ignore = "long: explores every execution"]
fn two_views_of_which_a_liar_leads_the_first() {
    exhaust("a liar leads view 1", TWO_VIEWS, 0);
}

#[test]
#[ignore = "long: explores every execution"]
fn two_views_of_which_a_liar_leads_the_second() {
    exhaust("a liar leads view 2", TWO_VIEWS, 1);
}

#[test]
#[ignore = "long: explores every execution"]
fn two_views_of_which_a_liar_leads_neither() {
    exhaust("a liar leads neither view", TWO_VIEWS, 3);
}

#[test]
#[ignore = "long: explores every execution"]
fn somebody_restarts() {
    let restarts = 1;
    exhaust("one restarts, a liar leads", Params { restarts, ..ONE_VIEW }, 0);
    exhaust("one restarts, a liar leads neither view", Params { restarts, ..TWO_VIEWS }, 3);
}

#[test]
fn what_is_heard_in_silence_can_wait() {
    let seen = |params: Params, liar: u16| -> (usize, BTreeSet<u64>) {
        let checker = checker(Space::new(params, &[liar]).keeping_seen()).spawn_bfs().join();
        checker.assert_properties();
        (checker.unique_state_count(), checker.model().seen())
    };
    for (liar, restarts) in [(0, 0), (1, 1)] {
        let params = Params { restarts, ..ONE_VIEW };
        let (few, batches) = seen(params, liar);
        let (many, each) = seen(Params { delivery: Delivery::Each, ..params }, liar);
        println!("{few} states for {many}, of which {} can be told apart", each.len());
        assert!(batches == each, "a liar in place {liar}");
    }
}

#[test]
fn walks_through_four_views() {
    let began = now();
    let params = Params { views: 4, restarts: 2, delivery: Delivery::Votes };
    let time = Duration::from_secs(number("AETHER_SECONDS", aether_checks::size(1, 5)));
    let checker = checker(Space::new(params, &[0, 1, 2, 3])).timeout(time);
    let checker = checker.spawn_simulation(number("AETHER_SEED", 0), Walker).join();
    let (states, depth) = (checker.state_count(), checker.max_depth());
    let seconds = began.elapsed().as_secs_f64();
    println!("walks: {states} states, some again, at most {depth} steps away, in {seconds:.1} s");
    for property in checker.model().properties() {
        let name = property.name;
        if property.expectation.discovery_is_failure() {
            checker.assert_no_discovery(name);
        } else if checker.discovery(name).is_some() {
            println!("walks: {name}");
        }
    }
}
