//! The commands on the broker itself.

use indicatif::HumanBytes;

use crate::{
    api::Broker,
    cli::{BrokerCommand, Common, Output},
    commands::{
        Connected,
        kv::{print_ticket, read_ticket},
        voters::{self, Voters},
    },
    output,
};

pub(super) async fn run(
    common: &Common,
    node: &Connected,
    command: BrokerCommand,
) -> anyhow::Result<()> {
    let client = &node.client;
    let status = async || node.explain(client.broker().await);
    let ticket = async || print_ticket(common, &node.explain(client.broker_ticket().await)?);
    let new = match command {
        BrokerCommand::Create { members } => node.explain(client.create_broker(members).await)?,
        BrokerCommand::Recover => node.explain(client.recover_broker().await)?,
        BrokerCommand::Join { ticket, replace, timeout } => {
            node.explain(client.join_broker(&read_ticket(ticket)?).await)?;
            let remove = async |peer| node.explain(client.remove_broker_member(peer).await);
            return show(common, &voters::settle((status, of), (replace, remove), timeout).await?);
        }
        BrokerCommand::Status => return show(common, &status().await?),
        BrokerCommand::Ticket => return ticket().await,
        BrokerCommand::Remove { peer } => {
            return node.explain(client.remove_broker_member(peer).await);
        }
        BrokerCommand::Leave { force } => return node.explain(client.leave_broker(force).await),
        BrokerCommand::Quota { bytes } => {
            return node.explain(client.set_broker_quota(bytes).await);
        }
    };
    ticket().await?;
    if let others @ 1.. = new.wanted_voters.saturating_sub(1) {
        output::note(&format!(
            "the broker works, with one copy: run `aether queue join TICKET` on {others} more \
             nodes, and keep the ticket secret"
        ));
    }
    Ok(())
}

fn of(broker: &Broker) -> Voters<'_> {
    Voters {
        command: "queue",
        members: &broker.members,
        wanted: broker.wanted_voters,
        error: broker.error.as_deref(),
        fill: (broker.size, broker.quota),
    }
}

fn show(common: &Common, broker: &Broker) -> anyhow::Result<()> {
    if common.output == Output::Json {
        return Ok(output::json(broker)?);
    }
    let mut lines = vec![("state", of(broker).condition())];
    if broker.error.is_none() {
        lines
            .push(("size", format!("{} of {}", HumanBytes(broker.size), HumanBytes(broker.quota))));
    }
    let doors = broker.doors.iter().filter_map(|door| door.split_once(' '));
    lines.extend(doors.map(|(door, url)| (door, url.to_owned())));
    Ok(output::fields(lines.into_iter().chain(of(broker).lines()))?)
}
