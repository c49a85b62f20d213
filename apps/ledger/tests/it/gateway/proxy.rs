//! A server between a client and the gateways.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use axum::{
    Router,
    body::Bytes,
    http::{StatusCode, Uri},
};

use super::{Served, bind};

pub(super) type Answer = (StatusCode, Vec<u8>);

pub(super) struct Asked {
    /// The number of earlier requests.
    pub(super) number: usize,
    pub(super) path: String,
    pub(super) body: Bytes,
}

pub(super) fn http() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap()
}

/// Passes a request on to a gateway.
pub(super) async fn exchange(url: String, asked: Asked) -> Answer {
    let url = url + &asked.path;
    let request = if asked.body.is_empty() { http().get(url) } else { http().post(url) };
    let response = request.body(asked.body).send().await.unwrap();
    (response.status(), response.bytes().await.unwrap().into())
}

impl Served {
    /// Starts a server, and returns its URL.
    pub(super) async fn proxy<F: Future<Output = Answer> + Send + 'static>(
        &mut self,
        answer: impl Fn(Asked) -> F + Clone + Send + Sync + 'static,
    ) -> String {
        let (socket, url) = bind().await;
        let count = Arc::new(AtomicUsize::new(0));
        let router = Router::new().fallback(move |uri: Uri, body: Bytes| {
            let number = count.fetch_add(1, Ordering::Relaxed);
            answer(Asked { number, path: uri.to_string(), body })
        });
        self.tasks.spawn(async move { axum::serve(socket, router).await.unwrap() });
        url
    }
}
