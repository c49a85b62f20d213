//! A site stays within its private mesh.

use aether_cdn::{Edge, EdgeCache, EdgeError};
use aether_crdt::Spaces;
use aether_mesh::{Node, Preset};
use aether_wait::soon;

async fn start(secret: &str) -> Node {
    Node::builder(Preset::Local).secret(secret).spawn().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tickets_of_a_site_are_refused_in_another_private_mesh() {
    let host = start("host").await;
    let edge = Edge::embed(&host, "shop").await.unwrap();
    let guest = start("guest").await;
    let spaces = Spaces::open(&guest).await.unwrap();
    let joining = Edge::embed(&guest, "shop").spaces(&spaces).ticket(edge.ticket().await.ok());
    let refused = soon("a refusal", joining.into_future()).await;
    assert!(matches!(refused, Err(EdgeError::Foreign(_))));
    assert!(spaces.list().await.unwrap().is_empty());

    let ticket = edge.invite("acme").await.unwrap();
    let copy = spaces.create("copy").await.unwrap();
    let opening = Edge::open_as_partner(&guest, &copy, ticket, EdgeCache::default());
    assert!(matches!(soon("a refusal", opening).await, Err(EdgeError::Foreign(_))));
}
