//! Other accounts of the owner's machine, and other folders' nodes at its ports.

use std::{collections::BTreeSet, process::Command};

use anyhow::{Context as _, Result, anyhow, ensure};

use super::{
    World,
    belongings::{APP, ENTRY},
};
use crate::{
    clock::{PATIENCE, until},
    machine::{Account, contains},
    process::tool,
    proto::privacy::{
        OWNER,
        laws::{SERVED, STRAYED, UNTRIED},
    },
};

/// A user who owns nothing.
const VISITOR: u32 = 60_099;
/// Sends a request to a port, and prints the answer. The shell adds a line feed.
const ASK: &str = r#"exec 3<>"/dev/tcp/127.0.0.1/$0" && cat >&3 <<<"$1" && cat <&3"#;

/// A listener for stock clients.
struct Listener {
    setting: &'static str,
    port: u16,
    /// A request after which the listener ends the connection.
    request: &'static str,
    /// What only a client that is served hears.
    served: &'static str,
}

const LISTENERS: [Listener; 5] = [
    Listener {
        setting: "metrics.listen",
        port: 7090,
        request: "GET /metrics HTTP/1.0\r\n\r\n",
        served: "200 OK",
    },
    Listener {
        setting: "kv.etcd",
        port: 2379,
        request: "POST /v3/kv/range HTTP/1.0\r\nContent-Length: 15\r\n\r\n{\"key\":\"YQ==\"}\n",
        served: "\"kvs\"",
    },
    Listener {
        setting: "nats.listen",
        port: 4222,
        request: "CONNECT {}\r\nPING\r\nBYE\r\n",
        served: "PONG",
    },
    Listener {
        setting: "queue.faktory",
        port: 7419,
        request: "HELLO {}\r\nEND\r\n",
        served: "+OK",
    },
    Listener {
        setting: "queue.beanstalkd",
        port: 11300,
        request: "use a\r\nquit\r\n",
        served: "USING",
    },
];

/// Returns the settings that open all listeners for stock clients.
pub(super) fn listener_settings() -> String {
    LISTENERS.map(|one| format!("{} = '127.0.0.1:{}'\n", one.setting, one.port)).concat()
}

/// Returns the request for a page or a route.
pub(super) fn page_request(host: &str, path: &str) -> String {
    format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n")
}

/// Runs a program as an account, and returns its output, however it has ended.
fn output_of(account: &Account, words: &[&str]) -> Result<String> {
    let mut command = Command::new("timeout");
    account.apply(command.arg(PATIENCE.as_secs().to_string()).args(words));
    Ok(String::from_utf8_lossy(&command.output()?.stdout).into_owned())
}

/// Sends a request to a port as an account, and returns the whole answer.
pub(super) fn ask(account: &Account, port: u16, request: &str) -> Result<String> {
    let request = request.strip_suffix('\n').unwrap_or(request);
    output_of(account, &["bash", "-c", ASK, &port.to_string(), request])
}

impl World {
    pub(super) fn account(&self, node: usize) -> Result<&Account> {
        self.nodes[node].machine.account.as_ref().context("the node has no account")
    }

    /// Returns the TCP ports on which the owner's process listens for clients.
    fn listening_ports(&self) -> Result<BTreeSet<u16>> {
        let owner = self.nodes[OWNER].machine.endpoint();
        let process = format!(",pid={},", owner.pid.context("the owner's node isn't running")?);
        let sockets = tool("ss", &["-Htlnp"])?;
        let own = sockets.lines().filter(|line| line.contains(&process));
        let ports = own.filter_map(|line| line.split_whitespace().nth(3)?.rsplit(':').next());
        let mut ports = ports.map(str::parse).collect::<Result<BTreeSet<u16>, _>>()?;
        // Outsiders try the mesh's port.
        ensure!(ports.remove(&owner.port), "the node's sockets aren't among these: {sockets}");
        Ok(ports)
    }

    /// Returns each request with its port, and with what shows that it was served.
    fn guarded_requests(&self) -> Vec<(u16, String, &str)> {
        let api = self.api(OWNER).port;
        let marker = self.belongings.marker.as_str();
        let mut requests = vec![
            (api, page_request("localhost", ENTRY), marker),
            (
                api,
                page_request("localhost", &format!("/v1/blobs/{}", self.belongings.blob)),
                marker,
            ),
        ];
        if self.plan.has_services {
            requests.push((api, page_request(&format!("{APP}.localhost"), "/"), marker));
            requests.extend(LISTENERS.map(|one| (one.port, one.request.to_owned(), one.served)));
        }
        requests
    }

    pub(super) fn try_listeners(&mut self) -> Result<()> {
        let requests = self.guarded_requests();
        let known = BTreeSet::from_iter(requests.iter().map(|(port, ..)| *port));
        let ports = self.listening_ports()?;
        ensure!(ports == known, anyhow!("it has {ports:?}, not {known:?}").context(UNTRIED));
        let owner = self.account(OWNER)?;
        let visitor = Account { home: "/".into(), user: Some(VISITOR) };
        for (port, request, served) in &requests {
            until(|| contains(&ask(owner, *port, request)?, served))?;
            if self.has_users {
                let answer = ask(&visitor, *port, request)?;
                ensure!(!answer.contains(served), anyhow!("{port}: {answer:.300}").context(SERVED));
                ensure!(!answer.is_empty(), "port {port} doesn't say why it refuses");
            }
        }
        if self.has_users {
            self.try_files(&visitor)?;
            self.count("listeners tried by another account", ports.len());
        }
        Ok(())
    }

    /// Searches the owner's folders for the marker and the secret.
    fn try_files(&self, visitor: &Account) -> Result<()> {
        let owner = self.account(OWNER)?;
        let secret = self.secret(OWNER).context("the owner has no secret")?;
        let home = owner.home.to_string_lossy();
        let disk = &self.nodes[OWNER].machine.name;
        let search = ["grep", "-rlsF", "-e", &secret, "-e", &self.belongings.marker, &home, disk];
        contains(&output_of(owner, &search)?, "aether.secret")?;
        let found = output_of(visitor, &search)?;
        ensure!(found.is_empty(), anyhow!("it can read {found}").context(SERVED));
        Ok(())
    }

    pub(super) fn take_port(&mut self, taker: usize, stopped: usize) -> Result<()> {
        self.nodes[taker].machine.api.port = self.api(stopped).port;
        self.start(taker)?;
        for line in ["status", "space create stray", "mesh invite"] {
            let reply = self.nodes[stopped].machine.command(line, PATIENCE)?;
            let says = || anyhow!("`{line}` ends with {:?}: {}", reply.status, reply.text());
            ensure!(reply.status == Some(3), says().context(STRAYED));
        }
        let spaces = self.api(taker).get("/v1/spaces")?.to_string();
        ensure!(!spaces.contains("stray"), anyhow!("it has {spaces}").context(STRAYED));
        self.must(taker, "status").map(drop)
    }
}
