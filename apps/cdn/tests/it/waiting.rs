//! Requests that wait for another's fetch.

use std::time::Duration;

use aether_cdn::{Body, EdgeCache, Failure};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, future::join_all, stream};
use http::Response;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};

use crate::{MockOrigin, ask, get, request, response, until};

#[tokio::test]
async fn a_fetch_goes_on_for_the_others_when_its_client_leaves() {
    let origin = MockOrigin::of("cache-control: max-age=60", "news");
    let cache = EdgeCache::default();
    origin.pause();
    let mut first = Box::pin(get(&cache, &origin, "/"));
    assert!((&mut first).now_or_never().is_none());
    let mut others: Vec<_> = (0..10).map(|_| Box::pin(get(&cache, &origin, "/"))).collect();
    assert!(others.iter_mut().all(|other| other.now_or_never().is_none()));
    drop(first);
    let (answers, ()) = tokio::join!(join_all(others), origin.resume_after(1));
    assert!(answers.iter().all(|answer| answer.1 == "news"));
    assert_eq!(origin.asked(), 1);
}

#[tokio::test]
async fn a_body_that_stalls_is_neither_renewed_nor_kept() {
    const SAID: &str = "cache-control: max-age=600\netag: \"1\"";
    let stalling = MockOrigin::new(|_| {
        let half = stream::iter([Ok::<_, Failure>(Frame::data(Bytes::from("ha")))]);
        let body = Body::new(StreamBody::new(half.chain(stream::pending())));
        Ok(Response::from_parts(response(200, SAID, "").into_parts().0, body))
    });
    let well = MockOrigin::new(|request| match request.headers().contains_key("if-none-match") {
        true => Ok(response(304, SAID, "")),
        false => Ok(response(200, SAID, "half")),
    });
    let cache = EdgeCache::default();
    for path in ["/reloaded", "/left"] {
        cache.answer(request("GET", path, ""), &stalling).await.frame().await.unwrap().unwrap();
    }
    let comes = async |path, said| {
        let answer = ask(&cache, &well, request("GET", path, said));
        tokio::time::timeout(Duration::from_secs(1), answer).await.is_ok_and(|it| it.1 == "half")
    };
    until("a reload", async || comes("/reloaded", "cache-control: no-cache").await).await;
    assert_eq!(cache.stats().addresses, 2, "the reload has not waited for the timeout");
    until("the other to be given up", async || comes("/left", "").await).await;
}

#[tokio::test]
async fn a_range_of_what_turns_out_to_be_private_is_cut_from_the_one_response() {
    let said = "cache-control: max-age=60\ncontent-range: bytes 0-1/10";
    let cache = EdgeCache::default();
    let partial = MockOrigin::new(move |_| Ok(response(206, said, "01")));
    ask(&cache, &partial, request("GET", "/", "range: bytes=0-1")).await;
    let private = MockOrigin::of("cache-control: private", "0123456789");
    let (status, text, _) = ask(&cache, &private, request("GET", "/", "range: bytes=3-5")).await;
    assert_eq!((status, &text[..], private.asked()), (206, "345", 1));
}
