//! The options of the mesh's TCP sockets. Only Linux has them.

use std::{
    io::{self, IoSlice},
    task::{Context, Poll},
};

use libp2p::tcp::tokio::TcpStream;

/// Returns the name of the congestion control that a node's TCP connections to other hosts get, or
/// `None` on a system other than Linux.
///
/// CUBIC and Reno take each lost packet for congestion, which makes long links slow. So where one
/// of them is the system's default, a node asks for `bbr`. The kernel may refuse that.
pub fn tcp_congestion_control() -> Option<String> {
    #[cfg(target_os = "linux")]
    return socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None)
        .and_then(|socket| linux::prefer_bbr(&socket))
        .ok();
    #[cfg(not(target_os = "linux"))]
    None
}

/// Sets the options of a new connection. It works without them too.
pub(super) fn apply(stream: TcpStream) -> TcpStream {
    #[cfg(target_os = "linux")]
    if let Err(error) = linux::apply(&stream) {
        tracing::debug!(%error, "failed to set a TCP connection's options");
    }
    stream
}

/// Sets the unsent bytes at which a socket takes no more.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(super) fn limit_unsent(stream: &TcpStream, bytes: usize) {
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(&stream.0)
        .set_tcp_notsent_lowat(u32::try_from(bytes).unwrap_or(u32::MAX))
    {
        tracing::debug!(%error, "failed to limit a TCP connection's unsent bytes");
    }
}

/// Writes bytes to which the kernel adds no later ones. It otherwise fills a buffer of up to 64 KiB
/// before it looks at the limit on unsent bytes.
pub(super) fn poll_write_apart(
    stream: &mut TcpStream,
    cx: &mut Context<'_>,
    slices: &[IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    #[cfg(target_os = "linux")]
    return linux::poll_write_apart(stream, cx, slices);
    #[cfg(not(target_os = "linux"))]
    futures::AsyncWrite::poll_write_vectored(std::pin::Pin::new(stream), cx, slices)
}

#[cfg(target_os = "linux")]
mod linux {
    use std::{
        io::{self, IoSlice},
        task::{Context, Poll, ready},
        time::Duration,
    };

    use socket2::{SockRef, Socket};
    use tokio::io::Interest;

    /// A connection is closed if its bytes stay unacknowledged for as long as QUIC would wait.
    /// Retransmissions back off, so after an outage a new connection works sooner than the old.
    const UNACKNOWLEDGED: Duration = Duration::from_secs(10);

    pub(super) fn apply(stream: &super::TcpStream) -> io::Result<()> {
        let socket = SockRef::from(&stream.0);
        socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED))?;
        if !stream.0.peer_addr()?.ip().is_loopback() {
            prefer_bbr(&socket)?;
        }
        Ok(())
    }

    pub(super) fn poll_write_apart(
        stream: &super::TcpStream,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let flags = libc::MSG_EOR | libc::MSG_NOSIGNAL;
        let send = || SockRef::from(&stream.0).send_vectored_with_flags(slices, flags);
        loop {
            ready!(stream.0.poll_write_ready(cx))?;
            match stream.0.try_io(Interest::WRITABLE, send) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    /// Asks for BBR, unless the operator has chosen something special. Returns what is in use.
    pub(super) fn prefer_bbr(socket: &Socket) -> io::Result<String> {
        let padded = socket.tcp_congestion()?;
        let name = padded.split(|byte| *byte == 0).next().unwrap_or_default();
        if matches!(name, b"cubic" | b"reno") && socket.set_tcp_congestion(b"bbr").is_ok() {
            return Ok("bbr".to_owned());
        }
        Ok(String::from_utf8_lossy(name).into_owned())
    }

    #[cfg(test)]
    mod tests {
        use socket2::{Domain, Type};

        use super::*;

        #[test]
        fn reno_is_replaced_if_the_kernel_allows_bbr() {
            let new = || Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            let expected = if new().set_tcp_congestion(b"bbr").is_ok() { "bbr" } else { "reno" };
            let socket = new();
            socket.set_tcp_congestion(b"reno").unwrap();
            assert_eq!(prefer_bbr(&socket).unwrap(), expected);
            assert!(socket.tcp_congestion().unwrap().starts_with(expected.as_bytes()));
        }
    }
}

#[cfg(all(test, not(target_os = "linux")))]
mod tests {
    #[test]
    #[ignore = "needs Linux: chooses TCP's congestion control"]
    fn reno_is_replaced_if_the_kernel_allows_bbr() {}
}
