//! The lookup on Linux: one `sock_diag` request for one socket. The kernel finds it in its hash
//! table, so the cost doesn't depend on the number of sockets.

use std::{
    fs,
    future::{Ready, ready},
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::LazyLock,
};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{
        AF_INET, AF_INET6, IPPROTO_TCP, TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2, TCP_LISTEN,
    },
    inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags},
};
use netlink_sys::{Socket, protocols::NETLINK_SOCK_DIAG};
use rustix::process::geteuid;

use super::no_socket;

/// The cookie that matches any socket.
const ANY_COOKIE: [u8; 8] = [0xff; 8];
/// Room for the description of one socket.
const MAX_REPLY: usize = 1024;

/// The id that the kernel reports for all users that this user namespace doesn't map, if there are
/// any.
static UNMAPPED: LazyLock<Option<u32>> = LazyLock::new(|| {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    unmapped_id(&read("/proc/self/uid_map"), &read("/proc/sys/kernel/overflowuid"))
});

pub(super) fn unmapped_id(map: &str, overflow: &str) -> Option<u32> {
    let counts = map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
    let maps_all = counts.sum::<u64>() >= u64::from(u32::MAX);
    (!maps_all).then(|| overflow.trim().parse().unwrap_or(65_534))
}

/// Whether the socket at `client` that is connected to `server` is this account's, or root's.
pub(super) fn is_own(client: SocketAddr, server: SocketAddr) -> Ready<io::Result<bool>> {
    ready(client_user(client, server).and_then(|user| is_trusted(user, *UNMAPPED)))
}

pub(super) fn client_user(client: SocketAddr, server: SocketAddr) -> io::Result<u32> {
    let socket = find(client, server)?;
    // Without such a connection, the kernel answers with a listener at the client's address.
    let is_connected = matches!(socket.state, TCP_ESTABLISHED | TCP_FIN_WAIT1 | TCP_FIN_WAIT2);
    // A socket that its program has closed has no inode, and is reported as root's.
    if is_connected && socket.inode != 0 { Ok(socket.uid) } else { Err(no_socket()) }
}

pub(super) fn is_trusted(user: u32, unmapped: Option<u32>) -> io::Result<bool> {
    if Some(user) == unmapped {
        return Err(io::Error::other("it is not mapped in the user namespace of the node"));
    }
    Ok(user == 0 || user == geteuid().as_raw())
}

pub(super) fn other_listener(address: SocketAddr, expected: Option<u32>) -> Option<u32> {
    let own = geteuid().as_raw();
    if own == 0 && expected.is_none() {
        return None;
    }
    let nobody = match address {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
    };
    let socket = find(address, nobody).ok().filter(|socket| socket.state == TCP_LISTEN)?;
    Some(socket.uid).filter(|user| ![0, own].contains(user) && Some(*user) != expected)
}

/// Describes the socket that would get a packet from `remote` to `local`.
fn find(local: SocketAddr, remote: SocketAddr) -> io::Result<InetResponseHeader> {
    let failed = |error| io::Error::other(format!("sock_diag is not available: {error}"));
    let reply = exchange(&request(local, remote)).map_err(failed)?;
    let reply = NetlinkMessage::deserialize(&reply).map_err(io::Error::other)?;
    match reply.payload {
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket)) => Ok(socket.header),
        NetlinkPayload::Error(error) if error.to_io().kind() != io::ErrorKind::NotFound => {
            Err(failed(error.to_io()))
        }
        _ => Err(no_socket()),
    }
}

fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let interface_id = match local {
        SocketAddr::V4(_) => 0,
        SocketAddr::V6(address) => address.scope_id(),
    };
    let mut message = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
        family: if local.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_port: local.port(),
            destination_port: remote.port(),
            source_address: local.ip(),
            destination_address: remote.ip(),
            interface_id,
            cookie: ANY_COOKIE,
        },
    }));
    message.header.flags = NLM_F_REQUEST;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}

/// The kernel answers within `send`, so this never waits.
fn exchange(request: &[u8]) -> io::Result<Vec<u8>> {
    let socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.set_non_blocking(true)?;
    // Once it is connected to the kernel, the socket gets messages from nobody else.
    socket.connect(&netlink_sys::SocketAddr::new(0, 0))?;
    socket.send(request, 0)?;
    let mut reply = Vec::with_capacity(MAX_REPLY);
    socket.recv(&mut reply, 0)?;
    Ok(reply)
}
