//! A web server in this process.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_cdn::{Body, Upstream};
use http::{Request, Response};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpListener, task::JoinSet};

/// A web server that runs until dropped.
pub(crate) struct Web {
    pub(crate) at: SocketAddr,
    asked: Arc<AtomicUsize>,
    _server: JoinSet<()>,
}

impl Web {
    /// Starts a server that delays its responses, so that concurrent requests have to wait.
    pub(crate) async fn new(
        answer: impl Fn(&Request<Incoming>) -> Response<Body> + Clone + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let asked = Arc::<AtomicUsize>::default();
        let at = listener.local_addr().unwrap();
        let counted = asked.clone();
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let answer = answer.clone();
                let counted = counted.clone();
                connections.spawn(async move {
                    let service = service_fn(|request| {
                        counted.fetch_add(1, Ordering::Relaxed);
                        let response = answer(&request);
                        async {
                            tokio::time::sleep(Duration::from_millis(20)).await;
                            Ok::<_, std::convert::Infallible>(response)
                        }
                    });
                    let server = hyper::server::conn::http1::Builder::new();
                    // The client may disconnect.
                    let _ = server.serve_connection(TokioIo::new(stream), service).await;
                });
            }
        });
        Self { at, asked, _server: server }
    }

    pub(crate) fn asked(&self) -> usize {
        self.asked.load(Ordering::Relaxed)
    }

    pub(crate) fn address(&self) -> String {
        format!("http://{}", self.at)
    }

    pub(crate) fn upstream(&self) -> Upstream {
        Upstream::new(&self.address(), Duration::from_secs(5)).unwrap()
    }
}
