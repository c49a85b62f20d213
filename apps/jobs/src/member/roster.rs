//! Which nodes work, and which share folders. The broker remembers the sharers, so that a job can
//! name one that is absent.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::Member;
use crate::{
    error::{Error, require},
    ids::NodeId,
    job::MAX_NODES,
    journal::Journal,
    rpc::{self, Announce, Answer, AskNodes, Describe},
    shares,
    status::NodeInfo,
};

/// How long a worker may take to describe itself, beside the round trips. One that is slower joins
/// a job later.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

type Shares = BTreeMap<NodeId, BTreeSet<String>>;

impl Member {
    /// Records what some nodes share now, and returns all that is remembered.
    async fn remember(&self, current: Shares) -> Result<Shares, Error> {
        let mut journal = Journal::new(&self.coordinator.broker, "shares");
        loop {
            let before: Shares = journal.last().await?.unwrap_or_default();
            let mut after = before.clone();
            after.extend(current.clone());
            after.retain(|_, names| !names.is_empty());
            if after == before {
                return Ok(after);
            }
            require(after.len() <= MAX_NODES, || {
                format!("more than {MAX_NODES} nodes share folders: run `aether job forget NODE`")
            })?;
            match journal.replace(&after, None).await {
                Err(Error::Conflict(_)) => {}
                written => return written.map(|()| after),
            }
        }
    }

    pub(super) async fn nodes(&self) -> Result<BTreeMap<NodeId, NodeInfo>, Error> {
        let deadline = DESCRIBE_TIMEOUT + rpc::transit(&self.coordinator.node).await;
        let call = rpc::call(&self.coordinator.workers, &Describe).deadline(deadline);
        let mut nodes = BTreeMap::new();
        for reply in call.every().await.unwrap_or_default().into_iter().take(MAX_NODES) {
            if let Ok(info) = rpc::reply::<Describe>(reply.result)
                && self.coordinator.node.may_write(&reply.peer)
                && shares::check_names(info.shares.iter()).is_ok()
            {
                nodes.insert(NodeId::from(reply.peer), info);
            }
        }
        let current = nodes.iter().map(|(node, info)| (*node, info.shares.clone())).collect();
        for (node, shares) in self.remember(current).await? {
            nodes.entry(node).or_insert_with(|| NodeInfo { shares, ..NodeInfo::default() });
        }
        Ok(nodes)
    }

    pub(crate) async fn forget(&self, node: NodeId) -> Result<(), Error> {
        match self.nodes().await?.get(&node) {
            None => Err(Error::NotFound(format!(
                "node {node} isn't known to share a folder: see `aether job nodes`"
            ))),
            Some(info) if info.is_up => Err(Error::Conflict(format!(
                "node {node} is up: to stop sharing, restart it without --share"
            ))),
            Some(_) => self.remember([(node, BTreeSet::new())].into()).await.map(drop),
        }
    }
}

impl Answer<AskNodes> for Member {
    async fn answer(&self, _: NodeId, _: AskNodes) -> Result<BTreeMap<NodeId, NodeInfo>, Error> {
        self.nodes().await
    }
}

impl Answer<Announce> for Member {
    async fn answer(&self, caller: NodeId, Announce(names): Announce) -> Result<(), Error> {
        self.require_writer(caller, "sharing a folder")?;
        shares::check_names(names.iter())?;
        self.remember([(caller, names)].into()).await.map(drop)
    }
}
