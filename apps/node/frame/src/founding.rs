//! Founding from settings: the nodes of a cluster found or join what `[cluster]` lists.
//!
//! Each feature [adds](Founding::add) its resources. `proto.rs` decides what to do with one,
//! `entry.rs` does it, `exchange.rs` asks the other nodes, `rounds.rs` repeats that, and
//! `notice.rs` words the result.
//!
//! Members compare `members`, `spaces`, the secrets, and each name, balance and chain id, about
//! every ten seconds. A node joins a ledger or chain that its settings don't describe only if most
//! members hold it. A node that waits for the others to list a new name is unready for ten seconds,
//! and then counts as ready for everything else. A node that lacks one of its copies, as after a
//! repair, is not ready until it has rejoined, and never founds an empty replacement. An edge that
//! starts empty serves its own `cdn.origin` until it meets the others, and never replaces their
//! source.
//!
//! The sample secret founds no store, map, broker, group, ledger or chain, and neither do keys that
//! derive from it. What was already founded with it goes on. Spaces and sites still open, because a
//! node can't tell a new one from an existing one.
//!
//! An only member with an empty folder can't know whether it is new. If other nodes can find it,
//! through a fixed port, seeds or mDNS, it listens for seven seconds and joins what any node of the
//! cluster holds. With seeds, that time begins when it has reached a peer. Otherwise it founds
//! anew. When it meets the earlier copy, it stops the new one, unless another node has joined that.

mod entry;
mod exchange;
mod members;
mod notice;
mod proto;
mod rounds;

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use aether_core::PublicKey;
use aether_mesh::Node;
use aether_node_api::{
    problem::Problem,
    replication::{ReplicationState, kind::Kind},
};
use aether_store::{Batch, Durability};
use futures::future::{BoxFuture, FutureExt as _};

use self::{entry::Entry, proto::survey::Survey};
pub use self::{
    entry::note_held,
    members::{node_key, prepare_key},
    notice::Notice,
    proto::terms::Terms,
};
use crate::{server::Listeners, settings::cluster::ClusterSettings};

const KEYSPACE: &str = "cluster-stages";
/// The row with the fingerprint of the first secret. No label looks like it.
const FINGERPRINT: &str = "fingerprint";

/// Something that exists once in a cluster, and that nodes join by ticket.
pub trait Resource: Send + Sync {
    /// Returns the id and the ticket of this node's copy, if it has one.
    fn ticket(&self) -> BoxFuture<'_, Result<Option<(String, String)>, Problem>>;

    /// Whether clients find a copy on this node, even one that has stopped. This must be cheap.
    fn is_held(&self) -> BoxFuture<'_, bool>;

    /// Returns the settings that this node would found the resource with.
    fn terms(&self) -> Terms {
        Terms::new()
    }

    /// Returns the settings that the resource of a ticket was founded with. If it `is_new`, all
    /// else in it that this node wouldn't have chosen is included.
    fn terms_of(&self, _ticket: &str, _is_new: bool) -> Terms {
        Terms::new()
    }

    fn found(&self) -> BoxFuture<'_, Result<(), Problem>>;

    fn join<'a>(&'a self, ticket: &'a str) -> BoxFuture<'a, Result<(), Problem>>;

    /// Joins in place of a lost copy, as an operator would. The resource isn't withheld.
    fn rejoin<'a>(&'a self, ticket: &'a str) -> BoxFuture<'a, Result<(), Problem>>;

    /// Lets this node vote, because it took part in the founding. Called just before the opening.
    fn start_voting(&self) -> BoxFuture<'_, Result<(), Problem>> {
        async { Ok(()) }.boxed()
    }

    /// Warns if the open resource, which this many nodes hold, has too few voters.
    fn check_voters(&self, holders: usize) -> BoxFuture<'_, Option<Notice>>;

    /// Closes the open copy and keeps its data. Clients are told `why`.
    fn stop(&self, why: String) -> BoxFuture<'_, ()>;

    /// Deletes this node's copy, if it has one.
    fn discard(&self) -> BoxFuture<'_, Result<(), Problem>>;

    /// Returns `Healthy` once the resource survives the loss of any one of this many members, and
    /// `Unavailable` while it has no majority.
    fn state(&self, members: usize) -> BoxFuture<'_, ReplicationState>;

    /// Keeps clients away until the resource is [opened](Self::open).
    fn withhold(&self) -> BoxFuture<'_, ()>;

    fn open(&self) -> BoxFuture<'_, ()>;
}

