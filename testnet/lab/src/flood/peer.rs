//! A single connection of the flooder.

use std::{future::poll_fn, io, net::SocketAddr, task::Poll, time::Duration};

use futures::{AsyncReadExt as _, AsyncWriteExt as _, StreamExt as _, stream::FuturesUnordered};
use libp2p::{
    Multiaddr, Transport as _,
    core::{
        Endpoint,
        muxing::{StreamMuxerBox, StreamMuxerExt as _, SubstreamBox},
        transport::{Boxed, DialOpts, OrTransport, PortUse, upgrade::Version},
    },
    identity::Keypair,
    multiaddr::Protocol,
    noise, quic, tcp, yamux,
};
use tokio::{io::AsyncReadExt as _, io::AsyncWriteExt as _, net::TcpStream};

use super::{Tally, stream_plan::StreamPlan};

/// The delay before a refused or closed connection or stream is replaced.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The time limit for establishing a connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of inbound streams held open without a response.
const MAX_INBOUND: usize = 64;

/// The receive window: the bytes that the target can send on a stream that is never read.
const WINDOW: u32 = 64 * 1024;

/// The number of steps per poll before yielding to other connections.
const POLL_BUDGET: usize = 64;

/// A function from a stream's number within its connection to the stream's plan.
pub(super) type Script<'a> = &'a (dyn Fn(usize) -> StreamPlan + Sync);

/// Opens one connection after another, each with a new identity. Holds as many streams open on each
/// as the target allows, up to `depth`.
pub(super) async fn flood(address: &Multiaddr, depth: usize, script: Script<'_>, tally: &Tally) {
    loop {
        tally.connections.record_attempt();
        if let Ok(Ok(muxer)) = tokio::time::timeout(DIAL_TIMEOUT, dial(address)).await {
            let _open = tally.connections.open();
            hold(muxer, depth, script, tally).await;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn dial(address: &Multiaddr) -> io::Result<StreamMuxerBox> {
    let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
    let mut transport = transport(&Keypair::generate_ed25519())?;
    transport.dial(address.clone(), options).map_err(io::Error::other)?.await
}

fn transport(key: &Keypair) -> io::Result<Boxed<StreamMuxerBox>> {
    let tcp = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
        .upgrade(Version::V1)
        .authenticate(noise::Config::new(key).map_err(io::Error::other)?)
        .multiplex(yamux::Config::default())
        .map(|(_, muxer), _| StreamMuxerBox::new(muxer));
    let mut quic = quic::Config::new(key);
    // QUIC allows a smaller receive window; Yamux doesn't.
    quic.max_stream_data = WINDOW;
    let quic = quic::tokio::Transport::new(quic).map(|(_, muxer), _| StreamMuxerBox::new(muxer));
    let either = OrTransport::new(quic, tcp).map(|either, _| either.into_inner());
    Ok(either.boxed())
}

/// Drives a connection until the target closes it.
async fn hold(mut muxer: StreamMuxerBox, depth: usize, script: Script<'_>, tally: &Tally) {
    let (mut inbound, mut outbound) = (Vec::new(), FuturesUnordered::new());
    let mut number = 0;
    poll_fn(|cx| {
        for _ in 0..POLL_BUDGET {
            match muxer.poll_unpin(cx) {
                Poll::Ready(Ok(_)) => continue,
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Pending => {}
            }
            match muxer.poll_inbound_unpin(cx) {
                Poll::Ready(Ok(stream)) => {
                    inbound.truncate(MAX_INBOUND - 1);
                    inbound.push(stream);
                    continue;
                }
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Pending => {}
            }
            if outbound.len() < depth {
                match muxer.poll_outbound_unpin(cx) {
                    Poll::Ready(Ok(stream)) => {
                        outbound.push(run_stream(stream, script(number), tally));
                        number += 1;
                        continue;
                    }
                    Poll::Ready(Err(_)) => return Poll::Ready(()),
                    Poll::Pending => {}
                }
            }
            match outbound.poll_next_unpin(cx) {
                Poll::Ready(Some(())) => {}
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Executes a stream's plan and holds the stream open. Returns when it may be replaced.
async fn run_stream(stream: SubstreamBox, plan: StreamPlan, tally: &Tally) {
    tally.streams.record_attempt();
    // An error means that the target closed the stream, which is legitimate.
    let _ = execute(stream, plan, tally).await;
    tokio::time::sleep(RETRY_DELAY).await;
}

async fn execute(mut stream: SubstreamBox, mut plan: StreamPlan, tally: &Tally) -> io::Result<()> {
    stream.write_all(&plan.opening).await?;
    stream.flush().await?;
    let mut received = vec![0; plan.expected.len()];
    stream.read_exact(&mut received).await?;
    if received != plan.expected {
        return Ok(());
    }
    let _open = tally.streams.open();
    while let Some(bytes) = (plan.next_chunk)() {
        stream.write_all(&bytes).await?;
        stream.flush().await?;
        tally.said.fetch_add(bytes.len(), std::sync::atomic::Ordering::Relaxed);
    }
    if !plan.is_reading {
        std::future::pending::<()>().await;
    }
    let mut received = [0; 1024];
    while stream.read(&mut received).await? > 0 {}
    Ok(())
}

/// Opens one TCP connection after another, never completing the handshake.
pub(super) async fn half_open(address: &Multiaddr, beginning: &[u8], tally: &Tally) {
    let Some(address) = socket(address) else { return };
    loop {
        tally.connections.record_attempt();
        if let Ok(mut stream) = TcpStream::connect(address).await {
            let _open = tally.connections.open();
            let mut received = [0; 1024];
            if stream.write_all(beginning).await.is_ok() {
                while stream.read(&mut received).await.is_ok_and(|read| read > 0) {}
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Returns the socket address of a TCP multiaddress.
fn socket(address: &Multiaddr) -> Option<SocketAddr> {
    let mut parts = address.iter();
    match (parts.next()?, parts.next()?) {
        (Protocol::Ip4(ip), Protocol::Tcp(port)) => Some((ip, port).into()),
        (Protocol::Ip6(ip), Protocol::Tcp(port)) => Some((ip, port).into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tcp_has_a_socket() {
        let socket = |text: &str| socket(&text.parse().unwrap());
        assert_eq!(socket("/ip4/127.0.0.1/tcp/7"), Some("127.0.0.1:7".parse().unwrap()));
        assert_eq!(socket("/ip6/::1/tcp/7"), Some("[::1]:7".parse().unwrap()));
        assert_eq!(socket("/ip4/127.0.0.1/udp/7/quic-v1"), None);
    }
}
