//! The TCP listener behind all of Aether's client-facing servers, including the HTTP API. It
//! accepts connections and hands each to a protocol handler.
//!
//! ```
//! use aether_listener::Listener;
//! use tokio::{
//!     io::{AsyncReadExt, AsyncWriteExt},
//!     net::{TcpListener, TcpStream},
//! };
//!
//! #[tokio::main]
//! async fn main() -> std::io::Result<()> {
//!     let socket = TcpListener::bind("127.0.0.1:0").await?;
//!     let mut client = TcpStream::connect(socket.local_addr()?).await?;
//!
//!     // This server stops when its one client has read the greeting.
//!     let mut greeting = String::new();
//!     let stop = async { drop(client.read_to_string(&mut greeting).await) };
//!     let listener = Listener::new("greeter", socket).refusal("busy\n");
//!     let serving = listener.serve(stop, |mut stream, accepted| async move {
//!         accepted.set_established();
//!         stream.write_all(b"hello\n").await
//!     });
//!     serving.await;
//!     assert_eq!(greeting, "hello\n");
//!     Ok(())
//! }
//! ```
//!
//! - **Clients can't exhaust file descriptors.** All listeners of a process share one [`budget`],
//!   which leaves a reserve for storage and peers, and a share for each listener. When the budget
//!   is used up, a new client replaces one that has sent no request yet, or is refused immediately.
//! - **One deadline covers everything before a client's first request**, such as a TLS handshake
//!   and a greeting. TCP keepalive detects clients that disappear later.
//! - **The port stays open** whatever error `accept` returns.
//! - **On shutdown, requests in flight get five seconds** to finish.
//! - Refusals and failed handshakes are logged at a bounded rate.
//!
//! In reading order: [`Listener`] accepts; [`Accepted`] is a protocol's handle for one connection;
//! [`account`] tells whose a local client is; `http`, with the feature of that name, has shared
//! code for HTTP servers; `tls`, with the feature `certificates`, loads and reloads certificates.

mod accepted;
pub mod account;
pub mod budget;
#[cfg(feature = "http")]
pub mod http;
mod listener;
mod stop;
mod throttle;
#[cfg(feature = "certificates")]
pub mod tls;

pub use self::{
    accepted::{Accepted, Tls},
    listener::Listener,
    stop::{Stop, run_until},
};

/// Returns the current time.
#[expect(clippy::disallowed_methods, reason = "a listener is a driver")]
fn now() -> tokio::time::Instant {
    tokio::time::Instant::now()
}
