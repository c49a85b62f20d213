//! The node processes: starting, killing, restarting, and guaranteed cleanup.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use aether_chaos::Process;
use anyhow::{Context as _, Result, bail};
use tempfile::TempDir;

use crate::{api::Api, leash};

/// The interval for polling a file or a node.
const POLL: Duration = Duration::from_millis(50);

/// One node of the cluster.
#[derive(Debug)]
pub struct Node {
    /// `node0`, `node1`, and so on.
    pub name: String,
    /// The node's data folder, which persists across restarts.
    pub data: PathBuf,
    /// The log file, which is kept across restarts.
    pub log: PathBuf,
    /// The node's peer id.
    pub peer: String,
    /// The listen addresses of the running process, each including the peer id.
    pub addresses: Vec<String>,
    settings: Vec<(String, String)>,
    api: Option<Api>,
    child: Option<Process>,
}

impl Node {
    pub(crate) fn new(folder: &Path, index: usize) -> Result<Self> {
        let name = format!("node{index}");
        let data = folder.join(&name);
        let log = folder.join(format!("{name}.log"));
        fs::create_dir_all(&data).with_context(|| format!("can't create {}", data.display()))?;
        let (peer, addresses, settings) = (String::new(), Vec::new(), Vec::new());
        Ok(Self { name, data, log, peer, addresses, settings, api: None, child: None })
    }

    /// Returns the client for the node's API.
    pub fn api(&self) -> Result<&Api> {
        self.api.as_ref().with_context(|| format!("{} isn't running", self.name))
    }

    /// Returns the process id, if the node is running.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Process::id)
    }

    /// Fails with the tail of the log if the process exited without being killed.
    fn check(&mut self) -> Result<()> {
        self.child.as_mut().map_or(Ok(()), Process::check)
    }
}

/// A set of node processes. Dropping the cluster kills them with SIGKILL, and removes their folders
/// unless a location was given.
#[derive(Debug)]
pub struct Cluster {
    // Dropped before the folder that they write to.
    nodes: Vec<Node>,
    aether: PathBuf,
    leash: PathBuf,
    mesh: String,
    http: reqwest::Client,
    folder: PathBuf,
    temporary: Option<TempDir>,
}

impl Cluster {
    /// Creates folders for `count` nodes: in `data`, where they persist, or in a temporary folder.
    ///
    /// `aether` is the node executable. `leash` is the lab executable, which wraps each node so
    /// that it dies with the lab (see [`leash`](mod@leash)). `mesh` is the mesh name, which must be
    /// unique.
    pub fn new(
        count: usize,
        mesh: &str,
        aether: PathBuf,
        leash: PathBuf,
        data: Option<&Path>,
    ) -> Result<Self> {
        for program in [&aether, &leash] {
            if !program.is_file() {
                bail!("program {} not found; build it first", program.display());
            }
        }
        let temporary = match data {
            Some(_) => None,
            None => Some(tempfile::Builder::new().prefix("aether-lab-").tempdir()?),
        };
        let folder = data.or(temporary.as_ref().map(TempDir::path)).context("no data folder")?;
        let folder = std::path::absolute(folder)?;
        let nodes = (0..count).map(|index| Node::new(&folder, index)).collect::<Result<_>>()?;
        let (http, mesh) = (Api::client()?, mesh.to_owned());
        Ok(Self { nodes, aether, leash, mesh, http, folder, temporary })
    }

    /// Returns the nodes. The first is the seed for the others.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the path of the node executable.
    pub fn aether(&self) -> &Path {
        &self.aether
    }

    /// Returns the path of the lab's own executable.
    pub(crate) fn leash(&self) -> &Path {
        &self.leash
    }

    /// Returns the name of the mesh.
    pub(crate) fn mesh(&self) -> &str {
        &self.mesh
    }

    /// Returns the folder with the nodes' data and logs.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Whether that folder outlasts the cluster.
    pub(crate) fn keeps_data(&self) -> bool {
        self.temporary.is_none()
    }

