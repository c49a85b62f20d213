//! Gateways on real nodes, and clients that have only the ticket.

mod lies;
mod proxy;

use std::{future::pending, time::Duration};

use aether_consensus::{Charter, Group, Options, Validator, proto::ballots::Motion};
use aether_ledger::{
    Gateway, Ledger, Setup, Testbed,
    client::{Client, ClientError, Outcome, Verifier, VerifyError},
    endpoint, row_key,
};
use aether_mesh::Node;
use axum::{Router, routing::get};
use tokio::{net::TcpListener, task::JoinSet};

use self::proxy::{exchange, http};
use crate::{
    notary::{Call, Notary, config},
    upgrades::found,
};

/// One validator and its followers, each with a gateway.
struct Served {
    nodes: Vec<Node>,
    groups: Vec<Group<Ledger<Notary<2>>>>,
    urls: Vec<String>,
    ticket: String,
    tasks: JoinSet<()>,
}

async fn bind() -> (TcpListener, String) {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    (socket, url)
}

impl Served {
    async fn start(count: usize) -> Self {
        let (nodes, _) = found(count).await;
        let setup = Setup::from(config()).rules(1);
        let charter = Charter::new("notary", 1);
        let founded = Ledger::found(&nodes[0], charter, setup, Notary, Options::default());
        let mut groups = vec![founded.await.unwrap().started().await.unwrap()];
        let ticket = groups[0].ticket(&nodes[0]).await.unwrap();
        for node in &nodes[1..] {
            groups.push(Ledger::follow(node, &ticket, Notary, Options::default()).await.unwrap());
        }
        let mut urls = Vec::new();
        let mut tasks = JoinSet::new();
        for group in &groups {
            let (socket, url) = bind().await;
            let gateway = Gateway::open(group.clone()).await.unwrap();
            let own = Router::new().route("/motto", get(|| async { "count" }));
            let gateway = gateway.origins(["https://app.example"]).routes(own);
            tasks.spawn(gateway.run_until(socket, pending::<()>()));
            urls.push(url);
        }
        Self { nodes, groups, urls, ticket: ticket.to_string(), tasks }
    }

    fn client(&self, url: &str) -> Client {
        Client::new(&self.ticket, [url]).unwrap()
    }

    async fn count(&self) -> u64 {
        self.client(&self.urls[0]).read(b"count").await.unwrap().unwrap()
    }

    async fn proof(&self) -> Vec<u8> {
        endpoint::prove(&self.groups[0], row_key(b"count"), false).await.unwrap()
    }
}

#[tokio::test]
async fn wallets_share_a_key_through_a_balancer() {
    let mut net = Served::start(3).await;
    let urls = net.urls.clone();
    let balancer = net.proxy(move |asked| exchange(urls[asked.number % 3].clone(), asked)).await;
    let client = net.client(&balancer);
    assert_eq!(client.account(&Testbed::address(0)).await.unwrap().coins, 1000);
    for round in 1..=3 {
        let mut calls = JoinSet::new();
        for _ in 0..2 {
            let mut wallet = client.wallet(Testbed::key(0));
            calls.spawn(async move { wallet.call(&Call::Count).await.unwrap() });
        }
        for receipt in calls.join_all().await {
            let stranger = net.client(&balancer);
            assert_eq!(stranger.outcome(&receipt.id).await, Ok(Some(Outcome::Done(receipt))));
            assert_eq!(stranger.read(b"count").await, Ok(Some(2 * round)));
        }
    }
    assert_eq!(client.get(b"missing").await, Ok(None));
    assert!(matches!(client.read::<String>(b"count").await, Err(ClientError::Row { .. })));
}

#[tokio::test]
async fn each_end_of_a_transaction_has_its_answer() {
    let net = Served::start(1).await;
    let client = net.client(&net.urls[0]);
    let mut wallet = client.wallet(Testbed::key(0));
    let refuse = Call::Refuse { work: 1 };
    assert_eq!(wallet.call(&refuse).await, Err(ClientError::Rejected { reason: "no".into() }));
    assert!(matches!(wallet.call(&Call::Reset).await, Err(ClientError::Rejected { .. })));
    let thrifty = client.wallet(Testbed::key(0)).max_fee(10).call(&Call::Count).await;
    assert_eq!(thrifty, Err(ClientError::Fee { fee: 11, limit: 10 }));

    let stored = wallet.sign(&Call::Count).await.unwrap();
    let rival = wallet.sign(&Call::Count).await.unwrap();
    let receipt = client.submit(&stored).await.unwrap();
    assert_eq!(client.submit(&stored).await, Ok(receipt));
    assert_eq!(client.submit(&rival).await, Err(ClientError::Superseded { nonce: 0 }));
    let charged = wallet.sign(&refuse).await.unwrap();
    net.groups[0].submit(&charged).await.unwrap();
    assert!(matches!(client.submit(&charged).await, Err(ClientError::Refused { .. })));

    let id = "invoice".parse().unwrap();
    let receipt = wallet.call_once(&id, &Call::Count).await.unwrap();
    assert_eq!(wallet.call_once(&id, &Call::Count).await, Ok(receipt));
    Ledger::vote_for_rules(&net.groups[0], net.nodes[0].secret_key(), 2).await.unwrap();
    assert_eq!(wallet.call_once(&id, &Call::Count).await, Ok(receipt), "at a new price");
    assert!(wallet.call_once(&id, &Call::Reset).await.is_err());
    assert_eq!(client.read(b"count").await, Ok(Some("||".to_owned())));
}

