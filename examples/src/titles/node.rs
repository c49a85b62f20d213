//! A member of the ledger, with its gateway.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use aether_consensus::{Charter, Group, Options, PinnedTicket};
use aether_ledger::{Address, Application, Gateway, Ledger, Prices, Setup};
use aether_mesh::{Node, Preset};
use tokio::{net::TcpListener, signal::ctrl_c, time::sleep};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The node's folder.
    data: PathBuf,
    /// The gateway's address.
    listen: SocketAddr,
    /// Founds the ledger, with 1,000 coins for each such account.
    #[arg(long, required_unless_present = "join", conflicts_with = "join")]
    fund: Vec<Address>,
    /// The number of validators of a new ledger.
    #[arg(long, default_value_t = 4)]
    validators: u16,
    /// Joins the ledger of this ticket.
    #[arg(long)]
    join: Option<PinnedTicket>,
    /// Runs version 2 of the program.
    #[arg(long)]
    pub(crate) v2: bool,
    /// Votes for the program's newest rules.
    #[arg(long)]
    vote: bool,
    /// Connects only to nodes on this machine.
    #[arg(long)]
    local: bool,
}

pub(crate) async fn run<A: Application>(titles: A, args: Args) -> anyhow::Result<()> {
    let socket = TcpListener::bind(args.listen).await?;
    let preset = if args.local { Preset::Local } else { Preset::Lan };
    let node = Node::builder(preset).mesh("titles").data(args.data).spawn().await?;
    let ledger = match args.join {
        Some(pinned) => {
            pinned.accept(&node).await?;
            Ledger::join(&node, pinned.ticket(), titles, Options::default()).await?
        }
        None => {
            let mut setup = Setup::new().prices(Prices { base: 1, ..Prices::default() });
            for account in args.fund {
                setup = setup.fund(account, 1000);
            }
            let charter = Charter::new("titles", args.validators);
            let pending = Ledger::found(&node, charter, setup, titles, Options::default()).await?;
            println!("for validators: {}", pending.ticket());
            pending.started().await?
        }
    };
    println!("for users: {}", ledger.pinned_ticket(&node).await?);
    println!("gateway: http://{}", socket.local_addr()?);

    let serving = Gateway::open(ledger.clone()).await?.run_until(socket, ctrl_c());
    let voting = async {
        vote(&node, &ledger).await;
        std::future::pending().await
    };
    tokio::select! {
        () = serving => {}
        () = voting, if args.vote => {}
    }
    ledger.shutdown().await;
    node.shutdown().await;
    Ok(())
}

/// Repeats this node's vote until it is decided, since a member that restarts forgets open votes.
async fn vote<A: Application>(node: &Node, ledger: &Group<Ledger<A>>) {
    loop {
        match Ledger::vote_for_rules(ledger, node.secret_key(), A::RULES).await {
            Ok(true) => return println!("version {} is in force", A::RULES),
            Ok(false) => {}
            Err(error) => eprintln!("failed to vote: {error}"),
        }
        sleep(Duration::from_secs(3)).await;
    }
}
