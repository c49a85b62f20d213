//! Gathering responses: querying nodes in order of preference until enough have responded.
//!
//! Each operation has its own instance of this state machine. A write needs one response, from its
//! coordinator; a read needs as many owners as its level requires.
//!
//! # Rules
//!
//! 1. **Fan-out.** As many nodes are queried at a time as responses are needed, in the given order.
//! 2. **Hedging.** For each node that declines, is unreachable, or doesn't respond within
//!    `patience`, the next is queried too. Late responses still count.
//! 3. **Retries.** A node that declined is retried after at least `pause`. If `rounds` is set, the
//!    gather fails once too few nodes have attempts left.
//! 4. **Termination.** A gather ends exactly once: on enough responses, on failure, or at its
//!    deadline. Each node counts once.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{Protocol, PublicKey, Time};

/// The configuration of a gather.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The number of responses required.
    pub need: usize,
    /// How long to wait for a node before also querying the next.
    pub patience: Duration,
    /// The delay before retrying a node that declined.
    pub pause: Duration,
    /// Maximum attempts per node. `None` retries until the deadline.
    pub rounds: Option<u32>,
    /// The time at which the gather fails.
    pub deadline: Time,
}

/// An input to a gather.
#[derive(Clone, Debug)]
pub enum Input<T> {
    /// A node responded.
    Said(PublicKey, T),
    /// A node declined or was unreachable.
    Declined(PublicKey),
    /// The deadline from `poll_timeout` has passed. Also pass this once to start.
    Timeout,
}

/// An action for the driver of a gather.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<T> {
    /// Send the request to this node.
    Ask(PublicKey),
    /// The gather succeeded with these responses, in arrival order.
    Done(Vec<(PublicKey, T)>),
    /// The gather failed, with only these responses.
    Short(Vec<(PublicKey, T)>),
}

/// The state of the request to one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestState {
    /// To be sent, but not before this time.
    Queued(Time),
    /// Sent, and considered late after this time.
    Sent(Time),
    /// Overdue, but the node may still respond.
    Late,
    Responded,
    /// The node declined every attempt.
    Exhausted,
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Gather<T> {
    config: Config,
    order: Vec<PublicKey>,
    nodes: BTreeMap<PublicKey, (RequestState, u32)>,
    responses: Vec<(PublicKey, T)>,
    is_finished: bool,
    outputs: VecDeque<Output<T>>,
}

impl<T> Gather<T> {
    /// Creates a gather that queries these nodes, in this order.
    pub fn new(config: Config, nodes: impl IntoIterator<Item = PublicKey>) -> Self {
        let order: Vec<PublicKey> = nodes.into_iter().collect();
        let nodes =
            order.iter().map(|node| (*node, (RequestState::Queued(Time::ZERO), 0))).collect();
        let (responses, outputs) = (Vec::new(), VecDeque::new());
        Self { config, order, nodes, responses, is_finished: false, outputs }
    }

    fn finish(&mut self, is_done: bool) {
        self.is_finished = true;
        let responses = std::mem::take(&mut self.responses);
        self.outputs.push_back(if is_done {
            Output::Done(responses)
        } else {
            Output::Short(responses)
        });
    }

    /// Sends the requests that are due, or ends the gather.
    fn advance(&mut self, now: Time) {
        for (state, _) in self.nodes.values_mut() {
            if matches!(state, RequestState::Sent(until) if *until <= now) {
                *state = RequestState::Late;
            }
        }
        let states = || self.nodes.values().map(|(state, _)| state);
        let sent = states().filter(|state| matches!(state, RequestState::Sent(_))).count();
        let open = states().filter(|state| **state != RequestState::Exhausted).count();
        if self.responses.len() >= self.config.need {
            return self.finish(true);
        }
        if now >= self.config.deadline || open < self.config.need {
            return self.finish(false);
        }
        let capacity = self.config.need.saturating_sub(self.responses.len() + sent);
        let is_due = |node: &&PublicKey| {
            let state = self.nodes.get(*node).map(|(state, _)| *state);
            state.is_some_and(|state| matches!(state, RequestState::Queued(at) if at <= now))
        };
        let next: Vec<PublicKey> =
            self.order.iter().filter(is_due).take(capacity).copied().collect();
        for node in next {
            if let Some((state, times)) = self.nodes.get_mut(&node) {
                (*state, *times) = (RequestState::Sent(now + self.config.patience), *times + 1);
                self.outputs.push_back(Output::Ask(node));
            }
        }
    }
}

impl<T> Protocol for Gather<T> {
    type Input = Input<T>;
    type Output = Output<T>;

    fn handle(&mut self, now: Time, input: Input<T>) {
        if self.is_finished {
            return;
        }
        match input {
            Input::Said(node, answer) => {
                if let Some((state, _)) = self.nodes.get_mut(&node)
                    && *state != RequestState::Responded
                {
                    *state = RequestState::Responded;
                    self.responses.push((node, answer));
                }
            }
            Input::Declined(node) => {
                if let Some((state, times)) = self.nodes.get_mut(&node)
                    && matches!(state, RequestState::Sent(_) | RequestState::Late)
                {
                    let is_spent = self.config.rounds.is_some_and(|rounds| *times >= rounds);
                    let again = RequestState::Queued(now + self.config.pause);
                    *state = if is_spent { RequestState::Exhausted } else { again };
                }
            }
            Input::Timeout => {}
        }
        self.advance(now);
    }

    fn poll_output(&mut self) -> Option<Output<T>> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.is_finished {
            return None;
        }
        let sent = self.nodes.values().filter_map(|(state, _)| match state {
            RequestState::Sent(until) => Some(*until),
            _ => None,
        });
        let outstanding = sent.clone().count() + self.responses.len();
        let waits = self.nodes.values().filter_map(|(state, _)| match state {
            // No request is due while enough are outstanding.
            RequestState::Queued(at) if outstanding < self.config.need => Some(*at),
            _ => None,
        });
        sent.chain(waits).chain([self.config.deadline]).min()
    }
}
