//! The node lifecycle: start, stop, restart and startup errors.

use std::{fs, time::Duration};

use aether_core::SecretKey;
use aether_mesh::{Closed, MemberEvent, Node, OpenError, Preset, SpawnError, TopicError};
use tokio::runtime::Runtime;

use crate::support::{all_know_all, bare, builder, nodes, shutdown, soon, until};

#[tokio::test(flavor = "multi_thread")]
async fn calls_end_after_shutdown() {
    let node = builder("calls").spawn().await.unwrap();
    let topic = node.topic::<String>("t").await.unwrap();
    let mut reader = topic.subscribe().await.unwrap();
    let mut events = node.member_events();
    soon("the shutdown", node.shutdown()).await;
    soon("the second shutdown", node.shutdown()).await;
    assert!(topic.publish(&"x".to_owned()).await.is_err());
    assert_eq!(soon("the subscription's end", reader.next()).await, None);
    assert_eq!(node.members().await, Err(Closed));
    assert!(matches!(node.topic::<String>("u").await, Err(TopicError::Closed(_))));
    assert_eq!(soon("the events' end", events.next()).await, None);
    assert_eq!(soon("the later events' end", node.member_events().next()).await, None);
    soon("the end of the wait for readers", topic.wait_for_neighbours(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_goes_on_if_nobody_waits_for_it() {
    let node = builder("impatient").spawn().await.unwrap();
    // The shutdown can't finish while this handle exists.
    let beside = node.beside();
    assert_eq!(futures::FutureExt::now_or_never(node.shutdown()), None);
    soon("the shutdown to go on", beside.stopping()).await;
    drop(beside);
    soon("the same end", node.shutdown()).await;
    assert_eq!(node.members().await, Err(Closed));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_waits_for_what_runs_beside_the_node() {
    let node = builder("beside").spawn().await.unwrap();
    let ending = node.store().ending();
    let beside = node.beside();
    let worker = std::thread::spawn(move || {
        futures::executor::block_on(beside.stopping());
        std::thread::sleep(Duration::from_millis(300));
        drop(beside);
    });
    soon("the shutdown", node.shutdown()).await;
    assert!(!ending.wait(Duration::ZERO), "this handle keeps the store");
    drop(node);
    assert!(ending.wait(Duration::ZERO), "no other does");
    worker.join().unwrap();
}

/// Models a program whose `main` returns right after publishing.
#[test]
fn a_program_that_ends_loses_no_message_and_leaves_no_folder() {
    let ours = Runtime::new().unwrap();
    let (reader, mut inbox) = ours.block_on(async {
        let reader = builder("last words").spawn().await.unwrap();
        let topic = reader.topic::<String>("greetings").await.unwrap();
        (reader, topic.subscribe().await.unwrap())
    });
    let seeds = ours.block_on(reader.addresses()).unwrap();
    let folder = Runtime::new().unwrap().block_on(async {
        let node = builder("last words").seeds(seeds).spawn().await.unwrap();
        let topic = node.topic::<String>("greetings").await.unwrap();
        // Connection time depends on the machine, and shutdown doesn't wait forever.
        soon("a reader", topic.wait_for_neighbours(1)).await;
        topic.publish(&"hello, world".to_owned()).await.unwrap();
        node.store().path().to_owned()
    });
    assert!(!folder.exists(), "{}", folder.display());
    let message = ours.block_on(soon("the message", inbox.next())).unwrap();
    assert_eq!(message.value, "hello, world");
    ours.block_on(reader.shutdown());
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_waits_for_a_slow_reader_to_acknowledge_but_not_for_ever() {
    // Only TCP connections can be delayed.
    let tcp = || builder("slow reader").listen(["/ip4/127.0.0.1/tcp/0"]);
    let author = tcp().spawn().await.unwrap();
    let reader = tcp().seeds(author.addresses().await.unwrap()).spawn().await.unwrap();
    let _inbox = reader.topic::<u8>("t").await.unwrap().subscribe().await.unwrap();
    let topic = author.topic::<u8>("t").await.unwrap();
    soon("a reader", topic.wait_for_neighbours(1)).await;
    reader.simulate_latency(Duration::from_secs(60));
    topic.publish(&1).await.unwrap();
    // The leave message alone would keep the node for one second.
    let early = tokio::time::timeout(Duration::from_millis(1500), author.shutdown()).await;
    assert!(early.is_err(), "stopped while the message was on its way");
    soon("the shutdown", author.shutdown()).await;
    reader.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_handle_stops_the_node() {
    let nodes = nodes("last", 2).await;
    all_know_all(&nodes).await;
    let [first, second] = <[Node; 2]>::try_from(nodes).unwrap();
    let gone = second.id();
    let topic = second.topic::<String>("t").await.unwrap();
    let mut events = first.member_events();
    drop(second);
    assert!(topic.subscribe().await.is_ok(), "a topic keeps its node");
    drop(topic);
    assert_eq!(soon("the leave message", events.next()).await, Some(MemberEvent::Left(gone)));
    first.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leave_message_is_reported_at_once() {
    let mut nodes = nodes("leave message", 3).await;
    all_know_all(&nodes).await;
    let leaving = nodes.pop().unwrap();
    let (id, mut events) = (leaving.id(), nodes[0].member_events());
    leaving.shutdown().await;
    loop {
        match soon("the leave message", events.next()).await {
            Some(MemberEvent::Left(peer)) if peer == id => break,
            Some(MemberEvent::Updated(_) | MemberEvent::Joined(_)) => {}
            event => panic!("{event:?}"),
        }
    }
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn identity_and_address_book_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let first = builder("book").spawn().await.unwrap();
    let start = || builder("book").data(&data);
    let second = start().seeds(first.addresses().await.unwrap()).spawn().await.unwrap();
    let id = second.id();
    all_know_all(&[first.clone(), second.clone()]).await;
    second.shutdown().await;
    drop(second);
    // No seed this time: the node uses its address book.
    let again = start().spawn().await.unwrap();
    assert_eq!(again.id(), id);
    all_know_all(&[first.clone(), again.clone()]).await;
    shutdown(vec![first, again]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_prevents_a_start_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let taken = builder("start").spawn().await.unwrap();
    let address = bare(&taken.addresses().await.unwrap()[0]);
    let error = builder("start").listen([&address]).spawn().await.unwrap_err();
    assert!(matches!(error, SpawnError::Listen { .. }), "{error:?}");
    assert!(error.to_string().contains(&address.to_string()), "{error}");

    let error = builder("start").seed("no address").spawn().await.unwrap_err();
    assert!(error.to_string().contains("\"no address\""), "{error}");

    let error = Node::builder(Preset::Local).mesh("").spawn().await.unwrap_err();
    assert!(matches!(error, SpawnError::Genesis(_)), "{error:?}");

    let key = folder.path().join("identity.key");
    fs::write(&key, "-----BEGIN OPENSSH PRIVATE KEY-----").unwrap();
    #[cfg(unix)]
    fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let error = builder("start").data(folder.path()).spawn().await.unwrap_err();
    assert!(error.to_string().contains("not an Aether key file"), "{error}");

    let file = folder.path().join("file");
    fs::write(&file, "in the way").unwrap();
    let error = builder("start").data(&file).spawn().await.unwrap_err();
    assert!(matches!(error, SpawnError::Identity(_) | SpawnError::Store { .. }), "{error:?}");
    assert_eq!(fs::read(&file).unwrap(), b"in the way");
    taken.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_never_share_a_data_folder() {
    let folder = tempfile::tempdir().unwrap();
    let first = builder("share").data(folder.path()).spawn().await.unwrap();
    let error = builder("share").data(folder.path()).spawn().await.unwrap_err();
    assert!(matches!(error, SpawnError::Store { .. }), "{error:?}");
    first.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_are_one_registry() {
    let nodes = nodes("metrics", 2).await;
    all_know_all(&nodes).await;
    let text = nodes[0].metrics().encode();
    for name in ["aether_mesh_members 1", "aether_mesh_peers", "libp2p_", "gossipsub_"] {
        assert!(text.contains(name), "{name} is missing in\n{text}");
    }
    shutdown(nodes).await;
}

#[tokio::test]
async fn a_current_thread_runtime_will_do() {
    let nodes = nodes("current", 2).await;
    let topic = nodes[0].topic::<String>("t").await.unwrap();
    let mut reader = nodes[1].topic::<String>("t").await.unwrap().subscribe().await.unwrap();
    topic.publish(&"hello".to_owned()).await.unwrap();
    assert_eq!(soon("the message", reader.next()).await.unwrap().value, "hello");
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_killed_and_is_back_is_heard_again() {
    let stays = builder("killed").spawn().await.unwrap();
    let heard = stays.topic::<u32>("lives").await.unwrap();
    let mut hears = heard.subscribe().await.unwrap();
    // QUIC doesn't signal that the remote process has died.
    let mut seeds = stays.addresses().await.unwrap();
    seeds.retain(|address| address.to_string().contains("quic"));
    let key = SecretKey::from_bytes([77; 32]);
    let run_node = || {
        let builder = builder("killed").key(key.clone()).seeds(&seeds);
        async move {
            let node = builder.spawn().await.unwrap();
            let topic = node.topic::<u32>("lives").await.unwrap();
            (node, topic)
        }
    };
    // Stopping the runtime kills the node's tasks and sockets without a graceful close.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let former = runtime.spawn(run_node()).await.unwrap();
    until("the first incarnation to be heard", || async { heard.neighbours() == 1 }).await;
    // A peer detects a restart only if it has received the node's member record from before the
    // restart.
    until("the first incarnation to be known", || async {
        stays.members().await.unwrap().len() == 1
    })
    .await;
    runtime.shutdown_background();
    drop(former);

    let (back, topic) = run_node().await;
    let mut back_hears = topic.subscribe().await.unwrap();
    until("the second incarnation to hear what is read", || async { topic.neighbours() == 1 })
        .await;
    topic.publish(&1).await.unwrap();
    assert_eq!(soon("its message", hears.next()).await.unwrap().value, 1);
    heard.publish(&2).await.unwrap();
    assert_eq!(soon("the answer", back_hears.next()).await.unwrap().value, 2);
    shutdown(vec![stays, back]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_is_blocked_stays_away_until_he_is_unblocked() {
    let nodes = nodes("blocked", 2).await;
    let [first, second] = &nodes[..] else { unreachable!() };
    let peers = async |node: &Node| node.status().await.unwrap().connections.len();
    until("they meet", async || peers(first).await == 1 && peers(second).await == 1).await;
    first.block(second.id()).await.unwrap();
    first.block(second.id()).await.unwrap();
    until("they part", async || peers(first).await + peers(second).await == 0).await;
    for address in first.addresses().await.unwrap() {
        second.dial(address).await.unwrap();
    }
    let refused = soon("a refusal", first.open_stream(second.id(), "talk")).await;
    assert!(matches!(refused, Err(OpenError::Unreachable { .. })));
    assert_eq!(peers(first).await, 0);
    first.unblock(second.id()).await.unwrap();
    until("they meet again", async || peers(first).await == 1 && peers(second).await == 1).await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_the_internet_listens_by_both_families_on_one_port() {
    // The preset's default port may be in use.
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let node = Node::builder(Preset::Internet).mesh("families").listen([
        format!("/ip4/0.0.0.0/udp/{free}/quic-v1"),
        format!("/ip4/0.0.0.0/tcp/{free}"),
        format!("/ip6/::/udp/{free}/quic-v1"),
        format!("/ip6/::/tcp/{free}"),
    ]);
    node.spawn().await.unwrap().shutdown().await;
}

#[tokio::test]
async fn an_outdated_peer_is_refused_until_it_is_upgraded() {
    let node = builder("outdated").spawn().await.unwrap();
    let seeds = node.addresses().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let peer = || builder("outdated").data(folder.path()).seeds(seeds.clone());
    let old =
        peer().configure(|config| config.agent = "aether/0.1.1".into()).spawn().await.unwrap();
    until("the refusal", || async { node.status().await.unwrap().outdated == [old.id()] }).await;
    assert!(node.members().await.unwrap().is_empty() && old.members().await.unwrap().is_empty());
    old.shutdown().await;
    drop(old);

    let nodes = [node, peer().spawn().await.unwrap()];
    all_know_all(&nodes).await;
    until("the report to end", || async { nodes[0].status().await.unwrap().outdated.is_empty() })
        .await;
}
