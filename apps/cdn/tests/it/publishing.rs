//! Publishing a folder, and the edges' copies of it.

use std::{fs, num::NonZeroUsize};

use aether_cdn::{EdgeError, Obstacle, PublishOptions, Published, hosting::Site};
use aether_mesh::{BlobId, Builder, blobs::BlobStatus};
use tempfile::TempDir;

use crate::{
    hosted::{Hosted, NAME, node, settings},
    until,
};

/// Returns a folder in which each file holds its own path, followed by `version`.
fn folder(paths: &[&str], version: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for path in paths {
        let file = folder.path().join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, format!("{path}{version}")).unwrap();
    }
    folder
}

async fn publish(edge: &Hosted, folder: &TempDir) -> Result<Published, EdgeError> {
    edge.edge().publish_folder(folder.path(), PublishOptions::default(), drop).await
}

async fn founder(mesh: &str) -> Hosted {
    Hosted::start(node(mesh), settings(Site::named("shop"), 1)).await
}

fn holds_files(edge: &Hosted) -> bool {
    edge.edge().roster()[0].holds_files == Some(true)
}

/// Waits until the second edge lacks files, although it knows that the first holds them.
async fn until_left_out(second: &Hosted, first: &Hosted) {
    let is_left_out = async || {
        second.view_of(first).is_some_and(|holder| holder.holds_files == Some(true))
            && second.obstacles() == [Obstacle::MissingFiles]
            && first.named(NAME).await == [1]
    };
    until("it to be left out", is_left_out).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_outlives_every_edge_that_had_it_when_it_was_published() {
    let first = founder("cdn heirs").await;
    let second = first.join(node("cdn heirs"), 2).await;
    let published = publish(&first, &folder(&["a", "b/c", "d"], "")).await.unwrap();
    assert_eq!((published.files, published.holders), (3, 2));
    first.kill().await;
    assert_eq!(second.get("/a").await.1, "a");

    let third = second.join(node("cdn heirs"), 3).await;
    until("a new copy", async || holds_files(&third)).await;
    second.kill().await;
    assert_eq!((third.get("/b/c").await.1, third.obstacles()), ("b/c".to_owned(), vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_file_is_fetched_again_and_an_old_folder_is_released() {
    let first = founder("cdn repairs").await;
    let second = first.join(node("cdn repairs"), 2).await;
    publish(&first, &folder(&["a"], "1")).await.unwrap();
    let mut options = PublishOptions::default();
    options.drops_previous = true;
    let new = folder(&["a"], "2");
    let id = first.edge().publish_folder(new.path(), options, drop).await.unwrap().id;
    let blobs = second.node.blobs();
    let pinned = || blobs.pins().iter().map(|pin| pin.id.to_string()).collect::<Vec<_>>();
    until("one pin", async || pinned() == [id.clone()]).await;

    let file = BlobId::of(b"a2");
    let lose = async || {
        for pin in blobs.pins() {
            blobs.unpin(pin.id, &pin.name).await.unwrap();
        }
        blobs.remove(file).await.is_ok()
    };
    until("the loss", lose).await;
    until("the file", async || blobs.status(&file) == BlobStatus::Complete { size: 2 }).await;
    assert_eq!(pinned(), [id]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_published_unless_enough_edges_can_hold_it() {
    let small = |node: Builder| node.configure(|config| config.blobs.store.quota = 1 << 20);
    let first = founder("cdn quotas").await;
    let second = first.join(small(node("cdn quotas")), 2).await;
    publish(&first, &folder(&["a"], "1")).await.unwrap();
    let large = folder(&["a"], "2");
    for part in 0..8 {
        fs::write(large.path().join(format!("clip{part}")), vec![part; 256 << 10]).unwrap();
    }
    let mut options = PublishOptions::default();
    options.copies = NonZeroUsize::new(2);
    let error = first.edge().publish_folder(large.path(), options, drop).await.unwrap_err();
    assert!(matches!(error, EdgeError::TooFewCopies { held: 1, needed: 2, .. }), "{error}");
    assert!(error.to_string().contains("no room in its quota"), "{error}");
    assert_eq!((first.get("/a").await.1, second.get("/a").await.1), ("a1".into(), "a1".into()));

    assert_eq!(publish(&first, &large).await.unwrap().holders, 1);
    until("both to serve", async || second.named(NAME).await == [1, 2]).await;
    assert_eq!(second.get("/a").await.1, "a2");
    until("the need", async || first.edge().needed_for().len() == 1).await;
    first.kill().await;
    until("the lack", async || second.obstacles() == [Obstacle::MissingFiles]).await;

    let error = publish(&second, &folder(&["a"], "3")).await.unwrap_err();
    assert!(error.to_string().contains("doesn't answer"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_is_left_out_if_one_file_exceeds_its_quota() {
    let small = node("cdn films").configure(|config| config.blobs.store.quota = 1 << 20);
    let first = founder("cdn films").await;
    let files = folder(&["a"], "");
    fs::write(files.path().join("film"), vec![7; 2 << 20]).unwrap();
    publish(&first, &files).await.unwrap();
    let second = first.join(small, 2).await;
    until_left_out(&second, &first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_is_left_out_while_its_downloads_hang() {
    let hanging = node("cdn stalls").configure(|config| config.blobs.max_downloads = 0);
    let first = founder("cdn stalls").await;
    let files = folder(&["a"], "");
    publish(&first, &files).await.unwrap();
    let second = first.join(hanging, 2).await;
    until_left_out(&second, &first).await;

    let _added = second.node.blobs().add_path(files.path(), drop).await.unwrap();
    until("it to be named", async || first.named(NAME).await == [1, 2]).await;
    assert_eq!(second.get("/a").await.1, "a");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hidden_files_are_published_only_if_asked_for() {
    let public = ["index.html", "a.b/c.d", ".well-known/security.txt"];
    let hidden = [".env", ".git/config", "app/.env", ".well-known/.secret", ".cache/.deep/x"];
    let folder = folder(&[&public[..], &hidden].concat(), "");
    let edge = founder("cdn hidden").await;
    for (is_all, include, expected) in [
        (false, "", &[][..]),
        (false, "./app/.env", &["app/.env"]),
        (false, ".env", &[".env", "app/.env"]),
        (false, ".git/", &[".git/config"]),
        (false, ".cache", &[]),
        (true, "", &hidden),
    ] {
        let mut options = PublishOptions::default();
        options.hidden = is_all;
        options.include.push(include.to_owned());
        let published = edge.edge().publish_folder(folder.path(), options, drop).await.unwrap();
        for path in public.iter().chain(&hidden) {
            let is_served = public.contains(path) || expected.contains(path);
            assert_eq!(edge.get(&format!("/{path}")).await.0 == 200, is_served, "{include} {path}");
            let is_named = published.left_out.iter().any(|left| path.starts_with(left));
            assert_eq!(is_named, !is_served, "{include} {path}");
        }
        assert_eq!(edge.edge().hidden_files().await.len(), expected.len());
        if include.is_empty() && !is_all {
            let secret = edge.node.blobs().status(&BlobId::of(b".env"));
            assert_eq!(secret, BlobStatus::Absent, "any node of the mesh could fetch it");
        }
    }
    for paths in [&hidden[..2], &[]] {
        let error = publish(&edge, &self::folder(paths, "")).await.unwrap_err();
        assert!(matches!(error, EdgeError::NoFiles { .. }), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_previous_version_keeps_its_assets_and_can_come_back() {
    let first = founder("cdn versions").await;
    let second = first.join(node("cdn versions"), 2).await;
    assert!(matches!(first.edge().roll_back().await, Err(EdgeError::NoPrevious)));
    for version in ["1", "2", "3", "3"] {
        let own = ["js", "woff2", "html", "json"].map(|kind| format!("{version}.{kind}"));
        let paths: Vec<&str> = own.iter().map(String::as_str).chain(["index.html"]).collect();
        publish(&first, &folder(&paths, version)).await.unwrap();
    }
    let status = async |path| second.get(path).await.0;
    for (path, expected) in
        [("/2.js", 200), ("/2.woff2", 200), ("/2.html", 404), ("/2.json", 404), ("/1.js", 404)]
    {
        assert_eq!(status(path).await, expected, "{path}");
    }
    for edge in [&first, &second] {
        let oldest = BlobId::of(b"1.js1");
        until("its deletion", async || edge.node.blobs().status(&oldest) == BlobStatus::Absent)
            .await;
    }
    for version in ["2", "3"] {
        second.edge().roll_back().await.unwrap();
        assert_eq!(first.get("/").await.1, format!("index.html{version}"));
        assert_eq!([status("/2.js").await, status("/3.js").await], [200, 200]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_folder_replaces_content_only_if_asked_to() {
    let edge = founder("cdn empty").await;
    let empty = folder(&[], "");
    for _ in 0..2 {
        assert_eq!(publish(&edge, &empty).await.unwrap().files, 0);
    }
    publish(&edge, &folder(&["index.html"], "")).await.unwrap();
    assert!(matches!(publish(&edge, &empty).await, Err(EdgeError::NoFiles { .. })));
    assert_eq!(edge.get("/").await.0, 200);
    let mut options = PublishOptions::default();
    options.allows_empty = true;
    edge.edge().publish_folder(empty.path(), options, drop).await.unwrap();
    assert_eq!(edge.get("/").await.0, 404);
}
