//! Three edges, each on a thread of its own, so that one can be frozen or killed.

use std::{
    path::{Path, PathBuf},
    pin::pin,
    sync::Mutex,
    time::Duration,
};

use aether_cdn::{Body, Edge, EdgeCache, EdgeState, Options, Purge, Scope, Source};
use aether_crdt::{Mode, Spaces};
use aether_mesh::{Node, Preset};
use futures::{FutureExt as _, future::BoxFuture};
use http::{Response, request};
use tempfile::TempDir;
use tokio::{runtime::Runtime, task::spawn_blocking, time::sleep};

use super::plan::LARGEST;
use crate::{edges::TestEdge, until};

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    None,
    Freeze(usize),
    Restart(usize),
}

pub(super) struct Cluster {
    running: [Mutex<Option<(Runtime, TestEdge)>>; 3],
    folder: TempDir,
    ticket: String,
}

/// Opens an edge of the site with this ticket, or of a new one.
async fn open(data: PathBuf, ticket: String) -> (TestEdge, String) {
    let node = Node::builder(Preset::Local).mesh("cdn histories").data(data).spawn().await.unwrap();
    let spaces = Spaces::open(&node).await.unwrap();
    let space = if ticket.is_empty() {
        spaces.create_as("site", Mode::Open).await
    } else {
        spaces.join(&ticket).await
    };
    let space = space.unwrap();
    let options = Options { largest: LARGEST, ..Options::default() };
    let (edge, _guard) =
        Edge::open(&node, &space, EdgeCache::on(&node, options).unwrap()).await.unwrap();
    edge.wait_for_edges(Duration::from_secs(30)).await;
    (TestEdge { node, edge, _spaces: spaces, _guard }, space.ticket().await.unwrap().to_string())
}

impl Cluster {
    pub(super) async fn start(origin: &str) -> Self {
        let running = Default::default();
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Self { running, folder, ticket: String::new() };
        for number in 0..3 {
            cluster.ticket = cluster.launch(number).await;
        }
        cluster.edge(0).unwrap().set_source(Source::server(origin)).await.unwrap();
        cluster.settle().await;
        cluster
    }

    async fn launch(&self, number: usize) -> String {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
        let data = Path::join(self.folder.path(), number.to_string());
        let (edge, ticket) = runtime.spawn(open(data, self.ticket.clone())).await.unwrap();
        *self.running[number].lock().unwrap() = Some((runtime, edge));
        ticket
    }

    async fn kill(&self, number: usize) {
        let (runtime, one) = self.running[number].lock().unwrap().take().unwrap();
        let ended = spawn_blocking(move || {
            let ending = one.node.store().ending();
            drop((runtime, one));
            ending.wait(Duration::from_secs(60))
        });
        assert!(ended.await.unwrap(), "somebody still has the store");
    }

    pub(super) async fn stop(self) {
        for number in 0..3 {
            self.kill(number).await;
        }
    }

    fn edge(&self, number: usize) -> Option<Edge> {
        self.running[number].lock().unwrap().as_ref().map(|(_, one)| one.edge.clone())
    }

    /// Waits until all edges are in contact, and have caught up on what they missed.
    async fn settle(&self) {
        for edge in (0..3).filter_map(|number| self.edge(number)) {
            let nothing = || Purge { scope: Scope::Address("/none".into()), is_soft: false };
            until("all edges to meet", async || {
                edge.edges().await == 3
                    && edge.purge(nothing()).await.unwrap().done == 3
                    && edge.set_draining(false).await.done == 3
            })
            .await;
        }
    }

    /// Runs a client's request against an edge. Returns `None` if the edge is down, or dies
    /// meanwhile.
    pub(super) async fn ask<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        number: usize,
        request: request::Builder,
        visitor: impl FnOnce(BoxFuture<'static, Response<Body>>) -> F,
    ) -> Option<T> {
        let task = self.running[number].lock().unwrap().as_ref().map(|(runtime, one)| {
            let edge = one.edge.clone();
            let request = request.header("host", edge.host()).body(Body::empty()).unwrap();
            runtime.spawn(visitor(async move { edge.cache().answer(request, &edge).await }.boxed()))
        });
        task?.await.map_err(|error| assert!(error.is_cancelled(), "{error}")).ok()
    }

    async fn inflict(&self, fault: Fault) {
        sleep(Duration::from_millis(300)).await;
        match fault {
            Fault::None => {}
            Fault::Freeze(number) => {
                let freeze = async { std::thread::sleep(Duration::from_secs(7)) };
                let frozen = self.running[number].lock().unwrap().as_ref().unwrap().0.spawn(freeze);
                frozen.await.unwrap();
            }
            Fault::Restart(number) => {
                self.kill(number).await;
                self.launch(number).await;
            }
        }
    }

    /// Runs `work` during a fault. Also returns which edges were faulty, since on a busy machine
    /// even a healthy edge may respond too slowly for its peers.
    pub(super) async fn under<T>(
        &self,
        fault: Fault,
        work: impl Future<Output = T>,
    ) -> (T, [bool; 3]) {
        let mut faulty = [false; 3];
        if let Fault::Freeze(number) | Fault::Restart(number) = fault {
            faulty[number] = true;
        }
        let rosters: Vec<_> = (0..3).map(|number| self.edge(number).unwrap().roster()).collect();
        let mut work = pin!(async { tokio::join!(work, self.inflict(fault)).0 });
        loop {
            if let Ok(done) = tokio::time::timeout(Duration::from_millis(20), &mut work).await {
                self.settle().await;
                return (done, faulty);
            }
            let well: Vec<_> =
                (0..3).filter(|it| !faulty[*it]).filter_map(|it| self.edge(it)).collect();
            for silent in
                well.iter().flat_map(Edge::roster).filter(|it| it.state == EdgeState::Silent)
            {
                faulty[rosters.iter().position(|it| it[0].peer == silent.peer).unwrap()] = true;
            }
        }
    }
}
