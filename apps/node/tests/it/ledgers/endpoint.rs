//! The nodes of a ledger as one endpoint, and the library's gateway and client beside them.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

use std::{future::pending, time::Duration};

use aether_consensus::Options;
use aether_ledger::{
    Account, Gateway, Ledger, Receipt, Testbed,
    client::Client,
    tokens::{Call, Tokens},
};
use aether_mesh::{Preset, access::wall_now};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};

use super::{done, run};
use crate::support::{Node, http, soon, stderr, until};

/// Each route below `/v1/ledgers` that reads, and what its answer must have after [`make_calls`].
/// In place of `{height}`, a later one will do.
const READS: [(&str, &str); 24] = [
    // The list doesn't wait long for a node that is behind.
    ("", "coins"),
    ("/{ledger}", "\"height\":{height}"),
    ("/{ledger}/accounts", "\"coins\":93"),
    ("/{ledger}/accounts/{address}", "\"nonce\":4"),
    ("/{ledger}/accounts/{address}/events", "id: {height}"),
    ("/{ledger}/accounts/{address}/nonce", "\"nonce\":4"),
    ("/{ledger}/accounts/{address}/payments", "{id}"),
    ("/{ledger}/accounts/{address}/proof", "\x04\0\0\0\0\0\0\0\x5d"),
    ("/{ledger}/accounts/{address}/statement", "{id}"),
    ("/{ledger}/accounts/{address}/tokens/{token}/proof", "aether proof"),
    ("/{ledger}/blocks", "\"height\":{height}"),
    ("/{ledger}/blocks/{height}", "{id}"),
    ("/{ledger}/blocks/{height}/charged", "[]"),
    ("/{ledger}/escrows", "{id}"),
    ("/{ledger}/events", "id: {height}"),
    ("/{ledger}/genesis", "coins"),
    ("/{ledger}/names", "shop"),
    ("/{ledger}/names/{name}", "shop"),
    ("/{ledger}/rows/{key}/proof", "\x04\0\0\0\0\0\0\0\x5d"),
    ("/{ledger}/rules", "1000000"),
    ("/{ledger}/tokens", "TEA"),
    ("/{ledger}/transactions/{id}", "final"),
    ("/{ledger}/transactions/{id}/proof", "aether proof"),
    ("/{ledger}/transactions/{id}/signed", "hold"),
];

fn found(node: &Node) -> String {
    let ada = Testbed::address(0).to_string();
    let fund = format!("{ada}=100");
    done(node, &["init", "coins", "--validators", "1", "--governor", &ada, "--fund", &fund])
}

fn call(json: Value) -> Call {
    serde_json::from_value(json).unwrap()
}

/// Changes all that can be read, and returns the last receipt.
async fn make_calls(client: &Client) -> Receipt {
    let [ada, bo, cy] = [0, 1, 2].map(Testbed::address);
    let until = (wall_now().as_secs() + 86_400) * 1000;
    let mut wallet = client.wallet(Testbed::key(0));
    for json in [
        json!({ "issue": { "token": "TEA", "amount": 9 } }),
        json!({ "name": { "name": "shop", "named": { "account": ada, "owner": ada } } }),
        json!({ "upgrade": { "rules": 2, "height": 1_000_000 } }),
    ] {
        wallet.call(&call(json)).await.unwrap();
    }
    let hold = json!({ "payer": ada, "payee": bo, "arbiter": cy, "amount": 7, "until": until });
    wallet.call(&call(json!({ "hold": hold }))).await.unwrap()
}

fn fill(text: &str, last: &Receipt) -> String {
    let ada = Testbed::address(0);
    let key: String = Account::row(&ada).iter().map(|byte| format!("{byte:02x}")).collect();
    text.replace("{ledger}", "coins")
        .replace("{address}", &ada.to_string())
        .replace("{token}", "TEA")
        .replace("{name}", "shop")
        .replace("{key}", &key)
        .replace("{height}", &last.height.to_string())
        .replace("{id}", &last.id.to_string())
}

/// Returns an answer, or the beginning of a stream. Asks again while the node is behind.
async fn read(url: &str, path: &str) -> String {
    loop {
        let mut response = http().get(format!("{url}/v1/ledgers{path}")).send().await.unwrap();
        if matches!(response.status().as_u16(), 503 | 504) {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        }
        assert_eq!(response.status(), 200, "{path}");
        let body = match path.ends_with("/events") {
            true => response.chunk().await.unwrap().unwrap(),
            false => response.bytes().await.unwrap(),
        };
        return String::from_utf8_lossy(&body).into_owned();
    }
}

