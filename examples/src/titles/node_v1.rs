//! A node with version 1, which founds the ledger or joins it: `cargo run --bin titles-node`.

mod v1;

use aether_ledger::{Charter, Member, Setup};
use aether_mesh::{Node, Preset};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [data, listen, rest @ ..] = &args[..] else { anyhow::bail!("give DIR IP:PORT [TICKET]") };
    let node = Node::builder(Preset::Local).mesh("titles").data(data).spawn().await?;
    let builder = Member::builder(node, || v1::Titles);
    let mut member = if let Some(ticket) = rest.first() {
        builder.join(ticket).await?
    } else {
        let pending = builder.found(Charter::new("titles", 4), Setup::new()).await?;
        println!("for validators: {}", pending.ticket());
        pending.started().await?
    };
    println!("for users: {}", member.ticket().await?);
    println!("gateway: http://{}", member.serve(listen).await?);
    tokio::signal::ctrl_c().await?;
    member.shutdown().await;
    Ok(())
}
