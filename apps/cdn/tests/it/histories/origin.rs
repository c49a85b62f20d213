//! The origin shared by all histories. It follows each history's plan, and records the requests
//! that it receives.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use aether_cdn::rules::ranges::{RequestedRange, wanted};
use axum::{
    Router,
    body::Body,
    extract::{Path, State},
    routing::any,
};
use futures::{StreamExt as _, stream};
use http::{HeaderMap, Method, Response};
use tokio::{net::TcpListener, task::JoinSet, time::sleep};

use super::plan::{LARGEST, Plan, Trouble};

#[derive(Default)]
struct Page {
    version: u64,
    reads: usize,
    /// The client requests that have reached the origin. The edges' requests for slices don't
    /// count.
    visits: Vec<usize>,
}

type Pages = Arc<Mutex<BTreeMap<u64, Page>>>;

pub(super) struct Origin {
    pub(super) url: String,
    pages: Pages,
    _server: JoinSet<std::io::Result<()>>,
}

impl Origin {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        socket2::SockRef::from(&listener).listen(4096).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let pages = Pages::default();
        let routes = Router::new().route("/{seed}", any(answer)).with_state(pages.clone());
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, routes).into_future());
        Self { url, pages, _server: server }
    }

    pub(super) fn asked(&self, seed: u64) -> Vec<usize> {
        self.pages.lock().unwrap().entry(seed).or_default().visits.clone()
    }
}

/// Returns a byte range of the given version of a page.
pub(super) fn content(version: u64, part: Range<u64>) -> Vec<u8> {
    let period: Vec<u8> = (0..251).map(|at| ((part.start + at) % 251 + version) as u8).collect();
    let len = (part.end - part.start) as usize;
    let mut bytes = period.repeat(len / 251 + 1);
    bytes.truncate(len);
    bytes
}

fn body(bytes: Vec<u8>, trouble: Trouble) -> Body {
    let (front, back) = bytes.split_at(bytes.len() / 2);
    let (back, pause) = match trouble {
        Trouble::Breaks => (Err("it breaks"), 50),
        Trouble::Stalls => (Ok(back.to_vec()), 6000),
        Trouble::Pauses => (Ok(back.to_vec()), 400),
        Trouble::None | Trouble::Fails => (Ok(back.to_vec()), 0),
    };
    let late = async move {
        sleep(Duration::from_millis(pause)).await;
        back
    };
    Body::from_stream(stream::iter([Ok(front.to_vec())]).chain(stream::once(late)))
}

async fn answer(
    State(pages): State<Pages>,
    Path(seed): Path<u64>,
    method: Method,
    fields: HeaderMap,
) -> Response<Body> {
    let plan = Plan::new(seed);
    let visit = &fields["x-visit"];
    let range = if plan.has_length {
        wanted(&fields, &HeaderMap::new(), plan.len)
    } else {
        RequestedRange::All
    };
    let is_slice = plan.is_large()
        && matches!(&range, RequestedRange::Part(part) if part.start % LARGEST == 0);
    let (version, is_first) = {
        let mut pages = pages.lock().unwrap();
        let page = pages.entry(seed).or_default();
        page.visits.extend(visit.to_str().unwrap().parse::<usize>().ok().filter(|_| !is_slice));
        page.version += u64::from(method == Method::PUT);
        page.reads += usize::from(method == Method::GET);
        (page.version, page.reads == 1)
    };
    let mut response = Response::builder().header("x-version", version).header("x-visit", visit);
    if method == Method::PUT {
        return response.status(204).body(Body::empty()).unwrap();
    }
    let (delay, trouble) =
        if is_first { (plan.delay, plan.trouble) } else { (Duration::ZERO, Trouble::None) };
    sleep(delay).await;
    if trouble == Trouble::Fails {
        return response.status(503).body(Body::empty()).unwrap();
    }
    response = response.header("cache-control", plan.control);
    let part = if let RequestedRange::Part(part) = range {
        let text = format!("bytes {}-{}/{}", part.start, part.end - 1, plan.len);
        response = response.status(206).header("content-range", text);
        part
    } else {
        0..plan.len
    };
    if plan.has_length {
        response = response.header("content-length", part.end - part.start);
        response =
            response.header("accept-ranges", "bytes").header("etag", format!("\"{version}\""));
    }
    response.body(body(content(version, part), trouble)).unwrap()
}
