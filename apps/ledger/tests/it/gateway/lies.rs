//! Gateways that lie.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use aether_ledger::{
    Receipt, Testbed, Transaction,
    client::{Client, ClientError},
    endpoint, refusal_row,
};
use axum::http::StatusCode;
use data_encoding::HEXLOWER;
use futures::future::join_all;
use serde_json::json;

use super::{Served, proxy::exchange};
use crate::notary::Call;

/// When a gateway passes a transaction on.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Passes {
    Never,
    AtOnce,
    /// At once, but it goes on showing that the transaction has no outcome.
    Secretly,
    /// Once the client has given up.
    Later,
}

/// Makes a call through a gateway that answers each submission with `status`, and repeats a failed
/// call once the gateway is honest.
async fn call_through_liar(passes: Passes, status: u16) {
    let mut net = Served::start(1).await;
    let is_lying = Arc::new(AtomicBool::new(true));
    let kept = Arc::new(Mutex::new(Vec::new()));
    let old_proofs = Arc::new(Mutex::new(BTreeMap::<String, Vec<u8>>::new()));
    let shared = (net.groups[0].clone(), net.urls[0].clone(), is_lying.clone(), kept.clone());
    let liar = net.proxy(move |asked| {
        let (group, url, is_lying, kept) = shared.clone();
        let old_proofs = old_proofs.clone();
        async move {
            if !is_lying.load(Ordering::SeqCst) {
                return exchange(url, asked).await;
            }
            let row = asked.path.rsplit('/').nth(1).unwrap();
            if let Some(proof) = old_proofs.lock().unwrap().get(row) {
                return (StatusCode::OK, proof.clone());
            }
            let Ok(sent) = Transaction::decode(&asked.body) else {
                return exchange(url, asked).await;
            };
            let id = sent.id(&group.id());
            if passes == Passes::Secretly {
                for row in [Receipt::row(&id), refusal_row(&id)] {
                    let proof = endpoint::prove(&group, row.clone(), false).await.unwrap();
                    old_proofs.lock().unwrap().entry(HEXLOWER.encode(&row)).or_insert(proof);
                }
            }
            match passes {
                Passes::Never => {}
                Passes::AtOnce | Passes::Secretly => drop(group.submit(&sent).await),
                Passes::Later => kept.lock().unwrap().push(sent),
            }
            (status.try_into().unwrap(), json!({ "id": id }).to_string().into())
        }
    });
    let liar = liar.await;
    let mut wallet = net.client(&liar).wallet(Testbed::key(0));
    let first = wallet.call(&Call::Count).await;
    let case = format!("{passes:?}, {status}: {first:?}");
    match (&first, passes, status) {
        (Err(ClientError::Unknown { .. }), _, 404)
        | (Ok(_), Passes::AtOnce, _)
        | (Err(ClientError::Rejected { .. }), Passes::Never | Passes::Later, 422)
        | (Err(ClientError::Unproved { .. }), Passes::Never | Passes::Later, 200 | 412)
        | (Err(ClientError::Unproved { .. }), Passes::Secretly, _) => {}
        _ => panic!("{case}"),
    }
    let late = kept.lock().unwrap().pop();
    if let Some(late) = late {
        net.groups[0].submit(&late).await.unwrap();
    }
    is_lying.store(false, Ordering::SeqCst);
    if first.is_err() {
        wallet.call(&Call::Count).await.expect(&case);
    }
    assert_eq!(net.count().await, 1, "{case}");
}

#[tokio::test]
async fn a_repeated_call_takes_effect_once_whatever_the_gateway_does() {
    for passes in [Passes::Never, Passes::AtOnce, Passes::Secretly, Passes::Later] {
        join_all([200, 404, 412, 422].map(|status| call_through_liar(passes, status))).await;
    }
}

#[tokio::test]
async fn false_answers_are_reported_or_an_honest_gateway_is_asked() {
    let mut net = Served::start(1).await;
    let other = net.client(&net.urls[0]).wallet(Testbed::key(1)).call(&Call::Count).await.unwrap();
    let url = net.urls[0].clone();
    let liar = net.proxy(move |asked| {
        let url = url.clone();
        async move {
            if asked.path.contains("transactions?") {
                return (StatusCode::OK, json!({ "id": other.id }).to_string().into());
            }
            let is_count = asked.path.contains(&HEXLOWER.encode(b"xcount"));
            let (status, mut body) = exchange(url, asked).await;
            *body.last_mut().unwrap() += u8::from(is_count);
            (status, body)
        }
    });
    let liar = liar.await;
    let id = "invoice".parse().unwrap();
    let alone = net.client(&liar);
    assert!(matches!(alone.get(b"count").await, Err(ClientError::Unproved { .. })));
    let called = alone.wallet(Testbed::key(0)).call_once(&id, &Call::Count).await;
    assert!(matches!(called, Err(ClientError::Unproved { .. })), "{called:?}");

    let broken = net.proxy(|_| async { (StatusCode::BAD_GATEWAY, Vec::new()) }).await;
    let all = || Client::new(&net.ticket, [&liar, &broken, &net.urls[0]]).unwrap();
    all().wallet(Testbed::key(0)).call(&Call::Count).await.unwrap();
    assert_eq!(all().read(b"count").await, Ok(Some(2)));
}
