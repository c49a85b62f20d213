//! The client history of one queue or stream, and its checker.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

/// An item that the broker stored, with its task id or message sequence number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) item: usize,
    pub(super) id: u64,
    pub(super) sent: Instant,
    pub(super) answered: Instant,
}

/// A task lease with its token, or a message delivery with its delivery count.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grant {
    pub(super) item: usize,
    pub(super) id: u64,
    pub(super) token: u64,
    pub(super) asked: Instant,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Effects {
    pub(super) sent: Vec<Sent>,
    pub(super) grants: Vec<Grant>,
    /// The id, token and time of each accepted result or acknowledgement.
    pub(super) accepted: Vec<(u64, u64, Instant)>,
    /// The lease token in each task's stored result. Messages have no result, and may be
    /// acknowledged twice.
    pub(super) results: BTreeMap<u64, Option<u64>>,
}

impl Effects {
    /// Returns the number of items that are done.
    pub(super) fn done(&self) -> usize {
        self.accepted.iter().map(|it| it.0).collect::<BTreeSet<_>>().len()
    }

    /// Returns the violated guarantees. `counted` is the number of items that the broker reports.
    pub(super) fn check(&self, counted: u64) -> Vec<&'static str> {
        let Self { sent, grants, accepted, results } = self;
        let sent_pairs = || sent.iter().flat_map(|one| sent.iter().map(move |other| (one, other)));
        let granted = |id: u64| grants.iter().filter(move |it| it.id == id);
        let first_sent = |id| sent.iter().filter(|it| it.id == id).map(|it| it.sent).min();
        let ids: BTreeSet<u64> = sent.iter().map(|it| it.id).collect();
        let tokens: BTreeSet<_> = grants.iter().map(|it| (it.id, it.token)).collect();
        let of_tasks = || accepted.iter().filter(|it| results.contains_key(&it.0));
        let broken = [
            (sent_pairs().any(|(a, b)| a.item == b.item && a.id != b.id), "is stored twice"),
            (sent_pairs().any(|(a, b)| a.item != b.item && a.id == b.id), "took another's place"),
            (
                sent_pairs().any(|(a, b)| Some(a.answered) < first_sent(b.id) && a.id > b.id),
                "is before one that was acknowledged earlier",
            ),
            (counted != ids.len() as u64, "is lost, or was never acknowledged"),
            (ids.iter().any(|id| accepted.iter().all(|it| it.0 != *id)), "was never done"),
            (
                sent.iter().any(|it| granted(it.id).any(|grant| grant.item != it.item)),
                "has changed",
            ),
            (tokens.len() < grants.len(), "was handed out twice under one token"),
            (
                accepted.iter().any(|(id, _, time)| granted(*id).any(|it| it.asked > *time)),
                "was handed out after it was done",
            ),
            (
                of_tasks().any(|(id, token, _)| granted(*id).any(|it| it.token > *token)),
                "took a stale result",
            ),
            (of_tasks().any(|(id, token, _)| results[id] != Some(*token)), "has another result"),
        ];
        broken.into_iter().filter(|(is, _)| *is).map(|(_, what)| what).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_planted_fault_is_found() {
        let start = crate::lab::now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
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
            assert!(effects.check(2).iter().any(|it| it.contains(expected)), "{expected}");
        };
        finds("stored twice", &|it| it.sent[1].item = 1);
        finds("another's place", &|it| it.sent[1].id = 1);
        finds("acknowledged earlier", &|it| it.sent[0].sent = at(6));
        finds("never done", &|it| it.accepted.truncate(1));
        finds("changed", &|it| it.grants[0].item = 2);
        finds("one token", &|it| it.grants.push(it.grants[0]));
        finds("after it was done", &|it| it.grants[0].asked = at(8));
        finds("stale", &|it| it.grants.push(Grant { token: 6, ..it.grants[0] }));
        finds("another result", &|it| it.accepted.push((1, 4, at(7))));
    }
}
