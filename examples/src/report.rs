//! A page that is slow to render, behind a cache shared by all its servers.
//!
//! ```text
//! cargo run --bin report -- 8081
//! cargo run --bin report -- 8082 TICKET
//! ```
//!
//! The page is rendered once a minute, however many requests arrive and at whichever server.

use aether_cdn::Edge;
use aether_mesh::{Node, Preset};
use axum::{Router, routing::get};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let port = arguments.next().unwrap_or_default().parse().unwrap_or(0);
    let node = Node::builder(Preset::Local).mesh("reports").spawn().await?;
    let edge = Edge::embed(&node, "reports").ticket(arguments.next()).await?;

    let routes = Router::new().route("/report", get(report).layer(edge.layer()));
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", port)).await?;
    println!("serving http://{}/report", listener.local_addr()?);
    println!("others: report PORT {}", edge.ticket().await?);
    Ok(axum::serve(listener, routes).await?)
}

async fn report() -> ([(&'static str, &'static str); 1], String) {
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    let name = getrandom::u64().unwrap_or_default();
    ([("cache-control", "max-age=60")], format!("all is well, says report {name:x}\n"))
}
