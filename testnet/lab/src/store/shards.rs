//! The nodes of a sharded map, and the reconfigurations that move its shards.

use anyhow::{Result, bail};

use super::members::{Members, POLL};
use crate::{api::MapStatus, lab::now};

impl Members<'_> {
    /// Creates a map with one shard on all members.
    pub(super) async fn found_map(&mut self) -> Result<()> {
        let first = self.nodes().start;
        self.api(first)?.create_shardmap(1).await?;
        self.endpoints.open(first, self.api(first)?.shardmap_url());
        for node in self.nodes().skip(1) {
            self.start_join(node, first).await?;
        }
        self.settle_map(None, 1).await
    }

    pub(super) async fn map_status(&self, node: usize) -> Result<MapStatus> {
        self.api(node)?.shardmap_status().await
    }

    /// Starts joining a node with a ticket from the node `by`, and immediately sends it client
    /// traffic.
    pub(crate) async fn start_join(&self, node: usize, by: usize) -> Result<()> {
        self.api(node)?.join_shardmap(self.api(by)?).await?;
        self.endpoints.open(node, self.api(node)?.shardmap_url());
        Ok(())
    }

    pub(crate) async fn start_drain(&self, node: usize, by: usize) -> Result<()> {
        self.api(by)?.start_drain(&self.lab.cluster.nodes()[node].peer).await
    }

    pub(crate) async fn start_split(&self, shard: usize, by: usize) -> Result<()> {
        self.api(by)?.start_split(shard).await
    }

    /// Waits until no node reports a moving shard, and the `drained` node has left.
    pub(crate) async fn settle_map(&mut self, drained: Option<usize>, shards: usize) -> Result<()> {
        let (started, nodes) = (now(), self.nodes().len() - usize::from(drained.is_some()));
        let is_settled =
            |it: MapStatus| it.is_settled && (it.nodes.len(), it.shards.len()) == (nodes, shards);
        for node in self.nodes() {
            loop {
                self.lab.cluster.check()?;
                let status = self.map_status(node).await;
                if drained == Some(node) && status.is_err() {
                    self.endpoints.close(node);
                    break;
                }
                if drained != Some(node) && status.is_ok_and(is_settled) {
                    break;
                }
                if started.elapsed() > self.lab.timeout() {
                    bail!("the map hasn't settled: {}", self.describe().await);
                }
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }
}
