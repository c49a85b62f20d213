//! The task that drives the rebalancer, one per open map.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_core::{Protocol as _, PublicKey, SecretKey};
use aether_task::JoinSet;
use tokio::sync::{broadcast::error::RecvError, mpsc, oneshot};

use super::{
    open_map::{MapState, Shared},
    owner_key,
    proto::{
        Comparison, MapRequest, MapResponse, MemberStatus, Placement, Rebalancer, genesis_of,
        placement::members,
        rebalancer::{Config, Input, Output},
    },
};
use crate::{
    log::proto::{
        entry::Collection,
        id::SpaceId,
        map::{Action, Edit},
    },
    replication::{PartitionRequest, Space},
};

/// How long to wait for a member's response to a comparison.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(5);

struct PartitionedMapTask {
    shared: Arc<Shared>,
    rebalancer: Rebalancer,
    /// Jobs in flight, each of which may yield an input for the rebalancer.
    jobs: JoinSet<Option<Input>>,
    /// Whether the copies from earlier runs have been reopened.
    is_started: bool,
    /// The key with which the copies sign checkpoints.
    owner_key: Option<SecretKey>,
}

/// Runs until the task is aborted, or the control space is closed or deleted.
pub(super) async fn run(shared: Arc<Shared>, mut hints: mpsc::Receiver<u16>) {
    let mut events = shared.control.subscribe();
    let rebalancer = Rebalancer::new(Config::default(), shared.me);
    let mut task = PartitionedMapTask {
        shared,
        rebalancer,
        jobs: JoinSet::new(),
        is_started: false,
        owner_key: None,
    };
    task.reload().await;
    loop {
        let wake = task.rebalancer.poll_timeout();
        tokio::select! {
            Some(input) = task.jobs.join_next(), if !task.jobs.is_empty() => {
                if let Ok(Some(input)) = input {
                    task.handle(input).await;
                }
            }
            Some(partition) = hints.recv() => task.handle(Input::Opened { partition }).await,
            event = events.recv() => {
                if matches!(event, Err(RecvError::Closed)) || task.shared.control.is_left() {
                    return;
                }
                // One reload covers all queued events.
                while events.try_recv().is_ok() {}
                task.reload().await;
            }
            () = task.shared.clock.sleep_until(wake) => task.handle(Input::Timeout).await,
        }
    }
}

impl PartitionedMapTask {
    /// Reloads the settings and the member list.
    async fn reload(&mut self) {
        let control = &self.shared.control;
        let read = Placement::read(control.id(), control.storage(), control.feeds());
        let placement = match read {
            Ok(Some(placement)) => placement,
            Ok(None) => return,
            Err(error) => {
                tracing::error!(%error, "failed to read the partitioned map's control space");
                return;
            }
        };
        if !std::mem::replace(&mut self.is_started, true) {
            self.reopen_copies(&placement).await;
        }
        if self.owner_key.is_none() {
            self.owner_key = owner_key::read(&self.shared.control);
            for partition in placement.partitions() {
                self.enable_checkpoints(partition).await;
            }
        }
        self.handle(Input::View(Box::new(placement))).await;
    }

    async fn enable_checkpoints(&self, partition: u16) {
        if let Some(key) = &self.owner_key
            && let Some(copy) = self.shared.copy(partition)
        {
            copy.share_ownership(key.clone()).await;
            copy.enable_checkpoints().await;
        }
    }

    /// Reopens the copies stored by earlier runs.
    async fn reopen_copies(&mut self, placement: &Placement) {
        let genesis = self.shared.control.genesis();
        let numbers: BTreeMap<SpaceId, u16> =
            placement.partitions().map(|n| (genesis_of(genesis, n).space_id(), n)).collect();
        let spaces = numbers.keys().copied().collect();
        let here =
            self.shared.call_driver(|reply| PartitionRequest::OpenStored { spaces, reply }).await;
        for opened in here.unwrap_or_default() {
            let copy = Space::new(Arc::clone(&self.shared.driver), opened);
            if let Some(partition) = numbers.get(&copy.id()).copied() {
                self.shared.insert_copy(partition, copy);
                self.handle(Input::Opened { partition }).await;
            }
        }
    }

    async fn handle(&mut self, input: Input) {
        if let Input::Opened { partition } = input {
            self.enable_checkpoints(partition).await;
        }
        let dropped = match input {
            Input::Dropped { partition } => Some(partition),
            _ => None,
        };
        self.rebalancer.handle(self.shared.now(), input);
        // A hinted write may have opened another copy in the meantime.
        if let Some(partition) = dropped.filter(|partition| !self.shared.remove_copy(*partition)) {
            self.rebalancer.handle(self.shared.now(), Input::Opened { partition });
        }
        // Publish the roles before acting on them.
        self.publish();
        while let Some(output) = self.rebalancer.poll_output() {
            self.on_output(output).await;
        }
        self.finish_leaving();
    }

    fn publish(&self) {
        let placement = self.rebalancer.placement();
        let partitions = placement.map_or(0..0, Placement::partitions);
        let roles = partitions.map(|partition| self.rebalancer.role(partition)).collect();
        self.shared.state.send_modify(|state| {
            let is_same = state.placement.as_deref() == placement;
            *state = MapState {
                placement: match is_same {
                    true => state.placement.take(),
                    false => placement.cloned().map(Arc::new),
                },
                roles: Arc::new(roles),
                progress: self.rebalancer.progress(),
            };
        });
    }

