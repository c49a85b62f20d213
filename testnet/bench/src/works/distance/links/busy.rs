//! Small operations at the first of four nodes, while its link is idle and while it uploads a blob.
//!
//! Puts, payments and keystrokes run side by side, each one at a time. A keystroke ends when it is
//! shown at the node that downloads. Pushes to the broker are measured before, from eight clients.

use std::time::Duration;

use aether_consensus::GroupId;
use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use http::Request;
use peer_sample::{Latencies, now};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use tokio::{sync::SetOnce, time::sleep};

use super::{
    Figures, Link,
    hosts::{ETCD_PORT, Hosts, api, near, retry},
};
use crate::{
    report::median,
    works::{
        kv::client::{Client, random_put},
        ledger::trial::Payers,
    },
};

const DOCUMENT: &str = "/v1/spaces/notes/documents/letter";
const LEDGER: &str = "/v1/ledgers/coins";
/// The time between a client's operations.
const PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn measure(hosts: &mut Hosts, link: Link, length: Duration) -> Result<Figures> {
    let mut payers = Payers::new(0);
    let founded = format!(
        "stores = ['default']
         broker = true
         spaces = ['notes']
         ledgers = ['coins']
         accounts = ['{}=1000000']",
        payers.address(0)
    );
    hosts.start_cluster(4, &founded).await?;
    let text = format!("{DOCUMENT}/text");
    api(1).await?.send(Request::put(&text), "Dear").await?;
    retry(async || api(2).await?.get(&text).await).await?;
    // A link with longer round trips needs longer for as many samples.
    let length = length.mul_f64(link.round_trip_ms() / 20.0);
    let blob = hosts.add_blob(&[1], link.bytes_in(length), 0).await?;

    let push = median(try_join_all((0..8).map(pushes)).await?.concat()).context("no push")?;
    let rest = async {
        sleep(length).await;
        Ok(())
    };
    let idle = operate(&mut payers, rest).await?;
    let download = async { hosts.ask(2, &["blob", "get", &blob]).await.map(drop) };
    let start = now();
    let busy = operate(&mut payers, download).await?;
    Ok(Figures::from([
        ("push", push),
        ("idle put", idle.put),
        ("busy put", busy.put),
        ("idle payment", idle.payment),
        ("busy payment", busy.payment),
        ("idle key", idle.keystroke),
        ("busy key", busy.keystroke),
        ("blob's share", length.div_duration_f64(start.elapsed())),
    ]))
}

/// Returns the milliseconds that each push of one client takes. The clients drift apart.
async fn pushes(client: u32) -> Result<Vec<f64>> {
    let mut api = api(1).await?;
    let mut millis = Vec::new();
    for _ in 0..20 {
        sleep(PAUSE * client / 8).await;
        let sent = now();
        api.post("/v1/tasks", &json!({ "queue": "mail", "payload": { "text": "x" } })).await?;
        millis.push(sent.elapsed().as_secs_f64() * 1e3);
    }
    Ok(millis)
}

/// The 99th percentiles, in milliseconds.
struct Times {
    put: f64,
    payment: f64,
    keystroke: f64,
}

/// Runs the clients for as long as `background` takes.
async fn operate(
    payers: &mut Payers,
    background: impl Future<Output = Result<()>>,
) -> Result<Times> {
    let store = Client::connect(near(1), ETCD_PORT).await?;
    let mut draw = ChaCha8Rng::seed_from_u64(0);
    let put = async || store.clone().put(random_put(&mut draw)).await;

    let mut wallet = api(1).await?;
    let ledger: Value = serde_json::from_slice(&wallet.get(LEDGER).await?)?;
    let id = GroupId::from_hash(ledger["id"].as_str().context("the ledger has no id")?.parse()?);
    let pay = async || {
        let request = Request::post(format!("{LEDGER}/transactions"));
        let request = request.header("content-type", "application/octet-stream");
        let answer = wallet.send(request, payers.pay(&id, 0)?.encode()).await?;
        let answer: Value = serde_json::from_slice(&answer)?;
        ensure!(answer["standing"] == "final", "a payment isn't final: {answer}");
        Ok(())
    };

    let mut editor = api(1).await?;
    let mut shown = api(2).await?.events(&format!("{DOCUMENT}/events"), "patches").await?;
    let press = async || {
        editor.post(&format!("{DOCUMENT}/splices"), &json!([{ "at": 0, "insert": "x" }])).await?;
        shown.skip(1).await
    };

    let end = SetOnce::new();
    let background = async { Ok(end.set(background.await?)?) };
    let (put, payment, keystroke, ()) =
        tokio::try_join!(repeat(put, &end), repeat(pay, &end), repeat(press, &end), background)?;
    Ok(Times { put, payment, keystroke })
}

async fn repeat(mut operation: impl AsyncFnMut() -> Result<()>, end: &SetOnce<()>) -> Result<f64> {
    // The first operation may open a link or a document.
    operation().await?;
    let mut latencies = Latencies::new()?;
    while !end.initialized() || latencies.count() == 0 {
        sleep(PAUSE).await;
        let sent = now();
        operation().await?;
        latencies.record(sent.elapsed())?;
    }
    Ok(latencies.millis(0.99))
}
