//! The client history of one queue or stream, and its checker.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// An item that the broker stored, with its task id or message sequence number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) item: usize,
    pub(crate) id: u64,
    pub(crate) sent: Duration,
    pub(crate) answered: Duration,
}

/// A task lease with its token, or a message delivery with its delivery count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    pub(crate) item: usize,
    pub(crate) id: u64,
    pub(crate) token: u64,
    pub(crate) asked: Duration,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Effects {
    pub(crate) sent: Vec<Sent>,
    pub(crate) grants: Vec<Grant>,
    /// The id, token and time of each accepted result or acknowledgement.
    pub(crate) accepted: Vec<(u64, u64, Duration)>,
    /// The lease token in each task's stored result. Messages have no result, and may be
    /// acknowledged twice.
    pub(crate) results: BTreeMap<u64, Option<u64>>,
}

impl Effects {
    /// Returns the number of items that are done.
    pub(crate) fn done(&self) -> usize {
        self.accepted.iter().map(|(id, ..)| id).collect::<BTreeSet<_>>().len()
    }

    /// Returns the violated guarantees. `counted` is the number of items that the broker reports.
    pub(crate) fn check(&self, counted: u64) -> Vec<&'static str> {
        let Self { sent, grants, accepted, results } = self;
        let sent_pairs = || sent.iter().flat_map(|one| sent.iter().map(move |other| (one, other)));
        let granted = |id: u64| grants.iter().filter(move |one| one.id == id);
        let first_sent = |id| sent.iter().filter(|one| one.id == id).map(|one| one.sent).min();
        let ids: BTreeSet<u64> = sent.iter().map(|one| one.id).collect();
        let tokens: BTreeSet<_> = grants.iter().map(|one| (one.id, one.token)).collect();
        let of_tasks = || accepted.iter().filter(|(id, ..)| results.contains_key(id));
        let broken = [
            (sent_pairs().any(|(a, b)| a.item == b.item && a.id != b.id), "is stored twice"),
            (sent_pairs().any(|(a, b)| a.item != b.item && a.id == b.id), "took another's place"),
            (
                sent_pairs().any(|(a, b)| Some(a.answered) < first_sent(b.id) && a.id > b.id),
                "is before one that was acknowledged earlier",
            ),
            (counted != ids.len() as u64, "is lost, or was never acknowledged"),
            (ids.iter().any(|id| accepted.iter().all(|(done, ..)| done != id)), "was never done"),
            (
                sent.iter().any(|one| granted(one.id).any(|grant| grant.item != one.item)),
                "has changed",
            ),
            (tokens.len() < grants.len(), "was handed out twice under one token"),
            (
                accepted.iter().any(|(id, _, time)| granted(*id).any(|one| one.asked > *time)),
                "was handed out after it was done",
            ),
            (
                of_tasks().any(|(id, token, _)| granted(*id).any(|one| one.token > *token)),
                "took a stale result",
            ),
            (of_tasks().any(|(id, token, _)| results[id] != Some(*token)), "has another result"),
        ];
        broken.into_iter().filter(|(is, _)| *is).map(|(_, what)| what).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_planted_fault_is_found() {
        let at = Duration::from_secs;
        let sound = Effects {
            sent: [1, 2]
                .map(|id| Sent {
                    item: id as usize,
                    id,
                    sent: at(2 * id),
                    answered: at(2 * id + 1),
                })
                .into(),
            grants: [1, 2].map(|id| Grant { item: id as usize, id, token: 5, asked: at(6) }).into(),
            accepted: vec![(1, 5, at(7)), (2, 5, at(7))],
            results: [(1, Some(5)), (2, Some(5))].into(),
        };
        assert_eq!((sound.check(2).len(), sound.check(1).len()), (0, 1));
        let finds = |expected: &str, plant: &dyn Fn(&mut Effects)| {
            let mut effects = sound.clone();
            plant(&mut effects);
            assert!(effects.check(2).iter().any(|one| one.contains(expected)), "{expected}");
        };
        finds("stored twice", &|all| all.sent[1].item = 1);
        finds("another's place", &|all| all.sent[1].id = 1);
        finds("acknowledged earlier", &|all| all.sent[0].sent = at(6));
        finds("never done", &|all| all.accepted.truncate(1));
        finds("changed", &|all| all.grants[0].item = 2);
        finds("one token", &|all| all.grants.push(all.grants[0]));
        finds("after it was done", &|all| all.grants[0].asked = at(8));
        finds("stale", &|all| all.grants.push(Grant { token: 6, ..all.grants[0] }));
        finds("another result", &|all| all.accepted.push((1, 4, at(7))));
    }
}