#[test]
fn every_route_that_reads_is_listed() {
    let lines = include_str!("../../golden/routes.txt").lines();
    for rest in lines.filter_map(|line| line.strip_prefix("GET    /v1/ledgers")) {
        let route = rest.split(' ').next().unwrap();
        assert!(READS.iter().any(|(listed, _)| *listed == route), "add {route} to READS");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_follower_that_has_missed_blocks_answers_as_of_them() {
    let (one, two) = Node::pair("one endpoint").await;
    let ticket = found(&one);
    done(&two, &["join", &ticket]);
    done(&two, &["balance", "coins", &Testbed::address(0).to_string(), "--deadline", "60s"]);
    let client = Client::new(&ticket, [one.client.url()]).unwrap();

    two.program.signal("STOP");
    let last = make_calls(&client).await;
    let paths = READS.map(|(route, _)| fill(route, &last));
    let reads = join_all(paths.iter().map(|path| read(two.client.url(), path)));
    let resume = async {
        // The more requests wait in its sockets, the more get ahead of the blocks.
        tokio::time::sleep(Duration::from_millis(50)).await;
        two.program.signal("CONT");
    };
    let (answers, ()) = tokio::join!(soon("the answers", reads), resume);
    for ((route, wanted), answer) in READS.into_iter().zip(answers) {
        let has = |height| answer.contains(&fill(wanted, &Receipt { height, ..last }));
        assert!((last.height..last.height + 100).any(has), "{route}: {answer}");
    }

    let mint = call(json!({ "mint": { "token": "TEA", "amount": 1 } }));
    let mut early = client.wallet(Testbed::key(0)).sign(&mint).await.unwrap();
    early.nonce += 1;
    early.signatures.clear();
    early.sign(&client.chain(), &Testbed::key(0)).unwrap();
    let waiting = two.client.submit_transaction("coins", &early, Duration::ZERO).await.unwrap();
    let known = || one.client.ledger_transaction("coins", &waiting.id);
    until("the validator to know it", || async { known().await.is_ok() }).await;
    assert_eq!(known().await.unwrap(), waiting);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_read_makes_a_block_and_a_node_that_is_cut_off_says_so() {
    let (mut one, two) = Node::pair("reading").await;
    let ticket = found(&one);
    done(&two, &["join", &ticket]);
    let last = make_calls(&Client::new(&ticket, [one.client.url()]).unwrap()).await;
    let paths = READS.map(|(route, _)| fill(route, &last));
    let height = async || two.client.ledger("coins").await.unwrap().height;
    let read_all = async || join_all(paths.iter().map(|path| read(two.client.url(), path))).await;
    soon("the answers", read_all()).await;
    // The last call's own blocks may still be under way.
    until("reads without blocks", || async {
        let before = height().await;
        read_all().await;
        height().await == before
    })
    .await;
    assert!(!two.client.saw_stale_answer());

    one.program.signal("KILL");
    one.program.ended().await;
    let get = async |path: &str| {
        let has_deadline = path.ends_with("shop") || path.ends_with(&fill("{address}", &last));
        let query = if has_deadline { "?deadline_seconds=1" } else { "" };
        http().get(format!("{}/v1/ledgers{path}{query}", two.client.url())).send().await.unwrap()
    };
    let is_marked = |answer: &reqwest::Response| answer.headers().contains_key("aether-stale");
    until("the cut", || async { is_marked(&get("/coins").await) }).await;
    for ((route, _), path) in READS.iter().zip(&paths) {
        // Blocks, final transactions and the genesis never change, and a stream only goes on.
        let is_lasting =
            ["{height}", "charged", "{id}", "genesis", "events"].map(|end| route.ends_with(end));
        let answer = get(path).await;
        assert!(
            is_lasting.contains(&true) || is_marked(&answer) || answer.status() == 504,
            "{route}"
        );
    }
    let unknown = get(&format!("/coins/transactions/{}", "0".repeat(64))).await;
    assert_eq!(unknown.status(), 503);
    let history = run(&two, &["history", "coins", &Testbed::address(0).to_string()]);
    assert!(history.status.success() && stderr(&history).contains("out of date"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_answers_as_the_program_does() {
    let one = Node::start("gateway", &[]).await;
    let ticket = found(&one);
    let node = aether_mesh::Node::builder(Preset::Local).mesh("gateway").spawn().await.unwrap();
    let group = Ledger::follow(&node, &ticket.parse().unwrap(), Tokens, Options::default()).await;
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let mut tasks = JoinSet::new();
    tasks.spawn(Gateway::open(group.unwrap()).await.unwrap().run_until(socket, pending::<()>()));
    let last = make_calls(&Client::new(&ticket, [&url]).unwrap()).await;

    for route in [
        "",
        "/{ledger}",
        "/{ledger}/accounts/{address}?local=true",
        "/{ledger}/accounts/{address}/nonce",
        "/{ledger}/accounts/{address}/proof",
        "/{ledger}/genesis",
        "/{ledger}/rules",
        "/{ledger}/transactions/{id}",
        "/{ledger}/transactions/{id}/proof",
        "/{ledger}/transactions/{id}/signed",
    ] {
        let path = fill(route, &last);
        let parse = |text: String| {
            let mut value = serde_json::from_str(&text).unwrap_or(Value::String(text));
            if let Some(object) = value.as_object_mut() {
                object.retain(|key, _| !key.starts_with("tokens"));
            }
            value
        };
        // An empty block may come between two reads.
        until(route, || async {
            parse(read(one.client.url(), &path).await) == parse(read(&url, &path).await)
        })
        .await;
    }
}
