//! An origin with numbered objects of 1 kB to 100 MB. Each has its number as its tag.

use std::{
    net::SocketAddr,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use anyhow::{Context as _, Result};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufStream},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// Every n-th object has this size, and the others have 1,000 bytes.
const SIZES: [(u64, u64); 5] = [
    (200_000, 100_000_000),
    (20_000, 10_000_000),
    (2_000, 1_000_000),
    (100, 100_000),
    (10, 10_000),
];
/// Bodies are generated in blocks of this size.
const BLOCK: u64 = 1_000;

pub(super) fn size_of(object: u64) -> u64 {
    SIZES.iter().find(|(every, _)| object.is_multiple_of(*every)).map_or(BLOCK, |(_, size)| *size)
}

/// Returns a block that no other object has, and that can't be compressed.
fn block(object: u64, number: u64) -> [u8; BLOCK as usize] {
    let mut block = [0; BLOCK as usize];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&object.to_be_bytes()).update(&number.to_be_bytes());
    hasher.finalize_xof().fill(&mut block);
    block
}

pub(super) fn is_body_of(object: u64, body: &[u8]) -> bool {
    body.len() as u64 == size_of(object)
        && body.chunks(BLOCK as usize).zip(0..).all(|(got, number)| got == block(object, number))
}

pub(super) struct Site {
    pub(super) address: SocketAddr,
    fetches: Arc<AtomicUsize>,
    _server: JoinSet<()>,
}

impl Site {
    pub(super) async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let fetches = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&fetches);
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, Arc::clone(&counter)));
                // A cache may hang up at any time.
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(Self { address, fetches, _server: server })
    }

    /// Returns the number of requests so far.
    pub(super) fn fetches(&self) -> usize {
        self.fetches.load(Relaxed)
    }
}

fn wanted_range(head: &str, size: u64) -> Option<Range<u64>> {
    let range = head.lines().find_map(|line| line.strip_prefix("range: bytes="))?;
    let (first, last) = range.split_once('-')?;
    Some(first.parse().ok()?..size.min(last.parse::<u64>().ok()? + 1))
}

async fn serve(stream: TcpStream, fetches: Arc<AtomicUsize>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufStream::with_capacity(4 << 10, 128 << 10, stream);
    let mut head = String::new();
    while stream.read_line(&mut head).await? > 0 {
        if !head.ends_with("\r\n\r\n") {
            continue;
        }
        fetches.fetch_add(1, Relaxed);
        let head = std::mem::take(&mut head).to_lowercase();
        let object = head.split([' ', '/']).nth(2).context("a request has no path")?.parse()?;
        let size = size_of(object);
        let range = wanted_range(&head, size);
        let status = range.as_ref().map_or("200 OK".to_owned(), |Range { start, end }| {
            format!("206 Partial Content\r\ncontent-range: bytes {start}-{}/{size}", end - 1)
        });
        let Range { start, end } = range.unwrap_or(0..size);
        let head = format!(
            "HTTP/1.1 {status}\r\ncontent-length: {}\r\ncontent-type: image/jpeg\r\n\
             cache-control: max-age=86400\r\naccept-ranges: bytes\r\netag: \"{object}\"\r\n\
             surrogate-key: {object}\r\n\r\n",
            end - start
        );
        stream.write_all(head.as_bytes()).await?;
        for number in start / BLOCK..end.div_ceil(BLOCK) {
            let at = number * BLOCK;
            let part = start.saturating_sub(at) as usize..BLOCK.min(end - at) as usize;
            stream.write_all(&block(object, number)[part]).await?;
        }
        stream.flush().await?;
    }
    Ok(())
}
