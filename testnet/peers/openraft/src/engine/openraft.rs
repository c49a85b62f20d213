//! openraft, with its calls carried by the simulated network.

mod store;

use std::{collections::BTreeMap, sync::Arc};

use openraft::{
    Config, EmptyNode, RaftNetworkFactory, RaftNetworkV2, ReadPolicy, SnapshotPolicy,
    async_runtime::WatchReceiver as _,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::{SnapshotOf, VoteOf},
};

use self::store::Store;
use super::{ELECTION, Engine, HEARTBEAT, Replica};
use crate::{
    network::{Network, Shared},
    registers::{Registers, Request},
    script::{Nodes, Script},
};

openraft::declare_raft_types!(
    pub(crate) Types: D = Request, R = u64, NodeId = usize, Node = EmptyNode
);

type Raft = openraft::Raft<Types, Store>;
type Reply<T> = Result<T, RPCError<Types>>;

#[derive(Clone)]
pub(crate) struct Openraft {
    founders: Nodes,
    network: Network,
    running: Shared<BTreeMap<usize, Raft>>,
    stores: Shared<BTreeMap<usize, Store>>,
}

impl Openraft {
    fn raft(&self, node: usize) -> Option<Raft> {
        self.running.lock().get(&node).cloned()
    }

    fn store(&self, node: usize) -> Store {
        self.stores.lock().entry(node).or_default().clone()
    }

    fn all(&self) -> Vec<Raft> {
        self.running.lock().values().cloned().collect()
    }

    fn link(&self, from: usize, to: usize) -> Link {
        Link { group: self.clone(), from, to }
    }

    async fn to_leader(&self, node: usize) -> Option<Link> {
        Some(self.link(node, self.raft(node)?.current_leader().await?))
    }
}

impl Engine for Openraft {
    const NAME: &str = "openraft";

    fn new(script: &Script, network: Network) -> Self {
        let founders = (0..script.voters).collect();
        Self { founders, network, running: Shared::default(), stores: Shared::default() }
    }

    async fn start(&self, node: usize) {
        let config = Config {
            heartbeat_interval: HEARTBEAT.as_millis() as u64,
            election_timeout_min: ELECTION.as_millis() as u64,
            election_timeout_max: 2 * ELECTION.as_millis() as u64,
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: 3,
            enable_pre_vote: Some(true),
            // A restored leader can reuse a log id for another entry.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        let config = Arc::new(config.validate().expect("the settings are valid"));
        let store = self.store(node).reopen();
        self.stores.lock().insert(node, store.clone());
        let raft = Raft::new(node, config, self.link(node, node), store.clone(), store).await;
        let raft = raft.expect("no crash corrupts a disk");
        if node == 0 && !raft.is_initialized().await.expect("it has just started") {
            raft.initialize(self.founders.clone()).await.expect("the group is new");
        }
        self.running.lock().insert(node, raft);
    }

    async fn crash(&self, node: usize) {
        let raft = self.running.lock().remove(&node).expect("the node is running");
        raft.metrics().borrow_watched().running_state.clone().expect("it has met no fatal error");
        raft.shutdown().await.expect("it stops");
    }

    async fn write(&self, node: usize, request: Request) -> Option<u64> {
        let write = |raft: Raft| async move { raft.client_write(request).await };
        Some(self.to_leader(node).await?.call(write).await.ok()?.data)
    }

    async fn read(&self, node: usize, key: usize) -> Option<u64> {
        let (raft, store) = (self.raft(node)?, self.store(node));
        let ask = |raft: Raft| async move { raft.get_read_linearizer(ReadPolicy::ReadIndex).await };
        self.to_leader(node).await?.call(ask).await.ok()?.await_ready(&raft).await.ok()?;
        Some(store.replica().registers.values[key])
    }

    async fn compact(&self) {
        for raft in self.all() {
            // It may have crashed meanwhile.
            _ = raft.trigger().snapshot().await;
        }
    }

    async fn replace(&self, new: usize, voters: &Nodes) {
        let step = async |raft: Raft| {
            let membership = Arc::clone(&raft.metrics().borrow_watched().membership_config);
            // A removed leader stays in office for a moment, and asserts if given another change.
            if membership.get_node(&new).is_none() {
                _ = raft.add_learner(new, EmptyNode {}, true).await;
            } else if membership.voter_ids().collect::<Nodes>() != *voters {
                _ = raft.change_membership(voters.clone(), false).await;
            }
        };
        // A deposed leader may not know it, and would never answer: so all are asked at once.
        futures::future::join_all(self.all().into_iter().filter(Raft::is_leader).map(step)).await;
    }

    fn replica(&self, node: usize) -> Replica {
        self.store(node).replica()
    }

    fn snapshots(&self) -> usize {
        self.stores.lock().values().map(|store| store.lock().installed).sum()
    }
}

struct Link {
    group: Openraft,
    from: usize,
    to: usize,
}

impl Link {
    /// Makes a call at the far end. The request and the reply may each be lost.
    async fn call<T, E, F>(&self, serve: impl FnOnce(Raft) -> F) -> Reply<T>
    where
        F: Future<Output = Result<T, E>>,
    {
        let Self { group, from, to } = self;
        if group.network.carry(*from, *to).await
            && let Some(raft) = group.raft(*to)
            && let Ok(reply) = serve(raft).await
            && group.network.carry(*to, *from).await
        {
            return Ok(reply);
        }
        Err(RPCError::Unreachable(Unreachable::from_string("no reply")))
    }
}

impl RaftNetworkFactory<Types> for Link {
    type Network = Self;

    async fn new_client(&mut self, to: usize, _: &EmptyNode) -> Self {
        self.group.link(self.from, to)
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Registers;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendEntriesResponse<Types>> {
        self.call(|raft| async move { raft.append_entries(request).await }).await
    }

    async fn vote(&mut self, it: VoteRequest<Types>, _: RPCOption) -> Reply<VoteResponse<Types>> {
        self.call(|raft| async move { raft.vote(it).await }).await
    }

    // The default grants every pre-vote without asking.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        self.call(|raft| async move { raft.pre_vote(request).await }).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, Registers>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(self
            .call(|raft| async move { raft.install_full_snapshot(vote, snapshot).await })
            .await?)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Reply<TransferLeaderResponse<Types>> {
        self.call(|raft| async move { raft.handle_transfer_leader(request).await }).await
    }
}
