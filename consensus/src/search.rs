//! Whom to ask when a group looks for its members among the nodes of the mesh.
//!
//! Each node that is asked costs a connection, and a member may be down for days. So a search of a
//! large mesh asks every node once, and after that only a few at a time.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

/// Up to this many other nodes are connected anyway, and are all asked in each round.
const SMALL_MESH: usize = 16;
/// The most nodes that a round asks for the first time.
const MAX_NEW: usize = 32;
/// How many nodes are asked again, and how often.
const MAX_REPEATED: usize = 3;
const REPEAT_INTERVAL: Duration = Duration::from_secs(8);

/// One search. Start another once it has found something.
#[derive(Debug)]
pub(crate) struct Search<N> {
    /// When each node was last asked.
    asked: BTreeMap<N, Instant>,
    repeated: Option<Instant>,
}

impl<N> Default for Search<N> {
    fn default() -> Self {
        Self { asked: BTreeMap::new(), repeated: None }
    }
}

impl<N: Copy + Ord> Search<N> {
    /// Returns those of the mesh's other nodes to ask now.
    pub(crate) fn next_round(&mut self, now: Instant, nodes: Vec<N>) -> Vec<N> {
        if nodes.len() <= SMALL_MESH {
            return nodes;
        }
        let mut round = Vec::new();
        let mut asked = BTreeMap::new();
        for node in nodes {
            if let Some(at) = self.asked.get(&node) {
                asked.insert(node, *at);
            } else if round.len() < MAX_NEW {
                round.push(node);
            }
        }
        if self.repeated.is_none_or(|at| now >= at + REPEAT_INTERVAL) {
            self.repeated = Some(now);
            let mut oldest = Vec::from_iter(asked.keys().copied());
            oldest.sort_by_key(|node| asked[node]);
            round.extend(oldest.into_iter().take(MAX_REPEATED));
        }
        asked.extend(round.iter().map(|node| (*node, now)));
        self.asked = asked;
        round
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn all_nodes_are_asked_soon_and_again_slowly_and_a_newcomer_at_once() {
        for count in [SMALL_MESH + 1, 60, 200, 1000] {
            let mut search = Search::default();
            let mut now = crate::env::now();
            let mut ask = |seconds: usize, nodes: usize| {
                let round = |_| {
                    now += Duration::from_secs(1);
                    search.next_round(now, (0..nodes).collect())
                };
                (0..seconds).flat_map(round).collect::<Vec<_>>()
            };
            assert_eq!(BTreeSet::from_iter(ask(count.div_ceil(MAX_NEW), count)).len(), count);
            let intervals = count.div_ceil(MAX_REPEATED);
            let again = ask(intervals * REPEAT_INTERVAL.as_secs() as usize, count);
            assert_eq!(again.len(), intervals * MAX_REPEATED);
            assert_eq!(BTreeSet::from_iter(again).len(), count);
            assert!(ask(1, count + 1).contains(&count));
        }
    }
}
