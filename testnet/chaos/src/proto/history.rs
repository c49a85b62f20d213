//! The client history of one key, and its linearizability check (Wing and Gong 1993, Lowe 2017).
//!
//! Every operation returns the key's previous value and version, and the version counts the puts.
//! So the operation after a write shows whether the write was lost or applied twice. Clients retry
//! until they get a response, so no outcome is unknown.
//!
//! Backtracking makes the search exponential in the number of concurrent operations. [`Pruned`]
//! avoids the backtracking.

use std::{collections::BTreeMap, fmt};

use todc_utils::{
    linearizability::{
        WGLChecker,
        history::{self, Action},
    },
    specifications::Specification,
};

/// The state of a key. Both numbers are 0 if it is absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Register {
    pub(crate) value: u64,
    /// The number of puts since the key was created.
    pub(crate) version: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Read,
    Put(u64),
    /// Compare-and-swap: adds one if the key has this value.
    Increment(u64),
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Response {
    /// The key's state before the request.
    pub(crate) found: Register,
    /// Whether an increment's comparison succeeded.
    pub(crate) is_swapped: bool,
}

impl Specification for Register {
    type State = Self;
    type Operation = (Request, Response);

    fn init() -> Self {
        Self::default()
    }

    fn apply((request, response): &Self::Operation, found: &Self) -> (bool, Self) {
        let put = |value| Self { value, version: found.version + 1 };
        let is_swapped = found.version > 0 && *request == Request::Increment(found.value);
        let next = match *request {
            Request::Put(value) => put(value),
            Request::Increment(value) if is_swapped => put(value + 1),
            Request::Read | Request::Increment(_) => *found,
            Request::Delete => Self::default(),
        };
        (*response == Response { found: *found, is_swapped }, next)
    }
}

/// A [`Register`] that rejects a write until all reads of its current state have been applied. Any
/// operation that leaves the state unchanged counts as a read.
///
/// It accepts the same histories as a plain register, because a key never has the same state twice,
/// except for being absent.
struct Pruned;

impl Specification for Pruned {
    /// The register, and the number of reads of its current state applied so far.
    type State = (Register, usize);
    /// An operation, and the number of reads in the history that observed the same state.
    type Operation = ((Request, Response), usize);

    fn init() -> Self::State {
        (Register::init(), 0)
    }

    fn apply((operation, readers): &Self::Operation, state: &Self::State) -> (bool, Self::State) {
        let &(found, done) = state;
        let (is_valid, next) = Register::apply(operation, &found);
        match found.version {
            0 => (is_valid, (next, 0)),
            _ if next == found => (is_valid, (next, done + 1)),
            _ => (is_valid && done == *readers, (next, 0)),
        }
    }
}

/// Calls and responses in real-time order.
#[derive(Debug, Default)]
pub(crate) struct History {
    operations: Vec<(Request, Option<Response>)>,
    /// Each event is an operation's index, with `None` for the call or `Some` for the response.
    events: Vec<(usize, Option<Response>)>,
}

impl History {
    /// Returns the number of operations.
    pub(crate) fn len(&self) -> usize {
        self.operations.len()
    }

    /// Records a request that is about to be sent, and returns its number.
    pub(crate) fn call(&mut self, request: Request) -> usize {
        self.events.push((self.len(), None));
        self.operations.push((request, None));
        self.len() - 1
    }

    pub(crate) fn answer(&mut self, operation: usize, response: Response) {
        self.operations[operation].1 = Some(response);
        self.events.push((operation, Some(response)));
    }

