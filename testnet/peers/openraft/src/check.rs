//! The history that clients saw, and its check for linearizability (Wing, Gong and Lowe).

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use todc_utils::{Action, WGLChecker, specifications::Specification};

use crate::registers::{KEYS, Registers, Request};

/// Calls (`None`) and replies, in the order in which they happened.
#[derive(Default)]
pub(crate) struct History(pub(crate) Vec<(Request, Option<u64>)>);

impl History {
    pub(crate) fn calls(&self) -> usize {
        self.0.iter().filter(|(_, reply)| reply.is_none()).count()
    }

    /// Returns the replies by request id.
    pub(crate) fn replies(&self) -> BTreeMap<u64, u64> {
        self.0.iter().filter_map(|(request, reply)| Some((request.id, (*reply)?))).collect()
    }

    /// Checks each register on its own, which suffices since linearizability is local.
    ///
    /// An unanswered request may take effect at any later time, or never. Trying both for each is
    /// exponential, so the final state says which did. A wrong hint can only make the check fail.
    pub(crate) fn check(&self, last: &Registers) -> Result<()> {
        let answered = self.replies();
        for key in 0..KEYS {
            let (mut actions, mut late) = (Vec::new(), Vec::new());
            for (request, reply) in self.0.iter().filter(|(request, _)| request.key == key) {
                let (id, process) = (&request.id, request.id as usize);
                let Some(value) = answered.get(id).or(last.replies.get(id)) else { continue };
                let action = if reply.is_some() { Action::Response } else { Action::Call };
                actions.push((process, action((*request, *value))));
                if !answered.contains_key(id) {
                    late.push((process, Action::Response((*request, *value))));
                }
            }
            actions.append(&mut late);
            let history = todc_utils::History::from_actions(actions);
            let is_linearizable = WGLChecker::<Register>::is_linearizable(history);
            ensure!(is_linearizable, "register {key} is not linearizable");
        }
        Ok(())
    }
}

struct Register;

impl Specification for Register {
    type State = u64;
    type Operation = (Request, u64);

    fn init() -> u64 {
        0
    }

    fn apply((request, reply): &(Request, u64), value: &u64) -> (bool, u64) {
        (reply == value, request.after(*value))
    }
}
