//! The commands on the broker itself.

use indicatif::HumanBytes;

use crate::{
    api::{Broker, ReplicationKind},
    cli::{BrokerCommand, Common, Output},
    client::BackupSource,
    commands::{
        Connected, backup,
        kv::{print_ticket, read_ticket},
        voters::{self, WithHealth},
    },
    output,
    queue::DEFAULT_BROKER,
};

const KIND: ReplicationKind = ReplicationKind::Broker;
/// The broker, for requests that don't name it.
const BROKER: (ReplicationKind, &str) = (KIND, DEFAULT_BROKER);

pub(super) async fn run(
    common: &Common,
    node: &Connected,
    command: BrokerCommand,
) -> anyhow::Result<()> {
    let client = &node.client;
    match command {
        BrokerCommand::Create { members, force } => {
            let new = node.explain(client.create_another_broker(members, force).await)?;
            invite(common, node, &new).await
        }
        BrokerCommand::Restore { file, members, replace } => {
            let path = std::path::absolute(file)?;
            let new = node.explain(client.restore_broker(&path, members, replace).await)?;
            invite(common, node, &new).await?;
            voters::warn_of_namesakes(node, (KIND, &new.name)).await;
            Ok(())
        }
        BrokerCommand::Recover { force } => {
            node.explain(client.recover(BROKER, force).await)?;
            let broker = node.explain(client.broker().await)?;
            invite(common, node, &broker).await?;
            voters::warn_of_namesakes(node, (KIND, &broker.name)).await;
            Ok(())
        }
        BrokerCommand::Join { ticket, replace, timeout } => {
            let name = node.explain(client.join_broker(&read_ticket(ticket)?).await)?.name;
            voters::wait_until_joined(node, (KIND, &name), timeout).await?;
            if let Some(peer) = replace {
                let remove = async || node.explain(client.remove_broker_member(peer).await);
                voters::replace(node, (KIND, &name), (peer, timeout), remove).await?;
            }
            show(common, node).await
        }
        BrokerCommand::Status => show(common, node).await,
        BrokerCommand::Ticket => print_ticket(common, &node.explain(client.broker_ticket().await)?),
        BrokerCommand::Remove { peer } => node.explain(client.remove_broker_member(peer).await),
        BrokerCommand::MoveLeader { peer } => node.explain(client.move_leader(BROKER, peer).await),
        BrokerCommand::Leave { force } => node.explain(client.leave_broker(force).await),
        BrokerCommand::Quota { bytes } => node.explain(client.set_broker_quota(bytes).await),
        BrokerCommand::Backup { file } => {
            backup::save(common, node, BROKER, &file, BackupSource::Local).await
        }
        BrokerCommand::Verify { file } => backup::verify(common, KIND, &file),
    }
}

/// Prints a new broker's ticket, and what to do next.
async fn invite(common: &Common, node: &Connected, broker: &Broker) -> anyhow::Result<()> {
    print_ticket(common, &node.explain(node.client.broker_ticket().await)?)?;
    if let others @ 1.. = broker.wanted_voters.saturating_sub(1) {
        output::note(&format!(
            "the broker works, with one copy: run `aether queue join TICKET` on {others} more \
             nodes, and keep the ticket secret"
        ));
    }
    Ok(())
}

async fn show(common: &Common, node: &Connected) -> anyhow::Result<()> {
    let (broker, health) = tokio::join!(node.client.broker(), voters::health(node, BROKER));
    let broker = node.explain(broker)?;
    let health = health?;
    if common.output == Output::Json {
        return Ok(output::json(&WithHealth { status: &broker, replication: &health })?);
    }
    let mut lines = voters::state_lines(&health);
    if broker.error.is_none() {
        lines
            .push(("size", format!("{} of {}", HumanBytes(broker.size), HumanBytes(broker.quota))));
    }
    let doors = broker.doors.iter().filter_map(|door| door.split_once(' '));
    lines.extend(doors.map(|(door, url)| (door, url.to_owned())));
    Ok(output::fields(lines.into_iter().chain(voters::member_lines(&health)))?)
}
