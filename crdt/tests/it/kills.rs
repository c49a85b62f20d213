//! A node in a process of its own, which is killed again and again. `AETHER_KILLS` says how often.

use std::{env, path::Path, process::Stdio, time::Duration};

use aether_crdt::{
    Space, Spaces,
    document::{Kind, ObjId},
};
use aether_mesh::Node;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    time::{sleep, timeout},
};

use crate::spaces::{node, node_on_disk, until};

const TIMEOUT: Duration = Duration::from_secs(120);
/// Set for the process that is killed: its life, the ticket and its data folder, one a line.
const VICTIM: &str = "AETHER_TEST_VICTIM";
/// The most rounds of writes in one life.
const ROUNDS: u32 = 4;

async fn join(data: &Path, ticket: &str) -> (Node, Space) {
    let node = node_on_disk("kills", data).await;
    let space = Spaces::open(&node).await.unwrap().join(ticket).await.unwrap();
    (node, space)
}

async fn write_until_killed(orders: &str) {
    let [life, ticket, data] = orders.lines().collect::<Vec<_>>()[..] else { panic!("{orders}") };
    let life: u32 = life.parse().unwrap();
    let (_node, space) = join(Path::new(data), ticket).await;
    // A new document now and then keeps a long run fast.
    let document = space.document(&(life / 100).to_string());
    for key in life * ROUNDS..(life + 1) * ROUNDS {
        space.map::<u32, u32>("keys").put(&key, &life).await.unwrap();
        space.counter::<u32>("counts").add(&key, 1).await.unwrap();
        let name = key.to_string();
        document
            .commit(move |edit| edit.put_object(ObjId::Root, name.as_str(), Kind::Map))
            .await
            .unwrap();
        println!("acknowledged {key}");
    }
    sleep(TIMEOUT).await;
}

/// Runs a life, and returns the keys that it acknowledged. Every fourth is killed as it starts.
async fn live(life: u32, ticket: &str, data: &Path) -> Vec<u32> {
    let mut victim = Command::new(env::current_exe().unwrap())
        .args(["--exact", "kills::acknowledged_writes_arrive_in_one_feed", "--nocapture"])
        .env(VICTIM, format!("{life}\n{ticket}\n{}", data.display()))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(victim.stdout.take().unwrap()).lines();
    let key_in = |line: String| line.split_once("acknowledged ")?.1.parse::<u32>().ok();
    let mut keys = Vec::new();
    let is_early = life % 4 == 3;
    while !is_early && keys.is_empty() {
        keys.extend(key_in(lines.next_line().await.unwrap().expect("the node failed")));
    }
    // Any moment is right; the delay only spreads the kills.
    sleep(Duration::from_millis(u64::from(life * 7 % if is_early { 199 } else { 13 }))).await;
    victim.kill().await.unwrap();
    while let Some(line) = lines.next_line().await.unwrap() {
        keys.extend(key_in(line));
    }
    keys
}

#[tokio::test]
async fn acknowledged_writes_arrive_in_one_feed() {
    if let Ok(orders) = env::var(VICTIM) {
        return write_until_killed(&orders).await;
    }
    let kills = env::var("AETHER_KILLS").map_or(6, |kills| kills.parse().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let server = node("kills", None).await;
    let space = Spaces::open(&server).await.unwrap().create("notes").await.unwrap();
    let ticket = space.ticket().await.unwrap().to_string();
    let (phone, own) = join(&data, &ticket).await;
    let lane = own.lease_lane("page").await.unwrap();
    phone.shutdown().await;
    let ending = phone.store().ending();
    drop((own, phone));
    until("the folder is free", async || ending.wait(Duration::ZERO)).await;

    let mut keys = Vec::new();
    for life in 0..kills {
        keys.extend(timeout(TIMEOUT, live(life, &ticket, &data)).await.unwrap());
    }
    let (_phone, own) = join(&data, &ticket).await;
    assert_eq!(own.lease_lane("page").await.unwrap(), lane);
    let status = own.status().await.unwrap();
    assert_eq!((status.feeds, status.forked), (2, 0), "the owner's feed, and the phone's");
    until("the server has all", async || space.status().await.unwrap().digest == status.digest)
        .await;
    let documents: Vec<_> = (0..=kills / 100).map(|n| space.document(&n.to_string())).collect();
    for key in keys {
        assert_eq!(space.map::<u32, u32>("keys").all(&key).unwrap(), [key / ROUNDS]);
        assert_eq!(space.counter::<u32>("counts").get(&key).unwrap(), 1);
        let document = &documents[(key / ROUNDS / 100) as usize];
        let found = document.view(move |view| view.get(ObjId::Root, key.to_string().as_str()));
        assert!(found.await.unwrap().unwrap().is_some(), "the document lacks {key}");
    }
}
