//! Several purges at once, and what their report says.

use std::collections::BTreeSet;

use aether_cdn::{Edge, EdgeError, Purge, Scope, Source};

use crate::{
    edges::{page, three},
    web::Web,
};

fn hard(scope: Scope) -> Purge {
    Purge { scope, is_soft: false }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_names_what_matched_nothing_and_who_was_missed() {
    let web = Web::new(page).await;
    let mut edges = three("cdn many purges", Source::server(&web.address())).await;
    let long = format!("/{}", "a".repeat(3000));
    for one in &edges {
        for path in ["/a?b", "/caf%C3%A9", "/news/1", "/", &long, "/kept"] {
            one.get(path).await;
        }
    }
    let address = |text: &str| hard(Scope::Address(text.to_owned()));
    let purges = [
        address("https://shop.test/a?b#top"),
        address("/never"),
        address("HTTP://www.shop.test:8080/café"),
        address("/café"),
        address("https://shop.test"),
        address(&long),
        hard(Scope::Prefix("https://shop.test/news/".into())),
        hard(Scope::Prefix("/news/*x".into())),
        hard(Scope::Tag("none".into())),
    ];
    let wrong = edges[0].edge.purge_many(&[address("/a?b"), address("shop.test/a")]).await;
    assert!(matches!(wrong, Err(EdgeError::Path { .. })));
    let report = edges[0].edge.purge_many(&purges).await.unwrap();
    assert_eq!(report.responses, [3, 0, 3, 0, 3, 3, 3, 0, 0]);
    assert_eq!(report.unmatched, BTreeSet::from([1, 7, 8]));
    assert!(report.missed.is_empty() && edges[1].get("/kept").await.2.contains("; hit"));

    let mut many: Vec<Purge> =
        (0..=Edge::MAX_PURGES).map(|page| address(&format!("/{page}"))).collect();
    assert!(matches!(edges[0].edge.purge_many(&many).await, Err(EdgeError::TooManyPurges { .. })));
    many.truncate(100);
    let gone = edges.pop().unwrap();
    gone.node.shutdown().await;
    let report = edges[0].edge.purge_many(&many).await.unwrap();
    assert_eq!((report.confirmed.len(), report.missed), (2, BTreeSet::from([gone.node.id()])));
}
