//! Different spellings of equivalent URLs.

use aether_cdn::{EdgeCache, Purge, Scope};

use crate::{MockOrigin, get, response};

#[tokio::test]
async fn a_purge_means_all_spellings_of_an_address() {
    let origin = MockOrigin::of("cache-control: max-age=600", "a");
    let cache = EdgeCache::default();
    let purge = |scope| cache.purge(&Purge { scope, is_soft: false });
    let spellings = [
        ("/café?ü", "/café"),
        ("/caf%c3%a9?%c3%bc", "/caf%c3%a9"),
        ("/%63af%C3%A9?%C3%BC", "/%63af"),
    ];
    for (spelling, prefix) in spellings {
        for path in ["/caf%C3%A9?%C3%BC", "/caf%c3%a9?%C3%BC"] {
            get(&cache, &origin, path).await;
            assert!(get(&cache, &origin, path).await.2.contains("; hit"));
        }
        assert_eq!(purge(Scope::Address(format!("A.example{spelling}"))), 1);
        get(&cache, &origin, "/caf%C3%A9/a").await;
        assert_eq!(purge(Scope::Prefix(format!("a.example{prefix}"))), 1);
    }
}

#[tokio::test]
async fn who_spells_an_address_oddly_changes_nothing_for_others() {
    let origin = MockOrigin::new(|request| {
        let path = request.uri().path().to_owned();
        Ok(response(if path == "/a" { 200 } else { 404 }, "cache-control: max-age=600", &path))
    });
    let cache = EdgeCache::default();
    assert_eq!(get(&cache, &origin, "/%61").await.1, "/%61");
    assert_eq!(get(&cache, &origin, "/a").await.1, "/a");
    assert!(get(&cache, &origin, "/a").await.2.contains("; hit"));
    assert_eq!(get(&cache, &origin, "/%61").await.0, 200, "it means the same");
}
