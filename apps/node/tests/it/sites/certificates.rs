//! Tests of an edge whose certificate authority suggests an early renewal, and then rejects the
//! order.

use std::{
    fs,
    sync::{Arc, Mutex},
};

use axum::{
    Json, Router,
    http::{StatusCode, Uri},
    response::IntoResponse as _,
};
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};

use super::running::{configure, restart, run, start};
use crate::support::{data, http, output, until};

type Orders = Arc<Mutex<Vec<Value>>>;

async fn authority(tasks: &mut JoinSet<std::io::Result<()>>) -> (String, Orders) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it listens"));
    let (base, orders) = (url.clone(), Orders::default());
    let noted = orders.clone();
    let answer = async move |uri: Uri, body: String| {
        let at = |name| format!("{base}/{name}");
        let (status, json) = match uri.path().split('/').nth(1) {
            Some("advice") => {
                let window =
                    json!({"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"});
                (200, json!({"suggestedWindow": window}))
            }
            Some("account") => (201, json!({"status": "valid"})),
            Some("order") => {
                let signed: Value = serde_json::from_str(&body).expect("it is JSON");
                let payload = signed["payload"].as_str().expect("it is a JWS").as_bytes();
                let payload = data_encoding::BASE64URL_NOPAD.decode(payload).expect("it is a JWS");
                noted.lock().expect("none panics").extend(serde_json::from_slice(&payload).ok());
                (
                    429,
                    json!({"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many"}),
                )
            }
            _ => (
                200,
                json!({
                    "newNonce": at("nonce"), "newAccount": at("account"), "newOrder": at("order"),
                    "renewalInfo": at("advice"),
                }),
            ),
        };
        let fields = [("replay-nonce", "AAAA"), ("retry-after", "86400"), ("location", &base)];
        (StatusCode::from_u16(status).expect("it is one"), fields, Json(json)).into_response()
    };
    tasks.spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
    (url, orders)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn advice_and_retry_after_are_followed_also_over_a_restart() {
    let mut tasks = JoinSet::new();
    let (url, orders) = authority(&mut tasks).await;
    let node = start("authorities", "").await;
    let mut params = rcgen::CertificateParams::new(["a.test".to_owned()]).unwrap();
    (params.use_authority_key_identifier_extension, params.not_after) =
        (true, rcgen::date_time_ymd(2200, 1, 1));
    let (key, folder) = (rcgen::KeyPair::generate().unwrap(), data(node.home.path()).join("acme"));
    let pem =
        format!("# {url} \n{}{}", params.self_signed(&key).unwrap().pem(), key.serialize_pem());
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("a.test.pem"), pem).unwrap();
    let settings = |domains| format!("cdn.acme_directory = '{url}'\ncdn.domains = {domains}");
    configure(&node.home, &settings("['a.test']"));
    let node = restart(node, "authorities").await;
    until("the refusal", || async { run(&node, &["cdn", "status"]).contains("too many") }).await;
    assert!(orders.lock().unwrap()[0]["replaces"].is_string());

    // Neither a restart nor SIGHUP repeats the rejected order, but a newly added domain gets its
    // first order.
    let node = restart(node, "authorities").await;
    configure(&node.home, &settings("['a.test', 'b.test']"));
    node.program.signal("HUP");
    node.until_logged("failed to obtain a certificate for b.test").await;
    assert_eq!(orders.lock().unwrap().len(), 2);
    let certificates = node.client.site_details(None).await.unwrap().certificates;
    let next = certificates[0].next_order.unwrap() - aether_mesh::access::wall_now().as_secs();
    assert!((80_000..=86_400).contains(&next), "{certificates:?}");
    assert!(run(&node, &["cdn", "status"]).contains("a.test: valid until 2200-01-01"));
    assert_eq!(output(&mut node.aether(&["doctor"])).status.code(), Some(5));
    let metrics = http().get(format!("{}/metrics", node.client.url())).send().await.unwrap();
    assert!(metrics.text().await.unwrap().contains("seconds{domain=\"a.test\"} 7258118400"));
}