#[tokio::test]
async fn a_verifier_follows_elections_and_never_goes_back() {
    let net = Served::start(2).await;
    let row = row_key(b"count");
    let mut wallet = net.client(&net.urls[1]).wallet(Testbed::key(0));
    let mut verifier = Verifier::new(&net.ticket).unwrap();
    let first = net.proof().await;
    assert_eq!(verifier.verify(b"x", &first, 0), Err(VerifyError::OtherRow));
    assert!(matches!(verifier.verify(&row, &first, u64::MAX), Err(VerifyError::Old { .. })));
    assert_eq!(verifier.verify(&row, &first, 0), Ok(Some(vec![0])));

    wallet.call(&Call::Count).await.unwrap();
    let second = net.proof().await;
    assert_eq!(verifier.verify(&row, &second, 0), Ok(Some(vec![1])));
    let pinned = net.groups[0].pinned_ticket(&net.nodes[0]).await.unwrap().to_string();
    for mut later in [verifier.clone(), Verifier::new(&pinned).unwrap()] {
        assert!(matches!(later.verify(&row, &first, 0), Err(VerifyError::Behind { .. })));
    }

    let comes = Some(Validator { key: net.nodes[1].secret_key().public(), stake: 1 });
    net.groups[0].vote(Motion { leaves: None, comes }).await.unwrap().unwrap();
    let elected = tokio::time::timeout(Duration::from_secs(120), net.groups[1].become_validator());
    elected.await.unwrap().unwrap();
    wallet.call(&Call::Count).await.unwrap();
    assert_eq!(net.count().await, 2);
    assert_eq!(verifier.verify(&row, &net.proof().await, 0), Ok(Some(vec![2])));
    assert!(matches!(verifier.verify(&row, &second, 0), Err(VerifyError::Invalid(_))));
}

#[tokio::test]
async fn an_idle_ledger_makes_a_block_for_a_client_that_wants_a_recent_one() {
    let net = Served::start(1).await;
    let client = net.client(&net.urls[0]).max_age(Duration::from_secs(6));
    let height = || async { net.groups[0].status().await.unwrap().height };
    net.count().await;
    let idle = height().await;
    let reading = async {
        while height().await == idle {
            client.get(b"count").await.unwrap();
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), reading).await.unwrap();
}

#[tokio::test]
async fn bad_requests_tickets_and_urls_are_refused() {
    let net = Served::start(1).await;
    let http = http();
    let url = |path: &str| format!("{}/v1/ledgers/notary{path}", net.urls[0]);
    for (request, status) in [
        (http.get(format!("{}/motto", net.urls[0])), 200),
        (http.get(format!("{}/health/ready", net.urls[0])), 200),
        (http.get(url("")).header("origin", "https://app.example"), 200),
        (http.get(url("")).header("origin", "https://other.example"), 403),
        (http.get(url("")).header("host", "other.example"), 403),
        (http.get(url("2")), 404),
        (http.get(url("?typo=1")), 400),
        (http.get(url("/accounts/ada")), 422),
        (http.get(url("/transactions/7")), 404),
        (http.get(url("/rows/77/proof")), 422),
        (http.get(url(&format!("/rows/{}/proof", "78".repeat(1025)))), 422),
        (http.post(url("/fee")).body("tea"), 422),
        (http.post(url("/transactions")).body("tea"), 422),
        (http.post(url("/transactions")).body(vec![0; 65_537]), 413),
    ] {
        let response = request.send().await.unwrap();
        assert_eq!(response.status(), status, "{}", response.url());
    }
    let charter = Charter::new("draft", 4);
    let draft =
        Ledger::found(&net.nodes[0], charter, Setup::new(), Notary::<1>, Options::default());
    let draft = draft.await.unwrap().ticket().to_string();
    for (ticket, why) in [("", "prefix"), (&net.ticket[..99], "truncated"), (&draft, "started")] {
        assert!(Client::new(ticket, &net.urls).unwrap_err().to_string().contains(why), "{why}");
    }
    for urls in [&[][..], &["localhost:1"], &["ftp://localhost"]] {
        assert!(matches!(Client::new(&net.ticket, urls), Err(ClientError::Url { .. })));
    }
}