    /// Returns a folder with the nodes' logs that outlasts the cluster. Logs in a temporary folder
    /// are copied, without the nodes' data.
    pub fn keep_logs(&self) -> io::Result<PathBuf> {
        if self.keeps_data() {
            return Ok(self.folder.clone());
        }
        let kept = tempfile::Builder::new().prefix("aether-logs-").tempdir()?;
        for node in self.nodes.iter().filter(|node| node.log.exists()) {
            fs::copy(&node.log, kept.path().join(format!("{}.log", node.name)))?;
        }
        Ok(kept.keep())
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether the cluster has no nodes.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Replaces a node's settings, given as environment variables. Takes effect at its next start.
    pub fn configure(&mut self, node: usize, settings: &[(&str, String)]) {
        let owned = settings.iter().map(|(key, value)| ((*key).to_owned(), value.clone()));
        self.nodes[node].settings = owned.collect();
    }

    /// Starts the first node and, once it listens, all others concurrently.
    pub async fn start(&mut self, timeout: Duration) -> Result<()> {
        let all: Vec<usize> = (0..self.len()).collect();
        self.launch(&all[..1], timeout).await?;
        self.launch(&all[1..], timeout).await
    }

    /// Kills these nodes simultaneously with SIGKILL, and waits for them to exit.
    pub fn kill(&mut self, which: &[usize]) -> Result<()> {
        for &index in which {
            let node = &mut self.nodes[index];
            node.check()?;
            if let Some(child) = &mut node.child {
                child.kill().with_context(|| format!("can't kill {}", node.name))?;
            }
        }
        for &index in which {
            self.nodes[index].api = None;
            self.nodes[index].child = None;
        }
        Ok(())
    }

    /// Suspends a node with SIGSTOP: the process exists, but neither sends nor receives.
    pub fn stop(&self, index: usize) -> Result<()> {
        self.signal(index, "STOP")
    }

    /// Resumes a suspended node.
    pub fn go_on(&self, index: usize) -> Result<()> {
        self.signal(index, "CONT")
    }

    fn signal(&self, index: usize, name: &str) -> Result<()> {
        let node = &self.nodes[index];
        node.child.as_ref().with_context(|| format!("{} isn't running", node.name))?.signal(name)
    }

    /// Starts stopped nodes with their existing data, and waits until they respond. Their only seed
    /// is the first node's current address.
    pub async fn launch(&mut self, which: &[usize], timeout: Duration) -> Result<()> {
        for &index in which {
            self.spawn(index).with_context(|| format!("can't start {}", self.nodes[index].name))?;
        }
        let ready = async {
            for &index in which {
                self.wait_until_ready(index).await?;
            }
            Ok(())
        };
        match tokio::time::timeout(timeout, ready).await {
            Ok(result) => result,
            Err(_) => bail!("not all nodes answered within {timeout:?} of their start"),
        }
    }

    /// Starts a stopped node and kills it with SIGKILL after `time`, ready or not.
    pub async fn launch_briefly(&mut self, index: usize, time: Duration) -> Result<()> {
        self.spawn(index).with_context(|| format!("can't start {}", self.nodes[index].name))?;
        tokio::time::sleep(time).await;
        self.kill(&[index])
    }

    fn spawn(&mut self, index: usize) -> Result<()> {
        let seed = if index == 0 { None } else { self.nodes[0].addresses.first().cloned() };
        let node = &self.nodes[index];
        let mut command = leash::command(&self.leash, &self.aether);
        command.args(["run", "--preset", "local", "--api", "127.0.0.1:0", "--mesh", &self.mesh]);
        command.args(["--log-format", "json", "--data"]).arg(&node.data);
        command.args(seed.iter().flat_map(|seed| ["--seed", seed]));
        // Don't inherit the user's own node settings.
        for (key, _) in std::env::vars_os() {
            if key.as_encoded_bytes().starts_with(b"AETHER_") {
                command.env_remove(key);
            }
        }
        command.envs(node.settings.iter().map(|(key, value)| (key, value)));
        command.env("XDG_CONFIG_HOME", &node.data);
        self.nodes[index].child = Some(leash::spawn(&mut command, &node.log)?);
        Ok(())
    }

    /// Waits until a started node has written `api.json`, then fetches its id and addresses.
    async fn wait_until_ready(&mut self, index: usize) -> Result<()> {
        let node = &mut self.nodes[index];
        let url = loop {
            node.check()?;
            let file = node.child.as_ref().and_then(|child| child.api_file(&node.data));
            if let Some(url) = file.as_ref().and_then(|file| file["api"].as_str()) {
                break url.to_owned();
            }
            tokio::time::sleep(POLL).await;
        };
        let api = Api::new(self.http.clone(), url);
        let status = api.status().await.with_context(|| format!("no status from {}", node.name))?;
        (node.peer, node.addresses) = (status.peer, status.addresses);
        node.api = Some(api);
        Ok(())
    }

    /// Fails if a node exited unexpectedly.
    pub fn check(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::check)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_is_missing_is_named() {
        let error = Cluster::new(2, "m", "/nowhere/aether".into(), "/bin/sh".into(), None);
        assert!(error.unwrap_err().to_string().contains("/nowhere/aether"));
    }

    #[test]
    fn folders_go_with_the_cluster_unless_they_were_given() {
        let place = tempfile::tempdir().unwrap();
        let program = || std::env::current_exe().unwrap();
        let given = Cluster::new(2, "m", program(), program(), Some(place.path())).unwrap();
        let temporary = Cluster::new(2, "m", program(), program(), None).unwrap();
        let folders = [given.nodes[1].data.clone(), temporary.nodes[1].data.clone()];
        assert!(folders.iter().all(|folder| folder.is_dir()));
        drop((given, temporary));
        assert_eq!(folders.map(|folder| folder.is_dir()), [true, false]);
    }

    #[test]
    fn kept_logs_outlast_a_temporary_cluster() {
        let program = || std::env::current_exe().unwrap();
        let cluster = Cluster::new(2, "m", program(), program(), None).unwrap();
        fs::write(&cluster.nodes[1].log, "started").unwrap();
        let kept = cluster.keep_logs().unwrap();
        drop(cluster);
        assert_eq!(fs::read_to_string(kept.join("node1.log")).unwrap(), "started");
        fs::remove_dir_all(kept).unwrap();
    }
}
