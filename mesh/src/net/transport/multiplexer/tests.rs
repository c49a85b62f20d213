use futures::{AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _, future::join_all};
use libp2p::core::muxing::StreamMuxerExt as _;
use tokio::io::{AsyncReadExt as _, duplex};
use tokio_util::compat::TokioAsyncReadCompatExt as _;

use super::*;

/// Returns both ends of a connection whose socket holds `capacity` bytes.
fn pair(capacity: usize) -> (Multiplexer, Multiplexer) {
    let (dialed, accepted) = duplex(capacity);
    let client = Multiplexer::new(Box::new(dialed.compat()), Mode::Client);
    (client, Multiplexer::new(Box::new(accepted.compat()), Mode::Server))
}

async fn open(muxer: &mut Multiplexer) -> Stream {
    poll_fn(|cx| muxer.poll_outbound_unpin(cx)).await.unwrap()
}

async fn accept(muxer: &mut Multiplexer) -> io::Result<Stream> {
    poll_fn(|cx| muxer.poll_inbound_unpin(cx)).await
}

#[tokio::test]
async fn a_write_reaches_the_socket_before_any_other_task_runs() {
    let (dialed, mut accepted) = duplex(1024);
    let mut client = Multiplexer::new(Box::new(dialed.compat()), Mode::Client);
    let mut stream = open(&mut client).now_or_never().unwrap();
    stream.write_all(b"hello").now_or_never().unwrap().unwrap();
    let mut sent = Vec::new();
    accepted.read_buf(&mut sent).now_or_never().unwrap().unwrap();
    assert!(sent.ends_with(b"hello"), "{sent:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_on_threads_without_a_runtime_share_a_socket_that_is_often_full() {
    const LEN: usize = 1 << 20;
    let (mut client, mut server) = pair(5000);
    let mut writers = Vec::new();
    for number in 0..4 {
        let mut stream = open(&mut client).await;
        let write = async move {
            for chunk in vec![number; LEN].chunks(3000) {
                stream.write_all(chunk).await?;
            }
            stream.close().await
        };
        writers.push(std::thread::spawn(|| futures::executor::block_on(write)));
    }
    let mut readers = Vec::new();
    for _ in 0..4 {
        let mut stream = accept(&mut server).await.unwrap();
        readers.push(async move {
            let mut received = Vec::new();
            stream.read_to_end(&mut received).await.unwrap();
            assert!(received == vec![received[0]; LEN]);
        });
    }
    join_all(readers).await;
    writers.into_iter().for_each(|writer| writer.join().unwrap().unwrap());
}

#[tokio::test]
async fn closing_sends_what_was_written_and_ends_the_other_side() {
    let (mut client, mut server) = pair(16);
    let mut written = open(&mut client).await;
    written.write_all(&[7; 1000]).await.unwrap();
    let mut read = accept(&mut server).await.unwrap();
    written.write_all(&[7; 1000]).await.unwrap();
    client.close().await.unwrap();
    assert!(accept(&mut server).await.is_err());
    read.read_exact(&mut [0; 2000]).await.unwrap();
}

#[tokio::test]
async fn a_stream_does_not_keep_a_dropped_connection_open() {
    let (mut client, mut server) = pair(1024);
    let mut stream = open(&mut client).await;
    drop(client);
    assert!(stream.write_all(b"late").await.is_err());
    assert!(poll_fn(|cx| server.poll_unpin(cx)).await.is_err());
}

#[tokio::test]
async fn a_flood_of_pings_does_not_hold_a_writer_and_is_answered_later() {
    const PING: [u8; HEADER] = [0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7];
    const PONG: [u8; HEADER] = [0, 2, 0, 2, 0, 0, 0, 0, 0, 0, 0, 7];
    const FLOOD: usize = 10 * yielding::MAX_READS;
    let pongs = |sent: &[u8]| sent.windows(HEADER).filter(|frame| *frame == PONG).count();
    let (dialed, mut accepted) = duplex(2 * FLOOD * HEADER);
    let mut client = Multiplexer::new(Box::new(dialed.compat()), Mode::Client);
    let mut stream = open(&mut client).await;
    tokio::io::AsyncWriteExt::write_all(&mut accepted, &PING.repeat(FLOOD)).await.unwrap();

    let write = || futures::executor::block_on(stream.write_all(b"hello")).unwrap();
    std::thread::scope(|scope| scope.spawn(write).join().unwrap());
    let mut sent = Vec::with_capacity(2 * FLOOD * HEADER);
    accepted.read_buf(&mut sent).now_or_never().unwrap().unwrap();
    assert!(pongs(&sent) <= yielding::MAX_READS, "the writer answered {}", pongs(&sent));

    while pongs(&sent) < FLOOD {
        accepted.read_buf(&mut sent).await.unwrap();
    }
}
