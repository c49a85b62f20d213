//! Founding from settings: the nodes of a cluster found or join what `[cluster]` lists.
//!
//! Each feature [adds](Founding::add) its resources. `proto.rs` decides what to do with one,
//! `entry.rs` does it, and this file exchanges the nodes' answers.

mod entry;
mod members;
mod proto;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_core::PublicKey;
use aether_mesh::{Call, Closed, Failure, Node, Service, identity};
use aether_node_api::{
    problem::Problem,
    replication::{ReplicationState, kind::Kind},
};
use futures::future::{BoxFuture, join_all};

pub use self::members::{node_key, prepare_key};
use self::{
    entry::Entry,
    proto::{Answer, Role},
};
use crate::{server::Listeners, settings::cluster::ClusterSettings};

const SERVICE: &str = "aether-cluster";
const COPIES: &str = "copies";
const MEMBERS: &str = "members";

/// How long a member may take to answer.
const DEADLINE: Duration = Duration::from_secs(1);
/// The pause between rounds. There are none once everything is open.
const PAUSE: Duration = Duration::from_millis(100);

/// A member's answers, by label.
type Answers = BTreeMap<String, Answer>;

/// Something that exists once in a cluster, and that nodes join by ticket.
pub trait Resource: Send + Sync {
    /// Returns the id and the ticket of this node's copy, if it has one.
    fn ticket(&self) -> BoxFuture<'_, Result<Option<(String, String)>, Problem>>;

    fn found(&self) -> BoxFuture<'_, Result<(), Problem>>;

    fn join<'a>(&'a self, ticket: &'a str) -> BoxFuture<'a, Result<(), Problem>>;

    /// Deletes this node's copy, if it has one.
    fn discard(&self) -> BoxFuture<'_, Result<(), Problem>>;

    /// Returns `Healthy` once the resource survives the loss of any one of this many members, and
    /// `Unavailable` while it has no majority.
    fn state(&self, members: usize) -> BoxFuture<'_, ReplicationState>;

    /// Keeps clients away until the resource is [opened](Self::open).
    fn withhold(&self) -> BoxFuture<'_, ()>;

    fn open(&self) -> BoxFuture<'_, ()>;
}

/// Why resources aren't open yet.
#[derive(Clone, Debug)]
pub struct Pending {
    pub labels: Vec<String>,
    pub why: String,
}

/// This node's part in its cluster.
pub struct Founding {
    pub settings: ClusterSettings,
    node: Node,
    /// The members' keys, in the order of the settings.
    members: Vec<PublicKey>,
    entries: Mutex<Vec<Arc<Entry>>>,
    pending: Mutex<Option<Pending>>,
}

impl Founding {
    pub fn new(node: &Node, settings: ClusterSettings) -> Arc<Self> {
        let key = |member: &String| Some(members::public_key(&settings.secret()?, member));
        let members = settings.members.iter().filter_map(key).collect();
        let entries = Mutex::default();
        Arc::new(Self { settings, node: node.clone(), members, entries, pending: Mutex::default() })
    }

