//! Commands that manage the broker itself.

use std::{fmt, fs::File};

use aether_mesh::access::Wall;
use aether_node_api::{
    queues::{BROKER, Broker},
    raft::client::BackupSource,
    replication::kind::{Cluster, Kind},
};
use aether_node_frame::terminal::{Common, Connected, unchanged};
use aether_queue::Backup;
use serde::Serialize;

use crate::{
    queues::cli::BrokerCommand,
    raft::{
        backup::{self, Contents},
        commands,
    },
};

pub(super) async fn run(
    common: &Common,
    node: &Connected,
    command: BrokerCommand,
) -> anyhow::Result<()> {
    let client = &node.client;
    let cluster = Cluster::BROKER;
    match command {
        BrokerCommand::Create { members, force } => {
            let new = node.explain(client.create_another_broker(members, force).await)?;
            invite(common, node, &new).await
        }
        BrokerCommand::Restore { file, members, replace } => {
            let path = backup::path_for_node(&file)?;
            let new = node.explain(client.restore_broker(&path, members, replace).await)?;
            invite(common, node, &new).await
        }
        BrokerCommand::Recover { force } => {
            invite(common, node, &node.explain(client.recover_as(cluster, force).await)?).await
        }
        BrokerCommand::Join { ticket, replace, timeout } => {
            commands::join(node, &BROKER, ticket, replace, timeout).await?;
            commands::show(common, node, cluster, client.broker(), details).await
        }
        BrokerCommand::Status => {
            commands::show(common, node, cluster, client.broker(), details).await
        }
        BrokerCommand::Ticket => commands::print_ticket(common, node, cluster).await,
        BrokerCommand::Remove { peer } => node.explain(client.remove_broker_member(peer).await),
        BrokerCommand::Voters { members } => {
            let before = unchanged::look(client.broker()).await.map(|broker| broker.wanted_voters);
            commands::set_voters(node, cluster, before, members).await
        }
        BrokerCommand::MoveLeader { peer } => commands::move_leader(node, cluster, peer).await,
        BrokerCommand::ConfirmTime => commands::confirm_time(node).await,
        BrokerCommand::Leave { force } => node.explain(client.leave_broker(force).await),
        BrokerCommand::Quota { bytes } => {
            let before = unchanged::look(client.broker()).await;
            node.explain(client.set_broker_quota(bytes).await)?;
            if let Some(old) = before {
                commands::note_quota(old.size, old.quota, bytes);
            }
            Ok(())
        }
        BrokerCommand::Backup { file } => {
            backup::save::<BrokerBackup>(common, node, cluster.name, &file, BackupSource::Local)
                .await
        }
        BrokerCommand::Verify { file } => backup::verify::<BrokerBackup>(common, &file),
    }
}

async fn invite(common: &Common, node: &Connected, broker: &Broker) -> anyhow::Result<()> {
    let cluster = Cluster { kind: &BROKER, name: &broker.name };
    commands::invite(common, node, cluster, Some(broker.wanted_voters)).await
}

fn details(broker: &Broker) -> Vec<(&str, String)> {
    let size = broker.error.is_none().then(|| commands::size_line(broker.size, broker.quota));
    let listeners = broker.doors.iter().filter_map(|listener| listener.split_once(' '));
    size.into_iter().chain(listeners.map(|(protocol, url)| (protocol, url.to_owned()))).collect()
}

/// The summary of a backup.
#[derive(Debug, Serialize)]
pub(super) struct BrokerBackup {
    time: u64,
    streams: u64,
    queues: u64,
    tasks: u64,
}

impl Contents for BrokerBackup {
    const KIND: &'static Kind = &BROKER;

    fn read(file: File) -> anyhow::Result<Self> {
        let Backup { time, streams, queues, tasks, .. } = Backup::check(file)?;
        Ok(Self { time, streams, queues, tasks })
    }
}

impl fmt::Display for BrokerBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, streams, queues, tasks } = *self;
        if time == 0 {
            return f.write_str("an empty broker");
        }
        let time = Wall::from_secs(time / 1000);
        write!(f, "{streams} streams, {queues} queues and {tasks} tasks as of {time}")
    }
}
