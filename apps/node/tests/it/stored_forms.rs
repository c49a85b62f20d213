//! Ledgers and chains in forms that data folders have, but that no command founds.

use aether_consensus::{Genesis, Ticket, TicketTarget};

use crate::support::{Node, output, stderr, until};

/// Founds a copy of the node's group `template`, whose only validator it is, with changed
/// application data. Returns the ticket.
pub(crate) async fn found_copy(node: &Node, name: &str, change: fn(&[u8]) -> Vec<u8>) -> String {
    let ticket = async |name| node.client.group_ticket(name).await.expect("a group").ticket;
    let genesis = async || match Ticket::decode(&ticket("template").await).expect("valid").target {
        TicketTarget::Genesis(genesis) => Some(genesis),
        TicketTarget::Draft(_) => None,
    };
    until("the founding", || async { genesis().await.is_some() }).await;
    let template = genesis().await.expect("it has started");
    let application = change(&template.application);
    let genesis = Genesis { name: name.to_owned(), application, ..template };
    let copy = Ticket::new(TicketTarget::Genesis(genesis), []).to_string();
    for command in [["group", "join", &copy], ["group", "admit", name]] {
        let ended = output(&mut node.aether(&command));
        assert!(ended.status.success(), "{command:?}: {}", stderr(&ended));
    }
    ticket(name).await
}
