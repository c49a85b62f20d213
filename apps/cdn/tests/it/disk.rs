//! The disk tier of a cache without a node.

use std::{fs, path::Path};

use aether_cdn::{EdgeCache, Options, Purge, Scope};

use crate::{MockOrigin, ask, get, request, response, until};

const BODY: u64 = 200_000;

fn size(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_limit_counts_large_bodies_and_a_purge_deletes_them() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { disk: 5 * BODY + BODY / 2, ..Options::default() };
    let cache = EdgeCache::in_folder(folder.path(), options).unwrap();
    let origin = MockOrigin::new(|request| {
        let text = request.uri().path().repeat(BODY as usize / 4);
        Ok(response(200, "cache-control: max-age=600", &text))
    });
    let bodies = || size(&folder.path().join("cdn-bodies")) / BODY;
    for number in 0..20 {
        get(&cache, &origin, &format!("/{number:03}")).await;
        until("it to be written", async || bodies() >= (number + 1).min(4)).await;
    }
    until("the limit to hold", async || bodies() <= 5).await;
    cache.purge(&Purge { scope: Scope::All, is_soft: false });
    until("all to be deleted", async || bodies() == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_that_was_renewed_is_there_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let said = "cache-control: max-age=600\netag: \"1\"";
    let origin = MockOrigin::new(move |request| {
        let status = if request.headers().contains_key("if-none-match") { 304 } else { 200 };
        Ok(response(status, said, if status == 200 { "page" } else { "" }))
    });
    let cache = EdgeCache::in_folder(folder.path(), Options::default()).unwrap();
    get(&cache, &origin, "/").await;
    until("the body", async || cache.explain("a.example/").await.stored[0].len.is_some()).await;
    ask(&cache, &origin, request("GET", "/", "cache-control: no-cache")).await;
    assert!(EdgeCache::in_folder(folder.path(), Options::default()).is_err(), "it is in use");
    drop(cache);
    let mut again = None;
    until("the folder to be free", async || {
        again = EdgeCache::in_folder(folder.path(), Options::default()).ok();
        again.is_some()
    })
    .await;
    assert_eq!((get(&again.unwrap(), &origin, "/").await.1, origin.asked()), ("page".into(), 2));
}
