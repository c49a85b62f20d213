//! Tests with more clients than the node's open-file limit allows.

use std::{fs, path::Path};

use axum::{body::Body, http::Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;

use super::{Connection, LISTENERS, create_store_and_broker, greet, start};
use crate::support::{Node, soon, until};

const LOW_LIMIT: &str = "ulimit -n 256";
const IDLE_CLIENTS: usize = 1000;

/// Counts the storage engine's tables.
fn tables(folder: &Path) -> usize {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    match folder.ends_with("tables") {
        true => entries.count(),
        false => entries.map(|entry| tables(&entry.path())).sum(),
    }
}

/// Writes until the storage engine has made new files.
async fn write_much(node: &Node) {
    let before = tables(&node.data());
    for number in 0..200 {
        let (key, value) = (number.to_string(), vec![b'x'; 1 << 20]);
        node.client.put_in_store("default", &key, value).await.expect("writes go on");
        if tables(&node.data()) > before {
            return;
        }
    }
    panic!("200 MiB made no table");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: 6,000 connections at once")]
async fn idle_clients_at_every_listener_stop_no_write() {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    }
    let node = start(LOW_LIMIT, "").await;
    create_store_and_broker(&node);
    let mut producer = greet(&node, "beanstalkd").await.unwrap();
    let mut idle = Vec::new();
    for listener in LISTENERS {
        for _ in 0..IDLE_CLIENTS {
            idle.push(Connection::open(&node, listener).await);
        }
    }
    // The node closes idle connections to make room for active clients.
    until("room at the API", || async { node.client.status().await.is_ok() }).await;
    write_much(&node).await;
    producer.send("put 0 0 60 1\r\nx\r\n").await;
    assert!(producer.hears("INSERTED").await);
    for listener in LISTENERS {
        until(listener, || async { greet(&node, listener).await.is_some() }).await;
    }
    // No client is left waiting in the accept backlog: all clients beyond the limit have been
    // disconnected.
    let is_open = |client: &&Connection| loop {
        match client.0.get_ref().try_read(&mut [0; 1024]) {
            Ok(0) => return false,
            Ok(_) => {}
            Err(error) => return error.kind() == std::io::ErrorKind::WouldBlock,
        }
    };
    until("refusals", || async { idle.iter().filter(is_open).count() <= 128 }).await;
    assert!((1..100).contains(&node.logged("refused a client").len()));
    drop(idle);
    write_much(&node).await;
    for listener in LISTENERS {
        until(listener, || async { greet(&node, listener).await.is_some() }).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: ulimit")]
async fn a_full_listener_refuses_in_its_own_words_and_leaves_room_at_the_others() {
    let node = start(LOW_LIMIT, "").await;
    node.until_logged("the limit of open files is low").await;
    create_store_and_broker(&node);
    let mut clients = Vec::new();
    for (listener, words) in [
        ("nats", "-ERR 'maximum connections exceeded'"),
        ("faktory", "-ERR too many connections"),
        ("beanstalkd", "OUT_OF_MEMORY"),
        ("api", "503 Service Unavailable"),
        ("etcd", "503 Service Unavailable"),
        ("site", "503 Service Unavailable"),
    ] {
        clients.push(greet(&node, listener).await.expect("it has its part"));
        while let Some(client) = greet(&node, listener).await {
            clients.push(client);
            assert!(clients.len() <= 128, "{listener} eats into the reserve");
        }
        let refusal = Connection::open(&node, listener).await.rest().await;
        assert!(refusal.contains(words), "{listener}: {refusal}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: ulimit")]
async fn the_requests_of_one_connection_to_the_edge_count_against_the_limit() {
    let silent_origin = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = format!("cdn.origin = 'http://{}'", silent_origin.local_addr().unwrap());
    let node = start(LOW_LIMIT, &settings).await;
    let stream = TokioIo::new(Connection::open(&node, "site").await.0);
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream);
    let (mut sender, connection) = handshake.await.unwrap();
    let requests = (0..100).map(|number| {
        let request = Request::get(format!("http://a/{number}")).body(Body::empty()).unwrap();
        Box::pin(sender.send_request(request))
    });
    let first = soon("a refusal", futures::future::select_all(requests));
    let response = tokio::select! {
        (response, ..) = first => response.unwrap(),
        ended = connection => panic!("{ended:?}"),
    };
    assert_eq!(response.status(), 503);
    assert_eq!(response.headers()["retry-after"], "1");
}