    /// Removes this node from the member list if it is leaving and its handoff is complete.
    fn finish_leaving(&mut self) {
        let Some(placement) = self.rebalancer.placement() else { return };
        let progress = self.rebalancer.progress();
        let is_leaving = placement.members().get(&self.shared.me) == Some(&MemberStatus::Leaving);
        if !is_leaving || progress.owned + progress.parting > 0 {
            return;
        }
        let (shared, me) = (Arc::clone(&self.shared), self.shared.me);
        self.jobs.spawn(async move {
            if let Err(error) = set_status(&shared.control, me, None).await {
                tracing::warn!(
                    %error,
                    "failed to remove this node from the map's member list after leaving"
                );
            }
            None
        });
    }

    async fn on_output(&mut self, output: Output) {
        let shared = Arc::clone(&self.shared);
        match output {
            Output::Open { partition } => drop(self.jobs.spawn(async move {
                match open(&shared, partition).await {
                    Ok(_) => Some(Input::Opened { partition }),
                    Err(error) => {
                        tracing::error!(%error, partition, "failed to open partition");
                        Some(Input::NotOpened { partition })
                    }
                }
            })),
            Output::Ask { partition, peer, epoch } => drop(self.jobs.spawn(async move {
                let response = compare(&shared, partition, peer).await;
                Some(match response {
                    Some(response) => Input::Said { partition, from: peer, epoch, said: response },
                    None => Input::Unreached { partition, from: peer, epoch },
                })
            })),
            Output::Compare { partition, peer } => {
                self.notify_driver(partition, |space| PartitionRequest::Compare { space, peer })
                    .await;
            }
            Output::Freeze { partition } => {
                let (reply, frozen) = oneshot::channel();
                self.notify_driver(partition, |space| PartitionRequest::Freeze { space, reply })
                    .await;
                self.jobs.spawn(async move {
                    Some(match frozen.await {
                        Ok(digest) => Input::Frozen { partition, digest },
                        Err(_) => Input::Kept { partition },
                    })
                });
            }
            Output::Thaw { partition } => {
                self.notify_driver(partition, |space| PartitionRequest::Thaw { space }).await;
            }
            Output::Drop { partition, digest } => {
                let (reply, dropped) = oneshot::channel();
                self.notify_driver(partition, |space| PartitionRequest::Drop {
                    space,
                    digest,
                    reply,
                })
                .await;
                self.jobs.spawn(async move {
                    Some(match dropped.await {
                        Ok(Ok(())) => Input::Dropped { partition },
                        Ok(Err(_)) | Err(_) => Input::Kept { partition },
                    })
                });
            }
        }
    }

    /// Sends the driver a message about a copy, ordered after all earlier messages.
    async fn notify_driver(&self, partition: u16, part: impl FnOnce(SpaceId) -> PartitionRequest) {
        if let Some(copy) = self.shared.copy(partition) {
            self.shared.notify_driver(part(copy.id())).await;
        }
    }
}

/// Opens a partition's space on this node.
pub(super) async fn open(
    shared: &Shared,
    partition: u16,
) -> Result<Space, crate::replication::OpenError> {
    let genesis = genesis_of(shared.control.genesis(), partition);
    let opened = shared.call_driver(|reply| PartitionRequest::Open { genesis, reply }).await;
    let opened = opened.unwrap_or(Err(crate::replication::OpenError::Closed))?;
    let copy = Space::new(Arc::clone(&shared.driver), opened);
    shared.insert_copy(partition, copy.clone());
    Ok(copy)
}

/// Asks a member to compare its copy with the local one.
async fn compare(shared: &Arc<Shared>, partition: u16, peer: PublicKey) -> Option<Comparison> {
    let space = shared.copy(partition)?.id();
    let (rows, digest) =
        shared.call_driver(|reply| PartitionRequest::Rows { space, reply }).await?;
    let view = shared.state().placement?.view();
    let request = MapRequest::compare(partition, &view, &rows);
    let response = shared.request(peer, &request, shared.now() + COMPARE_TIMEOUT).await?;
    let MapResponse::Compared { same_view, owns, has_copy, covers_yours, covers_mine } = response
    else {
        return None;
    };
    let (covers_ours, covers_theirs) = (covers_yours, covers_mine);
    Some(Comparison { same_view, owns, has_copy, covers_ours, covers_theirs, digest })
}

/// Writes a member's status to the control space. `None` removes the member.
pub(super) async fn set_status(
    control: &Space,
    member: PublicKey,
    status: Option<MemberStatus>,
) -> Result<(), super::PartitionError> {
    let action = status.map_or(Action::Remove, |status| Action::Put(vec![status.to_byte()]));
    set(control, members(), member.as_bytes().to_vec(), action).await
}

/// Writes raw bytes to a collection of the control space.
pub(super) async fn set(
    control: &Space,
    collection: Collection,
    key: Vec<u8>,
    action: Action,
) -> Result<(), super::PartitionError> {
    control.edit(vec![Edit::new(collection, key, action)?]).await?;
    Ok(())
}
