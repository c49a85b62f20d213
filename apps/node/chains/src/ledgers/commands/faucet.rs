//! `aether ledger faucet`: an HTTP service that gives out coins on request.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use aether_core::SecretKey;
use aether_ledger::{Address, RequestId, tokens::Call};
use aether_listener::{Accepted, Listener};
use aether_node_frame::{
    server::listeners::serve_http,
    terminal::{Common, Connected, Output, TimedOut, output},
};
use anyhow::{Context as _, ensure};
use axum::{
    Router,
    extract::{ConnectInfo, State},
    http::{HeaderMap, StatusCode},
    response::Html,
    routing::get,
};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use tokio::{net::TcpListener, sync::Mutex, time::Instant};

use super::request::{Request, transact};
use crate::ledgers::{cli, wallet::Wallet};

/// The maximum number of tracked recipients. At the limit, payouts pause until one expires.
const MAX_RECIPIENTS: usize = 100_000;

/// A key by which payouts are rate-limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Recipient {
    Account(Address),
    Host(IpAddr),
}

struct Faucet {
    node: Connected,
    settings: cli::Faucet,
    /// The signing key. The lock serializes payments, because nonces are sequential.
    key: Mutex<SecretKey>,
    paid_at: Mutex<BTreeMap<Recipient, Instant>>,
}

/// Runs the faucet until it is stopped.
pub(super) async fn run(
    common: &Common,
    wallet: &Wallet,
    settings: cli::Faucet,
) -> anyhow::Result<()> {
    ensure!(settings.signed.signer.is_none(), "a faucet doesn't support --signer: use --from");
    ensure!(
        settings.signed.id.is_none(),
        "a faucet doesn't support --id, which identifies a single payment"
    );
    ensure!(settings.give > 0, "--give must be at least 1");
    let node = Connected::new(common, &settings.asked.target.remote)?;
    let ledger = &settings.asked.target.group;
    node.explain(node.client.ledger(ledger).await)?;
    let key = Mutex::new(wallet.open(&settings.signed.from)?);
    let listener = TcpListener::bind(settings.listen).await;
    let listener = listener.with_context(|| format!("can't listen on {}", settings.listen))?;
    let url = format!("http://{}", listener.local_addr()?);
    match common.output {
        Output::Json => output::json(&json!({ "url": url }))?,
        Output::Table => output::line(&format!(
            "{url} gives {} coins of {} per request\n\n\
             try   curl --data ADDRESS {url}\n\
             stop  Ctrl-C",
            settings.give,
            output::sanitize(ledger),
        ))?,
    }
    let faucet = Arc::new(Faucet { node, settings, key, paid_at: Mutex::default() });
    let app = Router::new().route("/", get(page).post(pay)).with_state(faucet);
    let serve = |stream, accepted: Accepted| {
        let app = TowerToHyperService::new(app.clone());
        async move {
            let answer = |mut request: hyper::Request<_>| {
                request.extensions_mut().insert(ConnectInfo(accepted.peer()));
                app.call(request)
            };
            serve_http(stream, &accepted, answer).await;
        }
    };
    let refusal = aether_listener::http::refusal("text/plain", "too many connections\n");
    // Each client needs two file descriptors, since its request opens a connection to the node.
    let listener = Listener::new("faucet", listener).refusal(refusal).files_per_connection(2);
    listener.serve(std::future::pending(), serve).await;
    Ok(())
}

/// Serves the form for requesting coins.
async fn page() -> Html<&'static str> {
    Html(
        "<!doctype html><html lang=en><meta charset=utf-8>\
         <meta name=viewport content='width=device-width'><title>Test coin faucet</title>\
         <style>body{font:1rem/1.5 system-ui;max-width:40rem;margin:4rem auto;padding:0 1rem}\
         input{font:inherit;width:100%;box-sizing:border-box;margin:.5rem 0}</style>\
         <h1>Test coin faucet</h1><form method=post enctype=text/plain>\
         <label>Your address<input name=to required autofocus placeholder=aeth1></label>\
         <button>Get coins</button></form></html>",
    )
}

/// Pays the address in the body, which may be prefixed with `to=`.
async fn pay(
    State(faucet): State<Arc<Faucet>>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, String) {
    let text = body.trim();
    let to = match text.strip_prefix("to=").unwrap_or(text).trim().parse::<Address>() {
        Ok(to) => to,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")),
    };
    let client = client_address(from.ip(), &headers, &faucet.settings.proxy);
    let recipients = [Recipient::Account(to), Recipient::Host(network(client))];
    if let Err(wait) = faucet.admit(recipients).await {
        let wait = humantime::format_duration(Duration::from_secs(wait.as_secs() + 1));
        let text = format!("rate limited for this account or IP address: try again in {wait}\n");
        return (StatusCode::TOO_MANY_REQUESTS, text);
    }
    let cli::Faucet { asked: args, give, signed, .. } = &faucet.settings;
    let call = Call::Pay { token: None, to: vec![(to, *give)] };
    let mut key = faucet.key.lock().await;
    let request = Request { call: &call, id: &RequestId::random(), once: false, fee: signed.fee };
    match transact(&faucet.node, args, &mut *key, &request).await {
        Ok(done) => (StatusCode::OK, format!("sent {give} coins in transaction {}\n", done.id)),
        Err(error) if error.is::<TimedOut>() => {
            output::note(&format!("payment to {to} has an unknown outcome: {error}"));
            let text = "the payment is not confirmed yet: check your balance later\n";
            (StatusCode::ACCEPTED, text.to_owned())
        }
        Err(error) => {
            output::note(&format!("payment to {to} failed: {error:#}"));
            let mut paid_at = faucet.paid_at.lock().await;
            paid_at.retain(|recipient, _| !recipients.contains(recipient));
            (StatusCode::SERVICE_UNAVAILABLE, "faucet unavailable: try again later\n".to_owned())
        }
    }
}

/// Returns the peer's address or, if the peer is a trusted proxy, the address that it forwards for.
/// Only the last entry counts: the client can write the others.
pub fn client_address(peer: IpAddr, headers: &HeaderMap, proxies: &[IpAddr]) -> IpAddr {
    if !proxies.contains(&peer.to_canonical()) {
        return peer;
    }
    let last = headers.get_all("x-forwarded-for").iter().next_back();
    let entry = last.and_then(|value| value.to_str().ok()?.rsplit(',').next());
    entry.and_then(|entry| entry.trim().parse().ok()).unwrap_or(peer)
}

/// Returns the network that counts as one client: the /64 for IPv6, otherwise the address.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

impl Faucet {
    /// Records a payout under both rate-limit keys (account and IP address), or returns the time to
    /// wait if either was paid recently.
    async fn admit(&self, recipients: [Recipient; 2]) -> Result<(), Duration> {
        #[expect(clippy::disallowed_methods, reason = "the rate limit is local to this process")]
        let now = Instant::now();
        let mut paid_at = self.paid_at.lock().await;
        let every = self.settings.every;
        paid_at.retain(|_, at| now.duration_since(*at) < every);
        let oldest = paid_at.values().min().filter(|_| paid_at.len() >= MAX_RECIPIENTS);
        let since =
            recipients.iter().filter_map(|recipient| paid_at.get(recipient)).max().or(oldest);
        if let Some(since) = since {
            return Err(every - now.duration_since(*since));
        }
        paid_at.extend(recipients.map(|recipient| (recipient, now)));
        Ok(())
    }
}
