//! Core NATS on a single server.

use aether_queue::nats::{Credentials, MAX_PAYLOAD, Options};

use crate::{Server, soon};

#[tokio::test]
async fn each_matching_subscription_gets_a_copy_until_it_ends() {
    let server = Server::start(Options::default()).await;
    let mut client = server.client("SUB a.* 1\nSUB other 1\nSUB a.b 2\nUNSUB 2 2\nUNSUB 9\n").await;
    let both = "MSG a.b 2 r 2\nhi\nMSG a.b 1 r 2\nhi\n";
    assert_eq!(client.flush("PUB a.b r 2\nhi\nPUB other 0\n\n").await, both);
    assert_eq!(client.flush("PUB a.b r 2\nhi\n").await, both);
    assert_eq!(client.flush("PUB a.b 0\n\n").await, "MSG a.b 1 0\n\n");
    assert_eq!(client.flush("UNSUB 1 3\nPUB a.b 0\n\n").await, "");
    assert_eq!(client.flush("SUB a.b 2\nPUB a.b 0\n\n").await, "MSG a.b 2 0\n\n");
}

#[tokio::test]
async fn connect_options_are_honored() {
    let server = Server::start(Options::default()).await;
    let mut usual = server.client("SUB h 1\nSUB r 2\n").await;
    let mut telnet = server.raw().await;
    assert_eq!(telnet.flush("sub h 7\n").await, "+OK\n");
    let with_headers = "HPUB h 12 14\nNATS/1.0\n\nhi\n";
    assert_eq!(usual.flush(with_headers).await, "HMSG h 1 12 14\nNATS/1.0\n\nhi\n");
    assert_eq!(telnet.flush("").await, "MSG h 7 2\nhi\n");

    let nobody = "HMSG r 2 38 38\nNATS/1.0 503\nNats-Subject: nobody\n\n\n";
    assert_eq!(usual.flush("PUB nobody r 0\n\n").await, nobody);
    assert_eq!(telnet.flush("PUB nobody h 0\n\n").await, "+OK\n");
    let refused = "-ERR 'Invalid Subject'\n-ERR 'Invalid Publish Subject'\n";
    assert_eq!(telnet.flush("SUB a..b 8\nPUB a.* 0\n\n").await, refused);
    assert_eq!(telnet.flush("CONNECT {\"echo\":false,\"verbose\":false}\nPUB h 0\n\n").await, "");
    assert_eq!(usual.flush("").await, "MSG h 1 0\n\n");
}

#[tokio::test]
async fn each_queue_group_gets_one_copy_and_all_members_work() {
    let server = Server::start(Options::default()).await;
    let mut client = server.client("SUB a q 1\nSUB * q 2\nSUB a p 3\nSUB a p 4\nUNSUB 4 1\n").await;
    let heard = client.flush(&"PUB a 0\n\n".repeat(200)).await;
    let [one, two, three, four] = [1, 2, 3, 4].map(|n| heard.matches(&format!("a {n} ")).count());
    assert!(one > 0 && two > 0);
    assert_eq!((one + two, three, four), (200, 199, 1));
}

#[tokio::test]
async fn protocol_errors_are_reported_before_disconnecting() {
    let server = Server::start(Options::default()).await;
    let large = format!("PUB a {}\n{}\n", MAX_PAYLOAD + 1, "x".repeat(MAX_PAYLOAD + 1));
    for (sent, error) in [
        ("HELLO\n", "Unknown Protocol Operation"),
        ("RPUB a 0 0 0\n\n", "Unknown Protocol Operation"),
        (&large, "Maximum Payload Violation"),
    ] {
        assert_eq!(server.raw().await.flush(sent).await, format!("-ERR '{error}'\n"));
    }
    soon("a metric", server.until_metric("clients 0")).await;
}

#[tokio::test]
async fn subscriptions_have_a_memory_budget() {
    let server = Server::start(Options::default()).await;
    let deep = ["a"; 255].join(".");
    let all: String = (0..1000).map(|sid| format!("SUB {deep} {sid}\n")).collect();
    let mut client = server.client("").await;
    assert!(client.flush(&all).await.starts_with("-ERR 'maximum subscriptions exceeded'\n"));
    assert_eq!(client.flush(&format!("UNSUB 0\nSUB {deep} 0\n")).await, "");
}

#[tokio::test]
async fn wrong_or_missing_credentials_are_rejected() {
    let user = Credentials::User { name: "u".into(), password: "p".into() };
    for (credentials, right) in [
        (Credentials::Token("p".into()), r#""auth_token":"p""#),
        (user, r#""user":"u","pass":"p""#),
    ] {
        let mut options = Options::default();
        options.credentials = Some(credentials);
        let server = Server::start(options).await;
        let connect = |fields: &str| format!("CONNECT {{{fields}}}\n");
        assert_eq!(server.raw().await.flush(&connect(right)).await, "+OK\n");
        for wrong in [connect(&right.replace("\"p\"", "\"q\"")), connect(""), "SUB > 1\n".into()] {
            assert_eq!(server.raw().await.flush(&wrong).await, "-ERR 'Authorization Violation'\n");
        }
        assert_eq!(server.raw().await.until("").await, "-ERR 'Authentication Timeout'\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_consumer_is_disconnected_without_affecting_others() {
    let server = Server::start(Options::default()).await;
    let _deaf = server.client("SUB a 1\n").await;
    let mut publisher = server.client("").await;
    let large = format!("PUB a {MAX_PAYLOAD}\n{}\n", "x".repeat(MAX_PAYLOAD));
    for _ in 0..16 {
        assert_eq!(publisher.flush(&large).await, "");
    }
    soon("a metric", server.until_metric("slow_consumers_total 1")).await;
    assert_eq!(publisher.flush("SUB a 1\nPUB a 0\n\n").await, "MSG a 1 0\n\n");
}
