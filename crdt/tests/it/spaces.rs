//! Spaces on real nodes: in memory or on disk, over loopback.

use std::time::Duration;

use aether_crdt::{Changed, Mode, Space, Spaces};
use aether_mesh::{Node, Preset};
pub(crate) use aether_wait::until;

/// Generous: a shared machine may be slow.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn node(mesh: &str, seed: Option<&Node>) -> Node {
    let mut builder = Node::builder(Preset::Local).mesh(mesh);
    if let Some(seed) = seed {
        builder = builder.seeds(seed.addresses().await.unwrap());
    }
    builder.spawn().await.unwrap()
}

async fn same(spaces: &[&Space]) -> bool {
    let mut digests = Vec::new();
    for space in spaces {
        digests.push(space.status().await.unwrap().digest);
    }
    digests.windows(2).all(|pair| pair[0] == pair[1])
}

fn text(text: &str) -> String {
    text.to_owned()
}

#[tokio::test]
async fn what_was_acknowledged_is_there_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let id = {
        let node = Node::builder(Preset::Local).mesh("restart").data(&data).spawn().await.unwrap();
        let spaces = Spaces::open(&node).await.unwrap();
        let space = spaces.create_as("guests", Mode::Open).await.unwrap();
        let ages = space.map::<String, u32>("ages");
        ages.put(&text("ada"), &36).await.unwrap();
        ages.put(&text("ada"), &37).await.unwrap();
        ages.put(&text("blaise"), &39).await.unwrap();
        ages.remove(&text("blaise")).await.unwrap();
        space.counter::<u32>("visits").add(&7, 2).await.unwrap();
        assert_eq!(ages.get(&text("ada")).unwrap(), Some(37));
        node.shutdown().await;
        space.id()
    };
    let node = node_on_disk("restart", &data).await;
    let spaces = Spaces::open(&node).await.unwrap();
    let space = spaces.get("guests").await.unwrap();
    assert_eq!(space.id(), id);
    let ages = space.map::<String, u32>("ages");
    let all: Vec<_> = ages.iter().map(Result::unwrap).collect();
    assert_eq!(all, [(text("ada"), 37)]);
    let visits = space.counter::<u32>("visits");
    visits.add(&7, 3).await.unwrap();
    assert_eq!(visits.get(&7).unwrap(), 5);
    // After a clean shutdown the same feed continues.
    assert_eq!(space.status().await.unwrap().feeds, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_shutdown_nothing_is_written_and_the_folder_is_free() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    for round in 0..5 {
        let node = node_on_disk("free", &data).await;
        let ending = node.store().ending();
        let spaces = Spaces::open(&node).await.unwrap();
        let space = spaces.create(&round.to_string()).await.unwrap();
        let answer = space.register::<u32>("answer");
        answer.set(&42).await.unwrap();
        node.shutdown().await;
        assert!(answer.set(&43).await.is_err());
        assert!(spaces.create("late").await.is_err());
        assert_eq!(answer.get().unwrap(), Some(42), "what is there can be read");
        drop((answer, space, spaces, node));
        assert!(ending.wait(Duration::ZERO));
    }
}

#[tokio::test]
async fn a_copy_of_a_folder_begins_a_new_feed() {
    let folder = tempfile::tempdir().unwrap();
    let (data, copy) = (folder.path().join("data"), folder.path().join("copy"));
    let node = Node::builder(Preset::Local).mesh("backup").data(&data).spawn().await.unwrap();
    let space = Spaces::open(&node).await.unwrap().create_as("guests", Mode::Open).await.unwrap();
    space.register::<u32>("answer").set(&41).await.unwrap();
    node.shutdown().await;
    drop((space, node));
    for (data, feeds) in [(&data, 1), (&copy, 2)] {
        let node = node_on_disk("backup", data).await;
        let space = Spaces::open(&node).await.unwrap().get("guests").await.unwrap();
        if feeds == 1 {
            // The saved tip of the local feed stays valid as long as nothing is written.
            copy_folder(data, &copy);
        }
        space.register::<u32>("answer").set(&42).await.unwrap();
        assert_eq!(space.status().await.unwrap().feeds, feeds);
        assert_eq!(space.register::<u32>("answer").all().unwrap(), [42]);
        node.shutdown().await;
    }
}

/// Starts a node on a folder that may have been used before.
pub(crate) async fn node_on_disk(mesh: &str, data: &std::path::Path) -> Node {
    Node::builder(Preset::Local).mesh(mesh).data(data).spawn().await.unwrap()
}

