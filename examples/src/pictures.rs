//! A self-hosted CDN: three edge nodes that check signed URLs and resize pictures.
//!
//! ```text
//! cargo run --bin pictures -- FOLDER
//! ```
//!
//! Each size of a picture is generated only once, across all edge nodes and signed URLs.

use std::{
    io::Cursor,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use aether_cdn::{Body, Edge, EdgeCache, Failure, Origin, Server};
use aether_crdt::{Mode, Spaces};
use aether_mesh::{Node, Preset};
use anyhow::Context as _;
use axum::http::{Request, Response, request::Parts};
use tokio::{net::TcpListener, task::JoinSet};

#[derive(Clone)]
struct Pictures {
    folder: PathBuf,
    key: [u8; 32],
}

impl Pictures {
    fn signature(&self, path: &str, until: u64) -> blake3::Hash {
        blake3::keyed_hash(&self.key, format!("{until} {path}").as_bytes())
    }

    /// Returns a request's path if its query, `UNTIL.SIGNATURE`, is valid and unexpired.
    fn check(&self, request: &Parts) -> Option<axum::http::Uri> {
        let (until, signature) = request.uri.query()?.split_once('.')?;
        let (until, path) = (until.parse().ok()?, request.uri.path());
        let is_valid = self.signature(path, until) == signature.parse::<blake3::Hash>().ok()?;
        path.parse().ok().filter(|_| is_valid && now() < until)
    }
}

impl Origin for Pictures {
    // Runs on cache hits too. Strips the query, so that all signed URLs of a picture share a cache
    // key.
    async fn before_cache(&self, request: &mut Parts) -> Option<Response<Body>> {
        let Some(path) = self.check(request) else {
            let refusal =
                Response::builder().status(403).body("invalid or expired link\n".to_owned().into());
            return Some(refusal.expect("a response without headers is valid"));
        };
        request.uri = path;
        None
    }

    // Runs for a signed `/WIDTH/NAME` that no edge has cached.
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let (width, name) = request.uri().path()[1..].split_once('/').ok_or("missing file name")?;
        let (width, file) = (width.parse()?, self.folder.join(name));
        println!("resizing {name} to {width}");
        let png = tokio::task::spawn_blocking(move || resize(&file, width)).await??;
        let response = Response::builder().header("content-type", "image/png");
        Ok(response.header("cache-control", "max-age=3600").body(png.into())?)
    }
}

fn resize(file: &Path, width: u32) -> Result<axum::body::Bytes, Failure> {
    let mut png = Cursor::new(Vec::new());
    image::open(file)?.thumbnail(width, u32::MAX).write_to(&mut png, image::ImageFormat::Png)?;
    Ok(png.into_inner().into())
}

#[expect(clippy::disallowed_methods, reason = "links expire by the clock")]
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let folder =
        std::env::args().nth(1).context("missing argument: a folder of PNG or JPEG pictures")?;
    let mut pictures = Pictures { folder: folder.into(), key: [0; 32] };
    getrandom::fill(&mut pictures.key)?;
    let (mut ticket, mut edges, mut servers) = (None::<String>, Vec::new(), JoinSet::new());
    for _ in 0..3 {
        let node = Node::builder(Preset::Local).mesh("pictures").spawn().await?;
        let spaces = Spaces::open(&node).await?;
        let space = match &ticket {
            Some(ticket) => spaces.join(ticket).await?,
            None => spaces.create_as("pictures", Mode::Open).await?,
        };
        ticket = Some(space.ticket().await?.to_string());
        let (edge, guard) = Edge::open(&node, &space, EdgeCache::default()).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        edges.push((listener.local_addr()?, edge.clone(), guard));
        let server =
            Server::new(edge.cache().clone(), edge.with_origin(pictures.clone()), edge.host());
        servers.spawn(server.run_until(listener, async { _ = tokio::signal::ctrl_c().await }));
    }
    for (_, edge, _) in &edges {
        while edge.edges().await < 3 {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }
    for file in std::fs::read_dir(&pictures.folder)? {
        let path = format!("/200/{}", file?.file_name().to_string_lossy());
        for ((address, ..), until) in edges.iter().zip(now() + 3600..) {
            println!("http://{address}{path}?{until}.{}", pictures.signature(&path, until));
        }
    }
    servers.join_all().await;
    Ok(())
}
