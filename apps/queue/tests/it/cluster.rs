//! Core NATS across the servers of a mesh.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use aether_mesh::{Node, Preset};
use aether_queue::nats::{MAX_PAYLOAD, Options};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use crate::{Client, Server, soon};

async fn three() -> Vec<Server> {
    let mut servers = vec![Server::start(Options::default()).await];
    for _ in 0..2 {
        let node = Node::builder(Preset::Local).seeds(servers[0].node.addresses().await.unwrap());
        servers.push(Server::on(node.spawn().await.unwrap(), Options::default()).await);
    }
    for server in &servers {
        soon("a metric", server.until_metric("routes 2")).await;
    }
    servers
}

/// Waits until the server `to` has processed everything that the client `from` has sent.
async fn sync(from: &mut Client, to: &Server) {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let subject = format!("sync.{}", CALLS.fetch_add(1, Relaxed));
    let mut receiver = to.client(&format!("SUB {subject} 1\n")).await;
    let repeat = async {
        loop {
            from.send(&format!("PUB {subject} 0\n\n")).await;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        line = receiver.line() => assert_eq!(line, format!("MSG {subject} 1 0\n")),
        () = repeat => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_cross_the_mesh_once_and_in_order() {
    let servers = three().await;
    let mut publisher = servers[0].client("").await;
    let mut subscribers = Vec::new();
    for server in &servers[1..] {
        let mut client = server.client("SUB n.* 1\nSUB n.> 2\nSUB n.* q 3\nSUB end 4\n").await;
        sync(&mut client, &servers[0]).await;
        subscribers.push(client);
    }
    let all: String = (0..500).map(|n| format!("PUB n.{n} 0\n\n")).collect();
    publisher.flush(&(all + "PUB end 0\n\n")).await;
    let mut shared = Vec::new();
    for subscriber in &mut subscribers {
        let heard = subscriber.until("MSG end 4 0\n").await;
        let of = |sid: u8| -> Vec<u32> {
            let end = format!(" {sid} 0");
            let number = |line: &str| line.strip_prefix("MSG n.")?.strip_suffix(&end)?.parse().ok();
            heard.lines().filter_map(number).collect()
        };
        assert!(of(1).into_iter().eq(0..500) && of(2) == of(1) && !of(3).is_empty());
        shared.extend(of(3));
    }
    shared.sort_unstable();
    assert!(shared.into_iter().eq(0..500));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_goes_to_the_nearest_member_and_its_reply_to_a_new_inbox() {
    let servers = three().await;
    let mut asker = servers[0].client("").await;
    let mut far = servers[1].client("SUB w q 1\n").await;
    sync(&mut far, &servers[0]).await;
    for n in 0..50 {
        asker.send(&format!("SUB in.{n} {n}\nUNSUB {n} 1\nPUB w in.{n} 0\n\n")).await;
        assert_eq!(far.until("\n").await, format!("MSG w 1 in.{n} 0\n"));
        far.send(&format!("PUB in.{n} 0\n\n")).await;
        assert_eq!(asker.until("\n").await, format!("MSG in.{n} {n} 0\n"));
    }
    let heard = asker.flush(&format!("SUB w q x\n{}UNSUB x\n", "PUB w 0\n\n".repeat(50))).await;
    assert_eq!(heard, "MSG w x 0\n\n".repeat(50));

    far.send("UNSUB 1\n").await;
    sync(&mut far, &servers[0]).await;
    assert!(asker.flush("SUB r r\nPUB w r 0\n\n").await.contains("NATS/1.0 503"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queue_group_balances_per_member_not_per_server() {
    let servers = three().await;
    let many: String = (0..19).map(|sid| format!("SUB w q {sid}\n")).collect();
    let mut crowd = servers[1].client(&many).await;
    let mut single = servers[2].client("SUB w q 1\nSUB end 2\n").await;
    sync(&mut crowd, &servers[0]).await;
    sync(&mut single, &servers[0]).await;
    servers[0].client(&("PUB w 0\n\n".repeat(2000) + "PUB end 0\n\n")).await;
    // This subscriber should get about 100 messages (1 in 20). The bounds are nine standard
    // deviations from that mean.
    let share = single.until("MSG end 2 0\n").await.matches("MSG w").count();
    assert!((10..300).contains(&share), "{share}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_server_is_forgotten_and_resyncs_on_restart() {
    let mut servers = three().await;
    let mut stayer = servers[0].client("SUB kept 1\nSUB r 2\n").await;
    for index in [1, 2] {
        let mut leaver = servers[index].client("SUB gone 1\n").await;
        sync(&mut leaver, &servers[0]).await;
        servers[index].task.shutdown().await;
        soon("a metric", servers[0].until_metric("routes 1")).await;
        assert!(stayer.flush("PUB gone r 0\n\n").await.contains("NATS/1.0 503"));

        servers[index] = Server::on(servers[index].node.clone(), Options::default()).await;
        sync(&mut stayer, &servers[index]).await;
        servers[index].client("PUB kept 0\n\n").await;
        assert_eq!(stayer.until("\n").await, "MSG kept 1 0\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_message_for_many_groups_crosses_a_route_once() {
    let servers = three().await;
    let mut workers = Vec::new();
    for n in 0..70 {
        workers.push(servers[1].client(&format!("SUB a group{n} 1\n")).await);
    }
    sync(&mut workers[0], &servers[0]).await;
    let payload = "x".repeat(MAX_PAYLOAD) + "\n";
    servers[0].client(&format!("PUB a {MAX_PAYLOAD}\n{payload}")).await;
    for worker in &mut workers {
        assert_eq!(worker.until(&payload).await, format!("MSG a 1 {MAX_PAYLOAD}\n"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_routes_together_have_a_budget_for_subscriptions() {
    let server = Server::start(Options::default()).await;
    let deep = ["a"; 255].join(".");
    let mut peers = Vec::new();
    for name in ["first", "second"] {
        let peer = Node::builder(Preset::Local).seeds(server.node.addresses().await.unwrap());
        let peer = peer.spawn().await.unwrap();
        let mut route = soon("a route", async {
            loop {
                if let Ok(stream) = peer.open_stream(server.node.id(), "nats/1").await {
                    return stream;
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        })
        .await;
        // Use more than half of the subscription budget, then add one named subscription whose
        // presence the test can check.
        let all: String = (0..4000).map(|sid| format!("SUB {deep} {sid}\r\n")).collect();
        let last = format!("SUB {name}{} x\r\nPING\r\n", &deep[1..]);
        route.write_all((all + &last).as_bytes()).await.unwrap();
        route.flush().await.unwrap();
        let mut lines = BufReader::new(route).lines();
        while soon("a line", lines.next_line()).await.unwrap().unwrap() != "PONG" {}
        let mut client = server.client("SUB r 1\n").await;
        let heard = client.flush(&format!("PUB {name}{} r 0\n\n", &deep[1..])).await;
        assert_eq!(heard.contains("NATS/1.0 503"), name == "second");
        // Send pings to keep the route open.
        let mut route = lines.into_inner();
        let mut pings = tokio::task::JoinSet::new();
        pings.spawn(async move {
            while route.write_all(b"PING\r\n").await.is_ok() && route.flush().await.is_ok() {
                tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            }
        });
        peers.push((peer, pings));
    }
}
