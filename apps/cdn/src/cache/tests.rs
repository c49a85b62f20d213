//! What the cache holds in memory, which only it can see.

use bytes::Bytes;
use http_body_util::BodyExt as _;

use super::*;
use crate::body::{CHUNK, Failure};

/// Serves one buffer as every response's body and entity tag. A path with `ranges` supports those.
#[derive(Clone)]
struct OneBuffer(Bytes);

impl Origin for OneBuffer {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let len: u64 = request.uri().query().unwrap_or_default().parse()?;
        let tag = HeaderValue::from_maybe_shared(self.0.slice(..3))?;
        let response = Response::builder().header("cache-control", "max-age=600");
        let mut response = response.header("etag", tag).body(Body::empty())?;
        let mut part = 0..len;
        if request.uri().path().contains("ranges") {
            let fields = response.headers_mut();
            fields.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
            let selected = crate::rules::ranges::select(request.headers(), fields, len);
            (*response.status_mut(), part) = selected;
        }
        let body = self.0.slice(part.start as usize..part.end as usize);
        let frames = (0..body.len())
            .step_by(50_000)
            .map(move |at| Ok(http_body::Frame::data(body.slice(at..body.len().min(at + 50_000)))));
        Ok(response.map(|_| Body::sized(futures::stream::iter(frames), part.end - part.start)))
    }
}

fn one_buffer() -> OneBuffer {
    OneBuffer(b"\"1\"".iter().copied().cycle().take(3 << 20).collect())
}

async fn get(cache: &EdgeCache, origin: &OneBuffer, path: String) -> Body {
    let request = Request::get(path).header("host", "a.example").body(Body::empty());
    cache.answer(request.expect("the path is valid"), origin).await.into_body()
}

#[tokio::test]
async fn a_stored_response_keeps_no_buffer_of_its_connection() {
    let (cache, origin) = (EdgeCache::default(), one_buffer());
    for len in [10, 100_000] {
        get(&cache, &origin, format!("/?{len}")).await.collect().await.unwrap();
    }
    aether_wait::until("the buffer to be free", async || origin.0.is_unique()).await;
    assert_eq!(cache.stats().addresses, 2);
}

#[tokio::test]
async fn slow_clients_stay_within_the_memory_and_get_all_their_bytes() {
    const MEMORY: u64 = 16 << 20;
    const CLIENTS: u64 = 30;
    let origin = one_buffer();
    for (has_disk, name, len) in
        [(false, "whole", 2 << 20), (true, "whole", 2 << 20), (true, "ranges", 3 << 20)]
    {
        let folder = tempfile::tempdir().unwrap();
        let options = Options { memory: MEMORY, ..Options::default() };
        let cache = match has_disk {
            true => EdgeCache::in_folder(folder.path(), options).unwrap(),
            false => EdgeCache::new(options),
        };
        let mut slow = Vec::new();
        for number in 0..CLIENTS {
            let mut body = get(&cache, &origin, format!("/{name}{number}?{len}")).await;
            let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
            slow.push((first, body));
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            let held = cache.store.buffers().bytes();
            assert!(
                held <= MEMORY + MEMORY / 32 + CLIENTS * 2 * CHUNK,
                "{name}, {has_disk}: {held}"
            );
        }
        for (first, rest) in slow {
            let rest = rest.collect().await.unwrap().to_bytes();
            assert!([first, rest].concat() == origin.0[..len], "{name}, {has_disk}");
        }
    }
}
