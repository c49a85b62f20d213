//! The kinds of network partition.

/// How a victim node is partitioned from the other nodes. Clients can always reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Partition {
    /// The victim can't communicate with any node.
    Isolated,
    /// The victim can't communicate with one other voter. The remaining nodes reach both.
    Bridge,
    /// The victim's incoming packets are dropped.
    Deaf,
    /// The victim's outgoing packets are dropped.
    Mute,
}

impl Partition {
    /// Returns the links to cut in a cluster of `nodes` nodes, as (sender, recipient) pairs.
    pub(super) fn links(self, nodes: usize, victim: usize, other: usize) -> Vec<(usize, usize)> {
        let rest = (0..nodes).filter(|node| *node != victim);
        let outgoing = rest.clone().map(|node| (victim, node));
        let incoming = rest.map(|node| (node, victim));
        match self {
            Self::Isolated => outgoing.chain(incoming).collect(),
            Self::Bridge => vec![(victim, other), (other, victim)],
            Self::Deaf => incoming.collect(),
            Self::Mute => outgoing.collect(),
        }
    }
}