#[tokio::test]
async fn after_an_end_that_was_not_orderly_a_new_feed_begins() {
    let folder = tempfile::tempdir().unwrap();
    let (data, copy) = (folder.path().join("data"), folder.path().join("copy"));
    let start = async |data: &std::path::Path| {
        Node::builder(Preset::Local).mesh("copy").data(data).spawn().await.unwrap()
    };
    let node = start(&data).await;
    let space = Spaces::open(&node).await.unwrap().create_as("guests", Mode::Open).await.unwrap();
    let ages = space.map::<String, u32>("ages");
    ages.put(&text("ada"), &36).await.unwrap();
    // Simulate a crash by copying the folder while the node runs.
    copy_folder(&data, &copy);
    let node = start(&copy).await;
    let space = Spaces::open(&node).await.unwrap().get("guests").await.unwrap();
    let ages = space.map::<String, u32>("ages");
    assert_eq!(ages.get(&text("ada")).unwrap(), Some(36));
    ages.put(&text("ada"), &37).await.unwrap();
    assert_eq!(space.status().await.unwrap().feeds, 2, "one number is never given twice");
    assert_eq!(ages.all(&text("ada")).unwrap(), [37]);
}

pub(crate) fn copy_folder(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

#[tokio::test]
async fn two_nodes_that_both_write_end_with_the_same() {
    let alice = node("two", None).await;
    let at_alice = Spaces::open(&alice).await.unwrap();
    let one = at_alice.create_as("guests", Mode::Open).await.unwrap();
    one.map::<String, u32>("ages").put(&text("ada"), &36).await.unwrap();
    let ticket = one.ticket().await.unwrap().to_string();
    at_alice.close(one.id()).await.unwrap();
    let bob = node("two", Some(&alice)).await;
    let at_bob = Spaces::open(&bob).await.unwrap();
    let other = at_bob.join(&ticket).await.unwrap();
    assert_eq!((other.id(), other.name()), (one.id(), "guests"));

    // Written before the nodes have synced this space.
    other.map::<String, u32>("ages").put(&text("ada"), &63).await.unwrap();
    let one = at_alice.open_again(one.id()).await.unwrap();
    until("both hold both", async || {
        same(&[&one, &other]).await && one.status().await.unwrap().feeds == 2
    })
    .await;
    let mut ages = one.map::<String, u32>("ages").all(&text("ada")).unwrap();
    assert_eq!(ages, other.map::<String, u32>("ages").all(&text("ada")).unwrap());
    ages.sort_unstable();
    assert_eq!(ages, [36, 63], "neither had seen the other's");
    assert_eq!(one.state_hash().unwrap(), other.state_hash().unwrap());

    // A write made after seeing both values resolves the conflict, and the other node is notified.
    let mut watch = one.map::<String, u32>("ages").watch(None);
    other.map::<String, u32>("ages").put(&text("ada"), &64).await.unwrap();
    let changed = tokio::time::timeout(TIMEOUT, watch.next()).await.unwrap();
    let Some(Ok(Changed::Key { key, .. })) = changed else { panic!("{changed:?}") };
    assert_eq!(key, "ada");
    assert_eq!(one.map::<String, u32>("ages").all(&text("ada")).unwrap(), [64]);
}

#[tokio::test]
async fn a_space_that_is_reopened_while_a_peer_joins_syncs() {
    let alice = node("reopened", None).await;
    let bob = node("reopened", Some(&alice)).await;
    let at_alice = Spaces::open(&alice).await.unwrap();
    let at_bob = Spaces::open(&bob).await.unwrap();
    // The first round races the start of the link, and the others find it up.
    for name in ["first", "second", "third"] {
        let one = at_alice.create_as(name, Mode::Open).await.unwrap();
        one.map::<String, u32>("ages").put(&text("ada"), &36).await.unwrap();
        let ticket = one.ticket().await.unwrap().to_string();
        let (closed, other) = tokio::join!(at_alice.close(one.id()), at_bob.join(&ticket));
        closed.unwrap();
        let other = other.unwrap();
        other.map::<String, u32>("ages").put(&text("ada"), &63).await.unwrap();
        let one = at_alice.open_again(one.id()).await.unwrap();
        until("both hold both", async || {
            same(&[&one, &other]).await && one.status().await.unwrap().feeds == 2
        })
        .await;
    }
}

#[tokio::test]
async fn who_lacks_the_ticket_hears_nothing_of_a_space() {
    let alice = node("private", None).await;
    let bob = node("private", Some(&alice)).await;
    let at_alice = Spaces::open(&alice).await.unwrap();
    let at_bob = Spaces::open(&bob).await.unwrap();
    let secret = at_alice.create("secret").await.unwrap();
    let shared = at_alice.create("shared").await.unwrap();
    secret.register::<u32>("answer").set(&42).await.unwrap();
    shared.register::<u32>("question").set(&7).await.unwrap();
    let joined = at_bob.join(&shared.ticket().await.unwrap().to_string()).await.unwrap();
    until("the shared one is here", async || {
        joined.register::<u32>("question").get().unwrap() == Some(7)
    })
    .await;
    assert_eq!(secret.status().await.unwrap().peers, 0);
    assert_eq!(at_bob.list().await.unwrap().len(), 1);
}

#[tokio::test]
async fn many_writers_at_once_share_entries() {
    let node = node("many", None).await;
    let space = Spaces::open(&node).await.unwrap().create("load").await.unwrap();
    let counts = space.counter::<u32>("counts");
    let adding = (0..200u32).map(|n| {
        let counts = counts.clone();
        async move { counts.add(&(n % 4), i64::from(n)).await.unwrap() }
    });
    futures::future::join_all(adding).await;
    let total: i128 = (0..4).map(|key| counts.get(&key).unwrap()).sum();
    assert_eq!(total, 199 * 100);
    let entries = space.status().await.unwrap().entries;
    assert!(entries < 100, "{entries} entries for 200 writes at once");
}

#[tokio::test]
async fn keys_are_read_in_order_and_by_range_and_prefix() {
    let node = node("ranges", None).await;
    let space = Spaces::open(&node).await.unwrap().create("index").await.unwrap();
    let map = space.map::<u32, u32>("squares");
    let batch = (0..300u32).try_fold(map.batch(), |batch, n| batch.put(&n, &(n * n)));
    map.write(batch.unwrap()).await.unwrap();
    let keys = |range: Vec<_>| range.into_iter().map(|item: Result<(u32, u32), _>| item.unwrap().0);
    assert_eq!(keys(map.iter().collect()).len(), 300);
    assert_eq!(keys(map.range(10..13).collect()).collect::<Vec<_>>(), [10, 11, 12]);
    assert_eq!(keys(map.range(297..).collect()).collect::<Vec<_>>(), [297, 298, 299]);
    assert_eq!(keys(map.range(..=2).collect()).collect::<Vec<_>>(), [0, 1, 2]);
    // 256 to 299.
    assert_eq!(keys(map.prefix([0, 0, 1]).collect()).len(), 44);
}

#[tokio::test]
async fn an_update_keeps_the_fields_that_its_type_lacks() {
    use serde_json::{Value, json};

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Note {
        text: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replies: Vec<Self>,
    }
    let node = node("update", None).await;
    let space = Spaces::open(&node).await.unwrap().create("notes").await.unwrap();
    let new = space.map::<u32, Value>("notes");
    let old = space.map::<u32, Note>("notes");
    let reply = |text: &str, label: u32| json!({"text": text, "label": label});
    let note = |replies: &[Value]| json!({"text": "milk", "label": 0, "replies": replies});
    type Change = fn(&mut Note);
    let cases: [(Change, Value); 5] = [
        (|note| note.replies[1].text = text("c"), note(&[reply("a", 1), reply("c", 2)])),
        (|note| note.replies.reverse(), note(&[reply("b", 2), reply("a", 1)])),
        (|note| drop(note.replies.remove(0)), note(&[reply("b", 2)])),
        (
            |note| note.replies.insert(0, Note { text: text("c"), replies: Vec::new() }),
            note(&[json!({"text": "c"}), reply("a", 1), reply("b", 2)]),
        ),
        (|note| note.replies.clear(), reply("milk", 0)),
    ];
    for (change, expected) in cases {
        new.put(&1, &note(&[reply("a", 1), reply("b", 2)])).await.unwrap();
        assert_eq!(old.update(&1, change).await.unwrap(), Some(()));
        assert_eq!(new.get(&1).unwrap(), Some(expected));
    }
    assert_eq!(old.update(&2, |_| ()).await.unwrap(), None);
}
