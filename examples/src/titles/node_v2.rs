//! A node with version 2, which takes over the folder of one with version 1.

use std::path::Path;

use aether_ledger::Member;
use aether_mesh::{Node, Preset};
use tokio::signal::ctrl_c;

use crate::v2;

pub(crate) async fn run(data: &Path, listen: &str) -> anyhow::Result<()> {
    let node = Node::builder(Preset::Local).mesh("titles").data(data).spawn().await?;
    let mut member = Member::builder(node, || v2::Titles).reopen("titles").await?;
    println!("gateway: http://{}", member.serve(listen).await?);
    let voting = async {
        match member.vote_for_rules().await {
            Ok(()) => println!("version 2 is in force"),
            Err(error) => eprintln!("failed to vote: {error}"),
        }
        std::future::pending().await
    };
    tokio::select! {
        () = voting => {}
        stopped = ctrl_c() => stopped?,
    }
    member.shutdown().await;
    Ok(())
}
