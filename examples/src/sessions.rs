//! Web servers whose users stay logged in when any of the servers fails.
//!
//! Every server replicates all sessions, so a load balancer may send any request to any server:
//!
//! ```text
//! cargo run --bin sessions -- --data one create
//! cargo run --bin sessions -- --data two join TICKET
//! curl -c jar -X POST 'http://127.0.0.1:PORT/login?user=ada'
//! curl -b jar http://127.0.0.1:OTHER/
//! ```
//!
//! A login reaches the other servers a moment later; no server waits for another. There are no
//! passwords: the example shows session storage, not authentication.

use std::{net::SocketAddr, path::PathBuf};

use aether_crdt::{Counter, Map, Mode, Spaces};
use aether_mesh::{Multiaddr, Node, Preset};
use axum::{
    Router,
    extract::{Query, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use clap::{Parser, Subcommand};
use serde::{Deserialize, Serialize};
use tokio::{net::TcpListener, task::block_in_place};

/// Serve a site whose sessions are replicated on all its servers.
#[derive(Parser)]
struct Args {
    /// The HTTP address to listen on; port 0 picks a free port.
    #[arg(long, default_value = "127.0.0.1:0")]
    http: SocketAddr,
    /// The data folder in which this server stores the sessions.
    #[arg(long, default_value = "sessions")]
    data: PathBuf,
    /// Name of the mesh; only nodes of the same mesh connect.
    #[arg(long, default_value = "aether sessions")]
    mesh: String,
    /// Address of another server, if not on the same network; may be repeated.
    #[arg(long)]
    seed: Vec<Multiaddr>,
    /// Connect only to nodes on this machine.
    #[arg(long)]
    local: bool,
    #[command(subcommand)]
    start: Start,
}

#[derive(Subcommand)]
enum Start {
    /// Create a site, as its first server.
    Create,
    /// Join an existing site as another server.
    Join { ticket: String },
    /// Reopen the site in the data folder.
    Open,
}

#[derive(Clone, Serialize, Deserialize)]
struct Session {
    user: String,
}

#[derive(Clone)]
struct Site {
    sessions: Map<String, Session>,
    /// Visit counts. Separate from the session, so that concurrent visits all count, and a visit
    /// concurrent with a logout doesn't restore the session.
    visits: Counter<String>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { http, data, mesh, seed, local, start } = Args::parse();
    let preset = if local { Preset::Local } else { Preset::Lan };
    let node = Node::builder(preset).mesh(&mesh).seeds(seed).data(data).spawn().await?;
    let spaces = Spaces::open(&node).await?;
    let space = match start {
        // An open space, so that a further server joins by any server's ticket.
        Start::Create => spaces.create_as("site", Mode::Open).await?,
        Start::Join { ticket } => spaces.join(&ticket).await?,
        Start::Open => spaces.get("site").await?,
    };
    let site = Site { sessions: space.map("sessions"), visits: space.counter("visits") };
    let routes = Router::new()
        .route("/", get(whoami))
        .route("/login", post(login))
        .route("/logout", post(logout));
    let listener = TcpListener::bind(http).await?;
    println!("serving http://{}", listener.local_addr()?);
    println!("others: sessions join {}", space.ticket().await?);
    let stop = async { drop(tokio::signal::ctrl_c().await) };
    axum::serve(listener, routes.with_state(site)).with_graceful_shutdown(stop).await?;
    node.shutdown().await;
    Ok(())
}

#[derive(Deserialize)]
struct Login {
    user: String,
}

async fn login(State(site): State<Site>, login: Query<Login>) -> Result<Response, Failure> {
    // The token alone grants access, so it has 128 random bits.
    let token = format!("{:016x}{:016x}", getrandom::u64()?, getrandom::u64()?);
    let session = Session { user: login.0.user };
    // Once this returns, the session survives the loss of this server, provided it has reached a
    // peer.
    site.sessions.put(&token, &session).await?;
    Ok((cookie(&token, ""), format!("welcome, {}\n", session.user)).into_response())
}

async fn whoami(State(site): State<Site>, headers: HeaderMap) -> Result<Response, Failure> {
    let token = token(&headers);
    // Reads use the local replica, but may block on the disk.
    let Some(session) = block_in_place(|| site.sessions.get(&token))? else {
        return Ok((StatusCode::UNAUTHORIZED, "not logged in\n").into_response());
    };
    site.visits.add(&token, 1).await?;
    let visits = block_in_place(|| site.visits.get(&token))?;
    Ok(format!("{}, visit {visits}\n", session.user).into_response())
}

async fn logout(State(site): State<Site>, headers: HeaderMap) -> Result<Response, Failure> {
    let token = token(&headers);
    site.sessions.remove(&token).await?;
    site.visits.reset(&token).await?;
    Ok((cookie("", "; Max-Age=0"), "goodbye\n").into_response())
}

/// Returns the header that sets the session cookie, which is hidden from scripts and other sites.
fn cookie(token: &str, more: &str) -> [(header::HeaderName, String); 1] {
    let cookie = format!("session={token}; Path=/; HttpOnly; SameSite=Strict{more}");
    [(header::SET_COOKIE, cookie)]
}

/// Returns the request's session token, or an empty string, which matches no session.
fn token(headers: &HeaderMap) -> String {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|all| all.to_str().ok());
    let mut each = cookies.flat_map(|all| all.split(';')).map(str::trim);
    each.find_map(|cookie| cookie.strip_prefix("session=")).unwrap_or_default().to_owned()
}

/// An internal error. The details are logged, and the user gets a generic message.
struct Failure(anyhow::Error);

impl<E: Into<anyhow::Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        eprintln!("{:#}", self.0);
        (StatusCode::INTERNAL_SERVER_ERROR, "something went wrong\n").into_response()
    }
}
