//! Commands to a group of all the testnet's nodes, by the HTTP API. Each adds 1 to one counter.

use anyhow::{Result, ensure};
use peer_sample::now;
use serde_json::Value;

use super::{
    Turn,
    clients::{TIMEOUT, take_turn},
    http1,
};
use crate::works::{api::Api, testnet::Testnet};

const GROUP: &str = "counters";
const COUNTER: &str = "/v1/groups/counters/items/total";
const CONNECTIONS: usize = 256;
/// The most commands that a connection sends in a turn.
const STOCK: usize = 1000;

/// The clients of one group.
pub(super) struct Commands {
    answered: usize,
}

impl Commands {
    /// Founds the group, and waits until each node has it.
    pub(super) async fn found(testnet: &Testnet) -> Result<Self> {
        let ticket = testnet.run_at(1, &["group", "create", GROUP, "--validators", "3"]).await?;
        for node in [2, 3] {
            testnet.run_at(node, &["group", "join", ticket.trim()]).await?;
        }
        let deadline = now() + TIMEOUT;
        for node in 1..=3 {
            while let Err(error) =
                testnet.run_at(node, &["group", "add", GROUP, "total", "0"]).await
            {
                ensure!(now() < deadline, "the group didn't start: {error}");
            }
        }
        Ok(Self { answered: 0 })
    }

    pub(super) fn add(&mut self, testnet: &Testnet) -> Result<Turn> {
        let path = format!("{COUNTER}/add?deadline_seconds=50");
        let requests = vec![http1::encode_post(&path, "application/json", br#"{"add":1}"#); STOCK];
        let ports = &testnet.api_ports;
        let (turn, answers) = take_turn(testnet, ports, CONNECTIONS, &|_, socket, end| {
            http1::exchange(socket, &requests, end)
        })?;
        self.answered += answers.iter().map(Vec::len).sum::<usize>();
        Ok(turn)
    }

    /// Checks that as many commands took effect as were answered.
    pub(super) async fn audit(&self, testnet: &Testnet) -> Result<()> {
        let body = Api::connect(testnet.api_ports[0]).await?.get(COUNTER).await?;
        let total = &serde_json::from_slice::<Value>(&body)?["value"];
        ensure!(*total == self.answered, "{total} commands took effect, not {}", self.answered);
        Ok(())
    }
}
