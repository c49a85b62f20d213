//! Members fetch and verify the blocks from before their snapshot.

use aether_consensus::{
    BlockCursor, Group,
    proto::history::{Message, Page, PageError},
};
use aether_core::Hash;
use aether_light::{Certificate, Strict};

use crate::{
    groups::{Mesh, soon},
    snapshots::{TextStore, fill, open, open_pruning, pass_checkpoints, until},
};

/// Returns the hashes of the blocks from `height` down, as far as any member has them.
async fn hashes_down_from(group: &Group<TextStore>, mut height: u64) -> Vec<Hash> {
    let mut cursor = BlockCursor::default();
    let mut hashes = Vec::new();
    loop {
        let page = soon("old blocks", group.blocks_down_from(height, &mut cursor)).await;
        let page = page.expect("the member runs");
        let Some(oldest) = page.last() else { return hashes };
        height = oldest.header().height - 1;
        hashes.extend(page.iter().map(|block| *block.hash()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_gets_all_blocks_and_passes_them_on() {
    let mesh = Mesh::new("old blocks", 2).await;
    let genesis = mesh.genesis(1);
    let founder = open(&mesh, 0, &genesis).await;
    pass_checkpoints(&founder).await;
    let tip = founder.status().await.unwrap().height;
    let expected = hashes_down_from(&founder, tip).await;
    assert_eq!(expected.len() as u64, tip);

    // A member that is no archive reads the old blocks through its peers, and stores none.
    let late = open_pruning(&mesh, 1, &genesis).await;
    until(&late, "a snapshot", |status| status.height >= tip).await;
    let is_last = async || founder.health_by_links().await.unwrap().history.is_last_copy;
    aether_wait::until("a report", async || is_last().await).await;
    aether_wait::until("old blocks", async || hashes_down_from(&late, tip).await == expected).await;
    let base = late.status().await.unwrap().begins_after;
    assert!(base > 0 && hashes_down_from(&late, base / 2).await.len() as u64 == base / 2);

    // As an archive it fetches them, and has them after a restart.
    late.shutdown().await;
    let late = open(&mesh, 1, &genesis).await;
    until(&late, "all blocks", |status| status.begins_after == 0).await;
    aether_wait::until("a second copy", async || !is_last().await).await;
    fill(&late, 0..1).await;
    late.shutdown().await;
    founder.shutdown().await;
    let late = open(&mesh, 1, &genesis).await;
    assert_eq!(hashes_down_from(&late, tip).await, expected);
    let proof = late.prove(1, 0).await.unwrap().expect("block 1 has an item");
    proof.finality.verify(&late.id(), &genesis.validators, &Strict).unwrap();

    // A validator that has pruned its blocks gets them back from a follower.
    let founder = open_pruning(&mesh, 0, &genesis).await;
    until(&founder, "pruning", |status| status.begins_after > 0).await;
    founder.shutdown().await;
    let founder = open(&mesh, 0, &genesis).await;
    until(&founder, "all blocks", |status| status.begins_after == 0).await;
    late.shutdown().await;
    assert_eq!(hashes_down_from(&founder, tip).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_with_any_change_is_refused() {
    let mesh = Mesh::new("pages", 1).await;
    let genesis = mesh.genesis(1);
    let group = open(&mesh, 0, &genesis).await;
    let mut heights = Vec::new();
    for name in 0..3 {
        heights.push(group.submit(&(name, "text".to_owned())).await.unwrap().height);
    }
    let top = heights[2];
    let blocks = group.blocks_down_from(top, &mut BlockCursor::default()).await.unwrap();
    let certificate = group.prove(top, 0).await.unwrap().unwrap().finality.finalization;
    let mut page = Page { blocks: Vec::new(), below: Some(*blocks[2].header()) };
    page.blocks = vec![(blocks[0].clone(), Some(certificate.clone())), (blocks[1].clone(), None)];
    let check = |bytes: &[u8]| match Message::decode(&group.id(), bytes)? {
        Message::Page(mut page) => {
            page.verify(&group.id(), (top, *blocks[0].hash()), &genesis.validators, &[])
        }
        Message::Ask(_) => Err(PageError::Malformed),
    };
    let bytes = Message::Page(Box::new(page.clone())).encode();
    assert_eq!(check(&bytes), Ok(()));
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert!(check(&changed).is_err() && check(&bytes[..at]).is_err(), "byte {at}");
    }
    page.blocks[0].1 = Some(Certificate::new(*certificate.vote(), []));
    assert_eq!(check(&Message::Page(Box::new(page)).encode()), Err(PageError::Certificate));
}
