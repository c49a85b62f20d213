//! Tests of reloading on SIGHUP, and of draining at shutdown.

use std::{fs, time::Duration};

use tokio::{io::BufReader, net::TcpListener};

use super::{ALL_LISTENERS, CONFIG, Connection, create_store_and_broker, greet, start};
use crate::support::{Node, Running, aether_after, soon, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_hangup_reloads_what_it_can_and_names_the_rest() {
    for setup in [":", "trap '' HUP"] {
        let access_log = "cdn.access_log = 'access.log'\n";
        let node = start(setup, access_log).await;
        let at = |name: &str| node.home.path().join(name);
        let changes = "log.filter = 'aether=info,aether_cdn::access=debug'\nblobs.quota = 99999999";
        fs::write(at(CONFIG), format!("{ALL_LISTENERS}{access_log}{changes}")).unwrap();
        fs::rename(at("access.log"), at("rotated.log")).unwrap();
        node.program.signal("HUP");
        assert!(node.until_logged("need a restart").await.ends_with("keys=\"blobs.quota\""));
        greet(&node, "site").await.unwrap();
        node.until_logged("DEBUG aether_cdn::access").await;
        until("a line", || async { fs::read(at("access.log")).is_ok_and(|log| !log.is_empty()) })
            .await;

        fs::write(at(CONFIG), "no TOML").unwrap();
        node.program.signal("HUP");
        node.until_logged("can't reload the settings").await;
        node.client.status().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_worker_under_nohup_outlives_a_hangup() {
    let node = start(":", "").await;
    create_store_and_broker(&node);
    let mut worker = aether_after("trap '' HUP", node.home.path());
    let worker = Running::start(worker.args(["queue", "work", "default", "--", "cat"]));
    until("the worker", || async { !node.client.workers().await.unwrap().is_empty() }).await;
    worker.signal("HUP");
    let mut producer = greet(&node, "beanstalkd").await.unwrap();
    // Push several tasks: even a worker that is shutting down might still take the first one.
    for task in 1..=3 {
        producer.send("put 0 0 60 1\r\nx\r\n").await;
        assert!(producer.hears("INSERTED").await);
        let task = node.client.task(task, Duration::from_secs(25)).await.unwrap();
        assert_eq!(task.state, aether_node_api::queues::TaskState::Completed);
    }
}

/// Sends a request to the edge. Returns the client's connection to the edge, and the edge's
/// connection to the origin.
async fn visit(node: &Node, origin: &TcpListener, head: &str) -> (Connection, Connection) {
    let mut visitor = Connection::open(node, "site").await;
    visitor.send(&format!("{head}\r\nHost: a\r\n\r\n")).await;
    let (stream, _) = soon("the edge", origin.accept()).await.expect("it is reachable");
    let mut server = Connection(BufReader::new(stream));
    assert!(server.hears("HTTP/1.1").await);
    (visitor, server)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_stop_finishes_requests_and_ends_streams_and_idle_connections() {
    let origin = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = format!("cdn.origin = 'http://{}'", origin.local_addr().unwrap());
    let mut node = start(":", &settings).await;
    create_store_and_broker(&node);
    let (mut buyer, mut shop) = visit(&node, &origin, "POST /order HTTP/1.1").await;
    let mut clients = Vec::new();
    for (request, response) in [
        ("GET /events HTTP/1.1", "200 OK\r\nContent-Type: text/event-stream"),
        (
            "GET /chat HTTP/1.1\r\nConnection: upgrade\r\nUpgrade: websocket",
            "101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket",
        ),
    ] {
        let (mut visitor, mut server) = visit(&node, &origin, request).await;
        server.send(&format!("HTTP/1.1 {response}\r\n\r\n")).await;
        assert!(visitor.hears(&response[..3]).await);
        clients.push((visitor, Some(server)));
    }
    for listener in ["etcd", "nats", "faktory", "beanstalkd", "api"] {
        clients.push((greet(&node, listener).await.unwrap(), None));
    }
    let mut worker = greet(&node, "beanstalkd").await.unwrap();
    worker.send("reserve\r\n").await;
    until("the worker", || async { !node.client.workers().await.unwrap().is_empty() }).await;
    clients.push((worker, None));

    node.program.signal("TERM");
    // These connections close while `POST /order` is still in flight, which shows that the node
    // closes them deliberately and not just by exiting.
    for (client, _server) in clients {
        client.rest().await;
    }
    shop.send("HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n").await;
    assert!(buyer.hears("201 Created").await);
    assert!(node.program.ended().await.success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn systemd_is_told_of_readiness_and_of_a_stop() {
    #[cfg(unix)]
    {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let systemd = tokio::net::UnixDatagram::bind(&path).unwrap();
        let node = start(&format!("export NOTIFY_SOCKET='{}'", path.display()), "").await;
        let told = async |expected: &str| {
            let mut state = Vec::with_capacity(64);
            soon(expected, systemd.recv_buf(&mut state)).await.unwrap();
            assert_eq!(state, expected.as_bytes());
        };
        told("READY=1").await;
        node.program.signal("HUP");
        told("RELOADING=1").await;
        told("READY=1").await;
        node.program.signal("TERM");
        told("STOPPING=1").await;
    }
}
