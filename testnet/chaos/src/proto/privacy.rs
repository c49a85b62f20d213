//! Plans for the machines of several accounts, whose meshes are private.
//!
//! A seed draws one of four [stories](Story), and so stays small. No seed has a NAT or a relay, a
//! chain, or more than five nodes. Only one node moves at a time, and it stops cleanly for that.

pub(crate) mod laws;
mod stories;
#[cfg(test)]
mod tests;

use std::fmt;

use super::dice::Dice;

/// The node whose account has the belongings, and makes the first tickets.
pub(crate) const OWNER: usize = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preset {
    Local,
    Lan,
    Internet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Story {
    /// One account's machines join, move, are off, and lose a laptop.
    Household,
    /// Several accounts share one thing.
    Friends(Thing),
    /// A cluster changes its secret under writes.
    Cluster,
    /// The nodes of the last release are upgraded one by one, under writes.
    Upgrade(Mesh),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Thing {
    Space,
    Ledger {
        validators: usize,
    },
    /// It has a space, and may have a ledger with one validator.
    App {
        has_ledger: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mesh {
    Default,
    Cluster,
    Closed,
}

/// Where a data folder is. Folders of one account on one machine have the same home folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) account: u8,
    pub(crate) machine: u8,
    /// Whether the node begins with the last release.
    pub(crate) is_released: bool,
}

impl Place {
    pub(crate) const fn has_home_of(self, other: Self) -> bool {
        self.account == other.account && self.machine == other.machine
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Tcp,
    Quic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Start(usize),
    Stop(usize),
    Kill(usize),
    /// The node stops, and returns at other ports.
    ChangePorts(usize),
    /// The node stops, and returns at another address.
    ChangeAddress(usize),
    /// The node's clock is so many seconds ahead from now on.
    Clock(usize, i64),
    /// The owner stores what nobody else may see.
    Stow,

    /// The node's account pastes a new line.
    Join {
        node: usize,
        inviter: usize,
    },
    /// The node's account pastes the line that was used last.
    PasteUsedLine(usize),
    Rekey(usize),
    /// The node restarts with the cluster's second secret.
    ChangeSecret(usize),
    /// The node runs `mesh close`, and must force that if a neighbour would be cut off.
    Close {
        node: usize,
        neighbour: Option<usize>,
    },
    /// The nodes of an upgraded cluster close by themselves.
    AwaitClosing,
    /// The running nodes list all that have their secret, and no others.
    Meet,

    /// The owner makes the thing that is to be shared.
    Found,
    Share {
        from: usize,
        to: usize,
    },
    /// A friend gets a reader's invite to the space.
    InviteReader(usize),
    /// The owner goes past a snapshot, so that a newcomer begins with that.
    Snapshot,
    /// The running participants write, and see all that was written.
    Exchange,
    /// The owner expels a friend from the space, and a newcomer tries that friend's ticket.
    Expel {
        friend: usize,
        newcomer: usize,
    },
    /// A friend's node has what its ticket names, and nothing else.
    Audit(usize),

    /// So many nodes found a store, or four a ledger. A client writes from now on.
    Replicate(usize),
    Upgrade(usize),
    /// The client stops, and each node has all its writes.
    CountWrites,

    /// Another account's node dials a node.
    Knock {
        stranger: usize,
        at: usize,
    },
    /// Outsiders try all protocols of a node. One has the key of a stopped node, if that is named.
    Probe {
        node: usize,
        transport: Transport,
        key_of: Option<usize>,
    },
    /// Another account tries the owner's listeners and files.
    TryListeners,
    /// A node starts at the API's port of a stopped one, whose user then types commands.
    TakePort {
        taker: usize,
        stopped: usize,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) story: Story,
    pub(crate) preset: Preset,
    /// Whether the owner also has a store, a broker and a group, and listeners for stock clients.
    pub(crate) has_services: bool,
    pub(crate) places: Vec<Place>,
    pub(crate) steps: Vec<Step>,
}

impl Plan {
    pub(crate) fn draw(seed: u64) -> Self {
        stories::draw(seed, Dice::new(seed))
    }

    /// Returns the kind of mesh that the owner's nodes are in.
    pub(crate) const fn mesh(&self) -> Mesh {
        match self.story {
            Story::Household | Story::Friends(_) => Mesh::Default,
            Story::Cluster => Mesh::Cluster,
            Story::Upgrade(mesh) => mesh,
        }
    }

    /// Returns the nodes of the owner's account.
    pub(crate) fn owners_nodes(&self) -> Vec<usize> {
        let is_own = |node: &usize| self.places[*node].account == self.places[OWNER].account;
        (0..self.places.len()).filter(is_own).collect()
    }

    /// Whether a node is a stranger's, which first starts when the owner's mesh is private.
    pub(crate) fn is_late_stranger(&self, node: usize) -> bool {
        let knocks =
            |step: &Step| matches!(step, Step::Knock { stranger, .. } if *stranger == node);
        self.steps.iter().any(knocks)
    }

    pub(crate) fn sets_clock_of(&self, node: usize) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Clock(one, _) if *one == node))
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let services = if self.has_services { ", with services" } else { "" };
        write!(f, "seed {}: {:?}, preset {:?}{services}", self.seed, self.story, self.preset)?;
        for (node, place) in self.places.iter().enumerate() {
            let release = if place.is_released { ", last release" } else { "" };
            let Place { account, machine, .. } = place;
            write!(f, "\n  node {node}: account {account} on machine {machine}{release}")?;
        }
        self.steps.iter().try_for_each(|step| write!(f, "\n  {step:?}"))
    }
}

impl Step {
    /// Returns the name under which a search counts the step.
    pub(crate) const fn tally(self) -> &'static str {
        match self {
            Self::Start(_) => "starts",
            Self::Stop(_) => "clean stops",
            Self::Kill(_) => "kills",
            Self::ChangePorts(_) => "moves to other ports",
            Self::ChangeAddress(_) => "moves to another address",
            Self::Clock(..) => "wrong clocks",
            Self::Stow => "owners with belongings",
            Self::Join { .. } => "lines pasted",
            Self::PasteUsedLine(_) => "used lines pasted",
            Self::Rekey(_) => "rekeys",
            Self::ChangeSecret(_) => "restarts with a new cluster secret",
            Self::Close { neighbour: None, .. } => "closings",
            Self::Close { .. } => "closings that cut off a neighbour",
            Self::AwaitClosing => "clusters that close by themselves",
            Self::Meet => "meetings of members",
            Self::Found => "things founded",
            Self::Share { .. } => "tickets used",
            Self::InviteReader(_) => "readers invited",
            Self::Snapshot => "snapshots before a newcomer",
            Self::Exchange => "exchanges among friends",
            Self::Expel { .. } => "removals",
            Self::Audit(_) => "friends audited",
            Self::Replicate(4) => "ledgers under writes",
            Self::Replicate(_) => "stores under writes",
            Self::Upgrade(_) => "nodes upgraded",
            Self::CountWrites => "counts of writes",
            Self::Knock { .. } => "strangers' nodes that dial",
            Self::Probe { key_of: Some(_), .. } => "probes with a known key",
            Self::Probe { transport: Transport::Tcp, .. } => "probes by TCP",
            Self::Probe { transport: Transport::Quic, .. } => "probes by QUIC",
            Self::TryListeners => "visits of another account",
            Self::TakePort { .. } => "ports taken by another node",
        }
    }
}

impl Story {
    /// Returns the name under which a search counts the story.
    pub(crate) const fn tally(self) -> &'static str {
        match self {
            Self::Household => "stories of a household",
            Self::Friends(Thing::Space) => "stories of a shared space",
            Self::Friends(Thing::Ledger { .. }) => "stories of a shared ledger",
            Self::Friends(Thing::App { .. }) => "stories of a shared app",
            Self::Cluster => "stories of a cluster's new secret",
            Self::Upgrade(Mesh::Default) => "stories of an upgraded default mesh",
            Self::Upgrade(Mesh::Cluster) => "stories of an upgraded cluster",
            Self::Upgrade(Mesh::Closed) => "stories of an upgraded closed mesh",
        }
    }
}

impl Preset {
    /// Returns the name under which a search counts the preset.
    pub(crate) const fn tally(self) -> &'static str {
        match self {
            Self::Local => "with the preset local",
            Self::Lan => "with the preset lan",
            Self::Internet => "with the preset internet",
        }
    }
}
