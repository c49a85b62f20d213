//! Network addresses. No name is looked up, and `localhost` is 127.0.0.1.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use aether_mesh::Multiaddr;

use super::trim;

/// Parses an IP address.
pub fn ip(text: &str) -> Result<IpAddr, String> {
    let text = trim(text);
    if text.eq_ignore_ascii_case("localhost") {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    bare.parse()
        .map_err(|_| format!("invalid value {text:?}: expected an IP address such as 203.0.113.5"))
}

/// Parses `IP:PORT`.
pub fn socket(text: &str) -> Result<SocketAddr, String> {
    let text = trim(text);
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let (host, port) = text.rsplit_once(':').unwrap_or(("", text));
    let cause = match (ip(host), port.parse::<u16>()) {
        (Ok(ip @ IpAddr::V4(_)), Ok(port)) => return Ok((ip, port).into()),
        _ if text.contains("://") => ", not a URL",
        (_, Ok(_)) if host.is_empty() => {
            "; a port alone is ambiguous: the IP is 127.0.0.1 for this machine, or 0.0.0.0 for all"
        }
        _ if text.parse::<Ipv6Addr>().is_ok() => "; IPv6 is ambiguous without brackets: [::1]:80",
        (Ok(_), Err(_)) => ", with a port from 0 to 65535",
        (Err(_), Ok(_)) => "; host names are not looked up",
        _ => "",
    };
    Err(format!("invalid address {text:?}: expected IP:PORT{cause}"))
}

/// Parses the address of a node.
pub fn multiaddress(text: &str) -> Result<Multiaddr, String> {
    let text = trim(text);
    let bare = text.strip_suffix('/').filter(|bare| !bare.is_empty()).unwrap_or(text);
    bare.parse().map_err(|_| {
        let advice = match socket(text) {
            Ok(address) => {
                let version = if address.is_ipv4() { 4 } else { 6 };
                let host = format!("/ip{version}/{}", address.ip());
                let port = address.port();
                format!("it is ambiguous; write {host}/udp/{port}/quic-v1 or {host}/tcp/{port}")
            }
            Err(_) => "expected an address such as /ip4/192.0.2.1/udp/4001/quic-v1".to_owned(),
        };
        format!("invalid multiaddress {text:?}: {advice}")
    })
}