/// This node's part in its cluster.
pub struct Founding {
    pub settings: ClusterSettings,
    node: Node,
    /// The members' keys, in the order of the settings.
    members: Vec<PublicKey>,
    entries: Mutex<Vec<Arc<Entry>>>,
    notices: Mutex<Vec<Notice>>,
    is_known_new: AtomicBool,
}

impl Founding {
    pub fn new(node: &Node, settings: ClusterSettings) -> Arc<Self> {
        let key = |member: &String| Some(members::public_key(&settings.first_secret()?, member));
        let members = settings.members.iter().filter_map(key).collect();
        Arc::new(Self {
            settings,
            node: node.clone(),
            members,
            entries: Mutex::default(),
            notices: Mutex::default(),
            is_known_new: AtomicBool::new(false),
        })
    }

    /// Promises that no other node has what an only member lacks, so that it founds at once.
    pub fn set_known_new(&self) {
        self.is_known_new.store(true, Ordering::Relaxed);
    }

    fn is_known_new(&self) -> bool {
        self.is_known_new.load(Ordering::Relaxed)
    }

    pub fn members(&self) -> &[PublicKey] {
        &self.members
    }

    /// Whether some member's key follows from the secret. If none does, the members' operators need
    /// not trust each other.
    pub fn has_named_members(&self) -> bool {
        self.settings.members.iter().any(|member| members::given_key(member).is_none())
    }

    /// Returns the number of voters for a Raft group: five, three or one.
    pub const fn voters(&self) -> u8 {
        match self.members.len() {
            5.. => 5,
            3.. => 3,
            _ => 1,
        }
    }

    pub async fn add(
        &self,
        kind: &'static Kind,
        name: &str,
        resource: impl Resource + 'static,
    ) -> anyhow::Result<()> {
        let entry = Entry::load(&self.node, kind, name, Box::new(resource)).await?;
        self.entries.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::new(entry));
        Ok(())
    }

    /// Returns what the operator should know, as of the latest round.
    pub fn notices(&self) -> Vec<Notice> {
        self.notices.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Answers and asks the other nodes from now on.
    pub async fn start(self: &Arc<Self>, listeners: &mut Listeners) -> anyhow::Result<()> {
        if self.settings.secret().is_none() {
            return Ok(());
        }
        self.serve().await?;
        let changed = self.check_first_secret().await?;
        let standing: Vec<_> = self.sample_notice().into_iter().chain(changed).collect();
        let unasked = Survey { settings: self.terms(), members: Vec::new(), guests: Vec::new() };
        let notices = self.notices_after(&unasked, "asking the other members", false).await;
        self.publish([standing.clone(), notices].concat());
        let founding = Arc::clone(self);
        let stop = listeners.stop();
        listeners.spawn(async move { founding.run(&standing, stop).await });
        Ok(())
    }

    fn entries(&self) -> Vec<Arc<Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the settings that all members must share, besides those of each resource.
    fn terms(&self) -> Terms {
        let spaces: BTreeSet<_> = self.settings.spaces.iter().map(String::as_str).collect();
        let terms = [
            ("cluster.first_secret", format!("fingerprint {}", self.fingerprint())),
            ("cluster.members", format!("[{}]", self.settings.members.join(", "))),
            ("cluster.spaces", format!("[{}]", Vec::from_iter(spaces).join(", "))),
        ];
        terms.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }

    fn fingerprint(&self) -> String {
        self.settings.first_secret().as_ref().map(members::fingerprint).unwrap_or_default()
    }

    fn sample_notice(&self) -> Option<Notice> {
        let is_current = self.settings.is_secret_a_sample();
        let are_keys_public = self.has_named_members() && self.settings.is_first_secret_a_sample();
        (is_current || are_keys_public).then_some(Notice::SampleSecret { is_current })
    }

    /// Compares the first secret with the one that this node first ran with.
    async fn check_first_secret(&self) -> anyhow::Result<Option<Notice>> {
        let rows = self.node.store().keyspace(KEYSPACE)?;
        let fingerprint = self.fingerprint();
        if let Some(stored) = rows.get(FINGERPRINT.as_bytes())? {
            let notice = Notice::OtherFirstSecret { has_spaces: !self.settings.spaces.is_empty() };
            return Ok((stored[..] != *fingerprint.as_bytes()).then_some(notice));
        }
        let mut batch = Batch::new();
        batch.put(&rows, FINGERPRINT, fingerprint.as_bytes());
        // A full disk must not keep the node from starting. The next start tries again.
        let _ = self.node.store().commit(batch, Durability::Synced).await;
        Ok(None)
    }
}
