//! The shapes of network partitions.

/// The way in which a victim is cut off. Clients still reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Partition {
    /// It can't talk to any node.
    Isolated,
    /// It can't talk to one other voter. The remaining nodes reach both.
    Bridge,
    /// It sends, but receives nothing.
    Deaf,
    /// It receives, but what it sends is lost.
    Mute,
}

impl Partition {
    /// Returns the links that are cut among this many nodes, as pairs of sender and recipient.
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