    pub fn members(&self) -> &[PublicKey] {
        &self.members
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
        kind: &Kind,
        name: &str,
        resource: impl Resource + 'static,
    ) -> anyhow::Result<()> {
        let label = format!("{} {name}", kind.id.as_str());
        let entry = Entry::load(&self.node, label, Box::new(resource)).await?;
        self.entries.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::new(entry));
        Ok(())
    }

    /// Returns what isn't open yet, if anything.
    pub fn pending(&self) -> Option<Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Answers the other nodes from now on, and asks them until all resources are open.
    pub async fn start(self: &Arc<Self>, listeners: &mut Listeners) -> anyhow::Result<()> {
        let Some(secret) = self.settings.secret() else { return Ok(()) };
        let founding = Arc::downgrade(self);
        let handler = move |call: Call<String>| {
            let founding = founding.upgrade();
            async move {
                let caller = identity::public_key(&call.caller);
                let proof = caller.map(|caller| members::proof(&secret, &caller));
                if proof.is_none() || proof != call.value.parse().ok() {
                    return Err(Failure::new(1, "the nodes differ in cluster.secret"));
                }
                Ok(founding.ok_or(Closed)?.answers().await)
            }
        };
        let list = members::list_hash(&secret, &self.members).to_string();
        let list = move |_: Call<()>| std::future::ready(Ok::<_, Failure>(list.clone()));
        let service = Service::new().endpoint(COPIES, handler).endpoint(MEMBERS, list);
        self.node.serve(SERVICE, service).await?.detach();
        self.note_pending("asking the other members".to_owned()).await;
        let founding = Arc::clone(self);
        let mut stop = Box::pin(listeners.stop());
        let proof = members::proof(&secret, &self.node.secret_key().public()).to_string();
        listeners.spawn(async move {
            while founding.pending().is_some() {
                tokio::select! {
                    () = founding.round(&proof) => {}
                    () = &mut stop => break,
                }
            }
        });
        Ok(())
    }

    fn entries(&self) -> Vec<Arc<Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn answers(&self) -> Answers {
        let entries = self.entries();
        let answers = join_all(entries.iter().map(|entry| entry.answer())).await;
        entries.iter().map(|entry| entry.label.clone()).zip(answers).collect()
    }

    async fn ask(&self, member: &PublicKey, proof: &str) -> Option<Answers> {
        let call = self.node.client(SERVICE).call::<Answers>(COPIES, &proof);
        call.peer(&identity::peer_id(member)).deadline(DEADLINE).idempotent().await.ok()
    }

    /// Names a member whose list of members differs from this node's.
    async fn find_mismatch(&self) -> Option<String> {
        let own = &members::list_hash(&self.settings.secret()?, &self.members).to_string();
        let check = async |(name, key): (&String, &PublicKey)| {
            let call = self.node.client(SERVICE).call::<String>(MEMBERS, &());
            let theirs = call.peer(&identity::peer_id(key)).deadline(DEADLINE).await.ok()?;
            (theirs != *own).then(|| {
                format!("member {name} has other cluster.members, or lists them in another order")
            })
        };
        let checks = self.settings.members.iter().zip(&self.members).map(check);
        join_all(checks).await.into_iter().flatten().next()
    }

    async fn round(&self, proof: &str) {
        let me = self.node.secret_key().public();
        let role = match self.members.iter().position(|member| *member == me) {
            Some(0) => Role::First,
            Some(_) => Role::Member,
            None => Role::Guest,
        };
        let others = self.settings.members.iter().zip(&self.members);
        let (names, keys): (Vec<&String>, Vec<_>) = others.filter(|(_, key)| **key != me).unzip();
        let replies = join_all(keys.into_iter().map(|key| self.ask(key, proof))).await;
        let step = async |entry: Arc<Entry>| {
            let answer = |reply: &Option<Answers>| reply.as_ref()?.get(&entry.label).cloned();
            let answers = replies.iter().map(|reply| answer(reply).unwrap_or(Answer::Unknown));
            let answers: Vec<_> = answers.collect();
            if entry.is_open().await {
                return None;
            }
            let label = &entry.label;
            if let Err(error) = entry.step(role, &answers).await {
                return Some(format!("failed to set up the {label}: {error:#}"));
            }
            let silent = names.iter().zip(&answers).filter(|(_, said)| **said == Answer::Unknown);
            let silent: Vec<&str> = silent.map(|(name, _)| name.as_str()).collect();
            (!silent.is_empty()).then(|| format!("no answer from {}", silent.join(", ")))
        };
        let why = join_all(self.entries().into_iter().map(step)).await.into_iter().flatten().next();
        let why = match why {
            None => self.find_mismatch().await,
            why => why,
        };
        self.note_pending(why.unwrap_or_else(|| "the members are joining".to_owned())).await;
        tokio::time::sleep(PAUSE).await;
    }

    async fn note_pending(&self, why: String) {
        let mut labels = Vec::new();
        for entry in self.entries() {
            if !entry.is_open().await {
                labels.push(entry.label.clone());
            }
        }
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        if !labels.is_empty() && pending.as_ref().is_none_or(|before| before.why != why) {
            tracing::info!("waiting for the cluster: {why}");
        }
        *pending = (!labels.is_empty()).then_some(Pending { labels, why });
    }
}
