//! Loopback is not a credential: what other accounts get, and which node a command reaches.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
};

use aether_mesh::{
    access::{Role, wall_now},
    identity,
};
use aether_node_api::client::{ApiFile, Client, ClientError, ClientOptions};
use aether_node_frame::server::tokens;
use tokio::net::TcpListener;

use super::{Connection, address, create_store_and_broker, start};
use crate::support::{
    DEADLINE, Node, Running, aether, assert_private, failure, http, output, stdout, until,
};

const OTHER_USER: u32 = 60_002;

/// A request that only the node's own account may make at a listener.
struct Guarded {
    setting: &'static str,
    listener: &'static str,
    request: &'static str,
    served: &'static str,
    refused: &'static str,
}

const GUARDED: [Guarded; 7] = [
    Guarded {
        setting: "api.listen",
        listener: "api",
        request: "GET /v1/status HTTP/1.0\r\nHost: localhost\r\n\r\n",
        served: "200 OK",
        refused: "aether api token",
    },
    Guarded {
        setting: "api.listen",
        listener: "api",
        request: "GET /v1/ledgers HTTP/1.0\r\nHost: wallet.localhost\r\n\r\n",
        served: "\"ledgers\":",
        refused: "404",
    },
    Guarded {
        setting: "metrics.listen",
        listener: "metrics",
        request: "GET /metrics HTTP/1.0\r\n\r\n",
        served: "200 OK",
        refused: "metrics.trust_network",
    },
    Guarded {
        setting: "kv.etcd",
        listener: "etcd",
        request: "POST /v3/kv/range HTTP/1.0\r\nContent-Length: 14\r\n\r\n{\"key\":\"YQ==\"}",
        served: "200 OK",
        refused: "kv.trust_network",
    },
    Guarded {
        setting: "nats.listen",
        listener: "nats",
        request: "CONNECT {}\r\nPING\r\nBYE\r\n",
        served: "PONG",
        refused: "-ERR 'Authorization Violation",
    },
    Guarded {
        setting: "queue.faktory",
        listener: "faktory",
        request: "HELLO {}\r\nEND\r\n",
        served: "+OK",
        refused: "queue.faktory_password",
    },
    Guarded {
        setting: "queue.beanstalkd",
        listener: "beanstalkd",
        request: "use a\r\nquit\r\n",
        served: "USING",
        refused: "queue.trust_network",
    },
];

/// The other settings with a socket address. Their listeners take no client for the node's user.
const OTHERS: [&str; 9] = [
    "apps.edge_listen",
    "apps.listen",
    "cdn.listen",
    "cdn.redirect",
    "edge.dns",
    "evm.listen",
    // These are addresses to connect to, not listeners.
    "nats.advertise",
    "network.dns_server",
    "traces.endpoint",
];

const METRICS: &str = "metrics.listen = '127.0.0.1:0'\n";

fn can_change_user() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    let can = is_root && Command::new("true").uid(OTHER_USER).status().is_ok();
    if !can {
        aether_checks::omit("listeners/accounts", "only root can act as another account");
    }
    can
}

/// Sends a request as another account, and returns all that the listener answers.
fn ask_as_other(address: &str, request: &str) -> String {
    let script = r#"exec 3<>"/dev/tcp/$0" && cat >&3 <<<"$1" && cat <&3"#;
    let mut client = Command::new("timeout");
    client.arg(DEADLINE.as_secs().to_string()).args(["bash", "-c", script]);
    // The script adds a line feed.
    client.args([&address.replace(':', "/"), request.strip_suffix('\n').unwrap_or(request)]);
    stdout(&output(client.uid(OTHER_USER).current_dir("/")))
}

