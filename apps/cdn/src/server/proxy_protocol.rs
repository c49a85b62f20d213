//! HAProxy's PROXY protocol, with which a TCP load balancer passes on the client's address.

use std::net::IpAddr;

use ppp::{v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::body::Failure;

/// The length of the shortest header, `PROXY UNKNOWN`, and of the longest text header.
const MIN_LEN: usize = 15;
const MAX_TEXT: usize = 107;

/// Reads exactly one header. Returns `None` for the load balancer's own connections.
pub(crate) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<IpAddr>, Failure> {
    let mut header = vec![0; MIN_LEN];
    stream.read_exact(&mut header).await?;
    if header.starts_with(v2::PROTOCOL_PREFIX) {
        header.push(stream.read_u8().await?);
        let start = header.len();
        let len = u16::from_be_bytes([header[14], header[15]]);
        header.resize(start + usize::from(len), 0);
        stream.read_exact(&mut header[start..]).await?;
        let header = v2::Header::try_from(&header[..])?;
        return Ok(match (header.command, header.addresses) {
            (v2::Command::Proxy, v2::Addresses::IPv4(it)) => Some(it.source_address.into()),
            (v2::Command::Proxy, v2::Addresses::IPv6(it)) => Some(it.source_address.into()),
            _ => None,
        });
    }
    if !header.starts_with(b"PROXY ") {
        return Err("the trusted proxy did not send a PROXY protocol header".into());
    }
    while !header.ends_with(b"\n") && header.len() < MAX_TEXT {
        header.push(stream.read_u8().await?);
    }
    Ok(match v1::Header::try_from(&header[..])?.addresses {
        v1::Addresses::Tcp4(it) => Some(it.source_address.into()),
        v1::Addresses::Tcp6(it) => Some(it.source_address.into()),
        v1::Addresses::Unknown => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_request_after_a_header_stays_unread() {
        let addresses = [192, 0, 2, 1, 192, 0, 2, 2, 0, 1, 0, 2];
        let binary = |command| [v2::PROTOCOL_PREFIX, &[command, 0x11, 0, 12], &addresses].concat();
        for (header, client) in [
            (b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n".to_vec(), Some("192.0.2.1")),
            (b"PROXY TCP6 2001:db8::1 ::1 1 2\r\n".to_vec(), Some("2001:db8::1")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (binary(0x21), Some("192.0.2.1")),
            (binary(0x20), None),
        ] {
            let bytes = [&header[..], b"GET"].concat();
            let mut rest = &bytes[..];
            assert_eq!(read(&mut rest).await.unwrap(), client.map(|it| it.parse().unwrap()));
            assert_eq!(rest, b"GET");
            for len in 0..header.len() {
                assert!(read(&mut &header[..len]).await.is_err());
            }
        }
        assert!(read(&mut &b"GET / HTTP/1.1\r\nhost: a\r\n\r\n"[..]).await.is_err());
    }
}