    /// Time and memory are at least quadratic in the length of the history.
    pub(crate) fn is_linearizable(&self) -> bool {
        let answered = |number: usize| {
            let (request, response) = self.operations[number];
            (request, response.expect("clients retry until they are answered"))
        };
        let mut readers = BTreeMap::new();
        for operation @ (_, Response { found, .. }) in (0..self.len()).map(answered) {
            let is_reader = Register::apply(&operation, &found).1 == found;
            *readers.entry(found).or_default() += usize::from(is_reader);
        }
        let actions = self.events.iter().map(|&(number, event)| {
            let operation = answered(number);
            let done = (operation, readers[&operation.1.found]);
            (number, if event.is_some() { Action::Response(done) } else { Action::Call(done) })
        });
        let check = WGLChecker::<Pruned>::is_linearizable;
        self.events.is_empty() || check(history::History::from_actions(actions.collect()))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.events.iter().try_for_each(|(number, event)| match event {
            None => writeln!(f, "{number} calls {:?}", self.operations[*number].0),
            Some(response) => writeln!(f, "{number} gets {response:?}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Bug {
        StaleRead,
        LostWrite,
        DoubleApply,
        /// A retried increment is executed again, and reports that its comparison failed.
        ForgottenAnswer,
    }

    fn response(value: u64, version: u64) -> Response {
        Response { found: Register { value, version }, is_swapped: false }
    }

    fn serve(request: Request, state: &mut Register) -> Response {
        let is_swapped = state.version > 0 && request == Request::Increment(state.value);
        let response = Response { found: *state, is_swapped };
        *state = Register::apply(&(request, response), state).1;
        response
    }

    /// Runs rounds of four concurrent requests against a store that triggers the bug once.
    fn history(bug: Option<Bug>) -> History {
        let mut history = History::default();
        let mut state = Register::default();
        let mut stale = state;
        for round in 1..=30 {
            let bug = bug.filter(|_| round == 20);
            let before = state;
            let last = if round % 7 == 0 { Request::Delete } else { Request::Put(100 * round) };
            let increment = Request::Increment(state.value);
            let requests = [Request::Read, increment, increment, last];
            // The requests take effect in the reverse order of their calls.
            let mut calls: Vec<_> = requests.iter().rev().map(|one| history.call(*one)).collect();
            calls.reverse();
            for (at, (request, call)) in requests.into_iter().zip(calls).enumerate() {
                let response = match (bug, at) {
                    (Some(Bug::StaleRead), 0) => serve(request, &mut stale),
                    (Some(Bug::LostWrite), 3) => serve(request, &mut { state }),
                    (Some(Bug::DoubleApply), 3) => [(); 2].map(|()| serve(request, &mut state))[0],
                    (Some(Bug::ForgottenAnswer), 1) => {
                        [(); 2].map(|()| serve(request, &mut state))[1]
                    }
                    _ => serve(request, &mut state),
                };
                history.answer(call, response);
            }
            stale = before;
        }
        history
    }

    #[test]
    fn a_correct_store_passes() {
        assert!(history(None).is_linearizable());
        assert!(History::default().is_linearizable());
    }

    #[test]
    fn each_planted_bug_is_found() {
        for bug in [Bug::StaleRead, Bug::LostWrite, Bug::DoubleApply, Bug::ForgottenAnswer] {
            assert!(!history(Some(bug)).is_linearizable(), "{bug:?}");
        }
    }

    /// Without pruning, the checker tries all subsets of the 40 reads before the slow operation.
    #[test]
    fn a_slow_answer_causes_no_search() {
        let mut history = History::default();
        let first = history.call(Request::Put(7));
        history.answer(first, response(0, 0));
        let second = history.call(Request::Put(8));
        let slow = history.call(Request::Read);
        history.answer(second, response(7, 1));
        for read in [(); 40].map(|()| history.call(Request::Read)) {
            history.answer(read, response(8, 2));
        }
        history.answer(slow, response(7, 1));
        assert!(history.is_linearizable());
    }

    #[test]
    fn a_read_may_miss_a_write_only_until_another_has_seen_it() {
        let old = response(0, 0);
        let new = response(7, 1);
        for (reads, is_linearizable) in [([old, new], true), ([new, old], false)] {
            let mut history = History::default();
            let put = history.call(Request::Put(7));
            for response in reads {
                let read = history.call(Request::Read);
                history.answer(read, response);
            }
            history.answer(put, old);
            assert_eq!(history.is_linearizable(), is_linearizable, "{history}");
        }
    }
}
