//! Which account of this machine owns the other end of a TCP connection.
//!
//! Loopback is not a credential, since every account can connect to it. So a listener that has no
//! credentials asks the operating system, once for each connection. It serves the account that
//! runs this process, and root, which can read that account's files anyway. A failed lookup
//! refuses.
//!
//! Only the sockets count, not what a client says of itself. So a proxy or a tunnel lends its
//! account to its clients.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(target_os = "macos", windows))]
mod table;

use std::{io, net::SocketAddr};

use tokio::net::TcpStream;

#[cfg(target_os = "linux")]
use self::linux::is_own;
#[cfg(any(target_os = "macos", windows))]
use self::table::is_own;

/// Why a client isn't served as this process's account. It is one line without quotes, which fits
/// the error of any protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stranger {
    /// The client runs under another account.
    OtherAccount,
    /// The lookup failed, for this reason.
    Unknown(String),
}

impl std::fmt::Display for Stranger {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::OtherAccount => {
                f.write_str("the client runs under another account than the node")
            }
            Self::Unknown(why) => write!(f, "failed to find the account of the client: {why}"),
        }
    }
}

impl std::error::Error for Stranger {}

/// Checks that the client of an accepted connection runs under this process's account, or as root.
/// Call it before reading, since a client that has closed its socket has no account anymore.
///
/// # Errors
/// The client is another account's, on another machine, or gone, or the system doesn't tell.
pub async fn check_client(stream: &TcpStream) -> Result<(), Stranger> {
    let lookup = async {
        let is_own =
            is_own(canonical(stream.peer_addr()?), canonical(stream.local_addr()?)).await?;
        // After a reset, another client may have taken the address. Then this call fails.
        stream.peer_addr()?;
        io::Result::Ok(is_own)
    };
    match lookup.await {
        Ok(true) => Ok(()),
        Ok(false) => Err(Stranger::OtherAccount),
        Err(error) => Err(Stranger::Unknown(error.to_string().replace(['\'', '"'], ""))),
    }
}

/// Returns the user id that listens at an address of this machine, unless it is `expected`, this
/// process's, or root. Root may use any account's listener, unless it expects one.
///
/// Only Linux tells: elsewhere, and if the lookup fails, this returns `None`.
pub fn other_listener(address: SocketAddr, expected: Option<u32>) -> Option<u32> {
    #[cfg(target_os = "linux")]
    return linux::other_listener(canonical(address), expected);
    #[cfg(not(target_os = "linux"))]
    {
        let _ = (address, expected);
        None
    }
}

/// Returns the IPv4 address for an IPv4-mapped one, which a socket for both families reports.
fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

#[cfg(any(target_os = "linux", target_os = "macos", windows))]
fn no_socket() -> io::Error {
    io::Error::other("it has closed its socket, or is not on this machine")
}

#[cfg(not(any(target_os = "linux", target_os = "macos", windows)))]
async fn is_own(_: SocketAddr, _: SocketAddr) -> io::Result<bool> {
    Err(io::Error::other("this operating system is not supported"))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
