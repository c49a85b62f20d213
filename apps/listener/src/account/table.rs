//! The lookup on macOS and Windows, which can only list all sockets with their processes. So its
//! cost grows with their number, and it runs on a thread for blocking work.

use std::{io, net::SocketAddr};

use listeners::{Protocol, SocketState};
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System, UpdateKind};
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::{canonical, no_socket};

/// Bounds the threads that clients can keep busy.
static LOOKUPS: Semaphore = Semaphore::const_new(4);

/// Whether the sockets at `client` are all this account's. The list lacks their remote addresses.
pub(super) async fn is_own(client: SocketAddr, _server: SocketAddr) -> io::Result<bool> {
    let permit = LOOKUPS.acquire().await.map_err(io::Error::other)?;
    let lookup = spawn_blocking(move || {
        let _permit = permit;
        are_own(&processes_at(client)?)
    });
    lookup.await?
}

/// Returns the processes with a socket at an address, one of which must be connected.
fn processes_at(address: SocketAddr) -> io::Result<Vec<Pid>> {
    let all = listeners::get_all().map_err(|error| io::Error::other(error.to_string()))?;
    let found: Vec<_> = all
        .into_iter()
        .filter(|one| one.protocol == Protocol::TCP && canonical(one.socket) == address)
        .filter(|one| one.state != SocketState::TimeWait)
        .collect();
    let connected = [SocketState::Established, SocketState::FinWait1, SocketState::FinWait2];
    // macOS also hides the sockets of other accounts.
    if !found.iter().any(|one| connected.contains(&one.state)) {
        return Err(no_socket());
    }
    Ok(found.iter().map(|one| Pid::from_u32(one.process.pid)).collect())
}

fn are_own(processes: &[Pid]) -> io::Result<bool> {
    let own = Pid::from_u32(std::process::id());
    let mut all = [processes, &[own]].concat();
    all.sort_unstable();
    all.dedup();
    let mut system = System::new();
    let users = ProcessRefreshKind::nothing().with_user(UpdateKind::Always);
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&all), false, users);
    let user_of = |process| system.process(process)?.user_id();
    let user = user_of(own).ok_or_else(|| io::Error::other("the node has no known account"))?;
    Ok(processes.iter().all(|process| user_of(*process) == Some(user)))
}
