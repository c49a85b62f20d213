//! The TCP listener behind all of Aether's client-facing servers, including the HTTP API. It
//! accepts connections and hands each to a protocol handler.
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
//! `http`, with the feature of that name, has shared code for HTTP servers; `tls`, with the feature
//! `certificates`, loads and reloads certificates.
//!
//! ```no_run
//! use aether_listener::Listener;
//! use tokio::{io::copy, net::TcpListener};
//!
//! # async fn example() -> std::io::Result<()> {
//! let listener = Listener::new("echo", TcpListener::bind("127.0.0.1:7000").await?);
//! let stop = async { drop(tokio::signal::ctrl_c().await) };
//! let serving = listener.refusal("busy\n").serve(stop, |mut stream, accepted| async move {
//!     stream.readable().await.ok()?;
//!     accepted.set_established();
//!     let (mut reader, mut writer) = stream.split();
//!     tokio::select! {
//!         copied = copy(&mut reader, &mut writer) => copied.ok(),
//!         () = accepted.stopping() => None,
//!     }
//! });
//! serving.await;
//! # Ok(())
//! # }
//! ```

mod accepted;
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