#[test]
fn every_listener_is_known_as_guarded_or_public() {
    let has_socket = |example: &str| {
        let mut words = example.split(['"', '=', '/']);
        words.any(|word| word.parse::<std::net::SocketAddr>().is_ok())
    };
    let home = tempfile::tempdir().unwrap();
    let settings = stdout(&output(aether(home.path()).args(["config", "default"])));
    let mut section = "";
    let mut found = BTreeSet::new();
    for line in settings.lines() {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']);
        } else if let Some((key, example)) = line.split_once(" = ")
            && !key.contains(' ')
            && has_socket(example)
        {
            found.insert(format!("{section}.{}", key.trim_start_matches('#')));
        }
    }
    // Its example names an origin.
    found.remove("cdn.hosts");
    let known = GUARDED.iter().map(|guarded| guarded.setting).chain(OTHERS);
    let known = known.filter(|key| cfg!(feature = "evm") || *key != "evm.listen");
    assert_eq!(found, known.map(str::to_owned).collect());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_own_account_is_served_without_credentials() {
    let node = start(":", METRICS).await;
    create_store_and_broker(&node);
    for Guarded { listener, request, served, .. } in GUARDED {
        let mut own = Connection::open(&node, listener).await;
        own.send(request).await;
        assert!(own.hears(served).await, "{listener}");
    }
    if !can_change_user() {
        return;
    }
    for Guarded { listener, request, served, refused, .. } in GUARDED {
        let answer = ask_as_other(&address(&node, listener), request);
        assert!(answer.contains(refused) && !answer.contains(served), "{listener}: {answer}");
    }
    let token = crate::secured::token(node.home.path(), "reader");
    for (path, status) in
        [("/v1/status", "200 OK"), ("/v1/backup", "403"), ("/health/live", "200 OK")]
    {
        let fields = format!("Host: localhost\r\nAuthorization: Bearer {token}");
        let answer =
            ask_as_other(node.address(), &format!("GET {path} HTTP/1.0\r\n{fields}\r\n\r\n"));
        assert!(answer.lines().next().unwrap().contains(status), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_open_each_listener_to_other_accounts() {
    if !can_change_user() {
        return;
    }
    let open = ["kv", "nats", "queue", "metrics"].map(|of| format!("{of}.trust_network = true\n"));
    let node = start(":", &format!("{METRICS}api.auth = 'none'\n{}", open.concat())).await;
    create_store_and_broker(&node);
    for Guarded { listener, request, served, .. } in GUARDED {
        let answer = ask_as_other(&address(&node, listener), request);
        assert!(answer.contains(served), "{listener}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_that_names_its_client_does_not_lend_its_account() {
    let node = Node::start("proxied", &[]).await;
    assert_private(&ApiFile::path(&node.data()));
    let token = ApiFile::read(&node.data()).unwrap().unwrap().token.unwrap();
    let url = format!("{}/v1/status", node.client.url());
    let forwarded = || http().get(&url).header("x-forwarded-for", "192.0.2.1");
    assert_eq!(forwarded().send().await.unwrap().status(), 401);
    assert_eq!(forwarded().bearer_auth(token).send().await.unwrap().status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_public_key_of_a_development_node_signs_no_tokens() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("dev");
    let mut command = aether(home.path());
    command.args(["ledger", "dev", "--api", "127.0.0.1:0", "--data", "dev"]);
    command.env("AETHER_API__AUTH", "token").stdout(Stdio::null()).stderr(Stdio::null());
    let _node = Running::start(&mut command);
    until("the API", || async { ApiFile::path(&data).exists() }).await;
    let file = ApiFile::read(&data).unwrap().unwrap();
    let key = identity::load(&data.join("identity.key")).unwrap();
    let derived = tokens::token(&key, Role::Admin, wall_now(), wall_now() + 100 * DEADLINE);
    let issued = stdout(&output(aether(home.path()).args(["api", "token", "--data", "dev"])));
    let with = |token: &str| Client::with(&file.api, &ClientOptions::default().token(token));
    let refused = with(&derived.unwrap().to_text()).unwrap().status().await;
    assert!(matches!(refused, Err(ClientError::Refused(problem)) if problem.status == 401));
    with(&issued).unwrap().status().await.unwrap();
}

#[cfg(feature = "evm")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_developers_chain_refuses_other_accounts() {
    if !can_change_user() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let mut command = aether(home.path());
    command.args(["evm", "dev", "--api", "127.0.0.1:0", "--evm", "127.0.0.1:0", "-o", "json"]);
    command.args(["--data", "dev"]).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut node = Running::start(&mut command);
    let (line, _lines) = crate::support::read_line(node.lines()).await;
    let printed: serde_json::Value = serde_json::from_str(&line).unwrap();
    let url = reqwest::Url::parse(printed["rpc"].as_str().unwrap()).unwrap();
    let call = r#"{"jsonrpc":"2.0","id":1,"method":"eth_accounts"}"#;
    let fields = format!("Host: localhost\r\nContent-Length: {}", call.len());
    let answer =
        ask_as_other(url.authority(), &format!("POST / HTTP/1.0\r\n{fields}\r\n\r\n{call}"));
    assert!(answer.contains("another account") && !answer.contains("\"result\""), "{answer}");
    let own = http().post(url).body(call).send().await.unwrap().text().await.unwrap();
    assert!(own.contains("\"result\""), "{own}");
}

/// Points a node's `api.json` at another address, as if it had crashed and lost its port.
fn lose_port(node: &Node, address: &str) {
    let file = ApiFile::read(&node.data()).expect("it is valid").expect("it exists");
    let stale = ApiFile { api: format!("http://{address}"), ..file };
    fs::write(ApiFile::path(&node.data()), serde_json::to_vec(&stale).expect("it is JSON"))
        .expect("there is room");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_reach_no_other_node() {
    let (own, other) = tokio::join!(Node::start("own", &[]), Node::start("other", &[]));
    lose_port(&own, other.address());
    for command in [&["status"][..], &["health"], &["space", "create", "mine"]] {
        let message = failure(&output(&mut own.aether(command)), 3);
        assert!(message.contains("belongs to another node"), "{message}");
    }
    assert!(other.client.spaces().await.unwrap().spaces.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_send_no_token_to_another_program_and_nothing_to_another_account() {
    let node = Node::start("own", &[]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    lose_port(&node, &listener.local_addr().unwrap().to_string());
    let accept = async || {
        let (stream, _) = crate::support::soon("a command", listener.accept()).await.unwrap();
        Connection(tokio::io::BufReader::new(stream))
    };
    let mut command = Running::start(&mut node.aether(&["status"]));
    let mut client = accept().await;
    tokio::io::AsyncBufReadExt::fill_buf(&mut client.0).await.unwrap();
    client.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").await;
    let sent = client.rest().await;
    assert!(!sent.to_lowercase().contains("authorization"), "{sent}");
    assert_eq!(command.ended().await.code(), Some(3));

    if can_change_user() {
        std::os::unix::fs::fchown(&listener, Some(OTHER_USER), None).unwrap();
        let mut command = Running::start(&mut node.aether(&["status"]));
        assert_eq!(accept().await.rest().await, "");
        assert_eq!(command.ended().await.code(), Some(3));
    }
}
