//! Four nodes run a sharded map, and clients use it through all of them. In turn, a node is
//! drained, the node rejoins, and a shard splits. During each change, a node is killed with
//! SIGKILL, suspended or partitioned. The clients' histories must be linearizable.

use std::{thread, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::{
    MEMBERS, Options,
    members::{Fault, Members, Partition},
};
use crate::{clock::until, http::list, needs};

/// Splitting stops at this many shards, since few additional shards would hold an active key.
const MAX_SHARDS: usize = 12;
/// A fault begins at most this many milliseconds after a change.
const MAX_DELAY: usize = 300;
/// The minimum duration of a fault.
const DOWNTIME: Duration = Duration::from_millis(1500);

const PARTITIONS: [Partition; 4] =
    [Partition::Isolated, Partition::Bridge, Partition::Deaf, Partition::Mute];

/// Keeps reconfiguring the map until enough histories are recorded.
pub(crate) fn change(members: &mut Members<'_>, options: &Options) -> Result<()> {
    // A map of three replicas needs a fourth node to drain one.
    ensure!(members.all.len() == MEMBERS, "the stage needs {MEMBERS} nodes");
    if members.fleet.sandbox.is_none() {
        needs::NAMESPACES.omit();
    }
    let mut shards = 1;
    let mut rounds = 0;
    while rounds == 0 || !members.load.has_recorded(options.histories) {
        let [node, by] = members.two_nodes();
        let api = members.fleet[by].api;
        members.jump_clock(by)?;
        if shards < MAX_SHARDS {
            let split = format!("/shards/{}/split", members.dice.below(shards));
            api.post(&members.path(&split), &json!({}))?;
            shards += 1;
            members.disturb(None, shards).context("during a split")?;
        }
        let drain = format!("/nodes/{}/drain", members.fleet[node].peer);
        api.post(&members.path(&drain), &json!({}))?;
        members.disturb(Some(node), shards).context("during a drain")?;
        members.join(node, by)?;
        members.load.state().open.insert(node);
        members.disturb(None, shards).context("during a join")?;
        rounds += 1;
    }
    members.fleet.count("splits, each with a fault", shards - 1);
    members.fleet.count("drains and joins, each with a fault", 2 * rounds);
    members.fleet.count("clock jumps", members.jumps);
    Ok(())
}

impl Members<'_> {
    fn two_nodes(&mut self) -> [usize; 2] {
        self.dice.some(2, &self.all).try_into().expect("there are four nodes")
    }

    /// Lets a random fault strike a random node during a change, which must then complete.
    fn disturb(&mut self, drained: Option<usize>, shards: usize) -> Result<()> {
        thread::sleep(self.dice.millis(MAX_DELAY));
        let mut faults = vec![Fault::Kill, Fault::Suspend];
        faults.extend(self.fleet.sandbox.map(|_| Fault::Cut(self.dice.pick(&PARTITIONS))));
        let fault = self.dice.pick(&faults);
        let pair = self.two_nodes();
        self.strike(fault, pair, DOWNTIME)?;
        self.settle_map(drained, shards)
    }

    /// Waits until no node reports a moving shard, and the `drained` node has left.
    pub(super) fn settle_map(&self, drained: Option<usize>, shards: usize) -> Result<()> {
        let nodes = self.all.len() - usize::from(drained.is_some());
        let has_settled = |node| {
            if drained == Some(node) {
                ensure!(self.status(node).is_err(), "node{node} hasn't left the map");
                self.load.state().open.remove(&node);
                return Ok(());
            }
            let status = self.status(node)?;
            let counts = [list(&status["nodes"])?.len(), list(&status["shards"])?.len()];
            let is_settled = status["is_settled"] == true && counts == [nodes, shards];
            ensure!(is_settled, "the map hasn't settled at node{node}");
            Ok(())
        };
        until(|| self.all.iter().copied().try_for_each(has_settled))
    }
}
