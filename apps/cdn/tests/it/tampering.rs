//! Malicious nodes that send bytes other than those requested.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use aether_cdn::Source;
use aether_mesh::{Multiaddr, Node, Preset};
use futures::{StreamExt as _, stream};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::edges::TestEdge;

/// The bytes to replace, and their replacement. They occur in no other traffic.
const TRUTH: &[u8] = b"honest";
const LIE: &[u8] = b"forged";

/// An honest node whose traffic is altered in transit, so that it appears malicious.
struct TamperingProxy {
    address: Multiaddr,
    lies: Arc<AtomicUsize>,
    /// The proxy task, which ends with its only connection.
    lying: JoinSet<()>,
}

impl TamperingProxy {
    async fn before(node: &Node) -> Self {
        let target = node.addresses().await.unwrap().remove(0).to_string();
        let port: u16 = target.split('/').nth(4).unwrap().parse().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own = listener.local_addr().unwrap().port();
        let address = target.replace(&format!("/tcp/{port}"), &format!("/tcp/{own}"));
        let lies = Arc::new(AtomicUsize::default());
        let counted = lies.clone();
        let mut lying = JoinSet::new();
        lying.spawn(async move {
            let (asking, _) = listener.accept().await.unwrap();
            let answering = TcpStream::connect(SocketAddr::from(([127, 0, 0, 1], port))).await;
            let from = asking.into_split();
            let to = answering.unwrap().into_split();
            // Stop as soon as either side disconnects.
            tokio::select! {
                _ = hand_on(from.0, to.1, |_| {}) => {}
                _ = hand_on(to.0, from.1, |bytes| forge(bytes, &counted)) => {}
            }
        });
        Self { address: address.parse().unwrap(), lies, lying }
    }
}

/// Replaces each `TRUTH` with `LIE`, unless it is split across two reads.
fn forge(mut bytes: &mut [u8], lies: &AtomicUsize) {
    while let Some(at) = bytes.windows(TRUTH.len()).position(|word| word == TRUTH) {
        bytes = &mut bytes[at..];
        bytes[..LIE.len()].copy_from_slice(LIE);
        lies.fetch_add(1, Ordering::Relaxed);
    }
}

async fn hand_on(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    change: impl Fn(&mut [u8]),
) -> std::io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let read = from.read(&mut buffer).await?;
        if read == 0 {
            return Ok(());
        }
        change(&mut buffer[..read]);
        to.write_all(&buffer[..read]).await?;
    }
}

/// Starts a node whose traffic is unencrypted.
async fn plain() -> Node {
    let node = Node::builder(Preset::Local).mesh("cdn liars").listen(["/ip4/127.0.0.1/tcp/0"]);
    node.without_encryption().spawn().await.unwrap()
}

fn page(number: usize) -> String {
    format!("honest {number} ").repeat(3)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_many_pages_from_a_liar_no_wrong_byte_reaches_a_client() {
    let usual = aether_checks::size(80, 1000);
    let count = std::env::var("AETHER_PAGES").map_or(usual, |count| count.parse().unwrap());
    let folder = tempfile::tempdir().unwrap();
    for number in 0..count {
        std::fs::write(folder.path().join(number.to_string()), page(number)).unwrap();
    }
    let behind = plain().await;
    let honest = plain().await;
    let added = behind.blobs().add_path(folder.path(), |_| {}).await.unwrap();
    honest.blobs().add_path(folder.path(), |_| {}).await.unwrap();
    let TamperingProxy { address, lies, mut lying } = TamperingProxy::before(&behind).await;
    let (one, _) = TestEdge::on(plain().await, None).await;
    one.node.dial(address).await.unwrap();
    one.edge.set_source(Source::Files(added.id().to_string())).await.unwrap();

    let pages = stream::iter(0..count).map(async |number| {
        let (status, text, _) = one.get(&format!("/{number}")).await;
        assert_eq!((status, text), (200, page(number)));
    });
    let served = pages.buffer_unordered(64).count();
    // No other peer has the pages until the malicious one is disconnected.
    let cut_off = async {
        lying.join_next().await.unwrap().unwrap();
        one.node.dial(honest.addresses().await.unwrap().remove(0)).await.unwrap();
    };
    let all = async { tokio::join!(served, cut_off).0 };
    // Only a bug can reach this timeout.
    let served = tokio::time::timeout(Duration::from_secs(1200), all).await;
    assert_eq!(served.expect("it takes a minute"), count);
    assert!(lies.load(Ordering::Relaxed) > 0);
    for node in [&one.node, &behind, &honest] {
        node.shutdown().await;
    }
}
